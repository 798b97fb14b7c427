/**
 * The `Namespace` class. Each method translates keys and values, and leaves everything else to the client. It submits
 * its request before it returns, so the client's order of operations on a key also holds across namespaces.
 */

import { KeyvalError } from '../../errors.ts';
import { AtomicKind } from '../../protocol/atomic-codec.ts';
import type { Content, Entry, SwapResult } from '../connection/reply-decoders.ts';
import { bufferCodec, type Codec, type Stated } from '../input/codecs.ts';
import { defineInspect } from '../input/inspect.ts';
import type { Key } from '../input/key-buffer.ts';
import type { InPlaceOfOptions, LockOptions, TryLockOptions } from '../input/lock-options.ts';
import * as tables from '../input/option-tables.ts';
import type { Decoder, Read, Reader } from '../input/read-types.ts';
import {
  type DeleteOptions,
  type ExpireOptions,
  type HistoryOptions,
  type IncrementOptions,
  type PutOptions,
  type ReadOptions,
  type RequestOptions,
  rejectExtraArgument,
  type SwapOptions,
  validateOptions,
  validatePutOptions,
  type WriteOptions,
} from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import { LockGroup } from '../locks/lock-group.ts';
import type { RegisterOptions, Registration } from '../locks/registration.ts';
import type { CallOrder } from '../order/call-order.ts';
import { Barrier } from '../recipes/barrier.ts';
import type { CachedOptionsFor } from '../recipes/cached-options.ts';
import { type DistributedItems, type DistributeOptions, distribute, type ItemCallback } from '../recipes/distribute.ts';
import { type Leader, type Leadership, type LeadOptions, lead, leaders } from '../recipes/election.ts';
import type { EphemeralValues } from '../recipes/ephemeral-values.ts';
import { type IdempotentOptions, type IdempotentRun, idempotent, type Jsonified } from '../recipes/idempotent.ts';
import { Latch, type LatchOptions } from '../recipes/latch.ts';
import { type OncePerOptions, oncePer, type PeriodRun } from '../recipes/once-per.ts';
import { RateLimiter, type RateLimiterOptions } from '../recipes/rate-limiter.ts';
import { type ScheduledRun, type ScheduleOptions, schedule } from '../recipes/schedule.ts';
import { Semaphore } from '../recipes/semaphore.ts';
import { type BatchOperation, type BatchResult, runBatch } from '../requests/batch.ts';
import { requireDeletablePrefix } from '../requests/delete-prefix.ts';
import { type KeyVersion, listVersions, rollBack } from '../requests/history.ts';
import type { RangeOptions, ScanOptions } from '../requests/scan.ts';
import type { ScannedEntry } from '../requests/scan-entries.ts';
import type { AtomicOperation, AtomicResult } from '../transactions/operations.ts';
import { valueStep } from '../transactions/operations.ts';
import type { Transaction } from '../transactions/transaction.ts';
import type { Mirror } from '../watch/mirror.ts';
import { messageOf, type SubscribeOptions, type Subscription, type SubscriptionUpdate } from '../watch/subscription.ts';
import type { MirrorOptions, WatchOptions, WatchUpdate } from '../watch/updates.ts';
import { mirrorWatchOptions, type Watch } from '../watch/watch.ts';
import type { WebLockManager } from '../web-locks/web-lock-manager.ts';
import { runScopedAtomic } from './atomic.ts';
import { limitValidation, type NamespaceHost, readValue, writeValue } from './host.ts';
import type { Schema } from './schema.ts';
import type { NamespaceOptions, Scope } from './scope.ts';

type Body<L, T> = (lock: L) => Promise<T> | T;
type Acquired<V = unknown, Input = V> = Lock<V, Input> | LockGroup<V, Input>;

/**
 * A view of the keys with one prefix, as returned by `Client.namespace`. Its methods work like those of the client, but
 * all keys, channels, names, bounds and prefixes are relative, and values pass through its own codec and schema.
 *
 * A write of a value that the schema rejects fails with KV_USAGE, and so does a read of one.
 * @typeParam V - The type of the values that are read.
 * @typeParam Input - The type of the values that are written. It differs only if the schema transforms them.
 * @example
 * ```ts
 * const carts = kv.namespace<string[]>('cart/', { codec: 'json' });
 * await carts.put('ada', ['tea']);
 * for await (const { key, value } of carts.range()) console.log(key, value); // ada [ 'tea' ]
 * ```
 */
export class Namespace<V = string, Input = V> {
  readonly #host: NamespaceHost;
  readonly #scope: Scope<V>;

  /** @internal Applications get namespaces from `Client.namespace`. */
  constructor(host: NamespaceHost, scope: Scope<V>) {
    this.#host = host;
    this.#scope = scope;
  }

  /** @internal */
  get scope(): Scope<V> {
    return this.#scope;
  }

  /** @internal */
  get order(): CallOrder {
    return this.#host.core.dispatcher.order;
  }

  /** The full prefix, which includes that of any enclosing namespace. */
  get prefix(): Key {
    return this.#scope.prefix;
  }

  /** Returns a namespace inside this one, with its own schema. See `Client.namespace`. */
  namespace<T, TInput = T>(
    prefix: Key,
    options: Pick<NamespaceOptions, 'codec'> & { readonly schema: Schema<TInput, T> },
  ): Namespace<T, TInput>;
  /** Returns a namespace inside this one, whose values are strings. It inherits the schema if the codec is the same. */
  namespace<T extends string = string>(
    prefix: Key,
    options: { readonly codec: 'string'; readonly schema?: null },
  ): Namespace<Stated<T>>;
  /** Returns a namespace inside this one, whose values are bytes. It inherits the schema if the codec is the same. */
  namespace(prefix: Key, options: { readonly codec: 'buffer'; readonly schema?: null }): Namespace<Uint8Array>;
  /**
   * Returns a namespace inside this one, whose values have the type `T`. It inherits the schema if the codec is the
   * same, unless you pass `schema: null`.
   */
  namespace<T = unknown>(
    prefix: Key,
    options: { readonly codec: 'json' | Codec<T>; readonly schema?: null } | { readonly schema: null },
  ): Namespace<T>;
  /** Returns a namespace inside this one, with the same codec and schema. */
  namespace(prefix: Key): Namespace<V, Input>;
  /** Returns a namespace inside this one, with the given options. */
  namespace<T = V>(prefix: Key, options: NamespaceOptions<T> | undefined): Namespace<Stated<T>>;
  /** Returns a namespace inside this one, with the same codec and schema, whose values have the type `T`. */
  namespace<T = V>(this: Decoder<V, T>, prefix: Key): Namespace<Stated<T>>;
  namespace(prefix: Key, options?: NamespaceOptions): Namespace<unknown> {
    return new Namespace(this.#host, this.#scope.within(prefix, options));
  }

  /** Returns the value of a key, or null if the key does not exist. */
  get<T = unknown, R = unknown>(this: Reader<V, T>, key: Key, options?: ReadOptions): Promise<Read<V, T, R> | null>;
  async get(key: Key, options?: ReadOptions): Promise<V | null> {
    const fullKey = this.#scope.keyOf(key);
    return readValue(this.#host, this.#scope, fullKey, await this.#host.bytes.get(fullKey, options), options);
  }

  /** Returns the value of a key with its revision and remaining TTL, or null if the key does not exist. */
  getEntry<T = unknown, R = unknown>(
    this: Reader<V, T>,
    key: Key,
    options?: ReadOptions,
  ): Promise<Entry<Read<V, T, R>> | null>;
  async getEntry(key: Key, options?: ReadOptions): Promise<Entry<V> | null> {
    const fullKey = this.#scope.keyOf(key);
    const entry = await this.#host.bytes.getEntry(fullKey, options);
    return entry && { ...entry, value: (await readValue(this.#host, this.#scope, fullKey, entry.value, options)) as V };
  }

  /** Returns the values of several keys in their order, with null for each key that does not exist. */
  getMany<T = unknown, R = unknown>(
    this: Reader<V, T>,
    keys: readonly Key[],
    options?: ReadOptions,
  ): Promise<(Read<V, T, R> | null)[]>;
  async getMany(keys: readonly Key[], options?: ReadOptions): Promise<(V | null)[]> {
    const fullKeys = this.#scope.keysOf(keys);
    const values = this.#scope.decodeAll(fullKeys, await this.#host.bytes.getMany(fullKeys, options));
    return limitValidation(this.#host, fullKeys[0], values, options);
  }

  /** Sets the value of a key and returns the key's new revision. */
  put(key: Key, value: Input, options?: PutOptions): Promise<bigint> {
    return writeValue(this.#host, this.#scope, key, value, options, (fullKey, bytes) =>
      this.#host.bytes.put(fullKey, bytes, this.#scope.withFence(options)),
    );
  }

  /** An alias of `put`. */
  set(key: Key, value: Input, options?: PutOptions): Promise<bigint>;
  async set(key: Key, value: Input, options?: PutOptions, ...surplus: unknown[]): Promise<bigint> {
    validatePutOptions('set', tables.set, options, surplus);
    return this.put(key, value, options);
  }

  /** Writes `value` only if the key's current revision is `revision`, where `0n` means that it does not exist. */
  cas(key: Key, revision: bigint, value: Input, options?: SwapOptions): Promise<SwapResult> {
    return writeValue(this.#host, this.#scope, key, value, options, (fullKey, bytes) =>
      this.#host.bytes.cas(fullKey, revision, bytes, this.#scope.withFence(options)),
    );
  }

  /**
   * Atomically adds `by` (default 1) to a counter, and returns the new value.
   * @throws KeyvalError KV_USAGE if the namespace has a schema, which could not check the new value.
   */
  async incr(key: Key, by?: bigint | number, options?: IncrementOptions): Promise<bigint> {
    const fullKey = this.#scope.keyOf(key);
    this.#scope.requireIncrementable(fullKey);
    return this.#host.bytes.incr(fullKey, by, this.#scope.withFence(options));
  }

  /** Sets a key to expire `ttlMs` milliseconds from now, or never with Infinity. Returns true if the key exists. */
  async expire(key: Key, ttlMs: number, options?: ExpireOptions): Promise<boolean> {
    return this.#host.bytes.expire(this.#scope.keyOf(key), ttlMs, this.#scope.withFence(options));
  }

  /** Returns true if the key exists, without changing its value or TTL. */
  async touch(key: Key, options?: ExpireOptions): Promise<boolean> {
    return this.#host.bytes.touch(this.#scope.keyOf(key), this.#scope.withFence(options));
  }

  /** Deletes a key, even if its value is invalid. Returns true if the key existed. */
  async delete(key: Key, options?: DeleteOptions): Promise<boolean> {
    return this.#host.bytes.delete(this.#scope.keyOf(key), this.#scope.withFence(options));
  }

  /** Deletes several keys, not atomically, and returns whether each of them existed. */
  async deleteMany(keys: readonly Key[], options?: WriteOptions): Promise<boolean[]> {
    return this.#host.bytes.deleteMany(this.#scope.keysOf(keys), this.#scope.withFence(options));
  }

  /** Deletes a key and returns its value, or null if the key does not exist. An invalid value is not deleted. */
  getAndDelete<T = unknown, R = unknown>(
    this: Reader<V, T>,
    key: Key,
    options?: WriteOptions,
  ): Promise<Read<V, T, R> | null>;
  async getAndDelete(key: Key, options?: WriteOptions): Promise<V | null> {
    const fullKey = this.#scope.keyOf(key);
    let value: V | null = null;
    const bytes = await this.#host.bytes.getAndDelete(fullKey, this.#scope.withFence(options), async (read) => {
      value = await readValue(this.#host, this.#scope, fullKey, read, options);
    });
    return bytes === null ? null : value;
  }

  /**
   * Deletes the keys that start with `prefix`, except for ephemeral keys, and returns their number. It is not atomic.
   * @throws KeyvalError KV_USAGE if `prefix` is empty.
   */
  async deletePrefix(prefix: Key, options?: RequestOptions): Promise<number> {
    requireDeletablePrefix('deletePrefix', prefix, 'use clear() to empty the namespace');
    return this.#host.bytes.deletePrefix(this.#scope.keyOf(prefix), options);
  }

  /**
   * Deletes all keys of the namespace, including those of nested namespaces, as `Client.deletePrefix` does.
   * @throws KeyvalError KV_USAGE if the namespace's prefix is empty.
   * @example
   * ```ts
   * const count = await kv.namespace('cache/').clear();
   * ```
   */
  async clear(options?: RequestOptions): Promise<number> {
    requireDeletablePrefix('clear', this.prefix);
    validateOptions(tables.clear, options);
    return this.#host.bytes.deletePrefix(this.#scope.keyOf(''), options);
  }

  /** Iterates over the previous states of a key, newest first. A version with an invalid value has `error` set. */
  history<T = unknown, R = unknown>(
    this: Reader<V, T>,
    key: Key,
    options?: HistoryOptions,
  ): AsyncIterable<KeyVersion<Read<V, T, R>>>;
  async *history(key: Key, options?: HistoryOptions): AsyncIterable<KeyVersion<V>> {
    const fullKey = this.#scope.keyOf(key);
    yield* listVersions(this.#host.bytes, fullKey, options, (bytes) =>
      readValue(this.#host, this.#scope, fullKey, bytes, options),
    );
  }

  /** Restores a version of a key, even if its value is invalid, and returns the new revision. See `Client.rollback`. */
  async rollback(key: Key, revision: bigint, options?: DeleteOptions): Promise<bigint> {
    return rollBack(this.#host, this.#scope.keyOf(key), revision, this.#scope.withFence(options));
  }

  /** Pipelines several operations, not atomically, and returns their results in the same order. */
  batch<T = unknown, R = unknown>(
    this: Reader<V, T>,
    operations: readonly BatchOperation<Input>[],
    options?: RequestOptions,
  ): Promise<BatchResult<Read<V, T, R>>[]>;
  async batch(operations: readonly BatchOperation<Input>[], options?: RequestOptions): Promise<BatchResult<V>[]> {
    validateOptions(tables.batch, options);
    return runBatch<V, Input>(this, operations, options);
  }

  /**
   * Evaluates checks and gets and applies writes, all or none. The full keys must share a `{tag}`. With a schema, a
   * `value` check reads the key, and passes if the result is deeply equal to the value.
   * @throws KeyvalError KV_USAGE if a checked value is an instance of a class, or the schema's output varies.
   */
  atomic<T = unknown, R = unknown>(
    this: Reader<V, T>,
    operations: readonly AtomicOperation<Input, V>[],
    options?: WriteOptions,
  ): Promise<AtomicResult<Read<V, T, R>>>;
  async atomic(operations: readonly AtomicOperation<Input, V>[], options?: WriteOptions): Promise<AtomicResult<V>> {
    using _running = this.#host.core.drain.enter([]);
    return await runScopedAtomic(this.#host, this.#scope, operations, options);
  }

  /**
   * Runs `body` as a transaction, and returns its result. The full keys must share a `{tag}`. Use
   * {@link Transaction.in} to include the keys of other namespaces.
   */
  async transaction<T>(body: (tx: Transaction<V, Input>) => Promise<T> | T, options?: WriteOptions): Promise<T> {
    const scoped = typeof body === 'function' ? (tx: Transaction<unknown>) => body(tx.in(this)) : body;
    return this.#host.client.transaction(scoped, this.#scope.withFence(options));
  }

  /** Iterates over the keys, in no particular order. An entry with an invalid value has `error` set. */
  scan<T = unknown, R = unknown>(this: Reader<V, T>, options?: ScanOptions): AsyncIterable<ScannedEntry<Read<V, T, R>>>;
  scan(options: ScanOptions = {}): AsyncIterable<ScannedEntry<V>> {
    return this.#list('scan', options);
  }

  /** Iterates over the keys in byte order. An entry with an invalid value has `error` set. */
  range<T = unknown, R = unknown>(
    this: Reader<V, T>,
    options?: RangeOptions,
  ): AsyncIterable<ScannedEntry<Read<V, T, R>>>;
  range(options: RangeOptions = {}): AsyncIterable<ScannedEntry<V>> {
    return this.#list('range', options);
  }

  #list(method: 'scan' | 'range', options: RangeOptions): AsyncIterable<ScannedEntry<V>> {
    const scope = this.#scope;
    const entries = this.#host.bytes.listValues(method, scope.withRange(options, null), scope.codec);
    return scopeEntries(scope, entries);
  }

  /** Watches a key, a prefix, or by default the entire namespace. An event with an invalid value has `error` set. */
  watch<T = unknown, R = unknown>(this: Reader<V, T>, options?: Partial<WatchOptions>): Watch<Read<V, T, R>>;
  watch(options: Partial<WatchOptions> = {}, extra?: unknown): Watch<V> {
    rejectExtraArgument('watch(options)', extra, 'write for await (const update of namespace.watch())');
    return scopeWatch(this.#scope, this.#host.bytes.watch(this.#scope.withRange(options, 'key') as WatchOptions));
  }

  /** Returns a read-only `Map` that follows the keys with `prefix`, by default all, and holds only valid values. */
  mirror<T = unknown, R = unknown>(
    this: Reader<V, T>,
    prefix?: Key,
    options?: MirrorOptions,
  ): Promise<Mirror<Read<V, T, R>>>;
  async mirror(prefix: Key = '', options: MirrorOptions = {}): Promise<Mirror<V>> {
    return this.#host.bytes.mirrorOf(this.watch(mirrorWatchOptions(prefix, options)));
  }

  /** Sends a message to the current subscribers of a channel, and returns its revision. */
  publish(channel: Key, value: Input, options?: WriteOptions): Promise<bigint> {
    return writeValue(this.#host, this.#scope, channel, value, options, (fullChannel, bytes) =>
      this.#host.bytes.publish(fullChannel, bytes, this.#scope.withFence(options)),
    );
  }

  /** Subscribes to a channel, a prefix, or by default all channels. A message with an invalid value has `error` set. */
  subscribe<T = unknown, R = unknown>(
    this: Reader<V, T>,
    options?: Partial<SubscribeOptions>,
  ): Promise<Subscription<Read<V, T, R>>>;
  async subscribe(options: Partial<SubscribeOptions> = {}, extra?: unknown): Promise<Subscription<V>> {
    rejectExtraArgument('subscribe(options)', extra, 'write for await (const update of await namespace.subscribe())');
    const full = this.#scope.withRange(options, 'channel') as SubscribeOptions;
    return scopeSubscription(this.#scope, await this.#host.bytes.subscribe(full));
  }

  /** Runs `body` while holding the lock on a key, and returns its result. */
  lock<T>(key: Key, body: Body<Lock<V, Input>, T> & InPlaceOfOptions): Promise<T>;
  /** Runs `body` while holding the lock on a key, which is acquired with the given options. */
  lock<T>(key: Key, options: LockOptions | undefined, body: Body<Lock<V, Input>, T>): Promise<T>;
  /** Runs `body` while holding the locks on several keys, and returns its result. */
  lock<T>(keys: readonly Key[], body: Body<LockGroup<V, Input>, T> & InPlaceOfOptions): Promise<T>;
  /** Runs `body` while holding the locks on several keys, which are acquired with the given options. */
  lock<T>(keys: readonly Key[], options: LockOptions | undefined, body: Body<LockGroup<V, Input>, T>): Promise<T>;
  /** Runs `body` with one lock or a group of locks, depending on whether `wanted` is a key or a list of keys. */
  lock<T>(
    wanted: Key | readonly Key[],
    options: LockOptions | undefined,
    body: Body<Acquired<V, Input>, T>,
  ): Promise<T>;
  /** Acquires the lock on a key. It is the same lock as that of the full key, and can fence writes of any view. */
  lock(key: Key, options?: LockOptions): Promise<Lock<V, Input>>;
  /** Acquires the locks on several keys, either all or none. */
  lock(keys: readonly Key[], options?: LockOptions): Promise<LockGroup<V, Input>>;
  /** Acquires one lock or a group of locks, depending on whether the argument is a key or a list of keys. */
  lock(wanted: Key | readonly Key[], options?: LockOptions): Promise<Acquired<V, Input>>;
  lock(wanted: Key | readonly Key[], second?: unknown, third?: unknown): Promise<unknown> {
    return this.#take('lock', wanted, [second, third]);
  }

  /** Runs `body` while holding the lock on a key, and returns its result. Returns null if the lock is busy. */
  tryLock<T>(key: Key, body: Body<Lock<V, Input>, T> & InPlaceOfOptions): Promise<T | null>;
  /** Runs `body` while holding the lock on a key, which is acquired with the given options unless it is busy. */
  tryLock<T>(key: Key, options: TryLockOptions | undefined, body: Body<Lock<V, Input>, T>): Promise<T | null>;
  /** Runs `body` while holding the locks on several keys, unless any of them is busy. */
  tryLock<T>(keys: readonly Key[], body: Body<LockGroup<V, Input>, T> & InPlaceOfOptions): Promise<T | null>;
  /** Runs `body` while holding the locks on several keys, which are acquired with the given options unless one is busy. */
  tryLock<T>(
    keys: readonly Key[],
    options: TryLockOptions | undefined,
    body: Body<LockGroup<V, Input>, T>,
  ): Promise<T | null>;
  /** Runs `body` with one lock or a group of locks, depending on whether `wanted` is a key or a list of keys. */
  tryLock<T>(
    wanted: Key | readonly Key[],
    options: TryLockOptions | undefined,
    body: Body<Acquired<V, Input>, T>,
  ): Promise<T | null>;
  /** Acquires the lock on a key without waiting. Returns null if the lock is busy. */
  tryLock(key: Key, options?: TryLockOptions): Promise<Lock<V, Input> | null>;
  /** Acquires the locks on several keys without waiting. Returns null if any of them is busy. */
  tryLock(keys: readonly Key[], options?: TryLockOptions): Promise<LockGroup<V, Input> | null>;
  /** Acquires one lock or a group of locks, depending on whether the argument is a key or a list of keys. */
  tryLock(wanted: Key | readonly Key[], options?: TryLockOptions): Promise<Acquired<V, Input> | null>;
  tryLock(wanted: Key | readonly Key[], second?: unknown, third?: unknown): Promise<unknown> {
    return this.#take('tryLock', wanted, [second, third]);
  }

  async #take(method: 'lock' | 'tryLock', wanted: Key | readonly Key[], rest: unknown[]): Promise<unknown> {
    const { client } = this.#host;
    const [full, adopt] = this.#prepareLocks(wanted);
    const scoped = rest.map((given) =>
      typeof given === 'function' ? async (acquired: Acquired) => given(await adopt(acquired)) : given,
    );
    const result = await Reflect.apply(client[method], client, [full, ...scoped]);
    return result === null || rest.some((given) => typeof given === 'function') ? result : adopt(result);
  }

  /** Returns the full keys of a lock request, and a function that gives its result this namespace's keys and values. */
  #prepareLocks(given: Key | readonly Key[]): [Key | readonly Key[], (acquired: Acquired) => Promise<Acquired>] {
    const wanted = Array.isArray(given) ? [...given] : (given as Key);
    const full = Array.isArray(wanted) ? this.#scope.keysOf(wanted) : this.#scope.keyOf(wanted);
    return [full, (acquired) => scopeLocks(this.#host, this.#scope, wanted, acquired).then(() => acquired)];
  }

  /** Keeps an ephemeral key in place until the registration is closed. See `Client.register`. */
  async register(key: Key, value: Input, options?: RegisterOptions): Promise<Registration<Input>> {
    const registration = await this.#host.client.register(this.#scope.keyOf(key), value, options, this.#valuesOf(key));
    return registration as Registration<Input>;
  }

  /**
   * Campaigns in an election, and runs `body` as its leader. See `Client.lead`.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await shop.lead('indexer', { value: 'host-1' }, (leadership) => shop.put('index', 'built', { fence: leadership }));
   * ```
   */
  async lead<T>(name: string, options: LeadOptions<Input>, body: Body<Leadership<Input>, T>): Promise<T> {
    const { core, client } = this.#host;
    const fullName = this.#scope.nameOf('lead', name);
    return lead<unknown, T>(core, client.text, fullName, options, body, this.#valuesOf(name));
  }

  /** Runs `body` for this caller's share of the items. See `Client.distribute`. */
  distribute<I extends string | number>(
    name: string,
    items: DistributedItems<I>,
    body: ItemCallback<I>,
  ): Promise<never>;
  /** Like the form above, with options. */
  distribute<I extends string | number>(
    name: string,
    items: DistributedItems<I>,
    options: DistributeOptions<I>,
    body: ItemCallback<I>,
  ): Promise<never>;
  async distribute(name: string, items: DistributedItems<string | number>, ...rest: unknown[]): Promise<never> {
    return await distribute(this.#host, this.#scope.nameOf('distribute', name), items, rest, name);
  }

  /** Returns the value of a key, which one caller computes if it is missing or invalid. See `Client.cached`. */
  cached<T extends Input>(
    key: Key,
    options: CachedOptionsFor<T>,
    compute: () => PromiseLike<T> | T,
  ): Promise<unknown extends V ? T : V>;
  /** Like the other form, for a computation that can return null, which the schema need not accept. */
  cached(
    key: Key,
    options: CachedOptionsFor<Input | null>,
    compute: () => PromiseLike<Input | null> | Input | null,
  ): Promise<V | null>;
  cached(key: Key, options: CachedOptionsFor<never>, compute: () => unknown): Promise<unknown> {
    return this.#host.cached.get(this.#scope, key, options, compute);
  }

  /** Iterates over the leaders of an election, with null while there is none. See `Client.leaders`. */
  leaders<T extends V = V>(name: string, options?: MirrorOptions): AsyncIterable<Leader<Stated<T>> | null>;
  leaders(name: string, options: MirrorOptions = {}, extra?: unknown): AsyncIterable<Leader<V> | null> {
    rejectExtraArgument('leaders(name, options)', extra, "write for await (const leader of namespace.leaders('name'))");
    return leaders<V>(this, name, options);
  }

  /** Runs each occurrence of a schedule in one of the processes that make this call. See `Client.schedule`. */
  async schedule(name: string, options: ScheduleOptions, body: (run: ScheduledRun) => unknown): Promise<never> {
    const fullName = this.#scope.nameOf('schedule', name);
    return await schedule(this.#host.core, this.#host.client.text, fullName, options, body, name);
  }

  /** Runs `body` unless it has run in the current period, and returns whether it ran. See `Client.oncePer`. */
  async oncePer(name: string, options: OncePerOptions, body: (run: PeriodRun) => unknown): Promise<boolean> {
    const fullName = this.#scope.nameOf('oncePer', name);
    return oncePer(this.#host.core, this.#host.client.text, fullName, options, body, name);
  }

  /** Runs `work` once for an ID, and returns its result. The codec and schema do not apply. See `Client.idempotent`. */
  async idempotent<T>(
    id: string,
    options: IdempotentOptions,
    work: (run: IdempotentRun) => PromiseLike<T> | T,
  ): Promise<Jsonified<T>> {
    return await idempotent(this.#host, this.#scope.textPrefix('idempotent'), id, options, work);
  }

  /** Returns the semaphore with this name, which has `limit` permits. See `Client.semaphore`. */
  semaphore(name: Key, limit: number): Semaphore;
  semaphore(name: Key, limit: number, extra?: unknown): Semaphore {
    rejectExtraArgument('semaphore(name, limit)', extra, 'pass options to acquire() or withPermit()');
    return new Semaphore(this.#host.core, this.#host.client.limitWarnings, this.#scope.keyOf(name), limit, name);
  }

  /** Returns the barrier with this name, which lets callers pass in groups of `count`. See `Client.barrier`. */
  barrier(name: string, count: number): Barrier;
  barrier(name: string, count: number, extra?: unknown): Barrier {
    rejectExtraArgument('barrier(name, count)', extra, 'pass options to wait()');
    return new Barrier(this.#host.core, this.#host.client.text, this.#scope.nameOf('barrier', name), count, name);
  }

  /** Returns the latch with this name, which opens when `count` participants have counted down. See `Client.latch`. */
  latch(name: string, count: number, options: LatchOptions = {}): Latch {
    return new Latch(this.#host.core, this.#host.client.text, this.#scope.nameOf('latch', name), count, options, name);
  }

  /** Returns the rate limiter with this name. See `Client.rateLimiter`. */
  rateLimiter(name: string, options: RateLimiterOptions): RateLimiter {
    return new RateLimiter(this.#host.client.text, this.#scope.nameOf('rateLimiter', name), options, name);
  }

  /** The Web Locks API for the scope `web-locks` of this namespace. */
  get locks(): WebLockManager {
    return this.lockManager('web-locks');
  }

  /** Returns the Web Locks API for a scope of this namespace. See `Client.lockManager`. */
  lockManager(scope: string): WebLockManager {
    return this.#host.client.lockManager(this.#scope.nameOf('lockManager', scope));
  }

  #valuesOf(key: Key): EphemeralValues<unknown> {
    const fullKey = this.#scope.keyOf(key);
    return {
      relativeKey: key,
      lock: async (...request) => {
        const lock = await this.#host.core.lock(...request);
        await scopeLock(this.#host, this.#scope, key, lock);
        return lock;
      },
      validate: (value, options) => {
        const { bytes, validated } = this.#scope.encode(fullKey, value);
        valueStep(AtomicKind.putEphemeral, fullKey, bytes, undefined, bufferCodec);
        return validated ? Promise.resolve(limitValidation(this.#host, fullKey, validated, options)) : undefined;
      },
    };
  }
}

defineInspect(Namespace, ({ prefix }) => ({ prefix }));

/** @internal */
async function* scopeEntries<V>(
  scope: Scope<V>,
  entries: AsyncIterable<ScannedEntry<Uint8Array>>,
): AsyncGenerator<ScannedEntry<V>> {
  for await (const entry of entries) yield scope.present(entry);
}

/** @internal Converts a watch of bytes in place, before it is read. */
function scopeWatch<V>(scope: Scope<V>, watch: Watch<unknown>): Watch<V> {
  watch.isRaw = false;
  watch.readerCodec = scope.codec;
  watch.convertWith(async (update: WatchUpdate<Uint8Array>) => {
    if (update.type !== 'changes') return update;
    return { ...update, events: await Promise.all(update.events.map((event) => scope.present(event))) };
  });
  return watch as Watch<V>;
}

/** @internal Converts a subscription to bytes in place, before it is read. */
function scopeSubscription<V>(scope: Scope<V>, subscription: Subscription<unknown>): Subscription<V> {
  subscription.convertWith(async (update: SubscriptionUpdate<Uint8Array>) => {
    if (update.type !== 'message') return update;
    const { channel: key, channelBytes: keyBytes, value, revision, cursor } = update;
    return messageOf(await scope.present({ key, keyBytes, value, revision }), cursor);
  });
  return subscription as Subscription<V>;
}

/** @internal Converts a newly acquired lock or group in place. `wanted` has the relative keys. It never rejects. */
async function scopeLocks(
  host: NamespaceHost,
  scope: Scope<unknown>,
  wanted: Key | readonly Key[],
  acquired: Lock<unknown> | LockGroup<unknown>,
): Promise<void> {
  if (!(acquired instanceof LockGroup)) return scopeLock(host, scope, wanted as Key, acquired);
  await Promise.all(acquired.locks.map((lock, index) => scopeLock(host, scope, wanted[index] as Key, lock)));
}

/**
 * `lock.value` is synchronous, so the value is validated whenever it is fetched. An invalid value fails only that
 * property, so that the holder can replace the value.
 */
function scopeLock(host: NamespaceHost, scope: Scope<unknown>, key: Key, lock: Lock<unknown>): Promise<void> {
  const { key: fullKey, host: session } = lock;
  const { bytes: view } = session;
  let decoded: PromiseSettledResult<unknown> = { status: 'fulfilled', value: null };
  const decodeFetched = async (content: Content | KeyvalError | null | undefined): Promise<void> => {
    if (content && !(content instanceof KeyvalError))
      [decoded] = await Promise.allSettled([readValue(host, scope, fullKey, content.bytes, undefined)]);
  };
  const content = lock.enterNamespace({
    key,
    decode: () => {
      if (decoded.status === 'rejected') throw decoded.reason;
      return decoded.value;
    },
    convert: async (held, mode, options) => {
      const fetched = await session.convert(held, mode, options);
      await decodeFetched(fetched);
      return fetched;
    },
    get: async (_, options) => readValue(host, scope, fullKey, await view.getFresh(fullKey, options), options),
    delete: (_, options) => view.delete(fullKey, options),
    put: (_, value, options) =>
      writeValue(host, scope, key, value, options, (full, bytes) => view.put(full, bytes, options)),
    putEphemeral: (_, value, options) =>
      writeValue(host, scope, key, value, options, (full, bytes) => view.putEphemeral(full, bytes, options)),
    store: (held, value, ttlMs) =>
      writeValue(host, scope, key, value, undefined, (_, bytes) => session.storeBytes(held, bytes, ttlMs)),
  });
  return decodeFetched(content);
}
