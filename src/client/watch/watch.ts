/**
 * Implements `watch`. After a reset, it notes the revision of each partition, lists the keys that are not newer than
 * that, and then replays the changes from those revisions (C14). A new watch starts in the same way.
 */
import { nextDelayMs } from '../../base/jitter.ts';
import { bytes, describeValue, flag, type Kinds, number, OptionTable, signal, text } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { rejectCloseOptions } from '../input/extra-arguments.ts';
import { emptyKeyError, type Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { validateOptions } from '../input/request-options.ts';
import { onAbort } from '../requests/abort-listeners.ts';
import { bytesOfPrefix } from '../requests/key-span.ts';
import { Cursor, type WatchRange } from './cursor.ts';
import { Listing } from './listing.ts';
import { Poller, type PollerParts, UNAVAILABLE } from './poller.ts';
import type { RouteListener } from './routes.ts';
import type { MirrorOptions, ResetReason, WatchOptions, WatchUpdate } from './updates.ts';

/** A shorter interruption, such as a planned hand-over, is not reported as `stale`. */
const STALE_MS = 500;
const RETRY_MS = { base: 100, cap: 2000 } as const;
const CLOSED = new KeyvalError('KV_CLOSED', 'the watch was closed');

const mirrorKinds: Kinds<MirrorOptions> = { signal, timeoutMs: number };
const mirrorTable: OptionTable<MirrorOptions> = new OptionTable('mirror', mirrorKinds);
const table = new OptionTable<WatchOptions>('watch', {
  ...mirrorKinds,
  key: bytes,
  prefix: bytes,
  after: { words: text.words, accepts: (value) => value === null || text.accepts(value) },
  values: flag,
});

/** The parts of a client that its watches use. */
export interface WatchParts<V> extends Omit<PollerParts<V>, 'range'> {
  readonly timeoutMs: number;
}

type Updates<V, Result = void> = AsyncGenerator<WatchUpdate<V>, Result, undefined>;

/**
 * The stream of updates that `Client.watch` returns. It starts when it is first iterated, and ends when the loop is
 * left or `close` is called.
 * @example
 * ```ts
 * await using watch = kv.watch({ key: 'deploy/state' });
 * for await (const update of watch) {
 *   if (update.type === 'changes' && update.events.at(-1)?.value === 'done') break;
 * }
 * ```
 */
export class Watch<V = string> implements AsyncIterable<WatchUpdate<V>>, AsyncDisposable {
  readonly #parts: PollerParts<V>;
  readonly #requestTimeoutMs: number;
  readonly #startTimeoutMs: number;
  readonly #updates: Updates<V>;
  readonly #listener: RouteListener = {
    onRoutesChanged: () => {
      this.#poller?.retryNow();
      this.#wake();
    },
    onTick: () => this.#wake(),
    fail: (error) => this.#fail(error),
  };
  #poller: Poller<V> | null = null;
  #listing: Listing<V> | null = null;
  /** The cursor of the updates from a reset until the next `synced`, or null outside that time. */
  #resetCursor: string | null = null;
  /** The last of `synced` and `stale` that was yielded, or 'syncing' if a `synced` is due without a `stale`. */
  #status: 'syncing' | 'synced' | 'stale' = 'syncing';
  #hasSynced = false;
  #retryMs = 0;
  #error: KeyvalError | null = null;
  #resume: (() => void) | null = null;
  #isWoken = false;
  #hasEnded = false;
  /** The newest iterator, which is the only one that may read. */
  #reader: object | null = null;
  #pendingReads = 0;
  #unlisten: (() => void) | null = null;

  /** @internal Applications create watches with `Client.watch`. */
  constructor(parts: WatchParts<V>, options: WatchOptions) {
    if (typeof options !== 'object' || options === null || options instanceof Uint8Array) {
      const text = `watch requires exactly one of key and prefix, as in watch({ prefix: 'cfg/' }) or watch({ key: 'cfg/a' }), got ${describeValue(options)}`;
      throw new KeyvalError('KV_USAGE', text);
    }
    validateOptions(table, options);
    const range = rangeOf(options);
    const { after = null, values = true, timeoutMs = parts.timeoutMs, signal } = options;
    if (!(timeoutMs > 0)) throw new KeyvalError('KV_USAGE', `timeoutMs must be greater than 0, got ${timeoutMs}`);
    const { dispatcher, routes, readFlags } = parts;
    this.#parts = { dispatcher, routes, readFlags, range, codec: values ? parts.codec : null };
    this.#requestTimeoutMs = Math.min(timeoutMs, parts.timeoutMs);
    this.#startTimeoutMs = timeoutMs;
    this.#updates = this.#run(after === null ? null : Cursor.parse(after, range), signal);
  }

  /**
   * Returns an iterator that continues after the updates that have been read. Only one loop can read a watch at a time.
   * @throws KeyvalError KV_FORBIDDEN if the user may not read the key or prefix, also after the watch has started;
   *   KV_ABORTED or KV_CLOSED; KV_VERSION if the cluster has an old member. Before the first `synced`, also KV_NO_QUORUM,
   *   KV_OVERLOADED or KV_OUT_OF_MEMORY. KV_USAGE if another loop is reading the watch, or if the watch has ended.
   */
  [Symbol.asyncIterator](): AsyncIterator<WatchUpdate<V>, void, undefined> & AsyncIterable<WatchUpdate<V>> {
    if (this.#hasEnded)
      throw new KeyvalError('KV_USAGE', 'the watch has ended; call kv.watch again, with the last cursor as after');
    if (this.#pendingReads > 0) throw secondLoopError();
    const iterator = {
      next: (): Promise<IteratorResult<WatchUpdate<V>, void>> => this.#next(iterator),
      return: () => this.close().then(() => ({ done: true as const, value: undefined })),
      [Symbol.asyncIterator]: () => iterator,
    };
    this.#reader = iterator;
    return iterator;
  }

  /** A loop that was busy when a second one started cannot be told from an abandoned iterator, so it fails here. */
  async #next(reader: object): Promise<IteratorResult<WatchUpdate<V>, void>> {
    if (reader !== this.#reader) throw secondLoopError();
    this.#pendingReads += 1;
    try {
      return await this.#updates.next();
    } finally {
      this.#pendingReads -= 1;
    }
  }

  /**
   * Ends the watch. A loop that is waiting for an update ends without an error.
   * @example
   * ```ts
   * const watch = kv.watch({ prefix: 'cfg/' });
   * setTimeout(() => watch.close(), 1000);
   * for await (const update of watch) console.log(update.type);
   * ```
   */
  close(): Promise<void>;
  async close(extra?: unknown): Promise<void> {
    rejectCloseOptions('watch.close()', extra);
    this.#fail(CLOSED);
    await this.#updates.return();
  }

  /** Closes the watch at the end of an `await using` block. See {@link Watch.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal True if the last `synced` update is still valid. */
  get isSynced(): boolean {
    return this.#status === 'synced';
  }

  /** @internal Makes the watch yield `synced` again once it has every change that is committed by now. */
  resync(): void {
    if (this.#status === 'synced') this.#status = 'syncing';
    if (this.#poller?.isStarting === false) this.#poller.confirmAgain();
    this.#wake();
  }

  /** Frees the watch's resources immediately, even if its reader never asks for the error. */
  #fail(error: KeyvalError): void {
    this.#error ??= error;
    this.#unlisten?.();
    this.#poller?.cancelAll();
    this.#listing?.abort();
    this.#parts.routes.remove(this.#listener);
    this.#wake();
  }

  #throwIfFailed(): void {
    if (this.#error !== null) throw this.#error;
  }

  #wake(): void {
    this.#isWoken = true;
    this.#resume?.();
    this.#resume = null;
  }

  /** Waits for a poll to end or a route to change. With `isTroubled`, it also returns at the next tick. */
  #waitForNews(isTroubled: boolean): Promise<void> | undefined {
    const { troubled } = this.#parts.routes;
    if (isTroubled) troubled.add(this.#listener);
    else troubled.delete(this.#listener);
    if (this.#isWoken) return undefined;
    return new Promise((resolve) => {
      this.#resume = resolve;
    });
  }

  get #nowMs(): number {
    return this.#parts.dispatcher.ports.clock.monotonicMs();
  }

  get #cursor(): string {
    return this.#resetCursor ?? (this.#poller as Poller<V>).cursor.toString();
  }

  async *#run(after: Cursor | null, signal: AbortSignal | undefined): Updates<V> {
    const { routes, range } = this.#parts;
    try {
      const abort = (): void =>
        this.#fail(new KeyvalError('KV_ABORTED', 'the watch was aborted', { cause: signal?.reason }));
      if (signal?.aborted) abort();
      this.#throwIfFailed();
      routes.add(this.#listener);
      this.#unlisten = signal === undefined ? null : onAbort(signal, abort);
      for (const sinceMs = this.#nowMs; routes.partitions === 0; await this.#pause())
        this.#throwIfStartIsLate(UNAVAILABLE, sinceMs);
      let reason = after === null || after.count === 0 ? 'start' : yield* this.#follow(this.#newPoller(after));
      for (;;) {
        this.#poller?.cancelAll();
        // A reader that lags while it lists would otherwise reset in a tight loop.
        if (this.#resetCursor !== null) await this.#pause();
        this.#resetCursor = Cursor.empty(range, 0).toString();
        this.#status = 'syncing';
        const poller = this.#newPoller(null);
        reason = (yield* this.#start(poller, reason)) ?? (yield* this.#follow(poller));
      }
    } catch (error) {
      if (this.#error !== CLOSED) throw this.#error ?? error;
    } finally {
      this.#hasEnded = true;
      this.#fail(CLOSED);
    }
  }

  #newPoller(cursor: Cursor | null): Poller<V> {
    this.#poller = new Poller(this.#parts, cursor, () => this.#wake());
    return this.#poller;
  }

  /** Waits for a growing random time. */
  async #pause(): Promise<void> {
    const { random } = this.#parts.dispatcher.ports;
    this.#retryMs = nextDelayMs(this.#retryMs, RETRY_MS.base, RETRY_MS.cap, () => random.u32() / 2 ** 32);
    for (const untilMs = this.#nowMs + this.#retryMs; this.#nowMs < untilMs; await this.#waitForNews(true)) {
      this.#throwIfFailed();
      this.#isWoken = false;
    }
  }

  /** Yields the reset and the existing keys. Returns the reason if the watch must reset again before that is done. */
  async *#start(poller: Poller<V>, reason: ResetReason): Updates<V, ResetReason | null> {
    // The first reset waits for the feeds, so that a watch that is not permitted fails before it yields anything.
    if (reason !== 'start') yield { type: 'reset', reason, cursor: this.#cursor };
    const again = yield* this.#poll(poller);
    if (again !== null) return reason === 'start' ? reason : again;
    if (reason === 'start') yield { type: 'reset', reason, cursor: this.#cursor };
    const listing = new Listing(this.#parts, this.#requestTimeoutMs);
    this.#listing = listing;
    for (let failingSinceMs = this.#nowMs; !listing.isDone; ) {
      this.#throwIfFailed();
      const page = await listing.next().catch((error: KeyvalError) => error);
      if (!poller.fitsCluster) return 'data-loss';
      if (!Array.isArray(page)) {
        yield* this.#onPageFailed(page, failingSinceMs);
        continue;
      }
      const events = page.filter(({ keyBytes, revision }) => revision <= poller.revisionFor(keyBytes));
      if (events.length > 0) yield { type: 'changes', events, cursor: this.#cursor };
      failingSinceMs = this.#nowMs;
    }
    this.#listing = null;
    poller.isStarting = false;
    poller.confirmAgain();
    return null;
  }

  async *#onPageFailed(error: KeyvalError, sinceMs: number): Updates<V> {
    if (!error.retryable) throw error;
    this.#throwIfStartIsLate(error, sinceMs);
    if (this.#status !== 'stale') yield this.#report('stale');
    await this.#pause();
  }

  /** Yields the changes until the watch must reset, and returns the reason. */
  async *#follow(poller: Poller<V>): Updates<V, ResetReason> {
    return (yield* this.#poll(poller)) as ResetReason;
  }

  /** Polls until the watch must reset, or returns null once a starting poller has the revisions of all partitions. */
  async *#poll(poller: Poller<V>): Updates<V, ResetReason | null> {
    for (;;) {
      this.#throwIfFailed();
      this.#isWoken = false;
      if (!poller.fitsCluster) return 'data-loss';
      const received = poller.receive();
      if (typeof received === 'string') return received;
      if (received !== null) {
        const yieldedAtMs = this.#nowMs;
        if (received.length > 0) yield { type: 'changes', events: received, cursor: this.#cursor };
        // No poll is sent while the reader is busy, so that time does not count towards the timeout of the start.
        if (!this.#hasSynced) poller.troubleSinceMs += this.#nowMs - yieldedAtMs;
        continue;
      }
      poller.send();
      const status = this.#newStatus(poller);
      if (status === 'synced' && poller.isStarting) return null;
      if (status !== null) yield this.#report(status);
      else await this.#waitForNews(poller.trouble !== null);
    }
  }

  #newStatus(poller: Poller<V>): 'synced' | 'stale' | null {
    const { trouble, troubleSinceMs } = poller;
    if (trouble === null) return this.#status !== 'synced' && poller.checkUpToDate() ? 'synced' : null;
    this.#throwIfStartIsLate(trouble, troubleSinceMs);
    return this.#hasSynced && this.#status !== 'stale' && this.#nowMs - troubleSinceMs >= STALE_MS ? 'stale' : null;
  }

  #report(status: 'synced' | 'stale'): WatchUpdate<V> {
    this.#status = status;
    if (status === 'synced') {
      this.#hasSynced = true;
      this.#resetCursor = null;
      this.#retryMs = 0;
    }
    return { type: status, cursor: this.#cursor };
  }

  #throwIfStartIsLate({ code, message }: KeyvalError, sinceMs: number): void {
    if (this.#hasSynced || this.#nowMs - sinceMs < this.#startTimeoutMs) return;
    const name = formatKey(this.#parts.range.bytes) || 'all keys';
    throw new KeyvalError(code, `the watch of ${name} could not start within ${this.#startTimeoutMs} ms: ${message}`);
  }
}

/**
 * Returns the options of the watch behind a mirror.
 * @throws KeyvalError KV_USAGE if the arguments of `mirror` are invalid.
 */
export function mirrorWatchOptions(prefix: Key, options: MirrorOptions): WatchOptions {
  validateOptions(mirrorTable, options);
  if (!bytes.accepts(prefix))
    throw new KeyvalError('KV_USAGE', `mirror requires a prefix, as in mirror('cfg/'), got ${describeValue(prefix)}`);
  return { ...options, prefix };
}

function secondLoopError(): KeyvalError {
  return new KeyvalError('KV_USAGE', 'another loop is reading this watch; call kv.watch once for each loop');
}

function rangeOf({ key, prefix }: WatchOptions): WatchRange {
  const given = key ?? prefix;
  if (given === undefined || (key !== undefined && prefix !== undefined))
    throw new KeyvalError('KV_USAGE', "watch requires exactly one of key and prefix, as in watch({ prefix: 'cfg/' })");
  if (key?.length === 0) throw emptyKeyError();
  return { isPrefix: key === undefined, bytes: bytesOfPrefix(given) };
}
