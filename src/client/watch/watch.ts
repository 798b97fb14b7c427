/**
 * Implements `watch`. After a reset, it notes the revision of each partition, and lists the keys that are not newer
 * than that. Between the pages, it delivers the changes from those revisions (C14). A new watch starts in the same way.
 */
import { bytes, describeValue, flag, OptionTable } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { LISTING_FLAG } from '../../protocol/client-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { GETK } from '../../protocol/opcode.ts';
import { type Entry, Shape } from '../connection/reply-decoders.ts';
import { isMarker, PLACEHOLDER } from '../input/cached-markers.ts';
import { type Codec, rawBytesCodec } from '../input/codecs.ts';
import { emptyKeyError, type Key, keyText } from '../input/key-buffer.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { isOwnRecord, mayBeOwnRecord } from '../input/recipe-names.ts';
import { validateOptions } from '../input/request-options.ts';
import { listen } from '../requests/aborts.ts';
import { bytesOfPrefix } from '../requests/key-span.ts';
import { Operation } from '../requests/operation.ts';
import { withoutValue } from '../requests/scan-entries.ts';
import { Cursor, type WatchRange } from './cursor.ts';
import { undecoded, withDecoded } from './events.ts';
import { cursorKind, FeedStream, STALE_MS, type StreamParts, startKinds } from './feed-stream.ts';
import { Listing } from './listing.ts';
import { type Interruption, type Poller, UNAVAILABLE } from './poller.ts';
import type { MirrorOptions, ResetReason, WatchEvent, WatchOptions, WatchUpdate } from './updates.ts';

const mirrorTable: OptionTable<MirrorOptions> = new OptionTable('mirror', startKinds);
const table = new OptionTable<WatchOptions>('watch', {
  ...startKinds,
  key: bytes,
  prefix: bytes,
  after: cursorKind,
  values: flag,
});

/**
 * The number of keys in a page of the first and each further attempt to reach `synced`. The nodes must buffer the changes
 * during one page, so a watch that lags tries smaller pages. If it lags with the last size, its reader is too slow.
 */
const PAGE_SIZES: readonly number[] = [1000, 125, 16, 2];
/** A listing polls after a page only if this much time has passed, so that a fast one needs few extra round trips. */
const POLL_AFTER_MS = 10;
/**
 * The lowest expected download rate. A download's timeout grows with its size, or a slow link would repeat it forever.
 */
const DOWNLOAD_BYTES_PER_MS_MIN = 32;
/** The number of updates with an overwritten large value after which a mirror stops waiting for a committed state. */
const MISSED_UPDATES_MAX = 8;
const LAGGING = new KeyvalError(
  'KV_LAGGING',
  'its keys change faster than it reads them; read faster, use a narrower prefix, or use kv.watch with values: false',
);
const STILL_LISTING = new KeyvalError(
  'KV_DEADLINE',
  'it is still receiving keys and changes; raise timeoutMs, or omit it to allow any time for that',
);

/** The current entry of a key that had a large value, or null if it has been deleted. */
type Download = Entry<Uint8Array> | null;
/** An event whose value has not been decoded. */
type StoredEvent = WatchEvent<Uint8Array>;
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
export class Watch<V = string> extends FeedStream<Uint8Array, WatchUpdate<V>> {
  /** @internal See `Codec.isRaw`. Change it only before the first read. */
  isRaw: boolean;
  /** @internal The codec that finally decodes the values. A namespace sets its own before the first read. */
  readerCodec: Codec<unknown>;
  readonly #codec: Codec<V>;
  /** The keys that look like keyval's own records, but were delivered because of their values. */
  readonly #lookalikes: Set<string> = new Set();
  /** True if the reader may have keys from an earlier watch, whose lookalikes this one does not know. */
  #isResumed: boolean;
  readonly #requestTimeoutMs: number;
  readonly #after: Cursor | null;
  readonly #warn: (error: KeyvalError) => void;
  /** Makes the reads of a listing or a download fail when the watch ends. */
  readonly #aborter: AbortController = new AbortController();
  #listing: Listing | null = null;
  #largeValues: LargeValues<V> | null = null;
  /** The error of the last page, or null if it succeeded. */
  #pageError: KeyvalError | null = null;
  /** The number of attempts since the last `synced` update that lagged before they got there. */
  #laggedAttempts = 0;
  /** The cursor of the updates from a reset until the next `synced`, or null outside that time. */
  #resetCursor: string | null = null;

  /** @internal Applications create watches with `Client.watch`. */
  constructor(parts: StreamParts<V>, options: WatchOptions) {
    if (typeof options !== 'object' || options === null || options instanceof Uint8Array) {
      const text = `watch requires exactly one of key and prefix, as in watch({ prefix: 'cfg/' }) or watch({ key: 'cfg/a' }), got ${describeValue(options)}`;
      throw usage(text);
    }
    validateOptions(table, options);
    const range = rangeOf(options);
    const { after = null, values = true, timeoutMs = parts.timeoutMs } = options;
    super({ ...parts, range, codec: values ? undecoded : null }, options);
    this.#codec = parts.codec as Codec<V>;
    this.readerCodec = this.#codec;
    this.isRaw = this.#codec.isRaw === true;
    this.#isResumed = after !== null;
    this.#requestTimeoutMs = Math.min(timeoutMs, parts.timeoutMs);
    this.#warn = parts.warn;
    this.#after = after === null ? null : Cursor.parse(after, range);
  }

  /** @internal True if the last `synced` update is still valid. */
  get isSynced(): boolean {
    return this.status === 'synced';
  }

  /** @internal True if the updates so far may include only a part of a transaction, because of busy large values. */
  get isTorn(): boolean {
    return this.#largeValues?.isTorn === true;
  }

  /** @internal Makes the watch yield `synced` again once it has every change that is committed by now. */
  resync(): void {
    if (this.status === 'synced') this.status = 'syncing';
    if (this.poller?.isStarting === false) this.poller.confirmAgain();
    this.wake();
  }

  /** @internal Makes the watch of a mirror download large values. Call it before the first read. */
  downloadLargeValues(): void {
    this.#largeValues = new LargeValues();
  }

  /** @internal */
  protected override fail(error: KeyvalError): void {
    super.fail(error);
    this.#aborter.abort();
  }

  get #cursor(): string {
    return this.#resetCursor ?? (this.poller as Poller<Uint8Array>).cursor.toString();
  }

  /** @internal */
  protected override produce(): Updates<V, never> {
    return this.#largeValues === null ? this.#updates() : this.#completeUpdates(this.#largeValues);
  }

  /**
   * Adds the large values. While one is newer than the feed, it holds the updates back until the feed has caught up.
   */
  async *#completeUpdates(largeValues: LargeValues<V>): Updates<V, never> {
    let synced: WatchUpdate<V> | null = null;
    for (const updates = this.#updates(); ;) {
      const { hasStarted } = this;
      const { value: update } = await updates.next();
      if (update.type !== 'changes') {
        if (update.type === 'reset') largeValues.reset();
        synced = update.type === 'synced' && largeValues.isHolding ? update : null;
        if (synced === null) yield update;
        else {
          this.hasStarted = hasStarted;
          largeValues.onSyncDelayed();
        }
        continue;
      }
      const events = yield* this.#complete(largeValues, update.events);
      if (events === null) continue;
      yield { ...update, events };
      if (synced !== null && this.status !== 'stale') {
        this.hasStarted = true;
        yield synced;
      }
      synced = null;
    }
  }

  /** Returns the events that the mirror can apply now, or null if it must wait for more. */
  async *#complete(
    largeValues: LargeValues<V>,
    events: readonly WatchEvent<V>[],
  ): Updates<V, readonly WatchEvent<V>[] | null> {
    if (!largeValues.isHolding && !events.some(hasLargeValue)) return events;
    const { held } = largeValues;
    let ready = -1;
    for (const [index, event] of events.entries()) {
      if (!largeValues.skips(event)) {
        const complete = hasLargeValue(event) ? yield* this.#download(largeValues, event) : event;
        if (complete !== null) largeValues.hold(complete);
      }
      if (events[index + 1]?.revision !== event.revision && !largeValues.isHolding) ready = held.length;
    }
    return largeValues.release(ready);
  }

  async *#download(largeValues: LargeValues<V>, event: WatchEvent<V>): Updates<V, WatchEvent<V> | null> {
    for (const sinceMs = this.nowMs; ;) {
      this.throwIfFailed();
      try {
        const entry = await this.#readLargeValue(event);
        const complete = largeValues.complete(event, entry, this.#codec);
        const isRecord = complete && entry && !this.isRaw && isOwnRecord(event, entry.value, this.#prefixBytes);
        return isRecord ? deletionOf({ ...event, revision: complete.revision }) : complete;
      } catch (error) {
        yield* this.#onReadFailed(error as KeyvalError, sinceMs);
      }
    }
  }

  /**
   * Reads the key of an event. The timeout can be long, so the read fails once it has lacked a primary for `STALE_MS`.
   */
  #readLargeValue({ keyBytes, size }: WatchEvent<V>): Promise<Download> {
    const { dispatcher, routes, readFlags } = this.parts;
    const deadlineMs = this.nowMs + this.#requestTimeoutMs + (size ?? 0) / DOWNLOAD_BYTES_PER_MS_MIN;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const read = new Operation(GETK, keyBytes, null, deadlineMs, resolve, reject);
    read.shape = Shape.entry;
    read.codec = rawBytesCodec;
    read.flags = readFlags | LISTING_FLAG;
    read.isUnordered = true;
    if (listen(dispatcher, read, this.#aborter.signal)) dispatcher.submit(read);
    let interruptedAtMs: number | undefined;
    const stopChecks = dispatcher.silence.listen((nowMs) => {
      if (routes.of(read.partition)[0]?.link?.pending.get(read.messageId) === read) return;
      interruptedAtMs ??= nowMs;
      if (nowMs - interruptedAtMs >= STALE_MS)
        dispatcher.giveUp(read, new KeyvalError(UNAVAILABLE.code, UNAVAILABLE.message));
    }, false);
    return promise.finally(stopChecks) as Promise<Download>;
  }

  async *#updates(): Updates<V, never> {
    const after = this.#after;
    let reason = after === null || after.count === 0 ? 'start' : yield* this.#follow(this.newPoller(after));
    for (const startedAtMs = this.nowMs; ;) {
      this.poller?.cancelAll();
      if (this.#resetCursor !== null) {
        if (reason === 'lagged') this.#onLagged(startedAtMs);
        // A reader that lags while it lists would otherwise reset in a tight loop.
        await this.pause();
      }
      this.#resetCursor = Cursor.empty(this.parts.range, 0).toString();
      const poller = this.newPoller(null);
      reason = (yield* this.#start(poller, reason)) ?? (yield* this.#follow(poller));
    }
  }

  /** Tells a reader that cannot catch up: with an error before its first `synced`, and with a warning afterwards. */
  #onLagged(startedAtMs: number): void {
    this.#laggedAttempts += 1;
    if (this.#isLagging) this.throwIfStartIsLate(LAGGING, startedAtMs);
    if (this.hasStarted && this.#laggedAttempts === PAGE_SIZES.length)
      this.#warn(new KeyvalError(LAGGING.code, `${this.subject} cannot catch up: ${LAGGING.message}`));
  }

  get #isLagging(): boolean {
    return this.#laggedAttempts >= PAGE_SIZES.length;
  }

  /** Yields the reset and the existing keys. Returns the reason if the watch must reset again before that is done. */
  async *#start(poller: Poller<Uint8Array>, reason: ResetReason): Updates<V, ResetReason | null> {
    const reset: WatchUpdate<V> = {
      type: 'reset',
      reason,
      ...(this.#isLagging && { isLagging: true }),
      cursor: this.#cursor,
    };
    this.#lookalikes.clear();
    this.#isResumed = false;
    // The first reset waits for the feeds, so that a watch that is not permitted fails before it yields anything.
    if (reason !== 'start') yield reset;
    const again = yield* this.poll(poller);
    if (again !== null) return reason === 'start' ? reason : again;
    if (reason === 'start') yield reset;
    poller.isStarting = false;
    const pageSize = PAGE_SIZES[Math.min(this.#laggedAttempts, PAGE_SIZES.length - 1)] as number;
    this.#listing = new Listing(this.parts, this.#requestTimeoutMs, pageSize, this.#aborter.signal);
    const interruption = yield* this.#list(poller, this.#listing);
    this.#listing = null;
    poller.confirmAgain();
    return interruption;
  }

  /** Yields the pages, and after each one the changes up to that time. Returns the reason if the watch must reset. */
  async *#list(poller: Poller<Uint8Array>, listing: Listing): Updates<V, Interruption | null> {
    const heads = poller.cursor.clone();
    let polledAtMs = this.nowMs;
    for (let failingSinceMs = this.nowMs; ;) {
      this.throwIfFailed();
      const page = await listing.next().catch((error: KeyvalError) => error);
      if (!poller.fitsCluster) return 'data-loss';
      this.#pageError = Array.isArray(page) ? null : page;
      if (Array.isArray(page)) {
        // The feeds deliver every key that is newer than the heads, before or after this page.
        const events = page.filter(({ keyBytes, revision }) => revision <= heads.revision(poller.indexFor(keyBytes)));
        yield* this.#changesOf(events);
      } else yield* this.#onReadFailed(page, failingSinceMs);
      if (listing.isDone) return null;
      if (this.nowMs - polledAtMs >= POLL_AFTER_MS) {
        poller.confirmAgain();
        const interruption = yield* this.poll(poller, true);
        if (interruption !== null) return interruption;
        polledAtMs = this.nowMs;
      }
      if (Array.isArray(page)) failingSinceMs = this.nowMs;
    }
  }

  async *#onReadFailed(error: KeyvalError, sinceMs: number): Updates<V> {
    if (!error.retryable) throw error;
    this.throwIfStartIsLate(error, sinceMs);
    if (this.status !== 'stale') yield* this.report('stale');
    await this.pause();
  }

  /** @internal */
  protected override reasonForDelay(): KeyvalError {
    const { poller } = this;
    const error = poller?.failure ?? this.#pageError ?? (this.#laggedAttempts > 0 ? LAGGING : null);
    return error ?? (poller?.isStarting === false ? STILL_LISTING : UNAVAILABLE);
  }

  /** Yields the changes until the watch must reset, and returns the reason. */
  async *#follow(poller: Poller<Uint8Array>): Updates<V, ResetReason> {
    return (yield* this.poll(poller)) as ResetReason;
  }

  /** @internal */
  protected override updatesFor(events: StoredEvent[]): Iterable<WatchUpdate<V>> {
    this.#listing?.supersede(events);
    return this.#changesOf(events);
  }

  #changesOf(stored: StoredEvent[]): WatchUpdate<V>[] {
    this.parts.dispatcher.cache?.lastValues?.onEvents(stored);
    const events: WatchEvent<V>[] = [];
    for (const event of stored) {
      const visible = this.isRaw ? event : this.#hideRecord(event);
      if (visible !== null) events.push(this.#decode(visible));
    }
    return events.length === 0 ? [] : [{ type: 'changes', events, cursor: this.#cursor }];
  }

  /**
   * Returns null for an event of one of keyval's own records, and any other event unchanged. If a record may have
   * replaced a value that the reader has, it returns a deletion.
   */
  #hideRecord(event: StoredEvent): StoredEvent | null {
    const { key, value } = event;
    // The placeholder only occupies a missing key, but a null result can replace a stale value.
    if (value !== null && isMarker(value))
      return event.cause === 'list' || PLACEHOLDER.equals(value) ? null : deletionOf(event);
    if (!mayBeOwnRecord(key)) return event;
    const codec = this.parts.codec && this.readerCodec;
    const prefixBytes = this.#prefixBytes;
    const isRecordByKey = isOwnRecord(event, null, prefixBytes, codec);
    if (isRecordByKey === false) return event;
    if (isRecordByKey || codec === null) return null;
    if (hasLargeValue(event) || isOwnRecord(event, value, prefixBytes, codec) === false) {
      this.#lookalikes.add(key);
      return event;
    }
    if (event.type === 'put') return this.#lookalikes.delete(key) ? deletionOf(event) : null;
    return this.#lookalikes.delete(key) || this.#isResumed ? event : null;
  }

  get #prefixBytes(): number {
    const { range } = this.parts;
    return range.isPrefix ? range.bytes.length : Number.POSITIVE_INFINITY;
  }

  #decode(event: StoredEvent): WatchEvent<V> {
    const { value, size, keyBytes } = event;
    if (value !== null) return withDecoded(event, this.#codec, value, 0, value.length);
    if (this.isRaw || this.#largeValues !== null || !hasLargeValue(event)) return event as WatchEvent<V>;
    const text = `the value has ${size} bytes, but a watch event holds at most ${INLINE_VALUE_BYTES_MAX}; read it with get, or use a mirror`;
    return withoutValue(event as WatchEvent<V>, withKeyInMessage(new KeyvalError('KV_TOO_LARGE', text), keyBytes));
  }

  /** @internal */
  protected override updateFor(status: 'synced' | 'stale'): WatchUpdate<V> {
    if (status === 'synced') {
      this.#resetCursor = null;
      this.#laggedAttempts = 0;
    }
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
    throw usage(`mirror requires a prefix, as in mirror('cfg/'), got ${describeValue(prefix)}`);
  return { ...options, prefix };
}

function rangeOf({ key, prefix }: WatchOptions): WatchRange {
  const given = key ?? prefix;
  if (given === undefined || (key !== undefined && prefix !== undefined))
    throw usage("watch requires exactly one of key and prefix, as in watch({ prefix: 'cfg/' })");
  if (key?.length === 0) throw emptyKeyError();
  return { isPrefix: key === undefined, bytes: bytesOfPrefix(given) };
}

function deletionOf<T>(event: WatchEvent<T>): WatchEvent<T> {
  return { ...event, type: 'delete', value: null, size: null, cause: 'delete' };
}

function hasLargeValue({ size }: WatchEvent<unknown>): boolean {
  return size !== null && size > INLINE_VALUE_BYTES_MAX;
}

/** Reconciles a mirror's events with its downloads of large values, which may be newer (C17). */
class LargeValues<V> {
  /** The events that the mirror must not apply yet. */
  readonly held: WatchEvent<V>[] = [];
  /** By `keyText`, for each key that had changed again by its download, the last revision whose event is not needed. */
  readonly #ahead: Map<string, bigint> = new Map();
  /** The keys whose download found no large value, and for which no later event is held yet. */
  readonly #lacking: Set<string> = new Set();
  /** The keys in `#lacking` that the mirror must receive before a delayed `synced`. */
  #owed: Set<string> = new Set();
  /** True if a key of the current update had changed again by its download. */
  #hasMissed = false;
  /** The number of such updates since events were last released. */
  #missedUpdates = 0;
  /** True if the released events do not lead to a committed state. */
  isTorn = false;

  get isHolding(): boolean {
    return this.#ahead.size > 0;
  }

  reset(): void {
    this.held.length = 0;
    this.#ahead.clear();
    this.#lacking.clear();
    this.#owed.clear();
    this.release(0);
  }

  hold(event: WatchEvent<V>): void {
    const name = keyText(event.keyBytes);
    this.held.push(event);
    this.#lacking.delete(name);
    this.#owed.delete(name);
  }

  onSyncDelayed(): void {
    this.#owed = new Set(this.#lacking);
  }

  /**
   * Ends an update, and returns the first `ready` held events, which lead to a committed state. If `ready` is -1, it
   * returns null, or all held events if busy keys keep preventing such a state.
   */
  release(ready: number): WatchEvent<V>[] | null {
    if (this.#hasMissed) this.#missedUpdates += 1;
    this.#hasMissed = false;
    if (ready < 0 && (this.#missedUpdates < MISSED_UPDATES_MAX || this.#owed.size > 0)) return null;
    this.#missedUpdates = 0;
    this.isTorn = ready < 0;
    return this.held.splice(0, this.isTorn ? this.held.length : ready);
  }

  /** Returns true if a download has already delivered this change or a later one. Call it once for each event. */
  skips({ keyBytes, revision }: WatchEvent<V>): boolean {
    const name = keyText(keyBytes);
    const downloaded = this.#ahead.get(name) ?? -1n;
    if (revision >= downloaded) this.#ahead.delete(name);
    return revision <= downloaded;
  }

  /**
   * Returns the event with its value or an `error`, or null if the key no longer has a large value. A newer large value
   * replaces that of the event, because a busy key would otherwise never get one.
   */
  complete(event: WatchEvent<V>, entry: Download, codec: Codec<V>): WatchEvent<V> | null {
    const isUsable = entry !== null && entry.revision >= event.revision && entry.value.length > INLINE_VALUE_BYTES_MAX;
    if (!isUsable || entry.revision > event.revision) {
      const name = keyText(event.keyBytes);
      this.#ahead.set(name, isUsable ? entry.revision : event.revision);
      this.#hasMissed = true;
      if (!isUsable) this.#lacking.add(name);
    }
    if (!isUsable) return null;
    const { value, revision } = entry;
    return withDecoded({ ...event, revision, size: value.length }, codec, value, 0, value.length);
  }
}
