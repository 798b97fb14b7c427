/**
 * Implements `watch`. After a reset, it notes the revision of each partition, lists the keys that are not newer than
 * that, and then replays the changes from those revisions (C14). A new watch starts in the same way.
 */
import { bytes, describeValue, flag, OptionTable } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { emptyKeyError, type Key } from '../input/key-buffer.ts';
import { validateOptions } from '../input/request-options.ts';
import { bytesOfPrefix } from '../requests/key-span.ts';
import { Cursor, type WatchRange } from './cursor.ts';
import { cursorKind, FeedStream, type StreamParts, startKinds } from './feed-stream.ts';
import { Listing } from './listing.ts';
import type { Poller } from './poller.ts';
import type { MirrorOptions, ResetReason, WatchEvent, WatchOptions, WatchUpdate } from './updates.ts';

const mirrorTable: OptionTable<MirrorOptions> = new OptionTable('mirror', startKinds);
const table = new OptionTable<WatchOptions>('watch', {
  ...startKinds,
  key: bytes,
  prefix: bytes,
  after: cursorKind,
  values: flag,
});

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
export class Watch<V = string> extends FeedStream<V, WatchUpdate<V>> {
  readonly #requestTimeoutMs: number;
  readonly #after: Cursor | null;
  #listing: Listing<V> | null = null;
  /** The cursor of the updates from a reset until the next `synced`, or null outside that time. */
  #resetCursor: string | null = null;

  /** @internal Applications create watches with `Client.watch`. */
  constructor(parts: StreamParts<V>, options: WatchOptions) {
    if (typeof options !== 'object' || options === null || options instanceof Uint8Array) {
      const text = `watch requires exactly one of key and prefix, as in watch({ prefix: 'cfg/' }) or watch({ key: 'cfg/a' }), got ${describeValue(options)}`;
      throw new KeyvalError('KV_USAGE', text);
    }
    validateOptions(table, options);
    const range = rangeOf(options);
    const { after = null, values = true, timeoutMs = parts.timeoutMs } = options;
    super({ ...parts, range, codec: values ? parts.codec : null }, options);
    this.#requestTimeoutMs = Math.min(timeoutMs, parts.timeoutMs);
    this.#after = after === null ? null : Cursor.parse(after, range);
  }

  /** @internal True if the last `synced` update is still valid. */
  get isSynced(): boolean {
    return this.status === 'synced';
  }

  /** @internal Makes the watch yield `synced` again once it has every change that is committed by now. */
  resync(): void {
    if (this.status === 'synced') this.status = 'syncing';
    if (this.poller?.isStarting === false) this.poller.confirmAgain();
    this.wake();
  }

  /** @internal */
  protected override fail(error: KeyvalError): void {
    super.fail(error);
    this.#listing?.abort();
  }

  get #cursor(): string {
    return this.#resetCursor ?? (this.poller as Poller<V>).cursor.toString();
  }

  /** @internal */
  protected override async *produce(): Updates<V, never> {
    const after = this.#after;
    let reason = after === null || after.count === 0 ? 'start' : yield* this.#follow(this.newPoller(after));
    for (;;) {
      this.poller?.cancelAll();
      // A reader that lags while it lists would otherwise reset in a tight loop.
      if (this.#resetCursor !== null) await this.pause();
      this.#resetCursor = Cursor.empty(this.parts.range, 0).toString();
      const poller = this.newPoller(null);
      reason = (yield* this.#start(poller, reason)) ?? (yield* this.#follow(poller));
    }
  }

  /** Yields the reset and the existing keys. Returns the reason if the watch must reset again before that is done. */
  async *#start(poller: Poller<V>, reason: ResetReason): Updates<V, ResetReason | null> {
    // The first reset waits for the feeds, so that a watch that is not permitted fails before it yields anything.
    if (reason !== 'start') yield { type: 'reset', reason, cursor: this.#cursor };
    const again = yield* this.poll(poller);
    if (again !== null) return reason === 'start' ? reason : again;
    if (reason === 'start') yield { type: 'reset', reason, cursor: this.#cursor };
    const listing = new Listing(this.parts, this.#requestTimeoutMs);
    this.#listing = listing;
    for (let failingSinceMs = this.nowMs; !listing.isDone; ) {
      this.throwIfFailed();
      const page = await listing.next().catch((error: KeyvalError) => error);
      if (!poller.fitsCluster) return 'data-loss';
      if (!Array.isArray(page)) {
        yield* this.#onPageFailed(page, failingSinceMs);
        continue;
      }
      const events = page.filter(({ keyBytes, revision }) => revision <= poller.revisionFor(keyBytes));
      if (events.length > 0) yield { type: 'changes', events, cursor: this.#cursor };
      failingSinceMs = this.nowMs;
    }
    this.#listing = null;
    poller.isStarting = false;
    poller.confirmAgain();
    return null;
  }

  async *#onPageFailed(error: KeyvalError, sinceMs: number): Updates<V> {
    if (!error.retryable) throw error;
    this.throwIfStartIsLate(error, sinceMs);
    if (this.status !== 'stale') yield* this.report('stale');
    await this.pause();
  }

  /** Yields the changes until the watch must reset, and returns the reason. */
  async *#follow(poller: Poller<V>): Updates<V, ResetReason> {
    return (yield* this.poll(poller)) as ResetReason;
  }

  /** @internal */
  protected override updatesFor(events: WatchEvent<V>[]): Iterable<WatchUpdate<V>> {
    return [{ type: 'changes', events, cursor: this.#cursor }];
  }

  /** @internal */
  protected override updateFor(status: 'synced' | 'stale'): WatchUpdate<V> {
    if (status === 'synced') this.#resetCursor = null;
    return { type: status, cursor: this.#cursor };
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

function rangeOf({ key, prefix }: WatchOptions): WatchRange {
  const given = key ?? prefix;
  if (given === undefined || (key !== undefined && prefix !== undefined))
    throw new KeyvalError('KV_USAGE', "watch requires exactly one of key and prefix, as in watch({ prefix: 'cfg/' })");
  if (key?.length === 0) throw emptyKeyError();
  return { isPrefix: key === undefined, bytes: bytesOfPrefix(given) };
}
