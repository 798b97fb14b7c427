/** The client methods that read and write keys. `Client` inherits them. */

import { EventEmitter } from 'node:events';
import { describeValue, type OptionTable } from '../../base/option-table.ts';
import type { Clock } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { CACHED_READ, LISTING_FLAG, ReadsFlag } from '../../protocol/client-codec.ts';
import * as op from '../../protocol/opcode.ts';
import { TTL_UNCHANGED } from '../../protocol/write.ts';
import { type Content, type Entry, Shape, type SwapResult } from '../connection/reply-decoders.ts';
import type { ClientEvents } from '../events.ts';
import type { Codec, Stated } from '../input/codecs.ts';
import { requireRevision } from '../input/conditions.ts';
import { applyFence } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import * as tables from '../input/option-tables.ts';
import { type ClientSettings, readFlagsOf } from '../input/options.ts';
import { validatePutOptions } from '../input/put-options.ts';
import {
  type DeleteOptions,
  type ExpireOptions,
  type IncrementOptions,
  type PutOptions,
  type ReadOptions,
  type RequestOptions,
  type SwapOptions,
  validateOptions,
  type WriteOptions,
} from '../input/request-options.ts';
import { encodeIncrement, encodeTtl, encodeValue } from '../input/values.ts';
import type { CallOrder } from '../order/call-order.ts';
import { type BatchOperation, type BatchResult, runBatch } from './batch.ts';
import { getAndDelete } from './get-and-delete.ts';
import { awaitAllWrites, validateKeys } from './many-keys.ts';
import { Operation } from './operation.ts';

export abstract class KeyRequests<V> extends EventEmitter<ClientEvents> {
  readonly #codec: Codec<V>;
  readonly #defaultReadFlags: number;
  readonly #timeoutMs: number;
  readonly #clock: Clock;

  constructor({ codec, readFlags, timeoutMs }: ClientSettings<V>, clock: Clock) {
    super();
    this.#codec = codec;
    this.#defaultReadFlags = readFlags;
    this.#timeoutMs = timeoutMs;
    this.#clock = clock;
  }

  /**
   * Sends a request, which is aborted if `signal` fires.
   * @throws KeyvalError KV_FENCED if the lock that guards the write is known to be no longer held.
   * @internal
   */
  protected abstract submit(operation: Operation, signal: AbortSignal | undefined): void;

  /**
   * Returns the total time for which this process has been paused. That time does not count against deadlines.
   * @internal
   */
  protected abstract pausedMs(): number;

  /** @internal The order of the client's operations on each key. */
  protected abstract get order(): CallOrder;

  /**
   * Returns the monotonic deadline for a request that starts now.
   * @throws KeyvalError KV_USAGE if `timeoutMs` is not positive.
   * @internal
   */
  protected deadline(options: RequestOptions | undefined, nowMs: number = this.#clock.monotonicMs()): number {
    const timeoutMs = options?.timeoutMs ?? this.#timeoutMs;
    if (!(timeoutMs > 0)) throw new KeyvalError('KV_USAGE', `timeoutMs must be greater than 0, got ${timeoutMs}`);
    return nowMs + timeoutMs;
  }

  /** Builds and submits a request using a single promise. An exception from `encode` or `fill` rejects that promise. */
  #request<T>(
    opcode: number,
    key: Key,
    encode: (() => Uint8Array) | null,
    shape: number,
    options: RequestOptions | undefined,
    fill: (operation: Operation) => void,
  ): Promise<T> {
    return new Promise<unknown>((resolve, reject) => {
      const payload = encode === null ? null : encode();
      const nowMs = this.#clock.monotonicMs();
      const operation = new Operation(opcode, key, payload, this.deadline(options, nowMs), resolve, reject);
      operation.sentAtMs = nowMs;
      operation.shape = shape;
      fill(operation);
      this.submit(operation, options?.signal);
    }) as Promise<T>;
  }

  /**
   * Returns the value of a key, or null if the key does not exist. As on the other reads, a type argument narrows the
   * client's value type without checking the value. A `namespace` with a schema checks it.
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, or KV_USAGE if the codec cannot decode the value.
   * @example
   * ```ts
   * const name = await kv.get('user:1:name');
   * ```
   */
  get<T extends V = V>(key: Key, options?: ReadOptions): Promise<Stated<T> | null> {
    return this.#read(key, Shape.value, options, tables.get);
  }

  /**
   * Returns the value of a key together with its revision and remaining TTL, or null if the key does not exist.
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, or KV_USAGE if the codec cannot decode the value.
   * @example
   * ```ts
   * const entry = await kv.getEntry('config');
   * if (entry !== null) console.log(entry.value, entry.revision, entry.ttlMs);
   * ```
   */
  getEntry<T extends V = V>(key: Key, options?: ReadOptions): Promise<Entry<Stated<T>> | null> {
    return this.#read(key, Shape.entry, options, tables.getEntry);
  }

  /**
   * Returns the values of up to 10,000 keys in the order of `keys`, with null for each key that does not exist. The
   * reads are pipelined but independent, so the result is not a consistent snapshot.
   * @throws KeyvalError KV_USAGE if there are too many keys, KV_BAD_KEY if a key is invalid, or the error of the first
   *   read that fails.
   * @example
   * ```ts
   * const [host, port] = await kv.getMany(['db:host', 'db:port']);
   * ```
   */
  async getMany<T extends V = V>(keys: readonly Key[], options?: ReadOptions): Promise<(Stated<T> | null)[]> {
    validateOptions(tables.getMany, options);
    validateKeys('getMany', keys);
    // When tracing is on, `get` is wrapped on the instance. Call it for each key, so that each read is traced.
    if (Object.hasOwn(this, 'get')) return Promise.all(keys.map((key: Key) => this.get<T>(key, options)));
    // All keys share one promise, because a promise per key would add garbage collection work.
    const values = new Array<T | null>(keys.length).fill(null);
    const { promise, resolve, reject } = Promise.withResolvers<(T | null)[]>();
    const [deadlineMs, flags] = [this.deadline(options), this.readFlags(options)];
    let left = keys.length;
    keys.forEach((key, index) => {
      const onValue = (value: unknown): void => {
        values[index] = value as T | null;
        left -= 1;
        if (left === 0) resolve(values);
      };
      const operation = new Operation(op.GETK, key, null, deadlineMs, onValue, reject);
      operation.shape = Shape.value;
      operation.flags = flags;
      this.submit(operation, options?.signal);
    });
    return keys.length === 0 ? values : promise;
  }

  #read<T>(key: Key, shape: number, options: ReadOptions | undefined, table: OptionTable<ReadOptions>): Promise<T> {
    // This does the work of `#request` without its callback, which the most frequent request would have to allocate.
    return new Promise<unknown>((resolve, reject) => {
      const nowMs = this.#clock.monotonicMs();
      const operation = new Operation(op.GETK, key, null, this.deadline(options, nowMs), resolve, reject);
      validateOptions(table, options);
      operation.sentAtMs = nowMs;
      operation.shape = shape;
      operation.flags = options === undefined ? this.#defaultReadFlags : this.readFlags(options);
      this.submit(operation, options?.signal);
    }) as Promise<T>;
  }

  /**
   * Like `getEntry`, for a value that was too large for a page of a scan. The read does not count as a use of the key.
   * @internal
   */
  getListedEntry(key: Key, options: ReadOptions): Promise<Entry<V> | null> {
    return this.#request(op.GETK, key, null, Shape.entry, options, (operation) => {
      operation.flags = this.readFlags(options) | LISTING_FLAG;
    });
  }

  /**
   * Like `getEntry`, but outside the order of the client's operations (R29). A rate limiter reads its counter's TTL
   * after a write, and an ordered read would cost every later write of a busy counter a round trip.
   * @internal
   */
  getEntryUnordered(key: Key, options?: RequestOptions): Promise<Entry<V> | null> {
    return this.#request(op.GETK, key, null, Shape.entry, options, (operation) => {
      operation.flags = this.freshReadFlags;
      operation.isUnordered = true;
    });
  }

  /**
   * Reads a key on behalf of a lock holder. If the client defaults to `stale` or `cached` reads, this read defaults to
   * `strict` instead, so that it sees the previous holder's writes.
   * @internal
   */
  getFresh(key: Key, options: ReadOptions = {}): Promise<V | null> {
    return this.get(key, { ...this.#freshReadOptions, ...options });
  }

  /**
   * Like `getFresh`, but returns the undecoded bytes and the revision. The read is not retried while the durable store
   * is stalled, because a lock acquisition is waiting for it.
   * @internal
   */
  contentOf(key: Key, options: ReadOptions): Promise<Content> {
    const fresh = { ...this.#freshReadOptions, ...options };
    return this.#request(op.GETK, key, null, Shape.content, fresh, (operation) => {
      operation.flags = this.readFlags(fresh);
      operation.storeWaitUntilMs = Number.NEGATIVE_INFINITY;
    });
  }

  get #freshReadOptions(): ReadOptions {
    return freshReadFlagsOf(this.#defaultReadFlags) === this.#defaultReadFlags ? {} : { reads: 'strict' };
  }

  /**
   * The protocol flags for reads that must not be stale or cached, whatever the client's default is.
   * @internal
   */
  protected get freshReadFlags(): number {
    return this.readFlags(this.#freshReadOptions);
  }

  /**
   * The default request timeout in milliseconds.
   * @internal
   */
  get timeoutMs(): number {
    return this.#timeoutMs;
  }

  /**
   * Returns the protocol flags for the consistency level of a read.
   * @internal
   */
  protected readFlags(options: ReadOptions | undefined): number {
    return readFlagsOf(options?.reads, this.#defaultReadFlags);
  }

  /**
   * Sets the value of a key and returns the key's new revision. The key does not expire unless `ttlMs` is given.
   * @throws KeyvalError KV_CONFLICT if the `ifAbsent` or `ifRevision` condition is not met, KV_FENCED if the lock in
   *   `fence` is no longer held, KV_OUT_OF_MEMORY if a node has reached its memory limit, or KV_AMBIGUOUS if it is
   *   unknown whether the write was applied.
   * @example
   * ```ts
   * const revision = await kv.put('session:42', 'ada', { ttlMs: 60_000 });
   * await kv.put('session:42', 'bob', { ifRevision: revision });
   * ```
   */
  put(key: Key, value: V, options?: PutOptions): Promise<bigint> {
    return this.#request<bigint>(
      op.PUTK,
      key,
      () => encodeValue(this.#codec, value, key),
      Shape.revision,
      options,
      (operation) => {
        if (options !== undefined) validatePutOptions('put', tables.put, options);
        operation.span = encodeTtl(options?.ttlMs);
        applyFence(operation, options?.fence);
        if (options?.ifAbsent === true && options.ifRevision !== undefined && options.ifRevision !== 0n) {
          throw new KeyvalError(
            'KV_USAGE',
            'ifAbsent cannot be combined with a non-zero ifRevision; pass only one of them',
          );
        }
        if (options?.ifAbsent === true) requireRevision(operation, 0n);
        else if (options?.ifRevision !== undefined) requireRevision(operation, options.ifRevision);
      },
    );
  }

  /**
   * An alias of `put`.
   * @throws KeyvalError KV_USAGE for Redis options such as `'EX', 10` or `{ EX: 10 }` (use `ttlMs` instead), and the
   *   same errors as `put`.
   * @example
   * ```ts
   * await kv.set('code', '1234', { ttlMs: 60_000 });
   * ```
   */
  set(key: Key, value: V, options?: PutOptions): Promise<bigint>;
  async set(key: Key, value: V, options?: PutOptions, ...surplus: unknown[]): Promise<bigint> {
    validatePutOptions('set', tables.set, options, surplus);
    return this.put(key, value, options);
  }

  /**
   * Deletes a key. Returns true if the key existed.
   * @throws KeyvalError KV_CONFLICT if the key's revision is not `ifRevision`, KV_FENCED if the lock in `fence` is no
   *   longer held, or KV_AMBIGUOUS if it is unknown whether the key was deleted.
   * @example
   * ```ts
   * const existed = await kv.delete('session:42');
   * ```
   */
  delete(key: Key, options?: DeleteOptions): Promise<boolean> {
    return this.#request(op.DELK, key, null, Shape.found, options, (operation) => {
      validateOptions(tables.remove, options);
      applyFence(operation, options?.fence);
      if (options?.ifRevision !== undefined) requireRevision(operation, options.ifRevision);
    });
  }

  /**
   * Deletes up to 10,000 keys and returns, in the order of `keys`, whether each key existed. It sends one request per
   * key and is not atomic. If any key is invalid, the call fails before anything is deleted.
   * @throws KeyvalError if a delete fails. The error is thrown after the other deletes have finished, and they may have
   *   succeeded. KV_AMBIGUOUS takes precedence over other errors. Use `batch` to get the outcome for each key.
   * @example
   * ```ts
   * const existed = await kv.deleteMany(['a', 'b']); // [true, false]
   * ```
   */
  async deleteMany(keys: readonly Key[], options?: WriteOptions): Promise<boolean[]> {
    validateOptions(tables.deleteMany, options);
    validateKeys('deleteMany', keys);
    return awaitAllWrites(keys.map((key) => this.delete(key, options)));
  }

  /**
   * Deletes a key and returns its value, or null if the key does not exist. If several clients call this concurrently,
   * only one of them gets the value. The call takes at least two round trips.
   * @throws KeyvalError KV_DEADLINE if other clients keep changing the key until the timeout, KV_FENCED if the lock in
   *   `fence` is no longer held, or KV_AMBIGUOUS if the key may have been deleted without its value being returned.
   * @example
   * ```ts
   * const userId = await kv.getAndDelete('login-token:3f9a');
   * ```
   */
  getAndDelete<T extends V = V>(key: Key, options?: WriteOptions): Promise<Stated<T> | null>;
  /** @internal The key is deleted only if `accept` resolves for its value. */
  getAndDelete(key: Key, options: WriteOptions | undefined, accept: (value: V) => Promise<void>): Promise<V | null>;
  async getAndDelete(key: Key, options?: WriteOptions, accept?: (value: V) => Promise<void>): Promise<V | null> {
    validateOptions(tables.getAndDelete, options);
    const deadlineMs = this.deadline(options) - this.pausedMs();
    const { fence, ...readOptions } = options ?? {};
    const { run, release } = this.order.reserve([key]);
    try {
      return await getAndDelete({
        key,
        isFenced: fence !== undefined,
        accept,
        get: (bounds) => run(() => this.getEntry(key, { ...this.#freshReadOptions, ...readOptions, ...bounds })),
        delete: (condition) => run(() => this.delete(key, { ...options, ...condition })),
        timeLeftMs: () => deadlineMs + this.pausedMs() - this.#clock.monotonicMs(),
      });
    } finally {
      release();
    }
  }

  /**
   * Performs a compare-and-set: writes `value` only if the key's current revision is `revision`. Pass `0n` to require
   * that the key does not exist. A revision mismatch is not an error; it returns `ok: false` and the current revision.
   * @throws KeyvalError KV_FENCED if the lock in `fence` is no longer held, or KV_AMBIGUOUS if it is unknown whether
   *   the write was applied.
   * @example
   * ```ts
   * const entry = await kv.getEntry('state');
   * const { ok } = await kv.cas('state', entry?.revision ?? 0n, 'running');
   * ```
   */
  cas(key: Key, revision: bigint, value: V, options?: SwapOptions): Promise<SwapResult> {
    return this.#request<SwapResult>(
      op.CASK,
      key,
      () => encodeValue(this.#codec, value, key),
      Shape.swap,
      options,
      (operation) => {
        validateOptions(tables.cas, options);
        operation.span = encodeTtl(options?.ttlMs);
        applyFence(operation, options?.fence);
        requireRevision(operation, revision);
      },
    );
  }

  /**
   * Atomically adds `by` (default 1) to a key that holds a signed 64-bit integer as decimal text, and returns the new
   * value. A missing key counts as 0. The `ttlMs` option applies only if this call creates the key.
   * @throws KeyvalError KV_NOT_INTEGER if the value is not an integer or the result would overflow, or KV_VERSION if
   *   `ttlMs` is given and a node is too old to support it.
   * @example
   * ```ts
   * const calls = await kv.incr('calls:ada', 1, { ttlMs: 60_000 }); // 1n
   * ```
   */
  incr(key: Key, by: bigint | number = 1, options?: IncrementOptions): Promise<bigint> {
    return this.#request<bigint>(
      op.INCR,
      key,
      () => encodeIncrement(by),
      Shape.sum,
      options,
      (operation) => {
        validateOptions(tables.incr, options);
        operation.span = encodeTtl(options?.ttlMs);
        applyFence(operation, options?.fence);
      },
    );
  }

  /**
   * Sets a key to expire `ttlMs` milliseconds from now, or removes its TTL if `ttlMs` is Infinity. The value and
   * revision do not change. Returns true if the key exists.
   * @throws KeyvalError KV_CONFLICT if the key's revision is not `ifRevision`, KV_FENCED if the lock in `fence` is no
   *   longer held, or KV_VERSION if a node is too old to support this call.
   * @example
   * ```ts
   * await kv.expire('session:42', 30_000);
   * ```
   */
  async expire(key: Key, ttlMs: number, options?: ExpireOptions): Promise<boolean> {
    if (typeof ttlMs !== 'number')
      throw new KeyvalError(
        'KV_USAGE',
        `expire expects ttlMs to be a number of milliseconds, got ${describeValue(ttlMs)}`,
      );
    return this.#sendTtlRequest(key, encodeTtl(ttlMs), options, tables.expire);
  }

  /**
   * Returns true if the key exists, without changing its value or TTL. Pass `ifRevision` or `fence` to check that the
   * condition still holds.
   * @throws KeyvalError KV_CONFLICT if the key's revision is not `ifRevision`, KV_FENCED if the lock in `fence` is no
   *   longer held, or KV_VERSION if a node is too old to support this call.
   * @example
   * ```ts
   * const exists = await kv.touch('session:42');
   * ```
   */
  async touch(key: Key, options?: ExpireOptions): Promise<boolean> {
    return this.#sendTtlRequest(key, TTL_UNCHANGED, options, tables.touch);
  }

  #sendTtlRequest(
    key: Key,
    span: number,
    options: ExpireOptions | undefined,
    table: OptionTable<ExpireOptions>,
  ): Promise<boolean> {
    return this.#request(op.TTLK, key, null, Shape.found, options, (operation) => {
      validateOptions(table, options);
      operation.span = span;
      applyFence(operation, options?.fence);
      if (options?.ifRevision !== undefined) requireRevision(operation, options.ifRevision);
    });
  }

  /**
   * Pipelines several operations and returns their results in the same order. The batch is not atomic. If an operation
   * fails, its result has `ok: false` and the call itself still succeeds.
   * @throws KeyvalError KV_USAGE if `operations` is not an array or `options` is invalid.
   * @example
   * ```ts
   * const results = await kv.batch([{ put: 'a', value: '1' }, { incr: 'writes' }, { get: 'b' }]);
   * for (const result of results) if (!result.ok) console.error(result.error.code);
   * ```
   */
  async batch<T extends V = V>(
    operations: readonly BatchOperation<V>[],
    options?: RequestOptions,
  ): Promise<BatchResult<Stated<T>>[]> {
    validateOptions(tables.batch, options);
    return runBatch<V, V>(this, operations, options) as Promise<BatchResult<T>[]>;
  }
}

/** @internal Returns the flags of a read that never returns a stale or cached value, given the client's default flags. */
export function freshReadFlagsOf(flags: number): number {
  return flags === ReadsFlag.stale || flags === CACHED_READ ? ReadsFlag.strict : flags;
}
