/** Tracks a node's HTTP connections, limits their number and enforces a timeout for each phase of a request. */

import type { Socket } from 'node:net';
import { formatAddress } from '../../base/address.ts';
import { NO_USER, Shares } from '../../base/shares.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import { TRANSFER_BYTES_PER_MS_MIN } from '../../protocol/limits.ts';
import type { ConnectionDescription } from '../../protocol/node-facts.ts';
import type { HttpConnectionInfo } from '../net/acceptor.ts';
import { systemClock } from '../process/clock.ts';

export interface HttpLimits {
  /** The maximum number of authenticated connections. */
  readonly connectionsMax: number;
  /** The maximum number of connections that have not authenticated yet. */
  readonly unauthenticatedMax: number;
  /** Above this number of authenticated connections, a new connection is closed after its first response. */
  readonly keptAliveMax: number;
  /** The memory budget, in bytes, shared by all large request and response bodies that are buffered. */
  readonly bodyBytesMax: number;
  /** The timeout of each connection phase. Every byte of a body that is transferred extends the timeout. */
  readonly phaseMs: Readonly<Record<Phase, number>>;
}

type Phase = 'head' | 'body' | 'work' | 'response' | 'idle' | 'closing';

export const defaultHttpLimits: HttpLimits = {
  connectionsMax: 4096,
  unauthenticatedMax: 1024,
  keptAliveMax: 1024,
  bodyBytesMax: 256 * 1024 * 1024,
  // The idle timeout is longer than that of common load balancers, so that the load balancer closes first.
  phaseMs: { head: 5000, body: 10_000, work: Number.POSITIVE_INFINITY, response: 30_000, idle: 75_000, closing: 2000 },
};

/**
 * How much extra time a response can accumulate by sending data, as a multiple of its timeout. Linux buffers up to 4
 * MiB per socket and accepts more only after about a third has been sent, and a receiver reopens its window in steps
 * of up to 2 MiB. A client that reads at the minimum rate therefore looks stalled until it has read the sum of both.
 */
const CREDIT_TIMEOUTS_MAX = 8;
/**
 * The interval between timeout checks. Elapsed time is counted in checks, not read from a clock, so that a stall of the
 * node itself does not time out its clients.
 */
const SWEEP_MS = 250;
const LISTED_NAME_LENGTH_MAX = 64;

export class HttpConnection {
  readonly all: HttpConnections;
  readonly socket: Socket;
  readonly info: HttpConnectionInfo;
  readonly remoteHost: string;
  phase: Phase = 'head';
  /** The ID of the user that sent the latest request (base/shares.ts). */
  userId: number = NO_USER;
  /** The number of requests received whose responses have not been sent completely. */
  requests = 0;
  /** True if the connection is closed after the next response. */
  isLast = false;
  /** The parse error if the client has sent bytes that are not valid HTTP, otherwise null. */
  parseError: KeyvalError | null = null;
  /** The number of requests so far, for connection listings. */
  framesIn = 0;
  /** The user of the latest authenticated request. It is empty if that needed no user, and null before the first. */
  userName: string | null = null;
  userAgent = '';
  /** The memory that is reserved for the bodies of the current request and its response. */
  reservedBytes = 0;
  readonly #openedAtMs: number = systemClock.monotonicMs();
  #spentMs = 0;
  #isAwaitingPart = false;
  #bytesRead = 0;
  #abortController: AbortController | null = null;

  constructor(all: HttpConnections, socket: Socket, info: HttpConnectionInfo) {
    this.all = all;
    this.socket = socket;
    this.info = info;
    this.remoteHost = socket.remoteAddress ?? '?';
  }

  get remoteAddress(): string {
    return formatAddress({ host: this.remoteHost, port: this.socket.remotePort ?? 0 });
  }

  get isClosed(): boolean {
    return !this.socket.writable;
  }

  /** A signal that is aborted when the client disconnects or sends invalid HTTP, or when the node stops. */
  get signal(): AbortSignal {
    this.#abortController ??= new AbortController();
    if (this.isClosed || this.parseError !== null || this.all.isClosing) this.abort();
    return this.#abortController.signal;
  }

  describe(): ConnectionDescription {
    const { socket, userName } = this;
    return {
      from: this.remoteAddress,
      name: this.userAgent.slice(0, LISTED_NAME_LENGTH_MAX),
      role: userName === null ? 'stranger' : 'client',
      ageMs: Math.round(systemClock.monotonicMs() - this.#openedAtMs),
      bytesIn: socket.bytesRead,
      unsentBytes: socket.writableLength,
      memoryBytes: socket.readableLength + Math.max(socket.writableLength, this.reservedBytes),
      paused: socket.isPaused(),
      tls: this.info.isTls,
      protocol: 'http',
      ...(userName ? { user: userName } : {}),
    };
  }

  abort(): void {
    this.#abortController?.abort(
      this.parseError ?? new KeyvalError('KV_STOPPING', 'the node is stopping; send the request to another node'),
    );
  }

  enter(phase: Phase): void {
    if (this.phase === 'closing') return;
    this.phase = phase;
    this.#spentMs = 0;
    this.#isAwaitingPart = false;
    if (phase === 'idle') this.#bytesRead = this.socket.bytesRead;
  }

  onTransferred(bytes: number): void {
    if (this.phase === 'closing') return;
    const creditMsMax = this.phase === 'response' ? CREDIT_TIMEOUTS_MAX * this.all.limits.phaseMs.response : 0;
    this.#spentMs = Math.max(-creditMsMax, this.#spentMs - bytes / TRANSFER_BYTES_PER_MS_MIN);
  }

  /** Suspends or resumes the response's timeout, which must not run while the node has nothing to send. */
  setAwaitingPart(isAwaiting: boolean): void {
    if (this.phase !== 'response') return;
    this.#isAwaitingPart = isAwaiting;
    if (isAwaiting) this.#spentMs = Math.min(0, this.#spentMs);
  }

  sweep(): void {
    if (this.#isAwaitingPart) return;
    if (this.phase === 'idle' && this.socket.bytesRead > this.#bytesRead) this.enter('head');
    this.#spentMs += SWEEP_MS;
    if (this.#spentMs <= this.all.limits.phaseMs[this.phase]) return;
    if (this.phase !== 'head' && this.phase !== 'body') return void this.socket.destroy();
    this.reject('408 Request Timeout', 'KV_DEADLINE', `timed out while receiving the ${this.phase} of the request`);
  }

  /** Sends an error response for a malformed or incomplete request, then closes the connection. */
  reject(status: string, code: Code, message: string): void {
    if (this.isClosed) return;
    const body = `${JSON.stringify({ code, message, outcome: 'not-done' })}\n`;
    const head = `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close`;
    this.socket.write(`HTTP/1.1 ${status}\r\nDate: ${new Date().toUTCString()}\r\n${head}\r\n\r\n${body}`);
    this.end();
  }

  /**
   * Half-closes the connection and keeps reading for a short time. Closing a socket with unread data resets the
   * connection, and the client could lose the response.
   */
  end(): void {
    this.enter('closing');
    this.socket.end();
    this.abort();
  }
}

export class HttpConnections {
  readonly limits: HttpLimits;
  readonly bodyBytes: Shares = new Shares();
  isClosing = false;
  readonly #bySocket: Map<Socket, HttpConnection> = new Map();
  /** The unauthenticated connections, oldest first. The set of authenticated connections below has the same order. */
  readonly #unauthenticated: Set<HttpConnection> = new Set();
  readonly #authenticated: Set<HttpConnection> = new Set();
  /** The connections with an open-ended response. They do not count against `keptAliveMax`. */
  readonly #openEnded: Set<HttpConnection> = new Set();
  readonly #shares: Shares = new Shares();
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

  /**
   * Registers a new, unauthenticated connection. If there are too many of those, the oldest is closed. Authenticated
   * connections are never closed here.
   */
  add(socket: Socket, info: HttpConnectionInfo): HttpConnection {
    const connection = new HttpConnection(this, socket, info);
    if (this.#bySocket.size === 0) this.#timer = setInterval(() => this.#sweep(), SWEEP_MS).unref();
    this.#bySocket.set(socket, connection);
    this.#unauthenticated.add(connection);
    socket.once('close', () => this.#drop(connection));
    const [oldest] = this.#unauthenticated;
    if (oldest !== undefined && this.#unauthenticated.size > this.limits.unauthenticatedMax) this.#drop(oldest);
    return connection;
  }

  /**
   * Marks a connection as authenticated, and counts it for the user of its current request. At the connection limit, or
   * if the user has used up its share of it, the oldest idle connections are closed to make room.
   * @throws KeyvalError KV_OVERLOADED if there is no room and no connection is idle.
   */
  admit(connection: HttpConnection, user: number): void {
    if (user !== connection.userId && this.#authenticated.delete(connection)) {
      // A proxy has sent a request of another user over this connection.
      this.#shares.add(connection.userId, -1);
      this.#unauthenticated.add(connection);
    }
    if (!this.#unauthenticated.has(connection)) return;
    const { size } = this.#authenticated;
    if (size - this.#openEnded.size >= this.limits.keptAliveMax) connection.isLast = true;
    while (!this.#shares.admits(user, 1, this.limits.connectionsMax)) {
      const idle = this.#oldestIdle();
      if (idle === null)
        throw new KeyvalError('KV_OVERLOADED', `all ${size} HTTP connections of this node are busy; try again`);
      this.#drop(idle);
    }
    this.#unauthenticated.delete(connection);
    this.#authenticated.add(connection);
    connection.userId = user;
    this.#shares.add(user, 1);
  }

  /** Marks an authenticated connection as used by one response until it closes. */
  markOpenEnded(connection: HttpConnection): void {
    connection.isLast = true;
    if (this.#authenticated.has(connection)) this.#openEnded.add(connection);
  }

  #oldestIdle(): HttpConnection | null {
    for (const connection of this.#authenticated) if (connection.requests === 0) return connection;
    return null;
  }

  /** Stops tracking a connection without closing its socket, for example after a WebSocket upgrade. */
  release(connection: HttpConnection): void {
    this.#bySocket.delete(connection.socket);
    this.#unauthenticated.delete(connection);
    if (this.#authenticated.delete(connection)) this.#shares.add(connection.userId, -1);
    this.#openEnded.delete(connection);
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
