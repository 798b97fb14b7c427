/**
 * TCP proxies ("relays") that inject network faults. Each relay listens on a node's advertised address and forwards to
 * its real address. Callers are identified by their source address, so each direction between two hosts (a "lane") can
 * have its own faults.
 *
 *     node .11 ──► relay 127.0.1.12 ──► node .12        bytes of lane .11>.12
 *              ◄──                  ◄──                 bytes of lane .12>.11, on the same connection
 */

import { once } from 'node:events';
import { createServer, connect as dial, type Server, type Socket } from 'node:net';
import { resetSocket } from '../reset-socket.ts';
import { Tamperer, type Tampering } from './tampering.ts';

/**
 * The state of the traffic in one direction. `hold` delays the bytes and the end of the stream, as a network that
 * retransmits would. `drop` discards them, and resets the connection when the fault ends.
 */
export type Cut = 'open' | 'hold' | 'drop';

/** The network faults that apply to the traffic from one host to another. */
interface Lane {
  readonly cut: Cut;
  /** Each chunk is delayed by `delayMs` plus up to `jitterMs`. The order is preserved. */
  readonly delayMs: number;
  readonly jitterMs: number;
  /** The bandwidth limit. */
  readonly bytesPerSecond: number;
}

export const NO_FAULTS: Lane = { cut: 'open', delayMs: 0, jitterMs: 0, bytesPerSecond: Number.POSITIVE_INFINITY };

function hasNoFaults({ cut, delayMs, jitterMs, bytesPerSecond }: Lane): boolean {
  return cut === 'open' && delayMs === 0 && jitterMs === 0 && bytesPerSecond === Infinity;
}

/** The proxy stops reading from a sender while more than this many of the sender's bytes are queued. */
const WAITING_BYTES_MAX: number = 4 * 1024 * 1024;

export interface RelayAddress {
  /** The address on which the proxy listens, as `host:port`. */
  readonly listen: string;
  /** The address to forward to. With several addresses, the proxy is a round-robin load balancer. */
  readonly target: string | readonly string[];
}

/** All TCP proxies of a cluster, and the faults between each pair of hosts. A host is an address without a port. */
export class RelayNetwork {
  readonly #lanes: Map<string, Lane> = new Map();
  readonly #servers: Server[] = [];
  readonly #connections: Set<RelayedConnection> = new Set();
  /** The hosts of the nodes between which the proxies are allowed to drop, duplicate or reorder frames. */
  readonly #tampered: readonly string[];
  readonly #tamperer: Tamperer = new Tamperer();
  /** The state of a lane without faults. */
  readonly #healthy: Lane;

  private constructor(tampered: readonly string[], roundTripMs: number) {
    this.#healthy = { ...NO_FAULTS, delayMs: roundTripMs / 2 };
    this.#tampered = tampered;
  }

  /**
   * Starts the TCP proxies, and resolves when all of them listen. Even without faults, they add at least `roundTripMs`.
   * @throws Error if an address is in use
   */
  static async start(relays: readonly RelayAddress[], tampers = false, roundTripMs = 0): Promise<RelayNetwork> {
    const network = new RelayNetwork(
      tampers ? relays.flatMap(({ target }) => target).map((target) => parse(target).host) : [],
      roundTripMs,
    );
    try {
      for (const relay of relays) await network.#listen(relay);
    } catch (error) {
      network.stop();
      throw error;
    }
    return network;
  }

  async #listen({ listen, target }: RelayAddress): Promise<void> {
    const targets = [target].flat();
    let turn = 0;
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (caller) => {
      turn += 1;
      this.#accept(caller, targets[turn % targets.length] as string);
    });
    this.#servers.push(server);
    await once(server.listen(parse(listen)), 'listening');
  }

  #accept(caller: Socket, target: string): void {
    const from = caller.remoteAddress ?? '?';
    const to = parse(target);
    const node = dial({ ...to, noDelay: true, allowHalfOpen: true });
    const change = (): Change => (this.#tampered.includes(from) ? this.#tamperer.direction() : same);
    const there = new Direction(caller, node, this.#lane(from, to.host), change());
    const back = new Direction(node, caller, this.#lane(to.host, from), change());
    const connection = new RelayedConnection(there, back, () => this.#connections.delete(connection));
    this.#connections.add(connection);
  }

  #lane(from: string, to: string): Lane {
    const name = `${from}>${to}`;
    const lane = this.#lanes.get(name) ?? { ...this.#healthy };
    this.#lanes.set(name, lane);
    return lane;
  }

  /** Sets the faults of the traffic from `from` to `to`. Omitted settings keep their values. */
  set(from: string, to: string, faults: Partial<Lane>): void {
    Object.assign(this.#lane(from, to), faults);
    for (const connection of this.#connections) connection.laneChanged();
  }

  /** Sets the faults in both directions between `host` and each of the others. */
  between(host: string, others: readonly string[], faults: Partial<Lane>): void {
    for (const other of others) {
      this.set(host, other, faults);
      this.set(other, host, faults);
    }
  }

  /** Removes all faults. */
  heal(): void {
    for (const lane of this.#lanes.values()) Object.assign(lane, this.#healthy);
    for (const connection of this.#connections) connection.laneChanged();
  }

  /** Resets all connections between `host` and the others, whichever side dialled, and returns their number. */
  reset(host: string, others: readonly string[]): number {
    const lanes = others.flatMap((other) => [this.#lane(host, other), this.#lane(other, host)]);
    const hit = [...this.#connections].filter(({ there }) => lanes.includes(there));
    for (const connection of hit) connection.reset();
    return hit.length;
  }

  /**
   * Makes the proxies disturb replication frames, for example by dropping or duplicating them. A `mode` of null
   * turns this off. Returns the number of frames that were disturbed since the previous call.
   */
  tamper(mode: Tampering | null): number {
    const { tampered } = this.#tamperer;
    Object.assign(this.#tamperer, { mode, tampered: 0 });
    return tampered;
  }

  get connections(): number {
    return this.#connections.size;
  }

  stop(): void {
    for (const server of this.#servers) server.close();
    for (const connection of this.#connections) connection.reset();
  }
}

/** Transforms a chunk that the proxy has received into the bytes that it forwards. */
type Change = (chunk: Buffer) => Buffer;
const same: Change = (chunk) => chunk;

/** One proxied connection: pipes data between the caller's socket and the proxy's socket to the node. */
class RelayedConnection {
  readonly there: Lane;
  readonly #directions: readonly [Direction, Direction];
  readonly #gone: () => void;

  constructor(there: Direction, back: Direction, gone: () => void) {
    this.there = there.lane;
    this.#directions = [there, back];
    this.#gone = gone;
    for (const direction of this.#directions) {
      direction.from.on('error', () => undefined);
      direction.from.on('close', () => this.#onClose(direction));
    }
  }

  /** When one socket closes, closes the other after forwarding the queued bytes. A network cut delays the close too. */
  #onClose(direction: Direction): void {
    direction.finish('reset');
    if (this.#directions.every(({ from }) => from.destroyed)) this.#forget();
  }

  laneChanged(): void {
    if (this.#directions.some(({ isCorrupt }) => isCorrupt)) this.reset();
    else for (const direction of this.#directions) direction.pump();
  }

  reset(): void {
    this.#forget();
    for (const { from } of this.#directions) resetSocket(from);
  }

  #forget(): void {
    for (const direction of this.#directions) direction.stop();
    this.#gone();
  }
}

type End = 'finish' | 'reset';

interface Waiting {
  /** The bytes to forward, or the way in which the stream ends. */
  readonly item: Buffer | End;
  readonly dueMs: number;
}

/** Forwards the bytes that flow in one direction of a proxied connection, and applies the network faults to them. */
class Direction {
  readonly from: Socket;
  readonly lane: Lane;
  readonly #to: Socket;
  /** The queue of chunks. Their due times never decrease. */
  readonly #waiting: Waiting[] = [];
  #waitingBytes = 0;
  /** The time at which the bandwidth limit lets the next chunk pass. */
  #freeAtMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #lost = false;
  #stopped = false;

  constructor(from: Socket, to: Socket, lane: Lane, change: Change) {
    this.from = from;
    this.#to = to;
    this.lane = lane;
    from.on('data', (chunk: Buffer) => this.#received(change(chunk)));
    from.on('end', () => this.finish('finish'));
    to.on('drain', () => this.#readOn());
  }

  /**
   * True if a network fault has dropped bytes of this stream and has since ended. Forwarding the remaining bytes would
   * deliver a corrupt stream.
   */
  get isCorrupt(): boolean {
    return this.#lost && this.lane.cut !== 'drop';
  }

  #received(chunk: Buffer): void {
    if (this.lane.cut === 'drop') {
      this.#lost = true;
      return;
    }
    if (this.#waiting.length === 0 && hasNoFaults(this.lane)) {
      if (!this.#to.write(chunk)) this.from.pause();
      return;
    }
    this.#waitingBytes += chunk.length;
    this.#queue(chunk);
  }

  finish(end: End): void {
    if (this.#stopped) return;
    if (this.lane.cut === 'drop') this.#lost = true;
    else this.#queue(end);
  }

  #queue(item: Buffer | End): void {
    const { delayMs, jitterMs } = this.lane;
    const last = this.#waiting.at(-1)?.dueMs ?? 0;
    this.#waiting.push({ item, dueMs: Math.max(last, performance.now() + delayMs + Math.random() * jitterMs) });
    if (this.#waitingBytes > WAITING_BYTES_MAX) this.from.pause();
    this.pump();
  }

  /** Forwards all chunks that are due. */
  pump(): void {
    clearTimeout(this.#timer);
    while (!this.#stopped && this.lane.cut === 'open') {
      const next = this.#waiting[0];
      if (next === undefined) return this.#readOn();
      const leftMs = Math.max(next.dueMs, this.#freeAtMs) - performance.now();
      if (leftMs > 0) {
        this.#timer = setTimeout(() => this.pump(), leftMs);
        return;
      }
      this.#waiting.shift();
      this.#pass(next.item);
    }
  }

  #pass(item: Buffer | End): void {
    if (typeof item !== 'string') {
      this.#waitingBytes -= item.length;
      this.#freeAtMs = performance.now() + (item.length / this.lane.bytesPerSecond) * 1000;
      this.#to.write(item);
    } else if (item === 'finish') this.#to.end();
    else if (this.#to.writableEnded) this.#to.destroySoon();
    else this.#to.resetAndDestroy();
  }

  #readOn(): void {
    if (this.#waitingBytes <= WAITING_BYTES_MAX && !this.#to.writableNeedDrain) this.from.resume();
  }

  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
    this.#waiting.length = 0;
  }
}

function parse(address: string): { host: string; port: number } {
  const at = address.lastIndexOf(':');
  return { host: address.slice(0, at), port: Number(address.slice(at + 1)) };
}
