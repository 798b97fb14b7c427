/**
 * Manages the internal keyval clients that execute HTTP and Redis requests against the cluster, and limits the number of
 * concurrent scans and streamed values. Each client is created on first use.
 */

import { Shares } from '../base/shares.ts';
import type { Client } from '../client/client.ts';
import type { Codec } from '../client/input/codecs.ts';
import { type ConnectOptions, DEFAULT_LEASE_MS } from '../client/input/options.ts';
import type { Dispatcher } from '../client/requests/dispatcher.ts';
import { KeyvalError } from '../errors.ts';
import { httpNameOf, SUPERUSER } from '../node/access/access.ts';
import type { User } from '../node/access/user.ts';
import { UPLOADED_BYTES_MAX } from '../node/connection/client-uploads.ts';
import type { NodeContext } from '../node/context.ts';
import { SESSIONS_PER_CONNECTION_MAX } from '../node/requests/session-requests.ts';
import { LOCK_OWNER } from '../protocol/hello-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../protocol/limits.ts';
import { delay } from '../waiting.ts';
import { SharedReads } from './shared-reads.ts';

/** Creates an internal client. `owner` is the prefix of the client's session IDs; pass null for a random prefix. */
export type OpenClient = <V>(options: ConnectOptions<V>, owner: Uint8Array | null) => Client<V>;

/** Decodes values as Buffers. A large value that arrived in chunks already has its own buffer and is not copied. */
const codec: Codec<Buffer> = {
  encode: (value) => value,
  decode: (bytes, start, end) =>
    start === 0 && end > INLINE_VALUE_BYTES_MAX
      ? Buffer.from(bytes.buffer, bytes.byteOffset, end)
      : Buffer.from(bytes.subarray(start, end)),
  isRaw: true,
};

/** The maximum number of concurrent key scans (prefix listings and prefix deletions). */
const SCANS_MAX = 32;
/** Values up to this size are buffered in memory. Larger values are streamed over a dedicated connection. */
export const BUFFERED_BYTES_MAX: number = 1024 * 1024;
const STREAMS_MAX = 256;
/**
 * The maximum total size of concurrent streamed uploads. A primary reserves memory for the declared size of each
 * upload, so HTTP uses at most half of the primary's limit and leaves the rest for other clients.
 */
const UPLOAD_BYTES_MAX: number = UPLOADED_BYTES_MAX / 2;

interface LockClient {
  readonly client: Client<Buffer>;
  sessions: number;
  requests: number;
}

export class Clients {
  /** The recent results of lock listings. */
  readonly lockReads: SharedReads;
  /** The recent survey of the cluster's members. */
  readonly surveys: SharedReads;
  readonly #context: NodeContext;
  readonly #openClient: OpenClient;
  readonly #open: Set<Pick<Client, 'destroy'>> = new Set();
  #keys: Client<Buffer> | null = null;
  #watches: Client<Buffer> | null = null;
  #limits: Client<Buffer> | null = null;
  #locks: LockClient | null = null;
  readonly #scans: Shares = new Shares();
  readonly #streams: Shares = new Shares();
  readonly #uploadBytes: Shares = new Shares();
  #isClosed = false;

  constructor(context: NodeContext, openClient: OpenClient) {
    this.#context = context;
    this.#openClient = openClient;
    this.surveys = new SharedReads(context.ports.timers);
    this.lockReads = new SharedReads(context.ports.timers);
  }

  get keys(): Client<Buffer> {
    this.#keys ??= this.#createClient(null);
    return this.#keys;
  }

  /** The client for watches. It has its own connections, so that a burst of events does not delay other requests. */
  get watches(): Client<Buffer> {
    this.#watches ??= this.#createClient(null);
    return this.#watches;
  }

  /** The client for rate limiters. It orders the calls on each key, so that a connection can pipeline them (R29). */
  get limits(): Client<Buffer> {
    this.#limits ??= this.#createClient(null);
    this.#limits.dispatcher.order.isEnabled = true;
    return this.#limits;
  }

  /**
   * Runs a key scan once the internal client has loaded its routing table.
   * @throws KeyvalError KV_OVERLOADED if too many scans are running.
   */
  runScan<T>(caller: User, walk: () => Promise<T>): Promise<T> {
    return this.runLocalScan(caller, () => this.awaitRouting(this.keys).then(walk));
  }

  /**
   * Runs a key scan that needs only this node's data, so it does not wait for the cluster.
   * @throws KeyvalError KV_OVERLOADED if too many scans are running.
   */
  async runLocalScan<T>(caller: User, walk: () => Promise<T>): Promise<T> {
    const user = this.#context.access.shareOf(caller);
    if (!this.#scans.admits(user, 1, SCANS_MAX))
      throw new KeyvalError(
        'KV_OVERLOADED',
        `this node is already running ${this.#scans.used} prefix listings or deletions; try again`,
      );
    this.#scans.add(user, 1);
    try {
      return await walk();
    } finally {
      this.#scans.add(user, -1);
    }
  }

  /**
   * Runs `work` with a dedicated client for one large value, so that a slow HTTP caller does not block other requests.
   * The binary protocol has no flow control for a single request, and TCP's would stop the entire connection.
   * @throws KeyvalError KV_OVERLOADED if too many values, or too many bytes, are being streamed.
   */
  async withStreamClient<T>(
    caller: User,
    uploadBytes: number,
    work: (client: Client<Buffer>) => Promise<T>,
  ): Promise<T> {
    const { connectionsFit = Number.POSITIVE_INFINITY } = this.#context.settings;
    const user = this.#context.access.shareOf(caller);
    const isAtLimit = !this.#streams.admits(user, 1, Math.min(STREAMS_MAX, Math.ceil(connectionsFit / 8)));
    if (isAtLimit || (uploadBytes > 0 && !this.#uploadBytes.admits(user, uploadBytes, UPLOAD_BYTES_MAX)))
      throw new KeyvalError('KV_OVERLOADED', 'too many large values are in flight on this node; try again');
    const client = this.#createClient(null, caller);
    client.dispatcher.dialsAll = false;
    this.#streams.add(user, 1);
    this.#uploadBytes.add(user, uploadBytes);
    try {
      return await work(client);
    } finally {
      this.#streams.add(user, -1);
      this.#uploadBytes.add(user, -uploadBytes);
      void client.destroy().then(() => this.#open.delete(client));
    }
  }

  /**
   * Runs `work` with a dedicated client whose name starts with the caller's, so that the nodes record who sent a request. It
   * counts as a scan, which bounds the number of these clients.
   * @throws KeyvalError KV_OVERLOADED if too many scans are running.
   */
  withUserClient<T>(caller: User, work: (client: Client<Buffer>) => Promise<T>): Promise<T> {
    return this.runLocalScan(caller, async () => {
      const client = this.#createClient(null, caller);
      try {
        await this.awaitRouting(client);
        return await work(client);
      } finally {
        void client.destroy().then(() => this.#open.delete(client));
      }
    });
  }

  /**
   * Runs `work` with the shared client for lock requests. `newSessions` is the number of sessions that `work` opens.
   *
   * A connection may open only a limited number of sessions, and sessions that expire or are released through another
   * node still count. The client is therefore replaced when it reaches the limit, and closed after its last request.
   */
  async withLockClient<T>(newSessions: number, work: (dispatcher: Dispatcher) => Promise<T>): Promise<T> {
    this.#locks ??= { client: this.#createClient(LOCK_OWNER), sessions: 0, requests: 0 };
    const used = this.#locks;
    used.requests += 1;
    used.sessions += newSessions;
    if (used.sessions >= SESSIONS_PER_CONNECTION_MAX) this.#locks = null;
    try {
      return await work(await this.awaitRouting(used.client));
    } finally {
      used.requests -= 1;
      if (used !== this.#locks && used.requests === 0 && this.#open.delete(used.client)) void used.client.destroy();
    }
  }

  /**
   * Waits until the client has loaded its routing table, then returns the client's dispatcher.
   * @throws KeyvalError KV_UNREACHABLE, or the last connection error, if the table does not arrive in time.
   */
  async awaitRouting({ dispatcher, timeoutMs }: Client<Buffer>): Promise<Dispatcher> {
    for (let ms = 1; dispatcher.router.partitions !== this.#context.partitionCount; ms *= 2) {
      if (ms > timeoutMs / 2)
        throw (
          dispatcher.links[0]?.lastError ??
          new KeyvalError('KV_UNREACHABLE', 'this node is not ready to serve requests yet')
        );
      await delay(this.#context.ports.timers, ms);
    }
    return dispatcher;
  }

  #createClient(owner: Uint8Array | null, caller: User = SUPERUSER): Client<Buffer> {
    return this.open(codec, httpNameOf(caller, this.#context.settings.address), owner);
  }

  /**
   * Creates a client, which `close` closes.
   * @throws KeyvalError KV_STOPPING if the node is stopping, or KV_NO_QUORUM if it has not joined a cluster yet.
   */
  open<V>(codec: Codec<V>, name: string, owner: Uint8Array | null = null): Client<V> {
    if (this.#isClosed) throw new KeyvalError('KV_STOPPING', 'the node is stopping; send the request to another node');
    if (this.#context.clusterMap === null)
      throw new KeyvalError('KV_NO_QUORUM', 'this node has not joined a cluster yet; `keyval status` shows why');
    const client = this.#openClient({ codec, name, renewal: 'main' }, owner);
    // The client serves unrelated callers, so it orders no requests, and its warnings have no recipient.
    client.dispatcher.order.isEnabled = false;
    client.on('warning', () => undefined);
    this.#open.add(client);
    return client;
  }

  get defaultLeaseMs(): number {
    const { settings, clusterMap } = this.#context;
    return Math.min(DEFAULT_LEASE_MS, (clusterMap?.settings ?? settings).maxLeaseMs);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#open].map((client) => client.destroy()));
  }
}
