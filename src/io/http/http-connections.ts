/** The HTTP connections of a node: how many there may be, and how long each may take for what. */
import type { Socket } from 'node:net';
import { formatAddress } from '../../base/address.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import type { HttpFacts } from '../net/acceptor.ts';

export interface HttpLimits {
  /** Connections that were let in, and those that were not yet. */
  readonly connectionsMax: number;
  readonly strangersMax: number;
  /** Beyond so many, a new connection ends with its first answer. */
  readonly keptAliveMax: number;
  /** Of all large bodies that are kept whole, in both directions. */
  readonly bodyBytesMax: number;
  /** How long a connection may stay in each phase; what moves in a body or an answer earns time. */
  readonly phaseMs: Readonly<Record<Phase, number>>;
}

type Phase = 'head' | 'body' | 'work' | 'answer' | 'idle' | 'closing';

export const usualHttpLimits: HttpLimits = {
  connectionsMax: 4096,
  strangersMax: 1024,
  keptAliveMax: 1024,
  bodyBytesMax: 256 * 1024 * 1024,
  // Idle for longer than load balancers keep a connection, so that it is they who close it.
  phaseMs: { head: 5000, body: 10_000, work: Number.POSITIVE_INFINITY, answer: 30_000, idle: 75_000, closing: 2000 },
};

/** The least rate of a body. */
const BYTES_PER_MS = 16;
/**
 * An answer may save up so many times its pause. Linux takes up to 4 MiB at once and asks for more only when a good third of it has
 * left: until then a reader at the least rate looks like one that stands still.
 */
const SAVED_PAUSES_MAX = 4;
/** Time is counted in sweeps: a node that stood still does not blame its callers. */
const SWEEP_MS = 250;

export class HttpConnection {
  readonly all: HttpConnections;
  readonly socket: Socket;
  readonly facts: HttpFacts;
  readonly remoteHost: string;
  phase: Phase = 'head';
  /** Requests that have come and whose answers have not left. */
  requests = 0;
  /** The next answer ends the connection. */
  isLast = false;
  /** Bytes have come that are no HTTP; null: none. */
  damage: KeyvalError | null = null;
  #spentMs = 0;
  #bytesRead = 0;
  #ending: AbortController | null = null;

  constructor(all: HttpConnections, socket: Socket, facts: HttpFacts) {
    this.all = all;
    this.socket = socket;
    this.facts = facts;
    this.remoteHost = socket.remoteAddress ?? '?';
  }

  get remoteAddress(): string {
    return formatAddress({ host: this.remoteHost, port: this.socket.remotePort ?? 0 });
  }

  get isOver(): boolean {
    return !this.socket.writable;
  }

  /** Fires when the caller has hung up, or the node stops. */
  get signal(): AbortSignal {
    this.#ending ??= new AbortController();
    if (this.isOver || this.damage !== null || this.all.isClosing) this.abort();
    return this.#ending.signal;
  }

  abort(): void {
    this.#ending?.abort(this.damage ?? new KeyvalError('KV_STOPPING', 'the node is stopping; ask another one'));
  }

  enter(phase: Phase): void {
    if (this.phase === 'closing') return;
    this.phase = phase;
    this.#spentMs = 0;
    if (phase === 'idle') this.#bytesRead = this.socket.bytesRead;
  }

  moved(bytes: number): void {
    if (this.phase === 'closing') return;
    const savedMsMax = this.phase === 'answer' ? SAVED_PAUSES_MAX * this.all.limits.phaseMs.answer : 0;
    this.#spentMs = Math.max(-savedMsMax, this.#spentMs - bytes / BYTES_PER_MS);
  }

  sweep(): void {
    if (this.phase === 'idle' && this.socket.bytesRead > this.#bytesRead) this.enter('head');
    this.#spentMs += SWEEP_MS;
    if (this.#spentMs <= this.all.limits.phaseMs[this.phase]) return;
    if (this.phase !== 'head' && this.phase !== 'body') return void this.socket.destroy();
    this.refuse('408 Request Timeout', 'KV_DEADLINE', `the ${this.phase} of the request came too slowly`);
  }

  /** Answers what never became a whole request, and closes. */
  refuse(status: string, code: Code, message: string): void {
    if (this.isOver) return;
    const body = `${JSON.stringify({ code, message, outcome: 'not-done' })}\n`;
    const head = `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close`;
    this.socket.write(`HTTP/1.1 ${status}\r\nDate: ${new Date().toUTCString()}\r\n${head}\r\n\r\n${body}`);
    this.end();
  }

  /** Reads on for a moment: closing over unread bytes resets the connection, and the caller would lose the answer. */
  end(): void {
    this.enter('closing');
    this.socket.end();
    this.abort();
  }
}

export class HttpConnections {
  readonly limits: HttpLimits;
  bodyBytes = 0;
  isClosing = false;
  readonly #bySocket: Map<Socket, HttpConnection> = new Map();
  /** Both in the order in which they came. */
  readonly #strangers: Set<HttpConnection> = new Set();
  readonly #admitted: Set<HttpConnection> = new Set();
  #timer: NodeJS.Timeout | undefined;

  constructor(limits: HttpLimits) {
    this.limits = limits;
  }

  [Symbol.iterator](): IterableIterator<HttpConnection> {
    return this.#bySocket.values();
  }

  of(socket: Socket): HttpConnection | undefined {
    return this.#bySocket.get(socket);
  }

  /** One stranger too many pushes out the oldest, and never a connection that was let in. */
  add(socket: Socket, facts: HttpFacts): HttpConnection {
    const connection = new HttpConnection(this, socket, facts);
    if (this.#bySocket.size === 0) this.#timer = setInterval(() => this.#sweep(), SWEEP_MS).unref();
    this.#bySocket.set(socket, connection);
    this.#strangers.add(connection);
    socket.once('close', () => this.#drop(connection));
    const [oldest] = this.#strangers;
    if (oldest !== undefined && this.#strangers.size > this.limits.strangersMax) this.#drop(oldest);
    return connection;
  }

  /** Where there is no room, the oldest idle connection makes it. @throws KeyvalError KV_OVERLOADED */
  admit(connection: HttpConnection): void {
    if (!this.#strangers.has(connection)) return;
    const { size } = this.#admitted;
    if (size >= this.limits.keptAliveMax) connection.isLast = true;
    if (size >= this.limits.connectionsMax) {
      const idle = this.#oldestIdle();
      if (idle === null)
        throw new KeyvalError('KV_OVERLOADED', `all ${size} HTTP connections of this node are busy; try again`);
      this.#drop(idle);
    }
    this.#strangers.delete(connection);
    this.#admitted.add(connection);
  }

  #oldestIdle(): HttpConnection | null {
    for (const connection of this.#admitted) if (connection.requests === 0) return connection;
    return null;
  }

  /** Stops counting and timing a connection, whose socket stays open. */
  release(connection: HttpConnection): void {
    this.#bySocket.delete(connection.socket);
    this.#strangers.delete(connection);
    this.#admitted.delete(connection);
    if (this.#bySocket.size === 0) clearInterval(this.#timer);
  }

  #drop(connection: HttpConnection): void {
    this.release(connection);
    connection.socket.destroy();
    connection.abort();
  }

  #sweep(): void {
    for (const connection of this) connection.sweep();
  }
}
