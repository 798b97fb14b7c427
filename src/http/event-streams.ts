/**
 * Supervises a node's streams of server-sent events (C18). It limits their number and the memory of those whose reader
 * is slow, sends heartbeats, and ends a stream whose user has lost the permission.
 */

import { onAbort } from '../base/abort-listeners.ts';
import type { TimerHandle, Timers } from '../base/ports.ts';
import { KeyvalError } from '../errors.ts';
import type { HttpExchange } from '../io/http/http-exchange.ts';
import { WatchShares } from '../state/feeds/watch-shares.ts';

const STREAMS_MAX = 2048;
/** The interval between checks. Times are counted in checks, so that a stall of the node is not blamed on readers. */
const CHECK_MS = 250;
const HEARTBEAT_MS = 15_000;
/** A stream counts as blocked once it has been sending one event for this long. */
const BLOCKED_MS = 1000;
/** The memory that all blocked streams together may hold. */
const BLOCKED_BYTES_MAX: number = 256 * 1024 * 1024;
const HEARTBEAT: Buffer = Buffer.from(': heartbeat\n\n');

export class EventStream {
  hasStarted = false;
  /** Throws KV_FORBIDDEN if the caller may no longer read the stream. */
  readonly checkPermission: () => void;
  /** The user against whose share of the limits the stream counts (C32). */
  readonly owner: number;
  /** The time for which the stream has been sending, or else the time since it last sent anything. */
  elapsedMs = 0;
  readonly #exchange: HttpExchange;
  readonly #sourceBytes: number;
  readonly #aborter: AbortController = new AbortController();
  readonly #unlisten: () => void;
  #unsentBytes = 0;
  #sending: Promise<void> = Promise.resolve();

  constructor(exchange: HttpExchange, checkPermission: () => void, sourceBytes: number) {
    const { signal } = exchange.connection;
    signal.throwIfAborted();
    this.#exchange = exchange;
    this.checkPermission = checkPermission;
    this.#sourceBytes = sourceBytes;
    this.owner = exchange.connection.userId;
    this.#unlisten = onAbort(signal, () => this.#aborter.abort(signal.reason));
  }

  /** Aborted, with the error as its reason, when the caller disconnects or loses its permission, or the node stops. */
  get signal(): AbortSignal {
    return this.#aborter.signal;
  }

  /** An estimate of the memory that a blocked stream holds, including the update from which its event was encoded. */
  get blockedBytes(): number {
    return this.#unsentBytes > 0 && this.elapsedMs >= BLOCKED_MS ? this.#sourceBytes + 2 * this.#unsentBytes : 0;
  }

  start(): void {
    this.hasStarted = true;
    this.#exchange.startOpenEnded(200);
  }

  /** Resolves when the socket has accepted the event, or when the connection has closed, which aborts `signal`. */
  send(event: Buffer): Promise<void> {
    if (this.#unsentBytes === 0) this.elapsedMs = 0;
    this.#unsentBytes += event.length;
    // A heartbeat may still be in flight.
    this.#sending = this.#sending.then(async () => {
      if (!(await this.#exchange.sendPart(event, this.signal))) this.disconnect();
      this.#unsentBytes -= event.length;
      this.elapsedMs = 0;
    });
    return this.#sending;
  }

  end(finalEvent: string): void {
    void this.#sending.then(() => this.#exchange.endOpenEnded(finalEvent));
  }

  /** Closes the connection without a final event. */
  disconnect(): void {
    this.#exchange.connection.socket.destroy();
    this.#aborter.abort(new KeyvalError('KV_ABORTED', 'the connection was closed'));
  }

  onCheck(): void {
    this.elapsedMs += CHECK_MS;
    // The stream should have ended by now, but its reader does not accept the current event.
    if (this.signal.aborted) return this.#unsentBytes > 0 ? this.disconnect() : undefined;
    try {
      this.checkPermission();
    } catch (error) {
      return this.#aborter.abort(error);
    }
    if (this.hasStarted && this.#unsentBytes === 0 && this.elapsedMs >= HEARTBEAT_MS) void this.send(HEARTBEAT);
  }

  onClosed(): void {
    this.#unlisten();
  }
}

export class EventStreams {
  readonly #timers: Pick<Timers, 'after'>;
  readonly #open: Set<EventStream> = new Set();
  readonly #counts: WatchShares = new WatchShares();
  readonly #memory: { readonly bufferBytesMax: number };
  #timer: TimerHandle | null = null;

  /** `memory` lowers the limit for blocked streams while the process is near its size. */
  constructor(
    timers: Pick<Timers, 'after'>,
    memory: { readonly bufferBytesMax: number } = { bufferBytesMax: BLOCKED_BYTES_MAX },
  ) {
    this.#memory = memory;
    this.#timers = timers;
  }

  /**
   * Registers a stream, which the caller must pass to `close` when it ends. `sourceBytes` is the memory that the source
   * of its events may hold while it is not read.
   * @throws KeyvalError KV_OVERLOADED if the node has too many streams, or KV_STOPPING if the connection is closing.
   */
  open(exchange: HttpExchange, checkPermission: () => void, sourceBytes: number): EventStream {
    const owner = exchange.connection.userId;
    // The other connections remain for other requests.
    const limit = Math.min(STREAMS_MAX, Math.ceil(exchange.connection.all.limits.connectionsMax / 2));
    if (!this.#counts.admits(owner, 1, limit))
      throw new KeyvalError(
        'KV_OVERLOADED',
        `this node already serves ${this.#open.size} watches and subscriptions over HTTP; use another node, or a common prefix`,
      );
    const stream = new EventStream(exchange, checkPermission, sourceBytes);
    this.#open.add(stream);
    this.#counts.add(owner, 1);
    this.#timer ??= this.#timers.after(CHECK_MS, () => this.#check());
    return stream;
  }

  close(stream: EventStream): void {
    stream.onClosed();
    if (this.#open.delete(stream)) this.#counts.add(stream.owner, -1);
    if (this.#open.size > 0) return;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #check(): void {
    this.#timer = this.#timers.after(CHECK_MS, () => this.#check());
    const blocked: EventStream[] = [];
    for (const stream of this.#open) {
      stream.onCheck();
      if (stream.blockedBytes > 0) blocked.push(stream);
    }
    // The streams that have been blocked the longest are disconnected. Their readers can resume from their cursors.
    const bytes = new WatchShares();
    const bytesMax = Math.min(BLOCKED_BYTES_MAX, this.#memory.bufferBytesMax);
    for (const stream of blocked.sort((one, other) => one.elapsedMs - other.elapsedMs)) {
      if (bytes.admits(stream.owner, 1, bytesMax)) bytes.add(stream.owner, stream.blockedBytes);
      else stream.disconnect();
    }
  }
}
