/**
 * A real client with scripted nodes. The test inspects the requests to each node and sends the replies. The clock
 * advances only when the test moves it.
 */
import { formatAddress } from '../../../src/base/address.ts';
import type { Channel, ChannelHandler } from '../../../src/base/ports.ts';
import { Turn } from '../../../src/base/turn.ts';
import type { PartitionCheck } from '../../../src/client/bulk/check.ts';
import { Client } from '../../../src/client/client.ts';
import type { StatusEvent } from '../../../src/client/events.ts';
import { type ConnectOptions, clientSettings } from '../../../src/client/input/options.ts';
import type { RenewalHost } from '../../../src/client/renewal/work.ts';
import { codes } from '../../../src/errors.ts';
import { systemCrypto } from '../../../src/io/process/random.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { RecordingChannel } from '../../../tools/fuzz/world/channel.ts';
import { bytes, frame, number, readStream } from '../../../tools/fuzz/world/frames.ts';
import { CountingRandom, ManualTime } from '../../../tools/fuzz/world/manual-time.ts';

export const NONE = 0xffff;
export const A = '127.0.0.1:6234';
export const B = '127.0.0.2:6234';
export const C = '127.0.0.3:6234';
export const TIMEOUT_MS = 3000;
/** A scripted node stays silent for as long as a test needs, so the client must not probe it or connect again. */
const NEVER_PROBED = { silenceMs: Number.POSITIVE_INFINITY };

export interface TableParts {
  readonly version: number;
  /** For each partition, the index of its primary in `members`. */
  readonly primaries: readonly number[];
  readonly members?: readonly string[];
  readonly self?: number;
}

/** A request that a node received. */
export interface Asked {
  /** The four-letter name of the opcode. */
  readonly opcode: string;
  readonly messageId: number;
  readonly body: Buffer;
}

function text8(text: string): Uint8Array {
  return bytes(text.length, text);
}

export function tableBody({ version, primaries, members = [A, B, C], self = 0 }: TableParts): Uint8Array {
  const head = bytes(number(4, version), number(2, primaries.length), number(2, self), number(2, members.length));
  return bytes(head, ...members.map(text8), ...primaries.map((one) => number(2, one)));
}

/** One connection of the client, seen from its node. */
export class NodeEnd {
  readonly channel: RecordingChannel;
  readonly #endpoint: string;
  readonly #rest: () => Promise<void>;

  constructor(endpoint: string, channel: RecordingChannel, rest: () => Promise<void>) {
    this.#endpoint = endpoint;
    this.channel = channel;
    this.#rest = rest;
  }

  /** Returns the requests received since the last call. */
  asked(): Asked[] {
    const stream = new Uint8Array(Buffer.concat(this.channel.take()));
    return readStream(stream, 2 ** 24).frames.map(({ opcode, messageId, body }) => {
      return { opcode: op.opcodeName(opcode), messageId, body: Buffer.from(body) };
    });
  }

  /** Returns the only request received since the last call. Throws if there is not exactly one. */
  only(): Asked {
    const asked = this.asked();
    if (asked.length !== 1)
      throw new Error(`expected one request, got ${asked.map(({ opcode }) => opcode).join(' ') || 'nothing'}`);
    return asked[0] as Asked;
  }

  async say(opcode: number, messageId: number, ...body: readonly (number | string | Uint8Array)[]): Promise<void> {
    this.channel.receive(frame(opcode, messageId, ...body));
    await this.#rest();
  }

  /** Consumes the client's HELO and accepts the login. */
  async welcome(table: TableParts, clusterId = 'c1', address: string = this.#endpoint): Promise<void> {
    this.asked();
    const node = bytes(number(6, 7), text8(clusterId), text8(address), text8(''), number(4, 0));
    const head = bytes(number(2, PROTOCOL_VERSION), new Uint8Array(8).fill(1), new Uint8Array(32));
    await this.say(op.WLCM, 0, head, tableBody(table), node);
  }

  push(table: TableParts): Promise<void> {
    return this.say(op.TABL, 0, tableBody(table));
  }

  done({ messageId }: Asked, revision: bigint): Promise<void> {
    return this.say(op.DONE, messageId, 1, number(8, revision));
  }

  moved({ messageId }: Asked, member: number, flags = 0): Promise<void> {
    return this.say(op.MOVD, messageId, number(2, 0), number(2, member), flags);
  }

  fail({ messageId }: Asked, wireCode: number): Promise<void> {
    return this.say(op.FAIL, messageId, number(2, wireCode), 'no');
  }

  kept({ messageId }: Asked, renewed: readonly number[], elsewhere: readonly number[]): Promise<void> {
    const list = (one: readonly number[]): Uint8Array => bytes(number(2, one.length), ...one.map((n) => number(2, n)));
    return this.say(op.KEPT, messageId, list(renewed), list(elsewhere));
  }

  /** Breaks the connection. */
  async break(): Promise<void> {
    this.channel.close();
    await this.#rest();
  }
}

export class ClientWorld {
  readonly client: Client;
  readonly time: ManualTime = new ManualTime();
  /** The client's status events, each as "endpoint state". */
  readonly told: string[] = [];
  /** Nodes that cannot be reached. */
  readonly unreachable: Set<string> = new Set();
  /** The address of every connection attempt, in order. */
  readonly dialled: string[] = [];
  readonly #ends: Map<string, NodeEnd> = new Map();
  #endTurn: (() => void) | null = null;

  constructor(endpoints: readonly string[], options: ConnectOptions = {}, renewal: RenewalHost | null = null) {
    const settings = clientSettings(endpoints, { timeoutMs: TIMEOUT_MS, ...options }, 'test');
    this.client = new Client(
      { ...settings, ...NEVER_PROBED },
      {
        transport: { connect: (address, handlerOf) => this.#connect(formatAddress(address), handlerOf) },
        timers: this.time,
        clock: this.time,
        random: new CountingRandom(),
        crypto: systemCrypto,
        ...(renewal === null ? {} : { renewal }),
        turn: new Turn((run) => {
          this.#endTurn = run;
          // A test that awaits a release cannot call `rest` meanwhile.
          setImmediate(() => this.#finishTurn());
        }),
      },
    );
    this.client.on('status', ({ endpoint, state }: StatusEvent) => this.told.push(`${endpoint} ${state}`));
  }

  #connect(endpoint: string, handlerOf: (channel: Channel) => ChannelHandler): Promise<Channel> {
    this.dialled.push(endpoint);
    if (this.unreachable.has(endpoint)) return Promise.reject(new Error('nobody there'));
    const channel = new RecordingChannel();
    this.#ends.set(endpoint, new NodeEnd(endpoint, channel, () => this.rest()));
    channel.handler = handlerOf(channel);
    return Promise.resolve(channel);
  }

  /** The newest connection to a node. */
  end(endpoint: string): NodeEnd {
    const found = this.#ends.get(endpoint);
    if (found === undefined) throw new Error(`${endpoint} was never dialled`);
    return found;
  }

  /** Runs pending microtasks and ends the client's current event-loop turn. */
  async rest(): Promise<void> {
    for (let round = 0; round < 20; round += 1) await null;
    this.#finishTurn();
    await null;
  }

  #finishTurn(): void {
    const run = this.#endTurn;
    this.#endTurn = null;
    run?.();
  }

  async pass(ms: number): Promise<void> {
    this.time.advance(ms);
    await this.rest();
  }

  /** Returns a client that is logged in at A, B and C. */
  static async connected(
    table: TableParts,
    options: ConnectOptions = {},
    renewal: RenewalHost | null = null,
  ): Promise<ClientWorld> {
    const world = new ClientWorld([A], options, renewal);
    await world.rest();
    await world.end(A).welcome(table);
    for (const [self, endpoint] of [B, C].entries()) await world.end(endpoint).welcome({ ...table, self: self + 1 });
    return world;
  }

  /** Starts a check and returns its iterator's first result. A declines to send the cluster map, so all nodes are queried. */
  async startCheck(): Promise<{ readonly first: Promise<IteratorResult<PartitionCheck>> }> {
    const first = this.client.check()[Symbol.asyncIterator]().next();
    await this.rest();
    for (const query of this.end(A).asked()) await this.end(A).fail(query, codes.KV_FORBIDDEN.wire);
    await this.rest();
    return { first };
  }

  /** Attaches the session to the partition of `key` by completing a first write at its primary. */
  async attach(endpoint: string, key: string): Promise<void> {
    const put = this.client.put(key, 'first');
    await this.rest();
    const node = this.end(endpoint);
    await node.done(node.only(), ATTACHMENT);
    await node.done(node.only(), ATTACHMENT + 1n);
    await put;
  }
}

/** The attachment ID that `attach` assigns. */
export const ATTACHMENT: bigint = (7n << 32n) + 2n;

/** The part of an LKDK reply after the token, for a key that has no value. */
export const NOTHING_THERE: Uint8Array = new Uint8Array(15);

/** Decodes the session fields of a write request. */
export function writeIn({ body }: Asked): { attachment: bigint; sequence: number; lowestUnanswered: number } {
  return {
    attachment: body.readBigUInt64BE(4),
    sequence: body.readInt32BE(12),
    lowestUnanswered: body.readInt32BE(16),
  };
}
