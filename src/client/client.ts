/**
 * The `Client` class, which is the main public API. Its methods validate their arguments and delegate to the modules in
 * the subfolders. `client-core.ts` holds the session.
 */

import { EventEmitter } from 'node:events';
import { describeValue, flag, number, OptionTable } from '../base/option-table.ts';
import { NO_USER } from '../base/shares.ts';
import { KeyvalError, usage } from '../errors.ts';
import type { SharedVine } from '../gossip/vine/shared-vine.ts';
import { LISTING_FLAG, OmitFlag } from '../protocol/client-codec.ts';
import * as op from '../protocol/opcode.ts';
import { LOCK_SKIPS_GRACE, TTL_UNCHANGED } from '../protocol/write.ts';
import { ClusterAdmin } from './admin/cluster-admin.ts';
import {
  type ClusterStatus,
  clusterStatus,
  type NodeConnections,
  nodeConnections,
  type PingResult,
  pingNodes,
} from './admin/cluster-status.ts';
import { type KeyLocation, locateKey } from './admin/locate.ts';
import { BulkLoader, type LoadResult } from './bulk/bulk.ts';
import { checkReplicas, type PartitionCheck } from './bulk/check.ts';
import { digestOfContent, digestOfValue, type ValueDigest } from './bulk/digest.ts';
import { type ExportedPage, type ExportOptions, exportAll, exportPartition } from './bulk/export.ts';
import { traceClient } from './call-traces.ts';
import { ClientCore, NO_OPTIONS, type SharedParts } from './client-core.ts';
import type { ClientPorts } from './connection/node-link.ts';
import { type Content, type Entry, type Outline, Shape, type SwapResult } from './connection/reply-decoders.ts';
import type { ClientEvents } from './events.ts';
import {
  type Codec,
  decodeValue,
  encodeIncrement,
  encodeTtl,
  encodeValue,
  rawBytesCodec,
  rawTextCodec,
  type Stated,
} from './input/codecs.ts';
import { applyFence, requireRevision } from './input/fence.ts';
import { type Key, keyText } from './input/key-buffer.ts';
import { formatKey } from './input/key-in-errors.ts';
import {
  type InPlaceOfOptions,
  type LockOptions,
  lockTable,
  missingBodyError,
  type TryLockOptions,
  tryLockTable,
} from './input/lock-options.ts';
import * as tables from './input/option-tables.ts';
import type { ClientSettings } from './input/options.ts';
import type { Decoder, Read, Reader } from './input/read-types.ts';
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
} from './input/request-options.ts';
import { Body as Context } from './locks/flows.ts';
import type { Lock } from './locks/lock.ts';
import { LockCall } from './locks/lock-call.ts';
import type { LockGroup } from './locks/lock-group.ts';
import { type RegisterOptions, Registration, type RegistrationHost, registerTable } from './locks/registration.ts';
import { CachedEntry } from './namespaces/cached-entry.ts';
import type { NamespaceHost } from './namespaces/host.ts';
import { Namespace } from './namespaces/namespace.ts';
import type { Schema } from './namespaces/schema.ts';
import { type NamespaceOptions, Scope } from './namespaces/scope.ts';
import { Barrier } from './recipes/barrier.ts';
import { CachedCalls } from './recipes/cached.ts';
import type { CachedOptionsFor } from './recipes/cached-options.ts';
import { CallScope } from './recipes/call-scope.ts';
import { type DistributedItems, type DistributeOptions, distribute, type ItemCallback } from './recipes/distribute.ts';
import { type Leader, type Leadership, type LeadOptions, lead, leaders } from './recipes/election.ts';
import { clientValues, type EphemeralValues } from './recipes/ephemeral-values.ts';
import { type IdempotentOptions, type IdempotentRun, idempotent, type Jsonified } from './recipes/idempotent.ts';
import { Latch, type LatchOptions } from './recipes/latch.ts';
import { type OncePerOptions, oncePer, type PeriodRun } from './recipes/once-per.ts';
import { RateLimiter, type RateLimiterOptions } from './recipes/rate-limiter.ts';
import { type ScheduledRun, type ScheduleOptions, schedule } from './recipes/schedule.ts';
import { LimitWarnings, Semaphore } from './recipes/semaphore.ts';
import { listen } from './requests/aborts.ts';
import { type BatchOperation, type BatchResult, runBatch } from './requests/batch.ts';
import { deleteListed, requireDeletablePrefix, skipEphemeralKey } from './requests/delete-prefix.ts';
import type { Dispatcher } from './requests/dispatcher.ts';
import { getAndDelete } from './requests/get-and-delete.ts';
import { type KeyVersion, listVersions, rollBack } from './requests/history.ts';
import { bytesOfPrefix } from './requests/key-span.ts';
import { awaitAllWrites, validateKeys } from './requests/many-keys.ts';
import { Operation } from './requests/operation.ts';
import { Requester } from './requests/requester.ts';
import { listEntries, type RangeOptions, type ScanOptions } from './requests/scan.ts';
import type { ScannedEntry } from './requests/scan-entries.ts';
import type { AtomicOperation, AtomicResult } from './transactions/operations.ts';
import { type AcceptValues, runAtomic, runTransaction, type TransactionParts } from './transactions/run.ts';
import type { Transaction } from './transactions/transaction.ts';
import { Transactions } from './transactions/transactions.ts';
import type { StreamParts } from './watch/feed-stream.ts';
import { Mirror } from './watch/mirror.ts';
import { Removals } from './watch/removals.ts';
import { type SubscribeOptions, Subscription } from './watch/subscription.ts';
import type { MirrorOptions, WatchOptions } from './watch/updates.ts';
import { mirrorWatchOptions, Watch } from './watch/watch.ts';
import { WebLockManager } from './web-locks/web-lock-manager.ts';

const closeTable = new OptionTable<Omit<CloseOptions, 'signal'>>('close', {
  timeoutMs: number,
  allowNestedLocks: flag,
});

const drainTable = new OptionTable<DrainOptions>('drain', { timeoutMs: number });

/** The options of {@link Client.drain}. */
export interface DrainOptions {
  /** How long the shutdown may take, in milliseconds. The default is the client's `timeoutMs`. */
  readonly timeoutMs?: number;
}

/** The options of {@link Client.close}. */
export interface CloseOptions {
  /** How long closing may take, in milliseconds. The default is the client's `timeoutMs`. */
  readonly timeoutMs?: number;
  /** Whether callbacks may take further locks after their signals have aborted. The default is false. */
  readonly allowNestedLocks?: boolean;
  /** This is ignored, so that a shutdown hook can pass its argument to `close`. */
  readonly signal?: unknown;
}

/**
 * A client of a keyval cluster. Create one with {@link connect} and share it across your program. It keeps a connection
 * to each node, sends each request to the primary of the key's partition, and follows failovers automatically.
 *
 * The client reconnects by itself after any outage, and reports that with `disconnected`, `connected` and `status`.
 * Besides the errors that each method lists, a request can fail with KV_USAGE, KV_UNREACHABLE, KV_NO_QUORUM,
 * KV_DEADLINE, KV_ABORTED, KV_FORBIDDEN or KV_CLOSED.
 * @typeParam V - The type of the values, which the `codec` option determines.
 * @example
 * ```ts
 * await using kv = await connect('keyval://db1,db2,db3');
 * await kv.put('greeting', 'hello');
 * console.log(await kv.get('greeting'));
 * ```
 */
export class Client<V = string> extends EventEmitter<ClientEvents> implements AsyncDisposable {
  readonly #core: ClientCore<V>;
  readonly #requester: Requester<V>;
  readonly #transactions: Transactions<V>;
  readonly #codec: Codec<V>;
  #cachedScope: Scope<unknown> | null = null;
  readonly #bulk: BulkLoader;
  /** The keys that this client has registered. */
  readonly #registeredKeys: Set<string> = new Set();
  #text: TextView | null = null;
  #namespaceHost: NamespaceHost | null = null;
  #webLocks: WebLockManager | null = null;
  #limitWarnings: LimitWarnings | null = null;

  /**
   * @internal Applications create clients with `connect`.
   * @param shared The core of another client if this one is a view of it, or else the parts that its own core shares.
   */
  constructor(settings: ClientSettings<V>, ports: ClientPorts, shared: SharedParts | ClientCore<V> = {}) {
    super();
    const isView = shared instanceof ClientCore;
    this.#core = isView
      ? shared
      : new ClientCore(this, settings, ports, shared, (own, parts) => new Client(own, ports, parts).#core);
    this.#requester = new Requester(this.#core as ClientCore<unknown>, settings, isView);
    this.#transactions = new Transactions(this.#requester);
    this.#codec = settings.codec;
    this.#bulk = new BulkLoader(this.#core.dispatcher);
    // Views, extra sessions and a node's own clients are given their flows, and the application never calls them.
    if (shared.flows === undefined) traceClient(this, settings);
  }

  /**
   * True while the client has a connection to at least one node that responds. A cluster can be connected and still
   * reject requests, for example while most of its nodes are down.
   * @example
   * ```ts
   * kv.on('disconnected', () => console.error('keyval is unreachable'));
   * console.log(kv.connected);
   * ```
   */
  get connected(): boolean {
    return this.#core.isConnected;
  }

  /** The number of partitions in the cluster. */
  get partitions(): number {
    return this.#core.dispatcher.router.partitions;
  }

  /** @internal The request dispatcher, exposed for `connect` and for tests. */
  get dispatcher(): Dispatcher {
    return this.#core.dispatcher;
  }

  /**
   * @internal Maps each node's address to the incarnation (process instance ID) that it reported in its last handshake.
   *   The incarnation changes when a node restarts.
   */
  get incarnations(): ReadonlyMap<string, string> {
    const known = this.#core.dispatcher.router.links.filter(({ incarnation }) => incarnation !== null);
    return new Map(known.map(({ endpoint, incarnation }) => [endpoint, incarnation as string]));
  }

  /**
   * The default request timeout in milliseconds.
   * @internal
   */
  get timeoutMs(): number {
    const { settings, core } = this.#requester;
    return (settings.isTimeoutDefault ? core.settings : settings).timeoutMs;
  }

  // Keys

  /**
   * Returns the value of a key, or null if the key does not exist. As on the other reads, a type argument narrows the
   * client's value type without checking the value. A `namespace` with a schema checks it.
   * @throws KeyvalError KV_BAD_KEY if the key is invalid, or KV_USAGE if the codec cannot decode the value.
   * @example
   * ```ts
   * const name = await kv.get('user:1:name');
   * ```
   */
  get<T = unknown, R = unknown>(this: Reader<V, T>, key: Key, options?: ReadOptions): Promise<Read<V, T, R> | null>;
  get(key: Key, options?: ReadOptions): Promise<V | null> {
    return this.#requester.read(key, Shape.value, options, tables.get);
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
  getEntry<T = unknown, R = unknown>(
    this: Reader<V, T>,
    key: Key,
    options?: ReadOptions,
  ): Promise<Entry<Read<V, T, R>> | null>;
  getEntry(key: Key, options?: ReadOptions): Promise<Entry<V> | null> {
    return this.#requester.read(key, Shape.entry, options, tables.getEntry);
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
  getMany<T = unknown, R = unknown>(
    this: Reader<V, T>,
    keys: readonly Key[],
    options?: ReadOptions,
  ): Promise<(Read<V, T, R> | null)[]>;
  async getMany(keys: readonly Key[], options?: ReadOptions): Promise<(V | null)[]> {
    validateOptions(tables.getMany, options);
    validateKeys('getMany', keys);
    return this.#requester.readMany<V>(keys, options);
  }

  /**
   * Like `getEntry`, but outside the order of the client's operations (R29). A rate limiter reads its counter's TTL
   * after a write, and an ordered read would cost every later write of a busy counter a round trip.
   * @internal
   */
  getEntryUnordered(key: Key, options?: RequestOptions): Promise<Entry<V> | null> {
    return this.#requester.request(op.GETK, key, null, Shape.entry, options, (operation) => {
      operation.flags = this.#requester.freshReadFlags;
      operation.isUnordered = true;
    });
  }

  /**
   * Reads a key on behalf of a lock holder. If the client defaults to `stale` or `cached` reads, this read defaults to
   * `strict` instead, so that it sees the previous holder's writes.
   * @internal
   */
  getFresh(key: Key, options: ReadOptions = {}): Promise<V | null> {
    return this.get(key, { ...this.#requester.freshReadOptions, ...options });
  }

  /**
   * Like `getFresh`, but returns the undecoded bytes and the revision. The read is not retried while the durable store
   * is stalled, because a lock acquisition is waiting for it.
   * @internal
   */
  contentOf(key: Key, options: ReadOptions): Promise<Content> {
    const fresh = { ...this.#requester.freshReadOptions, ...options };
    return this.#requester.request(op.GETK, key, null, Shape.content, fresh, (operation) => {
      operation.flags = this.#requester.readFlags(fresh);
      operation.storeWaitUntilMs = Number.NEGATIVE_INFINITY;
    });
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
    return this.#requester.request<bigint>(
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
          throw usage('ifAbsent cannot be combined with a non-zero ifRevision; pass only one of them');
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
    return this.#requester.request(op.DELK, key, null, Shape.found, options, (operation) => {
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
  getAndDelete<T = unknown, R = unknown>(
    this: Reader<V, T>,
    key: Key,
    options?: WriteOptions,
  ): Promise<Read<V, T, R> | null>;
  /** @internal The key is deleted only if `accept` resolves for its value. */
  getAndDelete(key: Key, options: WriteOptions | undefined, accept: (value: V) => Promise<void>): Promise<V | null>;
  async getAndDelete(key: Key, options?: WriteOptions, accept?: (value: V) => Promise<void>): Promise<V | null> {
    validateOptions(tables.getAndDelete, options);
    using _running = this.#core.drain.enter([]);
    const deadlineMs = this.#requester.deadline(options) - this.#core.pausedMs();
    const { fence, ...readOptions } = options ?? {};
    const { run, release } = this.#core.reserve(fence, [key]);
    try {
      return await getAndDelete({
        key,
        isFenced: fence !== undefined,
        accept,
        get: (bounds) =>
          run(() => this.getEntry(key, { ...this.#requester.freshReadOptions, ...readOptions, ...bounds })),
        delete: (condition) => run(() => this.delete(key, { ...options, ...condition })),
        timeLeftMs: () => deadlineMs + this.#core.pausedMs() - this.#core.dispatcher.ports.clock.monotonicMs(),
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
    return this.#requester.request<SwapResult>(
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
   * @throws KeyvalError KV_NOT_INTEGER if the value is not an integer or the result would overflow.
   * @example
   * ```ts
   * const calls = await kv.incr('calls:ada', 1, { ttlMs: 60_000 }); // 1n
   * ```
   */
  incr(key: Key, by: bigint | number = 1, options?: IncrementOptions): Promise<bigint> {
    return this.#requester.request<bigint>(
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
   * @throws KeyvalError KV_CONFLICT if the key's revision is not `ifRevision`, or KV_FENCED if the lock in `fence` is no
   *   longer held.
   * @example
   * ```ts
   * await kv.expire('session:42', 30_000);
   * ```
   */
  async expire(key: Key, ttlMs: number, options?: ExpireOptions): Promise<boolean> {
    if (typeof ttlMs !== 'number')
      throw usage(`expire expects ttlMs to be a number of milliseconds, got ${describeValue(ttlMs)}`);
    return this.#requester.sendTtlRequest(key, encodeTtl(ttlMs), options, tables.expire);
  }

  /**
   * Returns true if the key exists, without changing its value or TTL. Pass `ifRevision` or `fence` to check that the
   * condition still holds.
   * @throws KeyvalError KV_CONFLICT if the key's revision is not `ifRevision`, or KV_FENCED if the lock in `fence` is no
   *   longer held.
   * @example
   * ```ts
   * const exists = await kv.touch('session:42');
   * ```
   */
  async touch(key: Key, options?: ExpireOptions): Promise<boolean> {
    return this.#requester.sendTtlRequest(key, TTL_UNCHANGED, options, tables.touch);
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
  batch<T = unknown, R = unknown>(
    this: Reader<V, T>,
    operations: readonly BatchOperation<V>[],
    options?: RequestOptions,
  ): Promise<BatchResult<Read<V, T, R>>[]>;
  async batch(operations: readonly BatchOperation<V>[], options?: RequestOptions): Promise<BatchResult<V>[]> {
    validateOptions(tables.batch, options);
    return runBatch<V, V>(this, operations, options);
  }

  /** @internal Sends a rate limiter's RATE, RSRV or ATOM request, and returns the body of its reply. */
  rate(opcode: number, key: string, payload: Uint8Array, span: number, options: RequestOptions): Promise<Uint8Array> {
    return new Promise<unknown>((resolve, reject) => {
      const operation = new Operation(opcode, key, payload, this.#requester.deadline(options), resolve, reject);
      operation.shape = Shape.body;
      operation.span = span;
      operation.caller = resolve;
      operation.failsFast = options.failFast;
      this.#requester.target.submit(operation, options.signal);
    }) as Promise<Uint8Array>;
  }

  // History

  /**
   * Iterates over the previous states of a key, newest first. They are recorded while a policy gives the key's prefix a
   * `history`. The current state is not listed, and a value with a TTL counts as absent.
   * @throws KeyvalError KV_BAD_KEY if the key cannot have a history. A value that the codec cannot decode does not end
   *   the iteration; its version has `error` set.
   * @example
   * ```ts
   * for await (const { revision, value, replacedAt } of kv.history('config/flags')) {
   *   console.log(revision, replacedAt.toISOString(), value);
   * }
   * ```
   */
  history<T = unknown, R = unknown>(
    this: Reader<V, T>,
    key: Key,
    options?: HistoryOptions,
  ): AsyncIterable<KeyVersion<Read<V, T, R>>>;
  history(key: Key, options?: HistoryOptions): AsyncIterable<KeyVersion<V>> {
    return listVersions(this.namespaceHost.bytes, key, options, (bytes) => decodeValue(this.#codec, bytes, key));
  }

  /**
   * Restores a version that `history` lists, and returns the key's new revision. It writes the saved bytes unchanged and
   * without a TTL. For the revision 0n, it deletes the key and returns 0n. `timeoutMs` applies to each request.
   * @throws KeyvalError KV_NOT_FOUND if the history does not have the revision; KV_BAD_KEY if the key cannot have a
   *   history; the errors of `put`, such as KV_CONFLICT if the key's current revision is not `ifRevision`.
   * @example
   * ```ts
   * const current = await kv.getEntry('config/flags');
   * const [previous] = await Array.fromAsync(kv.history('config/flags'));
   * if (previous) await kv.rollback('config/flags', previous.revision, { ifRevision: current?.revision ?? 0n });
   * ```
   */
  rollback(key: Key, revision: bigint, options?: DeleteOptions): Promise<bigint> {
    return rollBack(this.namespaceHost, key, revision, options);
  }

  /**
   * @internal Reads a key's current revision, size and TTL, without the values that the `OmitFlag` selects. The read
   * does not protect the key from eviction (C37).
   */
  outline(key: Key, options?: RequestOptions, omitted: number = OmitFlag.any): Promise<Outline<V> | null> {
    return this.#requester.request(op.GETK, key, null, Shape.outline, options, (operation) => {
      operation.flags = this.#requester.freshReadFlags | omitted | LISTING_FLAG;
    });
  }

  // Transactions and channels

  /**
   * Evaluates up to 4,096 checks and gets, and applies up to 4,096 writes and messages, all or none. All keys and
   * channels must share a `{tag}`. Checks and gets see the keys as they are before the writes, and each key may be
   * written once.
   * @throws KeyvalError KV_CONFLICT if a check fails or an `incr` leaves its range, with the operation's position in
   *   `error.index`; KV_CROSS_PARTITION if the keys have different tags; KV_TOO_LARGE above 1.75 MiB or 1 MiB per
   *   value; KV_FENCED, KV_NOT_INTEGER or KV_OUT_OF_MEMORY; KV_AMBIGUOUS if it is unknown whether all writes were
   *   applied or none. A call with both gets and writes is retried while the keys that it gets change, and fails at the
   *   timeout with a KV_CONFLICT that has no index.
   * @example
   * ```ts
   * const { revision, sum } = await kv.atomic([
   *   { check: 'order/{7}/state', exists: false },
   *   { put: 'order/{7}/state', value: 'paid' },
   *   { incr: 'order/{7}/payments', max: 1 },
   * ]);
   * ```
   */
  atomic<T = unknown, R = unknown>(
    this: Reader<V, T>,
    operations: readonly AtomicOperation<V>[],
    options?: WriteOptions,
  ): Promise<AtomicResult<Read<V, T, R>>>;
  /** @internal The writes are applied only if `accept` resolves for the results of the gets. */
  atomic(
    operations: readonly AtomicOperation<V>[],
    options: WriteOptions | undefined,
    accept: AcceptValues<V>,
  ): Promise<AtomicResult<V>>;
  async atomic(
    operations: readonly AtomicOperation<V>[],
    options?: WriteOptions,
    accept?: AcceptValues<V>,
  ): Promise<AtomicResult<V>> {
    validateOptions(tables.atomic, options);
    using _running = this.#core.drain.enter([]);
    return await runAtomic(this.#transactions.partsFor(options), operations, accept);
  }

  /**
   * Runs `body` as a strictly serializable transaction over keys that share a `{tag}`, and returns its result.
   *
   * If another client changes a key that `body` has read, `body` is run again, so it must have no other side effects.
   * Transactions that have met such a change take turns on their keys. If neither the call nor the client has a
   * `timeoutMs`, a transaction waits for its turn for as long as those before it keep committing.
   * `timeoutMs` limits each request, and also the time in which further runs may start. It does not interrupt `body`,
   * but `signal` does end the call while `body` runs. If `body` throws, nothing is written and the error is rethrown.
   * @throws KeyvalError KV_CONFLICT if no run succeeded before the timeout; KV_USAGE if three runs in a row change a
   *   key that they have read through the client instead of `tx`; otherwise the errors of `atomic`.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await shop.transaction(async (tx) => {
   *   const [from, to] = await tx.getMany(['a', 'b']);
   *   tx.put('a', String(Number(from) - 10));
   *   tx.put('b', String(Number(to) + 10));
   * });
   * ```
   */
  async transaction<T>(body: (tx: Transaction<V>) => Promise<T> | T, options?: WriteOptions): Promise<T> {
    validateOptions(tables.transaction, options);
    return this.#core.drain.track(() => runTransaction(this.#transactions.partsFor(options), body));
  }

  /**
   * Sends a message to the current subscribers of a channel, and returns its revision. The message is replicated but
   * not stored, and a retry after a failover never publishes it twice. Channels are separate from keys.
   * @throws KeyvalError KV_TOO_LARGE if the message exceeds 1 MiB; KV_FORBIDDEN unless the user may write the channel's
   *   name; KV_FENCED; KV_AMBIGUOUS if it may have been published.
   * @example
   * ```ts
   * await kv.publish('news', 'version 2 is out');
   * ```
   */
  async publish(channel: Key, value: V, options?: WriteOptions): Promise<bigint> {
    validateOptions(tables.publish, options);
    return this.#transactions.commit([{ publish: channel, value }], options);
  }

  /** @internal Writes an ephemeral key for `Lock.put`. `options.fence` must be the key's lock. */
  putEphemeral(key: Key, value: V, options: PutOptions): Promise<bigint> {
    return this.#transactions.putEphemeral(key, value, options);
  }

  /**
   * Subscribes to a channel, or to all channels with a prefix. Once the call has resolved, the subscription yields every
   * message that is published, once and in order per channel, even across a failover, or else it yields a `gap`.
   * @throws KeyvalError KV_USAGE if an option or the cursor is invalid; KV_FORBIDDEN if the user may not read the channel
   *   or prefix; KV_NO_QUORUM if a partition is unavailable; KV_OVERLOADED or KV_OUT_OF_MEMORY if a node cannot take
   *   another subscription.
   * @example
   * ```ts
   * await using chat = await kv.subscribe({ prefix: 'chat/' });
   * await kv.publish('chat/lobby', 'hello');
   * for await (const update of chat) {
   *   if (update.type === 'message') console.log(update.channel, update.value);
   *   break;
   * }
   * ```
   */
  subscribe<T = unknown, R = unknown>(
    this: Reader<V, T>,
    options: SubscribeOptions,
  ): Promise<Subscription<Read<V, T, R>>>;
  async subscribe(options: SubscribeOptions, extra?: unknown): Promise<Subscription<V>> {
    const advice = "write for await (const update of await kv.subscribe({ channel: 'news' }))";
    rejectExtraArgument('subscribe(options)', extra, advice);
    return Subscription.open(this.#streamParts(), options);
  }

  /** @internal Like `subscribe`, but the nodes count it against a user's share of their limits (C32). */
  subscribeFor(owner: number, options: SubscribeOptions): Promise<Subscription<V>> {
    return Subscription.open({ ...this.#streamParts(), owner }, options);
  }

  /** @internal Follows the removals of the keys with a prefix, within a user's share of the limits (C32). */
  removalsFor(owner: number, prefix: Uint8Array, signal: AbortSignal): Promise<Removals<V>> {
    return Removals.open({ ...this.#streamParts(), owner }, prefix, signal);
  }

  /** @internal Returns what `repeat` needs to run the attempts of a transaction with these options. */
  transactionParts(options?: WriteOptions): TransactionParts<V> {
    return this.#transactions.partsFor(options);
  }

  // Listings and watches

  /**
   * Iterates over all keys, or those that start with `options.prefix`, in no particular order.
   *
   * Entries are fetched in pages, which contain only committed data. A key that exists during the entire scan is
   * returned exactly once, even across a failover. Use `range` if the order matters.
   * @example
   * ```ts
   * for await (const { key, value } of kv.scan({ prefix: 'user:' })) console.log(key, value);
   * ```
   */
  scan<T = unknown, R = unknown>(this: Reader<V, T>, options?: ScanOptions): AsyncIterable<ScannedEntry<Read<V, T, R>>>;
  scan(options: ScanOptions = {}): AsyncIterable<ScannedEntry<V>> {
    return listEntries('scan', this.#requester, options) as AsyncIterable<ScannedEntry<V>>;
  }

  /**
   * Iterates in byte order over the keys that start with `prefix` and are between `from` (inclusive) and `to`
   * (exclusive). The cost is proportional to the number of keys returned.
   *
   * A range is not a snapshot. As with `scan`, a key that exists during the entire iteration is returned exactly once,
   * even across a failover.
   * @throws KeyvalError KV_USAGE if `from` is greater than `to`, or if `limit` is not a positive integer.
   * @example
   * ```ts
   * for await (const { key } of kv.range({ prefix: 'event:', reverse: true, limit: 10 })) console.log(key);
   * ```
   */
  range<T = unknown, R = unknown>(
    this: Reader<V, T>,
    options?: RangeOptions,
  ): AsyncIterable<ScannedEntry<Read<V, T, R>>>;
  range(options: RangeOptions = {}): AsyncIterable<ScannedEntry<V>> {
    return listEntries('range', this.#requester, options) as AsyncIterable<ScannedEntry<V>>;
  }

  /** @internal Like `scan` or `range`, for a caller that decodes the values with `codec`. It omits keyval's own records. */
  listValues(method: 'scan' | 'range', options: RangeOptions, codec: Codec<unknown>): AsyncIterable<ScannedEntry<V>> {
    return listEntries(method, this.#requester, options, codec);
  }

  /**
   * Deletes all keys that start with `prefix`, except for ephemeral keys, and returns their number. It takes effect
   * after this client's earlier operations on those keys, and before its later ones. It is not atomic: a key that another
   * client writes while it runs may remain. `timeoutMs` applies to each request.
   * @throws KeyvalError KV_USAGE if the prefix is empty; the errors of `scan` and `delete`, after which some keys may
   *   have been deleted. It is safe to repeat the call.
   * @example
   * ```ts
   * const count = await kv.deletePrefix('cache/');
   * ```
   */
  async deletePrefix(prefix: Key, options?: RequestOptions): Promise<number> {
    requireDeletablePrefix('deletePrefix', prefix);
    validateOptions(tables.deletePrefix, options);
    return this.sweep(prefix, (key) => this.delete(key, options), options);
  }

  /** @internal Like `deletePrefix`, but `remove` deletes or spares each key. See `SweptKeys.remove`. */
  sweep(prefix: Key, remove: (key: Buffer) => Promise<boolean>, options?: RequestOptions): Promise<number> {
    const listing = { ...options, prefix: bytesOfPrefix(prefix), values: false };
    const listed = listEntries('scan', this.#requester, listing, null, this.#requester.freshReadFlags);
    return this.#core.drain.track(() => {
      this.#core.dispatcher.announcements.add('delete-prefix', listing.prefix);
      this.#core.cache.lastValues?.invalidatePrefix(listing.prefix); // In an outage, the listing finds no key.
      const sweep = this.#core.dispatcher.order.sweeps.startForPrefix(listing.prefix, (key) =>
        remove(key).catch(skipEphemeralKey),
      );
      return deleteListed(sweep, listed, ({ keyBytes }) => keyText(keyBytes));
    });
  }

  /**
   * Watches a key or a prefix. The watch first yields a `reset`, the existing keys and `synced`, and then every change.
   * It continues across failovers without a gap or a duplicate, or else yields another `reset`. Changes are in order
   * within a partition, so give keys the same `{tag}` if their order matters.
   * @throws KeyvalError KV_USAGE if an option or the cursor is invalid. {@link Watch} lists the errors of the iteration.
   * @example
   * ```ts
   * for await (const update of kv.watch({ prefix: 'cfg/' })) {
   *   if (update.type === 'reset') console.log('starting over');
   *   if (update.type === 'changes') for (const event of update.events) console.log(event.key, event.error ?? event.value);
   * }
   * ```
   */
  watch<T = unknown, R = unknown>(this: Reader<V, T>, options: WatchOptions): Watch<Read<V, T, R>>;
  watch(options: WatchOptions, extra?: unknown): Watch<V> {
    rejectExtraArgument('watch(options)', extra, "write for await (const update of kv.watch({ prefix: 'cfg/' }))");
    return new Watch(this.#streamParts(), options);
  }

  /** @internal Like `watch`, but the nodes count it against a user's share of their limits (C32). */
  watchFor(owner: number, options: WatchOptions): Watch<V> {
    return new Watch({ ...this.#streamParts(), owner }, options);
  }

  /**
   * Returns a read-only `Map` of the keys that start with `prefix`, once it has all of them. The map follows their
   * changes until it is closed.
   * @throws KeyvalError KV_FORBIDDEN if the user may not read the prefix; KV_NO_QUORUM if a partition is unavailable;
   *   KV_OVERLOADED or KV_OUT_OF_MEMORY if a node cannot take another watch; KV_LAGGING if the keys change faster than
   *   the client can download them; KV_DEADLINE if the download exceeds `options.timeoutMs`.
   * @example
   * ```ts
   * await using services = await kv.mirror('svc/api/');
   * console.log([...services.values()]);
   * ```
   */
  mirror<T = unknown, R = unknown>(
    this: Reader<V, T>,
    prefix: Key,
    options?: MirrorOptions,
  ): Promise<Mirror<Read<V, T, R>>>;
  async mirror(prefix: Key, options: MirrorOptions = {}): Promise<Mirror<V>> {
    return this.mirrorOf(this.watch(mirrorWatchOptions(prefix, options)));
  }

  /** @internal Opens the mirror that follows `watch`. */
  mirrorOf<T>(watch: Watch<T>): Promise<Mirror<T>> {
    const { dispatcher, warn } = this.#core;
    return Mirror.open(watch, { timers: dispatcher.ports.timers, timeoutMs: this.timeoutMs, warn });
  }

  #streamParts(): StreamParts<V> {
    const { dispatcher, warn } = this.#core;
    const { codec, startOffline, timeoutMs } = this.#requester.settings;
    const [routes, readFlags] = [this.#core.watchRoutes(), this.#requester.freshReadFlags];
    return { dispatcher, routes, codec, readFlags, owner: NO_USER, timeoutMs, startOffline, warn };
  }

  // Locks

  /**
   * Acquires the lock on a key, runs `body`, and releases the lock when `body` returns or throws. Returns the result of
   * `body`. Losing the lock does not interrupt `body`, so fence its writes and pass `lock.signal` to long-running work.
   *
   * Every other call for the key waits, even one that `body` makes. Pass the lock to the code that needs it, which can
   * re-enter it with the option `within`.
   * @throws KeyvalError KV_LOCK_LOST if the lock was lost before `body` finished; the errors of a call without `body`.
   *   An error thrown by `body` is rethrown.
   * @example
   * ```ts
   * await kv.lock('balance', async (lock) => {
   *   const balance = Number(lock.value ?? 0);
   *   await lock.put(String(balance + 10)); // a fenced write: it fails if the lock was lost
   * });
   * ```
   */
  lock<T>(key: Key, body: Body<Lock<V>, T> & InPlaceOfOptions): Promise<T>;
  /**
   * Runs `body` while holding the lock on a key, which is acquired with the given options.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await shop.lock('order-7', { waitMs: 5000 }, (lock) => shop.put('order-7.state', 'paid', { fence: lock }));
   * ```
   */
  lock<T>(key: Key, options: LockOptions | undefined, body: Body<Lock<V>, T>): Promise<T>;
  /**
   * Runs `body` while holding the locks on several keys, which are acquired all or none.
   * @example
   * ```ts
   * await kv.lock(['job:1', 'job:2'], async ({ locks }) => {
   *   for (const lock of locks) await lock.put('done'); // a fenced write
   * });
   * ```
   */
  lock<T>(keys: readonly Key[], body: Body<LockGroup<V>, T> & InPlaceOfOptions): Promise<T>;
  /** Runs `body` while holding the locks on several keys, which are acquired with the given options. */
  lock<T>(keys: readonly Key[], options: LockOptions | undefined, body: Body<LockGroup<V>, T>): Promise<T>;
  // The compiler explains why a call does not match the last overload of its length, so that one accepts any keys.
  /** Runs `body` with one lock or a group of locks, depending on whether `wanted` is a key or a list of keys. */
  lock<T>(wanted: Key | readonly Key[], options: LockOptions | undefined, body: Body<Acquired<V>, T>): Promise<T>;
  /**
   * Acquires the lock on a key and returns it. If the lock is busy, the request waits in a FIFO queue, by default
   * without a time limit. The client renews the lock's lease until you release the lock.
   *
   * Locks are advisory, and a lock can be lost at any time, for example during a network partition. Pass the lock as
   * the `fence` of each write, so that the cluster rejects writes made after the loss.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_ABORTED if the signal aborts; KV_DEADLOCK if the wait is
   *   part of a deadlock; KV_LOCK_LOST if the lease expired before the grant arrived.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await using lock = await shop.lock('order-7', { waitMs: 5000 });
   * // The namespace's tag puts the key in the lock's partition, which a fence requires.
   * await shop.put('order-7.state', 'paid', { fence: lock });
   * ```
   */
  lock(key: Key, options?: LockOptions): Promise<Lock<V>>;
  /**
   * Acquires the locks on several keys, either all or none, and returns them as a group. Every client acquires the
   * locks one by one in the same order, so two such calls cannot deadlock each other. `waitMs` limits the total wait.
   * @throws KeyvalError KV_USAGE if the list is empty or contains a key twice; otherwise the same errors as for a
   *   single key.
   * @example
   * ```ts
   * await using group = await kv.lock(['job:1', 'job:2'], { waitMs: 5000 });
   * for (const lock of group.locks) await lock.put('done'); // lock.put is a fenced write
   * ```
   */
  lock(keys: readonly Key[], options?: LockOptions): Promise<LockGroup<V>>;
  /** Acquires one lock or a group of locks, depending on whether the argument is a key or a list of keys. */
  lock(wanted: Key | readonly Key[], options?: LockOptions): Promise<Lock<V> | LockGroup<V>>;
  lock(
    wanted: Key | readonly Key[],
    options: LockOptions | Body<never, unknown> = NO_OPTIONS,
    body?: unknown,
  ): Promise<unknown> {
    if (typeof options === 'function' || body !== undefined) return this.#runLocked(wanted, options, body);
    try {
      if (options !== NO_OPTIONS) validateOptions(lockTable, options);
      if (Context.current === null && options.within === undefined) return this.#core.take(wanted, options, null);
      return new LockCall(this.#core, false, wanted, options).acquire();
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #runLocked<T>(wanted: Key | readonly Key[], second: unknown, third: unknown): Promise<T> {
    const hasOptions = typeof second !== 'function' || third !== undefined;
    const options = hasOptions ? (second as LockOptions) : NO_OPTIONS;
    const body = hasOptions ? third : second;
    try {
      if (typeof body !== 'function') throw missingBodyError('lock', second, third);
      if (options !== NO_OPTIONS) validateOptions(lockTable, options);
      return new LockCall(this.#core, true, wanted, options).run(body as Body<never, T>);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Runs `body` while holding the lock on a key, unless the lock is busy. Returns the result of `body`, or null if it
   * did not run.
   * @throws KeyvalError KV_LOCK_LOST if the lock was lost before `body` finished; the errors of a call without `body`.
   *   An error thrown by `body` is rethrown.
   * @example
   * ```ts
   * const revision = await kv.tryLock('sitemap', (lock) => lock.put('<urlset/>')); // a fenced write
   * if (revision === null) console.log('another process is building the sitemap');
   * ```
   */
  tryLock<T>(key: Key, body: Body<Lock<V>, T> & InPlaceOfOptions): Promise<T | null>;
  /** Runs `body` while holding the lock on a key, which is acquired with the given options unless it is busy. */
  tryLock<T>(key: Key, options: TryLockOptions | undefined, body: Body<Lock<V>, T>): Promise<T | null>;
  /** Runs `body` while holding the locks on several keys, unless any of them is busy. */
  tryLock<T>(keys: readonly Key[], body: Body<LockGroup<V>, T> & InPlaceOfOptions): Promise<T | null>;
  /** Runs `body` while holding the locks on several keys, which are acquired with the given options unless one is busy. */
  tryLock<T>(keys: readonly Key[], options: TryLockOptions | undefined, body: Body<LockGroup<V>, T>): Promise<T | null>;
  /** Runs `body` with one lock or a group of locks, depending on whether `wanted` is a key or a list of keys. */
  tryLock<T>(
    wanted: Key | readonly Key[],
    options: TryLockOptions | undefined,
    body: Body<Acquired<V>, T>,
  ): Promise<T | null>;
  /**
   * Acquires the lock on a key without waiting. Returns the lock, or null if the lock is busy.
   * @throws KeyvalError KV_NO_QUORUM if the cluster cannot grant locks, such as shortly after a restart of all nodes;
   *   otherwise the errors of {@link Client.lock}, except KV_LOCK_BUSY.
   * @example
   * ```ts
   * await using lock = await kv.tryLock('nightly-job');
   * if (lock === null) throw new Error('the job is already running');
   * await lock.put('started'); // a fenced write
   * ```
   */
  tryLock(key: Key, options?: TryLockOptions): Promise<Lock<V> | null>;
  /**
   * Acquires the locks on several keys without waiting, either all or none. Returns null if any of the locks is busy.
   * @throws KeyvalError KV_USAGE if the list is empty or contains a key twice; otherwise the same errors as for a
   *   single key.
   * @example
   * ```ts
   * await using group = await kv.tryLock(['job:1', 'job:2']);
   * if (group === null) throw new Error('a job is already running');
   * for (const lock of group.locks) await lock.put('started'); // a fenced write
   * ```
   */
  tryLock(keys: readonly Key[], options?: TryLockOptions): Promise<LockGroup<V> | null>;
  /** Acquires one lock or a group of locks, depending on whether the argument is a key or a list of keys. */
  tryLock(wanted: Key | readonly Key[], options?: TryLockOptions): Promise<Lock<V> | LockGroup<V> | null>;
  async tryLock(wanted: Key | readonly Key[], second?: unknown, third?: unknown): Promise<unknown> {
    const [options, body] = typeof second === 'function' && third === undefined ? [{}, second] : [second, third];
    if (body !== undefined && typeof body !== 'function') throw missingBodyError('tryLock', second, third);
    validateOptions(tryLockTable, options as TryLockOptions);
    const once = { ...(options as TryLockOptions), waitMs: 0 };
    let hasStarted = false;
    try {
      if (body === undefined) return await this.lock(wanted, once);
      return await this.lock(wanted, once, (lock) => {
        hasStarted = true;
        return body(lock);
      });
    } catch (error) {
      // KV_LOCK_BUSY from the callback is about another lock.
      if (!hasStarted && error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY') return null;
      throw error;
    }
  }

  /**
   * Runs `body` as a new flow and returns its result. A flow is a sequential async task that owns the locks it
   * acquires, as a thread owns a mutex. The new flow does not inherit the locks of its caller.
   *
   * If flows wait for each other's locks in a cycle, the most recent wait fails with KV_DEADLOCK. `lock` with a
   * callback starts a flow unless it is called inside one.
   * @throws KeyvalError KV_USAGE if `body` is not a function.
   * @example
   * ```ts
   * await kv.flow(async () => {
   *   await using source = await kv.lock('draft');
   *   await using target = await kv.lock('published'); // throws KV_DEADLOCK instead of waiting forever
   *   await target.put(source.value ?? ''); // a fenced write
   * });
   * ```
   */
  flow<T>(body: () => T): T {
    if (typeof body !== 'function') throw usage(`flow requires a function, got ${describeValue(body)}`);
    return this.#core.flows.run(body);
  }

  // Views, namespaces, registrations and recipes

  #createView<T>(changes: Partial<ClientSettings<T>> & { readonly codec: Codec<T> }): ClientView<T> {
    const core = this.#core as ClientCore<unknown> as ClientCore<T>;
    return new Client({ ...core.settings, ...changes }, core.dispatcher.ports, core);
  }

  /** @internal The same keys and session with string values and fresh reads, for recipes. */
  get text(): TextView {
    this.#text ??= this.#createView({ codec: rawTextCodec, readFlags: this.#requester.freshReadFlags });
    return this.#text;
  }

  /** @internal Like `text`, but for adapters, whose calls fail fast by default. */
  adapterView(): TextView {
    const core = this.#core;
    core.shutdown.hasAdapter = true;
    const failFast = core.settings.adaptersFailFast;
    if (failFast) core.dispatcher.availability.monitor();
    // unstorage does not start a watch again after it has failed, so an adapter's watch waits for the cluster.
    const startOffline = core.settings.startOffline || failFast;
    return this.#createView({ codec: rawTextCodec, readFlags: this.#requester.freshReadFlags, failFast, startOffline });
  }

  /** @internal What the client's namespaces share. */
  get namespaceHost(): NamespaceHost {
    const core = this.#core;
    this.#namespaceHost ??= {
      client: this as NamespaceHost['client'],
      core,
      bytes: this.#createView({ codec: rawBytesCodec }),
      cached: new CachedCalls(core, (...args) => new CachedEntry(this.namespaceHost, ...args)),
      unsent: new Map(),
    };
    return this.#namespaceHost;
  }

  /**
   * Returns a view of the keys that start with `prefix`, in which keys are relative to the prefix. The schema gives the
   * type of the values, and checks them when they are written and read. The view shares the client's connections and
   * needs no closing. The call sends no request.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_BAD_KEY if the prefix is too long or is not valid Unicode.
   * @example
   * ```ts
   * const users = kv.namespace('user/', { codec: 'json', schema: z.object({ name: z.string() }) });
   * await users.put('1', { name: 'Ada' }); // writes the key user/1
   * console.log((await users.get('1'))?.name);
   * ```
   */
  namespace<T, Input = T>(
    prefix: Key,
    options: Pick<NamespaceOptions, 'codec'> & { readonly schema: Schema<Input, T> },
  ): Namespace<T, Input>;
  /** Returns a view of the keys that start with `prefix`, whose values are strings. */
  namespace<T extends string = string>(prefix: Key, options: { readonly codec: 'string' }): Namespace<Stated<T>>;
  /** Returns a view of the keys that start with `prefix`, whose values are bytes. */
  namespace(prefix: Key, options: { readonly codec: 'buffer' }): Namespace<Uint8Array>;
  /**
   * Returns a view of the keys that start with `prefix`, whose values have the type `T`. Nothing checks that type.
   * @example
   * ```ts
   * const carts = kv.namespace<string[]>('cart/', { codec: 'json' });
   * ```
   */
  namespace<T = unknown>(prefix: Key, options: { readonly codec: 'json' | Codec<T> }): Namespace<T>;
  /** Returns a view of the keys that start with `prefix`, with the given options. */
  namespace<T = V>(prefix: Key, options: NamespaceOptions<T> | undefined): Namespace<Stated<T>>;
  /** Returns a view of the keys that start with `prefix`, with the client's codec, which must be able to return `T`. */
  namespace<T = V>(this: Decoder<V, T>, prefix: Key): Namespace<Stated<T>>;
  namespace(prefix: Key, options?: NamespaceOptions): Namespace<unknown> {
    return new Namespace(
      this.namespaceHost,
      new Scope('', this.#core.settings.codec, null, this.#core.warn).within(prefix, options),
    );
  }

  /**
   * Creates an ephemeral key, which disappears when this client closes, crashes or is cut off for a lease. If that
   * happens while the client is running, it emits `lost`, writes the key again as soon as it can, and emits `restored`.
   * The call waits while another client has registered or locked the key, and with `startOffline` also for the cluster.
   * @throws KeyvalError KV_CONFLICT if the key exists and is persistent; KV_LOCK_BUSY if `waitMs` elapses; KV_TOO_LARGE
   *   if the value exceeds 64 KiB; KV_FORBIDDEN unless the user may both lock and write the key; KV_USAGE if this
   *   client has already registered the key.
   * @example
   * ```ts
   * await using me = await kv.register('svc/api/host-1', '10.0.0.7:8080');
   * me.on('lost', (error) => console.error(error.message));
   * ```
   */
  register(key: Key, value: V, options?: RegisterOptions): Promise<Registration<V>>;
  /** @internal */
  register(
    key: Key,
    value: V,
    options: RegisterOptions | undefined,
    values: EphemeralValues<V>,
  ): Promise<Registration<V>>;
  async register(
    key: Key,
    value: V,
    options: RegisterOptions = {},
    { relativeKey, lock, validate }: EphemeralValues<V> = clientValues(this.#core, key),
  ): Promise<Registration<V>> {
    validateOptions(registerTable, options);
    const { dispatcher, settings, closingTime, warn, onClose, onDrain } = this.#core;
    const host: RegistrationHost<V> = {
      relativeKey,
      ports: dispatcher.ports,
      keys: this.#registeredKeys,
      lock: (wanted) => lock(key, wanted, { flags: LOCK_SKIPS_GRACE }),
      validate,
      warn,
      closingTime,
      onClose,
      onDrain,
    };
    const open = (): Promise<Registration<V>> => Registration.open(host, key, value, options);
    if (!settings.startOffline || options.timeoutMs !== undefined) return open();
    using call = new CallScope(this.#core, `the registration of ${formatKey(key)}`, options.signal);
    return await call.retry(open);
  }

  /**
   * Returns the semaphore with this name, of which at most `limit` permits are held at a time. Requests are served in
   * FIFO order, and a permit is freed when its holder dies. While callers pass different limits, each caller's own limit
   * applies to it, and the client emits `warning`. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `limit` is an integer from 1 to 1024.
   * @example
   * ```ts
   * await using permit = await kv.semaphore('gpu', 3).acquire({ waitMs: 5000 });
   * console.log('using GPU', permit.slots[0]?.index);
   * ```
   */
  semaphore(name: Key, limit: number): Semaphore;
  semaphore(name: Key, limit: number, extra?: unknown): Semaphore {
    rejectExtraArgument('semaphore(name, limit)', extra, 'pass options to acquire() or withPermit()');
    return new Semaphore(this.#core, this.limitWarnings, name, limit);
  }

  /** @internal */
  get limitWarnings(): LimitWarnings {
    this.#limitWarnings ??= new LimitWarnings(this.#core);
    return this.#limitWarnings;
  }

  /** The Web Locks API across all clients of the cluster, in the scope `web-locks`. It can replace `navigator.locks`. */
  get locks(): WebLockManager {
    this.#webLocks ??= this.lockManager('web-locks');
    return this.#webLocks;
  }

  /**
   * Returns the Web Locks API for a scope, which separates lock names as an origin does in a browser. All locks of a
   * scope are in one partition. The call sends no request.
   * @throws KeyvalError KV_USAGE if `scope` is not a string; KV_BAD_KEY if it is empty or has an empty hash tag.
   * @example
   * ```ts
   * await kv.lockManager('shop/locks').request('cart-7', { mode: 'shared' }, (lock) => console.log(lock?.token));
   * ```
   */
  lockManager(scope: string): WebLockManager {
    return new WebLockManager(this.#core, scope);
  }

  /**
   * Waits to become the only leader of `name`, runs `body`, and returns its result. If the leadership is lost, the call
   * aborts the body's signal, waits for the body, discards its outcome and campaigns again. It also campaigns again if
   * `body` fails because the cluster is unavailable.
   * @throws KeyvalError KV_ABORTED if the signal aborts; KV_LOCK_BUSY if `waitMs` elapses; KV_CONFLICT if `name` is a
   *   persistent key; KV_OUT_OF_MEMORY if `waitMs` elapses while the memory reserves are exhausted; KV_FORBIDDEN or
   *   KV_CLOSED. Any other error that `body` throws while it is leading is rethrown.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await shop.lead('indexer', { value: 'host-1' }, async (leadership) => {
   *   while (!leadership.signal.aborted) await shop.put('indexer/index', await compute(), { fence: leadership });
   * });
   * ```
   */
  lead<T>(name: string, options: LeadOptions<V>, body: (leadership: Leadership<V>) => Promise<T> | T): Promise<T> {
    return lead(this.#core, this.text, name, options, body);
  }

  /**
   * Divides `items` evenly among the callers with this name, and runs `body` for each item that this caller owns. An
   * item moves only after its body has ended or its lease has expired. A body that throws is reported and restarted,
   * and its item moves to another caller if it keeps failing.
   * @throws KeyvalError KV_ABORTED or KV_CLOSED, once all bodies have ended; KV_USAGE if an item is invalid or listed
   *   twice; KV_FORBIDDEN; any error of an iterable of lists.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await shop.distribute('sync', ['acme', 'globex'], async (tenant, ownership) => {
   *   while (!ownership.signal.aborted) await shop.put(`state/${tenant}`, await compute(), { fence: ownership });
   * });
   * ```
   */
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
    return await distribute({ core: this.#core, client: this }, name, items, rest);
  }

  /**
   * Yields the current leader of `name`, or null if there is none, and then every change.
   * @throws KeyvalError the errors of a {@link Watch}.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * for await (const leader of shop.leaders('indexer')) console.log(leader?.value ?? 'no leader');
   * ```
   */
  leaders<T extends V = V>(name: string, options?: MirrorOptions): AsyncIterable<Leader<Stated<T>> | null>;
  leaders(name: string, options: MirrorOptions = {}, extra?: unknown): AsyncIterable<Leader<V> | null> {
    rejectExtraArgument('leaders(name, options)', extra, "write for await (const leader of kv.leaders('name'))");
    return leaders<V>(this, name, options);
  }

  /**
   * Returns the barrier with this name, which lets callers pass in groups of `count`. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `count` is an integer from 1 to 1024; KV_BAD_KEY if the name is invalid.
   * @example
   * ```ts
   * await kv.barrier('load-test/start', 5).wait({ waitMs: 60_000 });
   * ```
   */
  barrier(name: string, count: number): Barrier;
  barrier(name: string, count: number, extra?: unknown): Barrier {
    rejectExtraArgument('barrier(name, count)', extra, 'pass options to wait()');
    return new Barrier(this.#core, this.text, name, count);
  }

  /**
   * Returns the latch with this name, which opens once `count` participants have counted down. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `count` is a positive integer; KV_BAD_KEY if the name is invalid.
   * @example
   * ```ts
   * await kv.latch('import-42/loaded', 3, { ttlMs: 86_400_000 }).countDown('shard-1');
   * ```
   */
  latch(name: string, count: number, options: LatchOptions = {}): Latch {
    return new Latch(this.#core, this.text, name, count, options);
  }

  /**
   * Returns the value of a key. If it is missing, one caller in the cluster runs `compute` and stores the result, which
   * may be null, unless the key was written or deleted meanwhile. During an outage, each process computes the value,
   * or serves its last one for up to `fallbackMs`.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_USAGE if the result is undefined or cannot be encoded. An
   *   error thrown by `compute` is rethrown to all callers of this client that waited for it, unless its own caller has
   *   aborted.
   * @example
   * ```ts
   * const page = await kv.cached('pages/home', { ttlMs: 60_000, staleMs: 10_000 }, () => compute());
   * ```
   */
  cached<T extends V | null>(key: Key, options: CachedOptionsFor<T>, compute: () => PromiseLike<T> | T): Promise<T> {
    const host = this.namespaceHost;
    this.#cachedScope ??= new Scope('', this.#codec, null, host.core.warn);
    return host.cached.get(this.#cachedScope, key, options, compute) as Promise<T>;
  }

  /**
   * Returns the rate limiter with this name, which allows each ID `limit` calls per window, counted in fixed windows or
   * with a token bucket. The call sends no request.
   * @throws KeyvalError KV_USAGE unless `limit`, `windowMs` and `capacity` are positive integers; KV_BAD_KEY if the name
   *   is invalid.
   * @example
   * ```ts
   * const { allowed } = await kv.rateLimiter('api', { limit: 100, windowMs: 1000 }).consume('10.0.0.7');
   * ```
   */
  rateLimiter(name: string, options: RateLimiterOptions): RateLimiter {
    return new RateLimiter(this.text, name, options);
  }

  /**
   * Runs `body` on a schedule until the signal aborts or the client closes. Every process makes this call, and one runs
   * each occurrence under the lock `name`. Of the occurrences that were missed, only the latest runs. An error of
   * `body` goes to `onError` or the `warning` event, and does not end the call.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_ABORTED, KV_CLOSED or KV_FORBIDDEN.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * await shop.schedule('report', { cron: '30 2 * * *', timeZone: 'Europe/Berlin' }, async (run) => {
   *   await shop.put('report/latest', await compute(), { fence: run });
   * });
   * ```
   */
  schedule(name: string, options: ScheduleOptions, body: (run: ScheduledRun) => unknown): Promise<never> {
    return schedule(this.#core, this.text, name, options, body);
  }

  /**
   * Runs `body` under the lock `name`, unless it has already succeeded in the current period, and returns whether it
   * ran. While another caller is running, the call waits, and takes over if that run fails.
   * @throws KeyvalError KV_LOCK_BUSY if `waitMs` elapses; KV_LOCK_LOST or KV_ABORTED if the lock is lost or the signal
   *   aborts before `body` has finished; the errors of `lock` and `put`. An error thrown by `body` is rethrown.
   * @example
   * ```ts
   * const shop = kv.namespace('{shop}/');
   * const ran = await shop.oncePer('report', { periodMs: 86_400_000 }, async (run) => {
   *   await shop.put(`report/${run.period}`, await compute(), { fence: run });
   * });
   * ```
   */
  oncePer(name: string, options: OncePerOptions, body: (run: PeriodRun) => unknown): Promise<boolean> {
    return oncePer(this.#core, this.text, name, options, body);
  }

  /**
   * Runs `work` once for an ID, and returns its result to every call with that ID for `ttlMs`. A concurrent duplicate
   * waits, and takes over if the work throws or its process dies. The result is stored as JSON, whatever the codec is,
   * and the first caller also gets the stored form. It may be undefined.
   * @throws KeyvalError KV_CONFLICT if the ID was used with another `fingerprint`; KV_LOCK_BUSY if `waitMs` elapses;
   *   KV_NO_RESULT if the work is done but its result could not be stored; KV_NOT_RECORDED if the work ran but may run
   *   again; before the work, the errors of `lock` and `put`. An error thrown by `work` is rethrown.
   * @example
   * ```ts
   * const orders = kv.namespace('orders/');
   * const receipt = await orders.idempotent('request-41', { ttlMs: 86_400_000 }, () => compute());
   * ```
   */
  idempotent<T>(
    id: string,
    options: IdempotentOptions,
    work: (run: IdempotentRun) => PromiseLike<T> | T,
  ): Promise<Jsonified<T>> {
    return idempotent(this.namespaceHost, '', id, options, work);
  }

  /**
   * The eventually consistent map that the nodes share by gossip, along with its elections. It is separate from the
   * cluster's keys. It is created on first access and closed together with the client.
   * @example
   * ```ts
   * kv.vine.set('motd', 'hello, world');
   * console.log(await kv.vine.get('motd'));
   * ```
   */
  get vine(): SharedVine<true> {
    return this.#core.vine;
  }

  // Imports, exports and administration

  /**
   * Bulk-loads a chunk of NDJSON and returns the number of stored rows and the lines that failed.
   *
   * The chunk must consist of complete lines and be at most 1 MiB. Each line has the form
   * `{"key":"k","value":"v","ttlMs":1000}`; use `key64` and `value64` for base64-encoded binary data. Rows overwrite
   * existing keys. The load is not atomic: an invalid line is reported in the result, and the other lines are still
   * stored. Loading a chunk again writes the same rows again.
   * @throws KeyvalError KV_TOO_LARGE if the chunk exceeds 1 MiB; KV_AMBIGUOUS if no reply arrived, in which case any of
   *   the rows may have been stored.
   * @example
   * ```ts
   * const { rows, failures } = await kv.load('{"key":"a","value":"1"}\n{"key":"b","value":"2"}\n');
   * console.log(`stored ${rows} rows`, failures);
   * ```
   */
  async load(chunk: Uint8Array | string, options?: RequestOptions): Promise<LoadResult> {
    validateOptions(tables.load, options);
    const { signal } = options ?? {};
    using _running = this.#core.drain.enter([]);
    return await this.#bulk.load(chunk, this.#requester.deadline(options), (operation) => {
      operation.failsFast = options?.failFast;
      return signal === undefined || listen(this.#core.dispatcher, operation, signal);
    });
  }

  /**
   * Exports a consistent snapshot of one partition as pages of NDJSON, in the format that {@link Client.load} accepts.
   * The export does not block writes.
   * @throws KeyvalError KV_USAGE if the partition does not exist; KV_NOT_FOUND if the node has discarded the snapshot
   *   or the primary has changed; KV_OUT_OF_MEMORY if the node lacks the memory to retain the snapshot.
   * @example
   * ```ts
   * for await (const page of kv.exportPartition(0)) process.stdout.write(page.text);
   * ```
   */
  exportPartition(partition: number, options: ExportOptions = {}): AsyncIterable<ExportedPage> {
    return exportPartition(this.#core.dispatcher, partition, options, (o) => this.#requester.deadline(o));
  }

  /**
   * Exports all partitions, one after another, as pages of NDJSON. Each partition is a consistent snapshot, but the
   * snapshots are taken at different times.
   * @throws KeyvalError the same errors as {@link Client.exportPartition}.
   * @example
   * ```ts
   * for await (const page of kv.export({ prefix: 'user:' })) process.stdout.write(page.text);
   * ```
   */
  export(options: ExportOptions = {}): AsyncIterable<ExportedPage> {
    return exportAll(this.#core.dispatcher, options, (o) => this.#requester.deadline(o));
  }

  /**
   * Returns the SHA-256 hash, length and revision of a key's value, or null if the key does not exist. The node
   * computes the hash, so a large value is not transferred.
   * @throws KeyvalError KV_BAD_KEY if the key is empty or too long.
   * @example
   * ```ts
   * const digest = await kv.digest('report.pdf');
   * if (digest !== null) console.log(digest.sha256, digest.length);
   * ```
   */
  async digest(key: Key, options?: RequestOptions): Promise<ValueDigest | null> {
    const { dispatcher } = this.#core;
    const bounds = this.#requester.bounds(options, tables.digest);
    if (!dispatcher.order.hasSmallWrite(key)) return digestOfValue(dispatcher, key, bounds);
    // Unlike a request for a digest, a read is pipelined with the writes of its key (R30).
    const fresh = { ...options, ...this.#requester.freshReadOptions };
    return digestOfContent(await this.#requester.read(key, Shape.content, fresh, tables.getEntry));
  }

  /**
   * Returns the partition of a key, its primary and its replicas. The key does not have to exist, and any user may call
   * this. It does not wait for a failover to finish: until then, `primary` is the previous primary or null.
   * @throws KeyvalError KV_BAD_KEY if the key is empty or too long; KV_NO_QUORUM before the cluster is bootstrapped.
   * @example
   * ```ts
   * const { partition, primary, replicas } = await kv.locate('greeting');
   * ```
   */
  async locate(key: Key, options?: RequestOptions): Promise<KeyLocation> {
    return locateKey(this.#core.dispatcher, key, this.#requester.bounds(options, tables.locate));
  }

  /**
   * Verifies that the replicas of each partition hold the same data, and yields one result per partition. The replicas
   * are compared by digest at a common revision, without blocking writes. An unreachable replica produces the verdict
   * `unknown` instead of an error. `timeoutMs` applies to each partition separately.
   * @throws KeyvalError KV_ABORTED if the signal aborts; KV_FORBIDDEN if the user lacks the permission.
   * @example
   * ```ts
   * for await (const { partition, verdict, reason } of kv.check()) {
   *   if (verdict !== 'same') console.log(partition, verdict, reason);
   * }
   * ```
   */
  check(options?: RequestOptions): AsyncIterable<PartitionCheck> {
    return checkReplicas(this.text, () => this.#requester.bounds(options, tables.check));
  }

  /**
   * Measures the round-trip time to every node of the cluster, or only to the node at `endpoint` (`host:port`).
   * @throws KeyvalError KV_USAGE if `endpoint` is not a cluster member; KV_UNREACHABLE or KV_DEADLINE if a node does
   *   not reply.
   * @example
   * ```ts
   * for (const { node, roundTripMs } of await kv.ping()) console.log(node, roundTripMs);
   * ```
   */
  async ping(endpoint?: string, options?: RequestOptions): Promise<PingResult[]> {
    return pingNodes(this.#core.dispatcher, this.#requester.bounds(options, tables.ping), endpoint);
  }

  /**
   * Returns the status of every node. A node that does not reply is reported with the state `down` and causes no error.
   * @throws KeyvalError KV_ABORTED if the signal aborts; KV_FORBIDDEN if the user lacks the permission.
   * @example
   * ```ts
   * const { nodes } = await kv.status();
   * for (const { endpoint, state } of nodes) console.log(endpoint, state);
   * ```
   */
  async status(options?: RequestOptions): Promise<ClusterStatus> {
    return clusterStatus(
      this.#core.dispatcher,
      this.#core.settings.cluster,
      this.#requester.bounds(options, tables.status),
    );
  }

  /**
   * Returns the administration API, which inspects and manages members, partitions, settings and locks. `options`
   * applies to each request that is made through the returned object.
   * @throws KeyvalError KV_USAGE if an option is invalid.
   * @example
   * ```ts
   * const { members } = await kv.admin({ timeoutMs: 2000 }).members();
   * ```
   */
  admin(options?: RequestOptions): ClusterAdmin {
    validateOptions(tables.admin, options);
    return new ClusterAdmin(this.text, () => this.#requester.bounds(options, tables.admin), options);
  }

  /**
   * Returns up to 100 connections per node, including Redis and HTTP clients: the busiest, and those that use the most
   * memory. For a node that does not reply, the result contains the error and an empty list.
   * @throws KeyvalError KV_ABORTED if the signal aborts; KV_FORBIDDEN if the user lacks the permission.
   * @example
   * ```ts
   * for (const { endpoint, connections } of await kv.connections()) console.log(endpoint, connections[0]);
   * ```
   */
  async connections(options?: RequestOptions): Promise<NodeConnections[]> {
    return nodeConnections(this.#core.dispatcher, this.#requester.bounds(options, tables.connections));
  }

  /**
   * Closes the client. It ends lock waits and watches, signals the callbacks of `lock`, `lead` and `distribute`, and lets
   * all callbacks and the earlier requests finish. Until then, leases are renewed and calls still work. It then releases
   * the locks, which report a loss, and later calls fail with KV_CLOSED.
   *
   * It signals the callbacks of `schedule`, `oncePer`, `idempotent`, `withPermit` and Web Locks as late as
   * {@link Client.drain} does. Until then, they may take further locks, and count as done if they return. Other new locks
   * need `allowNestedLocks`.
   *
   * It takes at most `timeoutMs`, by default that of the client, and does not wait for an outage to end. A callback
   * that is still running by then loses its lock with its lock-delay. A callback that awaits this call continues when
   * all other work has finished. Calling it again aborts all signals, returns the same promise, and can shorten the
   * timeout.
   * @throws KeyvalError KV_USAGE if an option is invalid.
   * @example
   * ```ts
   * const kv = await connect();
   * try {
   *   await kv.put('greeting', 'hello');
   * } finally {
   *   await kv.close();
   * }
   * ```
   */
  close(options?: CloseOptions): Promise<void>;
  /** Closes the client within its default timeout. In this form, the method can be an event listener. */
  close(): Promise<void>;
  close(given?: CloseOptions & { readonly err?: unknown; readonly manual?: unknown }): Promise<void> {
    // An exit listener receives the exit code.
    if (typeof given === 'number' && given > 255)
      this.#core.warn(usage(`close(${given}) ignores its argument; use close({ timeoutMs: ${given} })`));
    // Shutdown hooks such as close-with-grace pass these three fields. The object may come from another realm.
    const {
      signal: _signal,
      err: _err,
      manual: _manual,
      ...options
    } = given?.constructor?.name === 'Object' ? given : {};
    try {
      this.#requester.bounds(options, closeTable);
    } catch (error) {
      return Promise.reject(error);
    }
    this.#core.drain.allowsNestedLocks ||= options.allowNestedLocks === true;
    return this.#core.shutdown.close(options.timeoutMs);
  }

  /**
   * Lets the running work finish, and then closes the client. It starts no new runs of schedules, signals `lead` and
   * `distribute`, and ends the registrations. It waits for all callbacks, locks and permits, which may take further
   * locks, and aborts their signals after 80 % of their time. Work that returns before its signal aborts is done.
   *
   * It takes at most `timeoutMs`. Calling it again returns the same promise, and {@link Client.close} cuts it short.
   * @throws KeyvalError KV_USAGE if an option is invalid.
   * @example
   * ```ts
   * process.once('SIGTERM', () => kv.drain({ timeoutMs: 25_000 }));
   * ```
   */
  drain(options: DrainOptions = {}): Promise<void> {
    try {
      this.#requester.bounds(options, drainTable);
    } catch (error) {
      return Promise.reject(error);
    }
    return this.#core.shutdown.drain(options.timeoutMs);
  }

  /** @internal Closes a node's own client without waiting for its requests, whose callers have gone. */
  destroy(): Promise<void> {
    this.#core.drain.advance('ended');
    return this.close();
  }

  /** Closes the client at the end of an `await using` block, or waits for a shutdown that has started. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#core.shutdown.started ?? this.close();
  }
}

/**
 * @internal A view sends requests with other settings than its client's, such as another codec, in that client's session
 * and on its connections. Only the client emits events, takes locks and is closed.
 */
export type ClientView<V> = Omit<Client<V>, keyof EventEmitter | 'lock' | 'tryLock' | 'close' | 'drain'>;

/** @internal The view of recipes and adapters, which has string values and fresh reads whatever the application chose. */
export type TextView = ClientView<string>;

type Body<L, T> = (lock: L) => Promise<T> | T;
type Acquired<V> = Lock<V> | LockGroup<V>;
