/** The parts that watches and subscriptions share: iteration, closing, polling and reporting an outage (C12, C13). */
import { onAbort } from '../../base/abort-listeners.ts';
import { type Kinds, number, signal, text } from '../../base/option-table.ts';
import { type Code, KeyvalError, usage, withCaller } from '../../errors.ts';
import { Backoff } from '../../waiting.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { rejectCloseOptions } from '../input/request-options.ts';
import type { Cursor } from './cursor.ts';
import { type Interruption, Poller, type PollerParts, UNAVAILABLE } from './poller.ts';
import type { RouteListener } from './routes.ts';
import type { MirrorOptions, WatchEvent } from './updates.ts';

/** @internal How long an interruption must last to be reported as `stale`. A planned hand-over is shorter. */
export const STALE_MS = 500;
const RETRY_BACKOFF = { baseMs: 100, capMs: 2000 } as const;
const TIMER_MS_MAX: number = 2 ** 31 - 1;
const CLOSED = new KeyvalError('KV_CLOSED', 'the stream was closed');
/** The errors of a start that waiting for the cluster does not resolve. */
const LIMIT_CODES: ReadonlySet<Code> = new Set(['KV_OVERLOADED', 'KV_OUT_OF_MEMORY', 'KV_LAGGING']);
/** The words for error messages. */
const WORDS = {
  keys: { noun: 'watch', preposition: 'of', method: 'kv.watch', everything: 'all keys' },
  channels: { noun: 'subscription', preposition: 'to', method: 'kv.subscribe', everything: 'all channels' },
} as const;

/** @internal */
export const startKinds: Kinds<MirrorOptions> = { signal, timeoutMs: number };
/** @internal */
export const cursorKind: typeof text = { words: text.words, accepts: (value) => value === null || text.accepts(value) };

/** @internal The parts of a client that its watches and subscriptions use. */
export interface StreamParts<V> extends Omit<PollerParts<V>, 'range'> {
  readonly timeoutMs: number;
  readonly startOffline: boolean;
  warn(error: KeyvalError): void;
}

/** A stream of updates from the cluster, which is either a `Watch` or a `Subscription`. */
export abstract class FeedStream<V, Update> implements AsyncIterable<Update>, AsyncDisposable {
  /** @internal */
  protected readonly parts: PollerParts<V>;
  /** @internal */
  protected poller: Poller<V> | null = null;
  /** @internal The last of `synced` and `stale` that was reported, or 'syncing' if a `synced` is due without a `stale`. */
  protected status: 'syncing' | 'synced' | 'stale' = 'syncing';
  /** @internal Once this is true, an unavailable partition causes `stale` instead of an error. */
  protected hasStarted = false;
  readonly #words: (typeof WORDS)[keyof typeof WORDS];
  readonly #startTimeoutMs: number;
  /** True if only a limit can make the start time out, and an outage cannot. */
  readonly #waitsForCluster: boolean;
  /** What remains of the caller's own `timeoutMs` for the start. Only the time in which the reader waits counts. */
  #startBudgetMs: number;
  /** The last time at which an outage was found to delay the start. */
  #unavailableAtMs: number = Number.NEGATIVE_INFINITY;
  readonly #updates: AsyncGenerator<Update, void, undefined>;
  readonly #listener: RouteListener = {
    onRoutesChanged: () => {
      this.poller?.retryNow();
      this.wake();
    },
    onTick: () => this.wake(),
    onKeepAlive: () => {
      if (this.#resume === null) this.poller?.keepAlive();
    },
    fail: (error) => this.fail(error),
  };
  readonly #backoff: Backoff;
  #error: KeyvalError | null = null;
  #resume: (() => void) | null = null;
  #isWoken = false;
  #hasEnded = false;
  /** The newest iterator, which is the only one that may read. */
  #reader: object | null = null;
  #pendingReads = 0;
  #unlisten: (() => void) | null = null;
  #convert: ((update: never) => Promise<Update>) | null = null;

  /** @internal */
  constructor(parts: StreamParts<V> & PollerParts<V>, options: MirrorOptions) {
    const { timeoutMs = parts.timeoutMs, signal } = options;
    if (!(timeoutMs > 0)) throw usage(`timeoutMs must be greater than 0, got ${timeoutMs}`);
    this.parts = parts;
    // Logging a stream must not print the client's internals, which include its session ID.
    Object.defineProperties(this, { parts: { enumerable: false }, poller: { enumerable: false } });
    this.#backoff = new Backoff(RETRY_BACKOFF, parts.dispatcher.ports.random);
    this.#words = parts.range.isChannel ? WORDS.channels : WORDS.keys;
    this.#startTimeoutMs = timeoutMs;
    this.#startBudgetMs = options.timeoutMs ?? Number.POSITIVE_INFINITY;
    this.#waitsForCluster = parts.startOffline && options.timeoutMs === undefined;
    this.#updates = this.#run(signal);
  }

  /** @internal Yields the updates. It starts when the number of partitions is known, and ends only by throwing. */
  protected abstract produce(): AsyncGenerator<Update, never, undefined>;

  /** @internal Returns the updates for the events of one reply, of which there is at least one. */
  protected abstract updatesFor(events: WatchEvent<V>[]): Iterable<Update>;

  /** @internal Returns the update for a new status, or null if the reader need not know. */
  protected abstract updateFor(status: 'synced' | 'stale'): Update | null;

  /**
   * Returns an iterator that continues after the updates that have been read. Only one loop can read at a time.
   * @throws KeyvalError KV_FORBIDDEN if the user may not read the range, also after the start; KV_ABORTED or KV_CLOSED.
   *   Before a watch's first `synced`, also KV_NO_QUORUM, KV_OVERLOADED, KV_OUT_OF_MEMORY, KV_LAGGING or KV_DEADLINE.
   *   KV_USAGE if another loop is reading, or if the stream has ended.
   */
  [Symbol.asyncIterator](): AsyncIterator<Update, void, undefined> & AsyncIterable<Update> {
    const { noun, method } = this.#words;
    if (this.#hasEnded) throw usage(`the ${noun} has ended; call ${method} again, with the last cursor as after`);
    if (this.#pendingReads > 0) throw this.#secondLoopError();
    const iterator = {
      next: (): Promise<IteratorResult<Update, void>> => this.#next(iterator),
      return: () => this.close().then(() => ({ done: true as const, value: undefined })),
      [Symbol.asyncIterator]: () => iterator,
    };
    this.#reader = iterator;
    return iterator;
  }

  /** @internal Passes each further update through `convert`, which must not reject. It may change the type of the values. */
  convertWith(convert: (update: never) => Promise<Update>): void {
    this.#convert = convert;
  }

  /** A loop that was busy when a second one started cannot be told from an abandoned iterator, so it fails here. */
  async #next(reader: object): Promise<IteratorResult<Update, void>> {
    if (reader !== this.#reader) throw this.#secondLoopError();
    this.#pendingReads += 1;
    const stopClock = this.hasStarted || this.#startBudgetMs > TIMER_MS_MAX ? null : this.#startClock();
    try {
      const next = await this.#updates.next();
      return next.done || this.#convert === null
        ? next
        : { done: false, value: await this.#convert(next.value as never) };
    } finally {
      this.#pendingReads -= 1;
      stopClock?.();
    }
  }

  /** Spends the time for the start until the returned function is called, and fails the stream if none remains. */
  #startClock(): () => void {
    const startedAtMs = this.nowMs;
    const timer = this.parts.dispatcher.ports.timers.after(Math.max(0, this.#startBudgetMs), () => {
      if (!this.hasStarted) this.fail(this.#lateError(this.reasonForDelay()));
    });
    return () => {
      timer.cancel();
      this.#startBudgetMs -= this.nowMs - startedAtMs;
    };
  }

  /** @internal Returns what the start is waiting for. */
  protected reasonForDelay(): KeyvalError {
    return this.poller?.failure ?? UNAVAILABLE;
  }

  #secondLoopError(): KeyvalError {
    const { noun, method } = this.#words;
    return usage(`another loop is reading this ${noun}; call ${method} once for each loop`);
  }

  /**
   * Ends the watch or subscription. A loop that is waiting for an update ends without an error.
   * @example
   * ```ts
   * const watch = kv.watch({ prefix: 'cfg/' });
   * setTimeout(() => watch.close(), 1000);
   * for await (const update of watch) console.log(update.type);
   * ```
   */
  close(): Promise<void>;
  async close(extra?: unknown): Promise<void> {
    rejectCloseOptions(`${this.#words.noun}.close()`, extra);
    this.fail(CLOSED);
    await this.#updates.return();
  }

  /** Calls `close` at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal Frees the stream's resources immediately, even if its reader never asks for the error. */
  protected fail(error: KeyvalError): void {
    this.#error ??= error;
    this.#unlisten?.();
    this.poller?.cancelAll();
    this.parts.routes.remove(this.#listener);
    this.wake();
  }

  /** @internal */
  protected throwIfFailed(): void {
    if (this.#error !== null) throw this.#error;
  }

  /** @internal */
  protected wake(): void {
    this.#isWoken = true;
    this.#resume?.();
    this.#resume = null;
  }

  /** Waits for a poll to end or a route to change. With `isFailing`, it also returns at the next tick. */
  #waitForNews(isFailing: boolean): Promise<void> | undefined {
    const { failing } = this.parts.routes;
    if (isFailing) failing.add(this.#listener);
    else failing.delete(this.#listener);
    if (this.#isWoken) return undefined;
    return new Promise((resolve) => {
      this.#resume = resolve;
    });
  }

  /** @internal */
  protected get nowMs(): number {
    return this.parts.dispatcher.ports.clock.monotonicMs();
  }

  async *#run(signal: AbortSignal | undefined): AsyncGenerator<Update, void, undefined> {
    const { routes } = this.parts;
    try {
      const abort = (): void =>
        this.fail(new KeyvalError('KV_ABORTED', `the ${this.#words.noun} was aborted`, { cause: signal?.reason }));
      if (signal?.aborted) abort();
      this.throwIfFailed();
      routes.add(this.#listener);
      this.#unlisten = signal === undefined ? null : onAbort(signal, abort);
      for (const sinceMs = this.nowMs; routes.partitions === 0; await this.#waitForNews(true)) {
        this.throwIfFailed();
        this.throwIfStartIsLate(UNAVAILABLE, sinceMs);
        this.#isWoken = false;
      }
      yield* this.produce();
    } catch (error) {
      if (this.#error !== CLOSED) throw withCaller(this.#error ?? error);
    } finally {
      this.#hasEnded = true;
      this.fail(CLOSED);
    }
  }

  /** @internal Replaces the poller with one that starts at `cursor`, or at the current state if that is null. */
  protected newPoller(cursor: Cursor | null): Poller<V> {
    this.poller?.cancelAll();
    this.poller = new Poller(this.parts, cursor, () => this.wake());
    this.status = 'syncing';
    return this.poller;
  }

  /** @internal Registers the feeds, and returns a cursor at their heads. */
  protected async *register(): AsyncGenerator<Update, Cursor, undefined> {
    for (; ; await this.pause()) {
      const poller = this.newPoller(null);
      const reason = yield* this.poll(poller);
      poller.cancelAll();
      if (reason === null) return poller.cursor;
    }
  }

  /** @internal Yields the updates after `cursor` until some are missing, and returns the reason. */
  protected async *followFrom(cursor: Cursor): AsyncGenerator<Update, Interruption, undefined> {
    const poller = this.newPoller(cursor);
    const reason = yield* this.poll(poller);
    poller.cancelAll();
    return reason as Interruption;
  }

  /** @internal Is called when all replies have been consumed. A promise postpones the next polls until it resolves. */
  protected delayPolls(): Promise<void> | null {
    return null;
  }

  /** @internal Waits for a growing random time. */
  protected async pause(): Promise<void> {
    for (const untilMs = this.nowMs + this.#backoff.next(); this.nowMs < untilMs; await this.#waitForNews(true)) {
      this.throwIfFailed();
      this.#isWoken = false;
    }
  }

  /**
   * @internal Yields updates until the poller cannot continue, and returns the reason. With `endsWhenCurrent`, it
   * returns null once the poller is up to date, instead of reporting `synced`.
   */
  protected async *poll(
    poller: Poller<V>,
    endsWhenCurrent: boolean = poller.isStarting,
  ): AsyncGenerator<Update, Interruption | null, undefined> {
    for (;;) {
      this.throwIfFailed();
      this.#isWoken = false;
      if (!poller.fitsCluster) return 'data-loss';
      const received = poller.receive();
      if (typeof received === 'string') return received;
      if (received !== null) {
        const yieldedAtMs = this.nowMs;
        if (received.length > 0) for (const update of this.updatesFor(received)) yield update;
        // No poll is sent while the reader is busy, so that time does not count towards the timeout of the start.
        if (!this.hasStarted) poller.failingSinceMs += this.nowMs - yieldedAtMs;
        continue;
      }
      if (endsWhenCurrent && poller.failure === null && poller.checkUpToDate()) return null;
      const delayed = this.delayPolls();
      if (delayed !== null) {
        await delayed;
        continue;
      }
      poller.send();
      const status = this.#newStatus(poller);
      if (status !== null) yield* this.report(status);
      else await this.#waitForNews(poller.failure !== null);
    }
  }

  #newStatus(poller: Poller<V>): 'synced' | 'stale' | null {
    const { failure, failingSinceMs } = poller;
    if (failure === null) return this.status !== 'synced' && poller.checkUpToDate() ? 'synced' : null;
    this.throwIfStartIsLate(failure, failingSinceMs);
    return this.hasStarted && this.status !== 'stale' && this.nowMs - failingSinceMs >= STALE_MS ? 'stale' : null;
  }

  /** @internal Changes the status, and returns the updates that report it. */
  protected report(status: 'synced' | 'stale'): Update[] {
    this.status = status;
    if (status === 'synced') {
      this.hasStarted = true;
      this.#backoff.reset();
    }
    const update = this.updateFor(status);
    return update === null ? [] : [update];
  }

  /** @internal */
  protected throwIfStartIsLate(reason: KeyvalError, sinceMs: number): void {
    if (this.hasStarted) return;
    if (this.#waitsForCluster && !LIMIT_CODES.has(reason.code)) this.#unavailableAtMs = this.nowMs;
    if (this.nowMs - Math.max(sinceMs, this.#unavailableAtMs) >= this.#startTimeoutMs) throw this.#lateError(reason);
  }

  #lateError({ code, message }: KeyvalError): KeyvalError {
    return new KeyvalError(code, `${this.subject} could not start within ${this.#startTimeoutMs} ms: ${message}`);
  }

  /** @internal The name of the stream in messages. */
  protected get subject(): string {
    const { noun, preposition, everything } = this.#words;
    return `the ${noun} ${preposition} ${formatKey(this.parts.range.bytes) || everything}`;
  }
}
