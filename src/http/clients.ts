/** The clients inside the node through which HTTP reaches the cluster. They are made when they are first needed. */
import type { Client } from '../client/client.ts';
import type { Codec } from '../client/input/codecs.ts';
import { type ConnectOptions, USUAL_LEASE_MS } from '../client/input/options.ts';
import type { Dispatcher } from '../client/requests/dispatcher.ts';
import { KeyvalError } from '../errors.ts';
import { UPLOADED_BYTES_MAX } from '../node/connection/client-uploads.ts';
import type { NodeContext } from '../node/context.ts';
import { SESSIONS_PER_CONNECTION_MAX } from '../node/requests/session-requests.ts';
import { OWNER_BYTES } from '../protocol/hello-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../protocol/limits.ts';

/** `owner`: with which the ids of the client's sessions begin; null: drawn by chance. */
export type OpenClient = (options: ConnectOptions<Buffer>, owner: Uint8Array | null) => Client<Buffer>;

/** A value that came in pieces has memory of its own already. */
const codec: Codec<Buffer> = {
  encode: (value) => value,
  decode: (bytes, start, end) =>
    start === 0 && end > INLINE_VALUE_BYTES_MAX
      ? Buffer.from(bytes.buffer, bytes.byteOffset, end)
      : Buffer.from(bytes.subarray(start, end)),
};

/** The same at every node, so that each may speak of the sessions that another has begun. No user can claim it: `Access.ownerOf`. */
export const LOCK_OWNER: Uint8Array = Buffer.alloc(OWNER_BYTES, 'HTTP');

/** Walks over all keys at a time. */
const WALKS_MAX = 32;
/** A value up to this size is not worth a connection of its own. */
export const WHOLE_BYTES_MAX: number = 1024 * 1024;
const STREAMS_MAX = 256;
/** A primary sets aside what is announced; half of what it allows stays for other clients. */
const ANNOUNCED_BYTES_MAX: number = UPLOADED_BYTES_MAX / 2;

interface LockClient {
  readonly client: Client<Buffer>;
  sessions: number;
  requests: number;
}

export class Clients {
  readonly #context: NodeContext;
  readonly #openClient: OpenClient;
  readonly #open: Set<Client<Buffer>> = new Set();
  #keys: Client<Buffer> | null = null;
  #locks: LockClient | null = null;
  #walks = 0;
  #streams = 0;
  #announcedBytes = 0;
  #isClosed = false;

  constructor(context: NodeContext, openClient: OpenClient) {
    this.#context = context;
    this.#openClient = openClient;
  }

  get keys(): Client<Buffer> {
    this.#keys ??= this.#make(null);
    return this.#keys;
  }

  /** @throws KeyvalError KV_OVERLOADED */
  walking<T>(walk: () => Promise<T>): Promise<T> {
    return this.walkingLocally(() => this.routed(this.keys).then(walk));
  }

  /** Applies the limit on concurrent walks without waiting for the cluster. @throws KeyvalError KV_OVERLOADED */
  async walkingLocally<T>(walk: () => Promise<T>): Promise<T> {
    if (this.#walks >= WALKS_MAX)
      throw new KeyvalError('KV_OVERLOADED', `${WALKS_MAX} prefixes are being listed or deleted here; try again`);
    this.#walks += 1;
    try {
      return await walk();
    } finally {
      this.#walks -= 1;
    }
  }

  /** A client for one large value, whose caller may be slow without holding up anybody. @throws KeyvalError KV_OVERLOADED */
  async streaming<T>(uploadBytes: number, work: (client: Client<Buffer>) => Promise<T>): Promise<T> {
    const { connectionsFit = Number.POSITIVE_INFINITY } = this.#context.settings;
    const isCrowded = this.#streams >= Math.min(STREAMS_MAX, connectionsFit / 8);
    if (isCrowded || this.#announcedBytes + uploadBytes > ANNOUNCED_BYTES_MAX)
      throw new KeyvalError('KV_OVERLOADED', 'too many large values are under way at this node; try again');
    const client = this.#make(null);
    client.dispatcher.dialsAll = false;
    this.#streams += 1;
    this.#announcedBytes += uploadBytes;
    try {
      return await work(client);
    } finally {
      this.#streams -= 1;
      this.#announcedBytes -= uploadBytes;
      void client.close().then(() => this.#open.delete(client));
    }
  }

  /**
   * A connection brings only so many sessions, and those that run out or end at another node stay counted. So a client gives way
   * to a new one in time, and is closed behind its last request.
   */
  async locking<T>(newSessions: number, work: (dispatcher: Dispatcher) => Promise<T>): Promise<T> {
    this.#locks ??= { client: this.#make(LOCK_OWNER), sessions: 0, requests: 0 };
    const used = this.#locks;
    used.requests += 1;
    used.sessions += newSessions;
    if (used.sessions >= SESSIONS_PER_CONNECTION_MAX) this.#locks = null;
    try {
      return await work(await this.routed(used.client));
    } finally {
      used.requests -= 1;
      if (used !== this.#locks && used.requests === 0 && this.#open.delete(used.client)) void used.client.close();
    }
  }

  /** When the client knows the partitions. @throws KeyvalError KV_UNREACHABLE */
  async routed({ dispatcher, timeoutMs }: Client<Buffer>): Promise<Dispatcher> {
    for (let ms = 1; dispatcher.router.partitions !== this.#context.partitionCount; ms *= 2) {
      if (ms > timeoutMs / 2)
        throw dispatcher.links[0]?.lastError ?? new KeyvalError('KV_UNREACHABLE', 'this node does not serve yet');
      await this.#context.pause(ms);
    }
    return dispatcher;
  }

  #make(owner: Uint8Array | null): Client<Buffer> {
    const { settings, clusterMap } = this.#context;
    if (this.#isClosed) throw new KeyvalError('KV_STOPPING', 'the node is stopping; ask another one');
    if (clusterMap === null)
      throw new KeyvalError('KV_NO_QUORUM', 'this node belongs to no cluster yet; `keyval status` says why');
    const name = `${settings.address} (HTTP)`;
    const client = this.#openClient({ codec, name, renewal: 'main' }, owner);
    this.#open.add(client);
    return client;
  }

  get usualLeaseMs(): number {
    const { settings, clusterMap } = this.#context;
    return Math.min(USUAL_LEASE_MS, (clusterMap?.settings ?? settings).maxLeaseMs);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#open].map((client) => client.close()));
  }
}
