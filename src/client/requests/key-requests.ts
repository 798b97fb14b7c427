/** The requests of a client that read and write keys. */

import { EventEmitter } from 'node:events';
import { type OptionTable, shown } from '../../base/option-table.ts';
import type { Clock } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { CACHED_READ, ReadsFlag } from '../../protocol/client-codec.ts';
import * as op from '../../protocol/opcode.ts';
import { SPAN_AS_IT_IS } from '../../protocol/write.ts';
import { type Content, type Entry, Shape, type SwapResult } from '../connection/answers.ts';
import type { ClientEvents } from '../events.ts';
import type { Codec } from '../input/codecs.ts';
import { requireRevision } from '../input/conditions.ts';
import { guard } from '../input/fence.ts';
import type { Key } from '../input/key-buffer.ts';
import * as tables from '../input/option-tables.ts';
import { type ClientSettings, readFlagsOf } from '../input/options.ts';
import { validatePutOptions } from '../input/put-options.ts';
import {
  type DeleteOptions,
  type ExpireOptions,
  type IncrementOptions,
  mustFit,
  type PutOptions,
  type ReadOptions,
  type RequestOptions,
  type SwapOptions,
  type WriteOptions,
} from '../input/request-options.ts';
import { encodeSummand, encodeValue, spanOf } from '../input/values.ts';
import { type BatchOperation, type BatchResult, runBatch } from './batch.ts';
import { getAndDelete } from './get-and-delete.ts';
import { awaitAllWrites, validateKeys } from './many-keys.ts';
import { Operation } from './operation.ts';

export abstract class KeyRequests<V> extends EventEmitter<ClientEvents> {
  readonly #codec: Codec<V>;
  readonly #usualReads: number;
  readonly #timeoutMs: number;
  readonly #clock: Clock;

  constructor({ codec, readFlags, timeoutMs }: ClientSettings<V>, clock: Clock) {
    super();
    this.#codec = codec;
    this.#usualReads = readFlags;
    this.#timeoutMs = timeoutMs;
    this.#clock = clock;
  }

  /** @internal Sends a request, until `signal` fires. @throws KeyvalError KV_FENCED */
  protected abstract submit(operation: Operation, signal: AbortSignal | undefined): void;

  /** @internal Returns the total time for which this process has been paused. Deadlines do not count it. */
  protected abstract pausedMs(): number;

  /** @internal @throws KeyvalError KV_USAGE */
  protected deadline(options: RequestOptions | undefined): number {
    const timeoutMs = options?.timeoutMs ?? this.#timeoutMs;
    if (!(timeoutMs > 0)) throw new KeyvalError('KV_USAGE', `timeoutMs must be above 0, not ${timeoutMs}`);
    return this.#clock.monotonicMs() + timeoutMs;
  }

  /** One promise for all of it: what `encode` and `fill` throw rejects it. */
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
      const operation = new Operation(opcode, key, payload, this.deadline(options), resolve, reject);
      operation.shape = shape;
      fill(operation);
      this.submit(operation, options?.signal);
    }) as Promise<T>;
  }

  /** The value of a key, or null. */
  get(key: Key, options?: ReadOptions): Promise<V | null> {
    return this.#read(key, Shape.value, options, tables.get);
  }

  /** The value with its revision and time to live, or null. */
  getEntry(key: Key, options?: ReadOptions): Promise<Entry<V> | null> {
    return this.#read(key, Shape.entry, options, tables.getEntry);
  }

  /**
   * The values of at most 10,000 keys, in the order asked, null for those that are absent. All leave in the same turn, one write
   * per node; each is read by itself, so that it is not one state of all. @throws KeyvalError of the first that fails
   */
  async getMany(keys: readonly Key[], options?: ReadOptions): Promise<(V | null)[]> {
    mustFit(tables.getMany, options);
    validateKeys('getMany', keys);
    // Tracing wraps `get` on the instance, and reports each read inside the call.
    if (Object.hasOwn(this, 'get')) return Promise.all(keys.map((key: Key) => this.get(key, options)));
    // One promise serves all keys, because the garbage collector would have to copy a promise per key.
    const values = new Array<V | null>(keys.length).fill(null);
    const { promise, resolve, reject } = Promise.withResolvers<(V | null)[]>();
    const [deadlineMs, flags] = [this.deadline(options), this.readFlags(options)];
    let left = keys.length;
    keys.forEach((key, index) => {
      const onValue = (value: unknown): void => {
        values[index] = value as V | null;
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
    return this.#request(op.GETK, key, null, shape, options, (operation) => {
      mustFit(table, options);
      operation.flags = this.readFlags(options);
    });
  }

  /** @internal As the holder of a lock reads: where the client is content with old values, it is not. */
  getFresh(key: Key, options: ReadOptions = {}): Promise<V | null> {
    return this.get(key, { ...this.#fresh, ...options });
  }

  /** @internal The same, not decoded. It is not retried while the store is stalled, because a lock waits for it. */
  contentOf(key: Key, options: ReadOptions): Promise<Content> {
    const fresh = { ...this.#fresh, ...options };
    return this.#request(op.GETK, key, null, Shape.content, fresh, (operation) => {
      operation.flags = this.readFlags(fresh);
      operation.storeWaitUntilMs = Number.NEGATIVE_INFINITY;
    });
  }

  get #fresh(): ReadOptions {
    return this.#usualReads === ReadsFlag.stale || this.#usualReads === CACHED_READ ? { reads: 'strict' } : {};
  }

  /** @internal */
  get timeoutMs(): number {
    return this.#timeoutMs;
  }

  /** @internal */
  protected readFlags(options: ReadOptions | undefined): number {
    return readFlagsOf(options?.reads, this.#usualReads);
  }

  /**
   * Stores a value; gives its revision. @throws KeyvalError KV_CONFLICT when a condition refuses, KV_FENCED, KV_OUT_OF_MEMORY, …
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
        operation.span = spanOf(options?.ttlMs);
        guard(operation, options?.fence);
        if (options?.ifAbsent === true && options.ifRevision !== undefined && options.ifRevision !== 0n) {
          throw new KeyvalError('KV_USAGE', 'ifAbsent and ifRevision contradict each other');
        }
        if (options?.ifAbsent === true) requireRevision(operation, 0n);
        else if (options?.ifRevision !== undefined) requireRevision(operation, options.ifRevision);
      },
    );
  }

  /**
   * An alias of `put`. Redis options such as `'EX', 10` or `{ EX: 10 }` are rejected with KV_USAGE; use `ttlMs`.
   * @example
   * await kv.set('code', '1234', { ttlMs: 60_000 });
   */
  set(key: Key, value: V, options?: PutOptions): Promise<bigint>;
  async set(key: Key, value: V, options?: PutOptions, ...surplus: unknown[]): Promise<bigint> {
    validatePutOptions('set', tables.set, options, surplus);
    return this.put(key, value, options);
  }

  /** Deletes a key; true when it was there. @throws KeyvalError KV_CONFLICT when it does not have `ifRevision`, KV_FENCED */
  delete(key: Key, options?: DeleteOptions): Promise<boolean> {
    return this.#request(op.DELK, key, null, Shape.found, options, (operation) => {
      mustFit(tables.remove, options);
      guard(operation, options?.fence);
      if (options?.ifRevision !== undefined) requireRevision(operation, options.ifRevision);
    });
  }

  /**
   * Deletes at most 10,000 keys and returns, in the order of `keys`, whether each one existed. Like `getMany`, it sends one
   * request per key and is not atomic. An invalid key rejects the call before anything is deleted.
   * @throws KeyvalError if a delete fails, once all others have finished; those may have succeeded. KV_AMBIGUOUS takes precedence
   * over other errors. Use `batch` to get the outcome of each key.
   * @example
   * const existed = await kv.deleteMany(['a', 'b']); // [true, false]
   */
  async deleteMany(keys: readonly Key[], options?: WriteOptions): Promise<boolean[]> {
    mustFit(tables.deleteMany, options);
    validateKeys('deleteMany', keys);
    return awaitAllWrites(keys.map((key) => this.delete(key, options)));
  }

  /**
   * Deletes a key and gives the value that it had, to one caller alone; null when it was absent. Two round trips.
   * @throws KeyvalError KV_DEADLINE when others wrote it all the time, KV_FENCED, KV_AMBIGUOUS: it may be deleted, and nobody
   * has got the value
   */
  async getAndDelete(key: Key, options?: WriteOptions): Promise<V | null> {
    mustFit(tables.getAndDelete, options);
    const deadlineMs = this.deadline(options) - this.pausedMs();
    const { fence, ...asked } = options ?? {};
    return getAndDelete({
      key,
      isFenced: fence !== undefined,
      get: (bounds) => this.getEntry(key, { ...this.#fresh, ...asked, ...bounds }),
      delete: (condition) => this.delete(key, { ...options, ...condition }),
      timeLeftMs: () => deadlineMs + this.pausedMs() - this.#clock.monotonicMs(),
    });
  }

  /** Compare and set: stores `value` only if the key has `revision` (0n: is absent). A refusal is a result, not an error. */
  cas(key: Key, revision: bigint, value: V, options?: SwapOptions): Promise<SwapResult> {
    return this.#request<SwapResult>(
      op.CASK,
      key,
      () => encodeValue(this.#codec, value, key),
      Shape.swap,
      options,
      (operation) => {
        mustFit(tables.cas, options);
        operation.span = spanOf(options?.ttlMs);
        guard(operation, options?.fence);
        requireRevision(operation, revision);
      },
    );
  }

  /**
   * Adds to a 64-bit decimal integer (an absent key counts as 0); gives the sum.
   * @throws KeyvalError KV_NOT_INTEGER; with `ttlMs` KV_VERSION while a node is older than that
   */
  incr(key: Key, by: bigint | number = 1, options?: IncrementOptions): Promise<bigint> {
    return this.#request<bigint>(
      op.INCR,
      key,
      () => encodeSummand(by),
      Shape.sum,
      options,
      (operation) => {
        mustFit(tables.incr, options);
        operation.span = spanOf(options?.ttlMs);
        guard(operation, options?.fence);
      },
    );
  }

  /**
   * The key lives for `ttlMs` from now on, Infinity: until it is deleted. Its value and revision stay. True when it was there.
   * @throws KeyvalError KV_CONFLICT when it does not have `ifRevision`, KV_FENCED, KV_VERSION while a node is older than this
   */
  async expire(key: Key, ttlMs: number, options?: ExpireOptions): Promise<boolean> {
    if (typeof ttlMs !== 'number') throw new KeyvalError('KV_USAGE', `expire takes milliseconds, not ${shown(ttlMs)}`);
    return this.#live(key, spanOf(ttlMs), options, tables.expire);
  }

  /**
   * Whether the key is there; neither its value nor its time to live changes. With a condition it says whether that still holds.
   * @throws KeyvalError as `expire`
   */
  async touch(key: Key, options?: ExpireOptions): Promise<boolean> {
    return this.#live(key, SPAN_AS_IT_IS, options, tables.touch);
  }

  #live(
    key: Key,
    span: number,
    options: ExpireOptions | undefined,
    table: OptionTable<ExpireOptions>,
  ): Promise<boolean> {
    return this.#request(op.TTLK, key, null, Shape.found, options, (operation) => {
      mustFit(table, options);
      operation.span = span;
      guard(operation, options?.fence);
      if (options?.ifRevision !== undefined) requireRevision(operation, options.ifRevision);
    });
  }

  /** Several requests at once, not atomic; results in the same order. Never rejects for a single request. */
  async batch(operations: readonly BatchOperation<V>[], options?: RequestOptions): Promise<BatchResult<V>[]> {
    mustFit(tables.batch, options);
    return runBatch(this, operations, options);
  }
}
