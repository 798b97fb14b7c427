/**
 * Reads, claims and fills the key of a `cached` call. A computation replaces only the revision that it started from, so
 * any put or delete discards its result. Each revision has its own lock, which only avoids duplicate work.
 */
import { type KeyvalError, usage } from '../../errors.ts';
import { LOCK_SKIPS_GRACE } from '../../protocol/write.ts';
import { cacheKeyOf } from '../cache/cached-reads.ts';
import { LastValues, type Observation } from '../cache/last-values.ts';
import { isMarker, NULL, PLACEHOLDER } from '../input/cached-markers.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { LockOptions } from '../input/lock-options.ts';
import { freshReadFlagsOf } from '../input/options.ts';
import type { ReadOptions, RequestOptions } from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import { limitValidation, type NamespaceHost } from './host.ts';
import type { Scope } from './scope.ts';

/** How much of a key is used in the name of its lock. The limit leaves space for the lock's suffix. */
const LOCK_PREFIX_BYTES_MAX = 65_000;

/** @internal An encoded result. Each caller decodes its own copy. */
export type Result = Uint8Array | null;

/** @internal */
export interface Reading {
  readonly revision: bigint;
  /** Set if the key has a value that the codec and the schema accept. */
  readonly hit?: { readonly result: Result; readonly value: unknown; readonly leftMs: number };
}

/** @internal */
export class CachedEntry {
  readonly key: Key;
  /** The longest time that `read` can take. The request and the schema each have a timeout. */
  readonly readMsMax: number;
  #name: string | null = null;
  readonly #host: NamespaceHost;
  readonly #scope: Scope<unknown>;
  readonly #options: { readonly timeoutMs: number; readonly failFast: boolean };

  constructor(host: NamespaceHost, scope: Scope<unknown>, key: Key, options: RequestOptions) {
    this.key = scope.keyOf(key);
    this.#host = host;
    this.#scope = scope;
    const { timeoutMs = host.core.settings.timeoutMs, failFast = true } = options;
    this.readMsMax = scope.schema === null ? timeoutMs : 2 * timeoutMs;
    this.#options = { timeoutMs, failFast };
  }

  /** The `keyText` of the key. An invalid key, which its read rejects, may have the empty name. */
  get name(): string {
    this.#name ??= cacheKeyOf(this.key) ?? '';
    return this.#name;
  }

  read(signal?: AbortSignal): Promise<Reading> {
    const { settings, cache } = this.#host.core;
    let options: ReadOptions = this.#optionsWith(signal);
    if (freshReadFlagsOf(settings.readFlags) !== settings.readFlags) options = { ...options, reads: 'strict' };
    const start = this.observe();
    return this.#host.bytes.getEntry(this.key, options).then((entry) => {
      const revision = entry?.revision ?? 0n;
      const leftMs = entry?.ttlMs ?? Infinity;
      const bytes = entry === null || (isMarker(entry.value) && PLACEHOLDER.equals(entry.value)) ? null : entry.value;
      if (start) cache.lastValues?.onRead(start, revision, bytes, leftMs);
      return bytes === null ? { revision } : this.#toReading(revision, bytes, leftMs, signal);
    });
  }

  /** Makes the client retain the last value of the key for `readLast`. */
  retainValues(): void {
    const { cache, dispatcher } = this.#host.core;
    cache.lastValues ??= new LastValues(dispatcher.ports.clock);
    cache.lastValues.track(this.name);
  }

  /** Returns the key's counters, if it is tracked. Call it before a computation, and pass the result to `store`. */
  observe(): Observation | undefined {
    return this.#host.core.cache.lastValues?.observe(this.name);
  }

  /** Reads the client's last value, unless it is too old or the client is writing the key. */
  async readLast(ageMsMax: number, signal: AbortSignal | undefined): Promise<Reading | undefined> {
    const { cache, dispatcher } = this.#host.core;
    const bytes = dispatcher.order.hasWrite(this.key) ? undefined : cache.lastValues?.get(this.name, ageMsMax);
    return bytes && this.#toReading(0n, bytes, Infinity, signal);
  }

  #toReading(revision: bigint, bytes: Uint8Array, leftMs: number, signal?: AbortSignal): Reading | Promise<Reading> {
    const result = isMarker(bytes) ? null : bytes;
    try {
      const value = this.decode(result, signal);
      if (!(value instanceof Promise)) return { revision, hit: { result, value, leftMs } };
      return value.then(
        (output) => ({ revision, hit: { result, value: output, leftMs } }),
        () => ({ revision }),
      );
    } catch {
      return { revision };
    }
  }

  /**
   * Returns a new copy of the value, as a promise only if the schema is asynchronous. Throws if the value is invalid.
   */
  decode(result: Result, signal: AbortSignal | undefined): unknown {
    const value = result && this.#scope.parse(this.key, result);
    return limitValidation(this.#host, this.key, value, this.#optionsWith(signal));
  }

  #optionsWith(signal: AbortSignal | undefined): RequestOptions {
    return signal ? { timeoutMs: this.#options.timeoutMs, failFast: this.#options.failFast, signal } : this.#options;
  }

  async encode(value: unknown): Promise<Result> {
    if (value === null) return null;
    if (value === undefined)
      throw usage(`cached: the computation of ${formatKey(this.key)} returned undefined; return a value or null`);
    try {
      const { bytes, validated } = this.#scope.encode(this.key, value);
      const copy = new Uint8Array(bytes);
      await limitValidation(this.#host, this.key, validated, this.#options);
      return copy;
    } catch (error) {
      if ((error as KeyvalError | null)?.code !== 'KV_TOO_LARGE') throw error;
      return this.#scope.codec.encode(value);
    }
  }

  /** Writes the placeholder unless the key exists, and returns the key's revision. */
  async claim(ttlMs: number): Promise<bigint> {
    return (await this.#host.bytes.cas(this.key, 0n, PLACEHOLDER, { ...this.#options, ttlMs })).revision;
  }

  /** Deletes the placeholder with this revision. It never rejects, because the next computation can reuse one. */
  async unclaim(revision: bigint): Promise<void> {
    const check = this.key;
    const operations = [{ check, revision }, { check, value: PLACEHOLDER }, { delete: check }];
    await this.#host.bytes.atomic(operations, this.#options).catch(() => undefined);
  }

  /** Returns the lock of a revision, or null if it is busy. It need not wait for the leases from before a restart. */
  async lock(revision: bigint, options: LockOptions): Promise<Lock<unknown> | null> {
    const prefix = Buffer.from(this.key).subarray(0, LOCK_PREFIX_BYTES_MAX);
    const name = Buffer.concat([prefix, Buffer.from(`/cached/${revision}`)]);
    return this.#host.core
      .lock(name, { ...this.#options, ...options, fetch: false }, { flags: LOCK_SKIPS_GRACE })
      .catch((error: KeyvalError) => (error.code === 'KV_LOCK_BUSY' ? null : Promise.reject(error)));
  }

  /**
   * Replaces `revision` if it is current. Returns false without a request if that is 0n, because the key was not
   * claimed, or if readers would mistake the value for a marker.
   */
  async store(revision: bigint, result: Result, ttlMs: number, start: Observation | undefined): Promise<boolean> {
    if (result !== null && isMarker(result)) return false;
    const { lastValues } = this.#host.core.cache;
    const bytes = result ?? NULL;
    if (revision === 0n) {
      if (start) lastValues?.onComputed(start, bytes, ttlMs);
      return false;
    }
    const swap = await this.#host.bytes.cas(this.key, revision, bytes, { ...this.#options, ttlMs });
    if (start && swap.ok) lastValues?.onStored(start, revision, swap.revision, bytes, ttlMs);
    return true;
  }
}
