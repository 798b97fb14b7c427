/**
 * Reads, claims and fills the key of a `cached` call. A computation replaces only the revision that it started from, so
 * any put or delete discards its result. Each revision has its own lock, which only avoids duplicate work.
 */
import { type KeyvalError, usage } from '../../errors.ts';
import { LOCK_SKIPS_GRACE } from '../../protocol/write.ts';
import type { Key } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { LockOptions } from '../input/lock-options.ts';
import { freshReadFlagsOf } from '../input/options.ts';
import type { RequestOptions } from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import { isMarker, NULL, PLACEHOLDER } from './cached-markers.ts';
import { limitValidation, type NamespaceHost } from './host.ts';
import type { Scope } from './scope.ts';

/** Leaves space in the longest key for the suffix of its lock. */
const LOCK_PREFIX_BYTES_MAX = 65_000;

/** @internal An encoded result. Each caller decodes its own copy. */
export type Result = Uint8Array | null;

interface Reading {
  readonly revision: bigint;
  /** Set if the key has a value that the codec and the schema accept. */
  readonly hit?: { readonly result: Result; readonly value: unknown; readonly leftMs: number };
}

/** @internal */
export class CachedEntry {
  readonly key: Key;
  readonly #host: NamespaceHost;
  readonly #scope: Scope<unknown>;
  readonly #options: RequestOptions;

  constructor(host: NamespaceHost, scope: Scope<unknown>, key: Key, options: RequestOptions) {
    this.key = scope.keyOf(key);
    this.#host = host;
    this.#scope = scope;
    const { timeoutMs = host.core.settings.timeoutMs, failFast = true } = options;
    this.#options = { timeoutMs, failFast };
  }

  async read(signal?: AbortSignal): Promise<Reading> {
    const { readFlags } = this.#host.core.settings;
    const fresh = freshReadFlagsOf(readFlags) !== readFlags && ({ reads: 'strict' } as const);
    const entry = await this.#host.bytes.getEntry(this.key, { ...this.#options, ...fresh, ...(signal && { signal }) });
    if (entry === null || PLACEHOLDER.equals(entry.value)) return { revision: entry?.revision ?? 0n };
    const result = NULL.equals(entry.value) ? null : entry.value;
    return this.decode(result, signal).then(
      (value) => ({ revision: entry.revision, hit: { result, value, leftMs: entry.ttlMs ?? Infinity } }),
      () => ({ revision: entry.revision }),
    );
  }

  async decode(result: Result, signal: AbortSignal | undefined): Promise<unknown> {
    const value = result && this.#scope.parse(this.key, result);
    return limitValidation(this.#host, this.key, value, { ...this.#options, ...(signal && { signal }) });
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

  /** Replaces `revision` if it is current. Returns false for a value that readers would mistake for a marker. */
  async store(revision: bigint, result: Result, ttlMs: number): Promise<boolean> {
    if (result !== null && isMarker(result)) return false;
    await this.#host.bytes.cas(this.key, revision, result ?? NULL, { ...this.#options, ttlMs });
    return true;
  }
}
