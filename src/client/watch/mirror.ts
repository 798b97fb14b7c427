/** Implements `mirror`, a local copy of the keys with one prefix that a watch keeps up to date (C17). */

import { isUtf8 } from 'node:buffer';
import { EventEmitter } from 'node:events';
import { OptionTable } from '../../base/option-table.ts';
import type { Timers } from '../../base/ports.ts';
import { KeyvalError, usage, withCaller } from '../../errors.ts';
import { withTimeout } from '../../waiting.ts';
import { defineInspect } from '../input/inspect.ts';
import type { Key } from '../input/key-buffer.ts';
import { type RequestOptions, rejectCloseOptions, validateOptions } from '../input/request-options.ts';
import { emitSafely, notifyAll } from '../locks/listeners.ts';
import { throwIfAborted } from '../requests/aborts.ts';
import { startKinds } from './feed-stream.ts';
import type { WatchEvent, WatchUpdate } from './updates.ts';
import type { Watch } from './watch.ts';

/** The events of a {@link Mirror}, with the arguments of their listeners. */
export interface MirrorEvents<V> {
  /** Keys have changed. The mirror already contains all of the changes. */
  change: [events: readonly WatchEvent<V>[]];
  /**
   * The codec or schema has rejected the new value of a key, so the mirror keeps the last valid one or omits the key.
   * Without a listener, and for the values that exist when the mirror opens, the client emits `warning`.
   */
  invalid: [error: KeyvalError, key: string];
  /** The mirror may be outdated, or show a part of a transaction, from now on. */
  stale: [];
  /** The mirror is live again after it was stale. */
  synced: [];
  /** The mirror has stopped permanently, for example with KV_FORBIDDEN. Without a listener, the client emits `warning`. */
  error: [error: KeyvalError];
  /** The mirror has stopped for any reason: an error, its signal, or a call of `close` on it or its client. */
  close: [];
}

export interface MirrorHost {
  readonly timers: Timers;
  readonly timeoutMs: number;
  warn(error: KeyvalError): void;
}

/** The iterator type of a `Map`. Its name, `MapIterator`, does not exist before TypeScript 5.6. */
type IteratorOfMap<T> = ReturnType<ReadonlyMap<unknown, T>['values']>;

const syncTable = new OptionTable<Omit<RequestOptions, 'failFast'>>('mirror.sync', startKinds);

/**
 * A read-only `Map` of the keys with one prefix, which follows their changes. Unless it is `stale`, it never shows a
 * part of a transaction. While the cluster is unavailable, it keeps its last contents and `stale` is true.
 *
 * If the codec or schema rejects a value, the mirror keeps the key's last valid value or omits the key, and reports it
 * in `invalid`. It downloads a value above 64 KiB separately.
 * @example
 * ```ts
 * await using config = await kv.mirror('cfg/');
 * config.on('change', (events) => console.log(events.map(({ key }) => key)));
 * console.log(config.get('cfg/log-level') ?? 'info');
 * ```
 */
export class Mirror<V = string>
  extends EventEmitter<MirrorEvents<V>>
  implements ReadonlyMap<string, V | null>, AsyncDisposable
{
  readonly #watch: Watch<V>;
  readonly #host: MirrorHost;
  #contents: MirrorContents<V> = new MirrorContents();
  /** The keys that are being listed after a reset, or null if there is no reset. */
  #listed: MirrorContents<V> | null = null;
  #isStale = true;
  /** True from a `synced` update until the next `stale` or `reset`. */
  #isLive = false;
  #hasStarted = false;
  /** Settles with the next `synced` update. */
  #syncing: PromiseWithResolvers<void> | null = null;
  /** The calls of `sync` that arrived while `#syncing` was pending, and need a round of their own. */
  #waiting: PromiseWithResolvers<void> | null = null;
  #error: KeyvalError | null = null;

  /** @internal Resolves when the mirror has all keys. Applications call `Client.mirror`. */
  static async open<V>(watch: Watch<V>, host: MirrorHost): Promise<Mirror<V>> {
    const mirror = new Mirror(watch, host);
    watch.downloadLargeValues();
    mirror.#syncing = Promise.withResolvers();
    const { promise } = mirror.#syncing;
    void mirror.#follow();
    try {
      await promise;
    } catch (error) {
      throw withCaller(error);
    }
    return mirror;
  }

  private constructor(watch: Watch<V>, host: MirrorHost) {
    super();
    this.#watch = watch;
    this.#host = host;
  }

  /**
   * True while the mirror may be outdated: a partition is unavailable, the keys are being listed again, large values
   * change faster than it downloads them, or it has stopped.
   */
  get stale(): boolean {
    return this.#isStale;
  }

  /** The keys whose stored value the codec or schema rejects at present, each with the reason. */
  get invalid(): ReadonlyMap<string, KeyvalError> {
    return new Map(Array.from(this.#contents.rejected, ([key, { error }]) => [key, error as KeyvalError]));
  }

  /** Adds a listener for one of the {@link MirrorEvents}. */
  override on<E extends keyof MirrorEvents<V>>(event: E, listener: (...args: MirrorEvents<V>[E]) => void): this;
  /** @internal Matches the signature in `@types/node`, which accepts any name. */
  override on(event: string | symbol, listener: (...args: never[]) => void): this;
  override on(event: string | symbol, listener: (...args: never[]) => void): this {
    return super.on(event as never, listener as never);
  }

  /** The number of keys. */
  get size(): number {
    return this.#contents.entries.size;
  }

  /** Returns the value of a key, which includes the prefix, or undefined if the key does not exist. */
  get(key: Key): V | null | undefined {
    return this.getEntry(key)?.value;
  }

  /** Returns the event that set a key, which has its value, size and revision, or undefined if the key does not exist. */
  getEntry(key: Key): WatchEvent<V> | undefined {
    return this.#contents.entries.get(key instanceof Uint8Array ? spellingOf(key) : key);
  }

  /** Returns whether a key exists. */
  has(key: Key): boolean {
    return this.getEntry(key) !== undefined;
  }

  /**
   * Iterates over the keys, in no particular order. In a key that is not valid UTF-8, each byte above 127 appears as the
   * character U+DC00 plus that byte.
   */
  keys(): IteratorOfMap<string> {
    return this.#contents.entries.keys();
  }

  /** Iterates over the values. */
  *values(): IteratorOfMap<V | null> {
    for (const { value } of this.#contents.entries.values()) yield value;
  }

  /** Iterates over the keys and their values. */
  *entries(): IteratorOfMap<[string, V | null]> {
    for (const [key, { value }] of this.#contents.entries) yield [key, value];
  }

  /** Iterates over the keys and their values. */
  [Symbol.iterator](): IteratorOfMap<[string, V | null]> {
    return this.entries();
  }

  /** Calls `callback` for each value and key. */
  forEach(callback: (value: V | null, key: string, mirror: this) => void, thisArg?: unknown): void {
    for (const [key, { value }] of this.#contents.entries) callback.call(thisArg, value, key, this);
  }

  /**
   * Resolves when the mirror contains every write that was acknowledged to any client before this call.
   * @throws KeyvalError KV_DEADLINE if that takes longer than `timeoutMs`; KV_ABORTED; KV_CLOSED or the error with which
   *   the mirror has stopped.
   * @example
   * ```ts
   * await using config = await kv.mirror('cfg/');
   * await kv.put('cfg/log-level', 'debug');
   * await config.sync();
   * console.log(config.get('cfg/log-level')); // debug
   * ```
   */
  async sync(options?: Omit<RequestOptions, 'failFast'>): Promise<void> {
    validateOptions(syncTable, options);
    const { timeoutMs: ms = this.#host.timeoutMs, signal } = options ?? {};
    if (!(ms > 0)) throw usage(`timeoutMs must be greater than 0, got ${ms}`);
    throwIfAborted(signal);
    if (this.#error !== null) throw withCaller(this.#error);
    this.#waiting ??= Promise.withResolvers();
    const { promise } = this.#waiting;
    if (this.#syncing === null) this.#startSync();
    const timeoutError = (): KeyvalError =>
      new KeyvalError('KV_DEADLINE', `the mirror did not catch up within ${ms} ms; check 'keyval cluster status'`);
    try {
      await withTimeout(promise, { timers: this.#host.timers, ms: Math.min(ms, 2 ** 31 - 1), timeoutError, signal });
    } catch (error) {
      throw withCaller(error);
    }
  }

  #startSync(): void {
    this.#syncing = this.#waiting;
    this.#waiting = null;
    if (this.#syncing !== null) this.#watch.resync();
  }

  /**
   * Stops following the changes. The mirror keeps its contents and becomes stale.
   * @example
   * ```ts
   * const config = await kv.mirror('cfg/');
   * await config.close();
   * ```
   */
  close(): Promise<void>;
  async close(extra?: unknown): Promise<void> {
    rejectCloseOptions('mirror.close()', extra);
    this.#stop(new KeyvalError('KV_CLOSED', 'the mirror was closed'));
    return this.#watch.close();
  }

  /** Closes the mirror at the end of an `await using` block. See {@link Mirror.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #stop(error: KeyvalError): void {
    this.#error ??= error;
    this.#isStale = true;
    this.#syncing?.reject(error);
    this.#waiting?.reject(error);
  }

  async #follow(): Promise<void> {
    try {
      for await (const update of this.#watch) if (this.#error === null) this.#apply(update);
    } catch (cause) {
      const error = cause as KeyvalError;
      if (error.code !== 'KV_CLOSED') this.#setStale(true);
      this.#stop(error);
      if (this.#hasStarted) this.#report(error);
    }
    emitSafely(this, 'close');
  }

  #report(error: KeyvalError): void {
    if (error.code !== 'KV_CLOSED' && error.code !== 'KV_ABORTED') {
      if (!emitSafely(this, 'error', error)) this.#host.warn(error);
    } else if ((error.cause as Error | undefined)?.name === 'TimeoutError') {
      const text =
        'the mirror has stopped because its signal timed out; to limit only the start, pass timeoutMs instead';
      this.#host.warn(new KeyvalError('KV_ABORTED', text, { cause: error.cause }));
    }
  }

  #apply(update: WatchUpdate<V>): void {
    if (update.type === 'changes') {
      const changes = (this.#listed ?? this.#contents).apply(update.events);
      if (this.#listed === null) this.#setStale(!this.#isLive || this.#watch.isTorn, changes);
    } else if (update.type === 'synced') this.#onSynced();
    else {
      if (update.type === 'reset') this.#listed = new MirrorContents(this.#contents);
      this.#isLive = false;
      this.#setStale(true);
    }
  }

  #onSynced(): void {
    const changes = this.#listed?.finishListing();
    const isFirst = !this.#hasStarted;
    this.#contents = this.#listed ?? this.#contents;
    this.#listed = null;
    this.#hasStarted = true;
    this.#isLive = true;
    // A call of `sync` may have come after the watch yielded this update.
    if (this.#watch.isSynced) {
      this.#syncing?.resolve();
      this.#startSync();
    }
    this.#setStale(this.#watch.isTorn, changes && isFirst ? { ...changes, applied: [] } : changes);
  }

  /** Emits `changes`, if there are any, after a `stale` event or before a `synced` event. */
  #setStale(isStale: boolean, changes?: MirrorChanges<V>): void {
    const hasChanged = isStale !== this.#isStale;
    this.#isStale = isStale;
    if (hasChanged && isStale) emitSafely(this, 'stale');
    if (changes !== undefined) this.#emitChanges(changes);
    if (hasChanged && !isStale) emitSafely(this, 'synced');
  }

  #emitChanges({ applied, rejected }: MirrorChanges<V>): void {
    if (applied.length > 0) emitSafely(this, 'change', applied);
    const unreported = rejected.filter((event) => !emitSafely(this, 'invalid', event.error, mapKeyOf(event)));
    const cause = unreported[0]?.error;
    if (cause === undefined) return;
    const count =
      unreported.length === 1 ? 'an invalid value' : `${unreported.length} invalid values, such as this one`;
    const text = `a mirror ignores ${count}: ${cause.message}; correct or delete the keys in mirror.invalid`;
    // An exception from a listener of the warning must not stop the mirror.
    notifyAll([this.#host.warn], new KeyvalError(cause.code, text, { cause }));
  }
}

defineInspect(Mirror, ({ size, stale }) => ({ size, stale }));

// The keys and values of a mirror. An invalid value never replaces a valid one (C17).

/** @internal The events that have changed a mirror, and those with a new invalid value. */
interface MirrorChanges<V> {
  readonly applied: readonly WatchEvent<V>[];
  readonly rejected: readonly WatchEvent<V>[];
}

/** @internal */
class MirrorContents<V> {
  /** The last event with a valid value for each existing key. */
  readonly entries: Map<string, WatchEvent<V>> = new Map();
  /** The last event of each key whose current value is invalid. */
  readonly rejected: Map<string, WatchEvent<V>> = new Map();
  /** The contents before the reset, while the keys are being listed again. */
  #previous: MirrorContents<V> | null;

  constructor(previous: MirrorContents<V> | null = null) {
    this.#previous = previous;
  }

  apply(events: readonly WatchEvent<V>[]): MirrorChanges<V> {
    const applied: WatchEvent<V>[] = [];
    const rejected: WatchEvent<V>[] = [];
    for (const event of events) {
      const key = mapKeyOf(event);
      if (event.error !== undefined) {
        this.rejected.set(key, event);
        rejected.push(event);
        continue;
      }
      this.rejected.delete(key);
      if (event.type === 'put') this.entries.set(key, event);
      // A watch can deliver the deletion of a key whose value was invalid, or was one of keyval's own records.
      if (event.type === 'put' || this.entries.delete(key)) applied.push(event);
    }
    return { applied, rejected };
  }

  /** Takes over the last valid values from before the reset, and returns the difference from those contents. */
  finishListing(): MirrorChanges<V> {
    const previous = this.#previous as MirrorContents<V>;
    this.#previous = null;
    const applied: WatchEvent<V>[] = [];
    for (const [name, event] of previous.entries) {
      if (this.entries.has(name)) continue;
      const { key, keyBytes } = event;
      if (this.rejected.has(name)) this.entries.set(name, event);
      else applied.push({ type: 'delete', key, keyBytes, value: null, size: null, revision: 0n, cause: 'reset' });
    }
    return {
      applied: applied.concat(newEvents(previous.entries, this.entries)),
      rejected: newEvents(previous.rejected, this.rejected),
    };
  }
}

function newEvents<V>(before: Map<string, WatchEvent<V>>, after: Map<string, WatchEvent<V>>): WatchEvent<V>[] {
  const events: WatchEvent<V>[] = [];
  for (const [name, event] of after) if (before.get(name)?.revision !== event.revision) events.push(event);
  return events;
}

/** @internal Returns the key under which a mirror holds an event. */
function mapKeyOf({ key, keyBytes }: WatchEvent<unknown>): string {
  return key.includes('\ufffd') ? spellingOf(keyBytes) : key;
}

/** @internal A key that is not valid UTF-8 gets a lone surrogate for each byte above 127, so that it collides with no other key. */
function spellingOf(keyBytes: Uint8Array): string {
  if (isUtf8(keyBytes)) return Buffer.from(keyBytes).toString();
  return Array.from(keyBytes, (byte) => String.fromCharCode(byte < 0x80 ? byte : 0xdc00 + byte)).join('');
}
