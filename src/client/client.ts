/**
 * The `Client` class, which is the main public API. It sends each request directly to the primary of the key's
 * partition.
 */

import { describeValue, type OptionTable } from '../base/option-table.ts';
import { printable } from '../base/printable.ts';
import { KeyvalError } from '../errors.ts';
import type { SharedVine } from '../gossip/vine/shared-vine.ts';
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
import { digestOfValue, type ValueDigest } from './bulk/digest.ts';
import { type ExportedPage, type ExportOptions, exportAll, exportPartition } from './bulk/export.ts';
import { CachedReads } from './cache/cached-reads.ts';
import { publishCalls } from './call-channel.ts';
import { traceCalls } from './call-traces.ts';
import type { ClientCore } from './client-core.ts';
import type { ClientPorts, NodeLink } from './connection/node-link.ts';
import { type StatusEvent, watchListeners } from './events.ts';
import { type Codec, stringCodec } from './input/codecs.ts';
import type { Fence } from './input/fence.ts';
import type { Key } from './input/key-buffer.ts';
import {
  type LockOptions,
  type LockSettings,
  lockSettings,
  lockTable,
  missingBodyError,
  tryLockTable,
  withLockTable,
} from './input/lock-options.ts';
import * as tables from './input/option-tables.ts';
import { type ClientSettings, withLease } from './input/options.ts';
import { type RequestOptions, validateOptions } from './input/request-options.ts';
import { checkFenceLock, heldUnder } from './locks/fence-check.ts';
import { endingClaim, type Flow, Flows, runOutsideFlow } from './locks/flows.ts';
import type { HeldLock } from './locks/held-lock.ts';
import { LeaseSessions } from './locks/lease-sessions.ts';
import { emitSafely } from './locks/listeners.ts';
import type { Lock } from './locks/lock.ts';
import { type LockGroup, lockAll } from './locks/lock-group.ts';
import { Locks } from './locks/locks.ts';
import { CallOrder } from './order/call-order.ts';
import { RecipeRequests } from './recipes/recipe-requests.ts';
import { KeepAlive } from './renewal/keep-alive.ts';
import { Renewal } from './renewal/renewal.ts';
import { listen, throwIfAborted } from './requests/aborts.ts';
import type { Bounds } from './requests/body-request.ts';
import { ClosingTime } from './requests/closing-time.ts';
import { Dispatcher } from './requests/dispatcher.ts';
import type { Operation } from './requests/operation.ts';
import { clientVine, endClientVine } from './vine/client-vine.ts';
import { WatchRoutes } from './watch/routes.ts';

/** How long `close` waits for the nodes to acknowledge the end of the session. */
const CLOSE_TIMEOUT_MS = 1000;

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
export class Client<V = string> extends RecipeRequests<V> implements AsyncDisposable {
  #defaultLockSettings: LockSettings;
  #settings: ClientSettings<V>;
  readonly #ports: ClientPorts;
  readonly #dispatcher: Dispatcher;
  /**
   * The read cache. The extra sessions for other lease lengths share it, so that their writes also invalidate its
   * entries.
   */
  readonly #cache: CachedReads;
  /** False for an extra session, which shares the cache and the call order of its client. */
  #isMainSession = true;
  readonly #bulk: BulkLoader;
  readonly #locks: Locks<V>;
  readonly #keepAlive: KeepAlive;
  readonly #flows: Flows;
  /** The extra sessions for locks that request a different lease length than the client's. */
  readonly #sessions: LeaseSessions<Client<V>>;
  readonly #renewal: Renewal | null;
  /** Removes the process exit listener. Null until the first lock request installs that listener. */
  #removeExitListener: (() => void) | null = null;
  #vine: SharedVine<true> | null = null;
  /** The routes of the client's watches. Null until the first watch is created. */
  #watchRoutes: WatchRoutes | null = null;
  /** The callbacks with which registrations and recipes stop when the client closes. */
  readonly #closeListeners: Set<() => void> = new Set();
  #core: ClientCore<V> | null = null;
  #closing: Promise<void> | null = null;
  /** The time that a shutdown may wait for the cluster. The extra sessions share it once the client is closing. */
  #closingTime: ClosingTime;

  /** @internal Applications create clients with `connect`. */
  constructor(
    settings: ClientSettings<V>,
    ports: ClientPorts,
    flows: Flows = new Flows(ports.random),
    cache: CachedReads = new CachedReads(settings, ports),
    order: CallOrder = new CallOrder(ports),
  ) {
    super(settings, ports);
    this.#settings = settings;
    this.#defaultLockSettings = lockSettings(NO_OPTIONS, settings);
    this.#ports = ports;
    this.#cache = cache;
    this.#dispatcher = new Dispatcher(
      settings.endpoints,
      ports,
      { ...settings, owner: flows.owner },
      settings.leaseMs,
      settings.codec as Codec<unknown>,
      {
        linkChanged: (link, state, error) => this.#onLinkChanged(link, state, error),
        connectedChanged: (isConnected) => this.#onConnectedChange(isConnected),
        attached: (partition) => this.#keepAlive.attached(partition),
        leaseLowered: () => this.#onLeaseLowered(),
        warning: (warning) => this.#warn(warning),
        attachmentLost: (partition, reason) => this.#locks.lost(partition, 'session', reason),
        primariesFound: (partitions) => {
          this.#keepAlive.renewSoon(partitions);
          this.#locks.onPrimariesFound(partitions);
          this.#watchRoutes?.update();
        },
        lockWanted: (...wanted) => this.#locks.wanted(...wanted),
        lockBroken: (partition) => this.#locks.verifyLocks([partition]),
      },
      cache,
      order,
    );
    this.#dispatcher.session.isLeaseFlexible = settings.isLeaseFlexible;
    const { availability } = this.#dispatcher;
    this.#dispatcher.failsFast = settings.failFast;
    if (settings.failFast) availability.monitor();
    this.#closingTime = new ClosingTime(ports, settings.timeoutMs, () => availability.isUnreachable());
    this.#bulk = new BulkLoader(this.#dispatcher);
    this.#flows = flows;
    this.#renewal = this.#createRenewal(ports.renewal);
    this.#locks = new Locks<V>(this.#dispatcher, this, settings.codec, flows, this.#renewal);
    this.#sessions = new LeaseSessions<Client<V>>(this, ports.timers, (leaseMs) => this.#openSession(leaseMs));
    this.#keepAlive = new KeepAlive(this.#dispatcher);
    watchListeners(this, (hasListeners) => this.#applyListeners(hasListeners));
    publishCalls(this, settings.cluster);
    if (settings.traceCalls) traceCalls(this);
  }

  /**
   * Opens an extra session for locks with another lease length. The length may have been rounded up beyond the
   * cluster's limit, so the session may lower it. Each lock request checks its own minimum lease.
   */
  #openSession(leaseMs: number): Client<V> {
    const settings = { ...withLease(this.#settings, leaseMs), isLeaseFlexible: true };
    const session = new Client(settings, this.#ports, this.#flows, this.#cache, this.#dispatcher.order);
    session.#isMainSession = false;
    return session.on('warning', (error) => this.#warn(error));
  }

  #onLeaseLowered(): void {
    if (this.sessionLeaseMs === this.#settings.leaseMs) return;
    this.#settings = withLease(this.#settings, this.sessionLeaseMs);
    this.#defaultLockSettings = lockSettings(NO_OPTIONS, this.#settings);
    this.#keepAlive.reschedule();
    this.#renewal?.onLeaseLowered(this.#settings.hangBudgetMs);
  }

  /** @internal The current lease of this session, in milliseconds. */
  get sessionLeaseMs(): number {
    return this.#dispatcher.session.leaseMs;
  }

  /** @internal True while the session holds a lock or has a request in flight. */
  get isInUse(): boolean {
    return this.#locks.size > 0 || this.#dispatcher.hasRequests;
  }

  #createRenewal(host: ClientPorts['renewal']): Renewal | null {
    const { renewal, endpoints, hangBudgetMs } = this.#settings;
    if (renewal === 'main' || host === undefined) return null;
    return new Renewal({
      host,
      dispatcher: this.#dispatcher,
      login: { ...this.#settings, owner: this.#flows.owner },
      endpoints,
      hangBudgetMs,
      onHang: () => this.#locks.loseLocksIfHung(),
      onFailure: (error) => this.#warn(error),
      onDoubt: () => this.#locks.verifyAllLocks(),
    });
  }

  #warn(error: KeyvalError): void {
    if (!this.emit('warning', error))
      process.emitWarning(printable(error.message), { type: 'KeyvalWarning', code: error.code });
  }

  #onLinkChanged(link: NodeLink, state: StatusEvent['state'], error: KeyvalError | null): void {
    const { endpoint, relayedBy } = link;
    const relay = state === 'connected' && relayedBy !== null ? { relayedBy } : {};
    this.emit('status', { endpoint, state, ...(error === null ? {} : { error }), ...relay });
  }

  /** A listener that waits for a connection keeps the process alive, just as pending requests and held locks do. */
  #applyListeners(hasListeners: (event: 'status' | 'connected' | 'disconnected') => boolean): void {
    const { availability } = this.#dispatcher;
    if (hasListeners('connected') || hasListeners('disconnected')) availability.monitor();
    this.#keepAlive.keepProcess(hasListeners('status') || (hasListeners('connected') && !availability.isConnected));
  }

  #onConnectedChange(isConnected: boolean): void {
    this.#applyListeners((event) => this.listenerCount(event) > 0);
    // A listener may send requests, so it must not run while the dispatcher handles the change.
    void Promise.resolve().then(
      () => this.#closing === null && emitSafely(this, isConnected ? 'connected' : 'disconnected'),
    );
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
    const { availability } = this.#dispatcher;
    availability.monitor();
    return availability.isConnected && this.#closing === null;
  }

  /** @internal The request dispatcher, exposed for `connect` and for tests. */
  get dispatcher(): Dispatcher {
    return this.#dispatcher;
  }

  /**
   * @internal Maps each node's address to the incarnation (process instance ID) that it reported in its last handshake.
   *   The incarnation changes when a node restarts.
   */
  get incarnations(): ReadonlyMap<string, string> {
    const known = this.#dispatcher.router.links.filter(({ incarnation }) => incarnation !== null);
    return new Map(known.map(({ endpoint, incarnation }) => [endpoint, incarnation as string]));
  }

  /**
   * Validates request options and returns the deadline and abort signal of the request.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_ABORTED if the signal is already aborted.
   */
  #bounds(options: RequestOptions | undefined, table: OptionTable<RequestOptions>): Bounds {
    validateOptions(table, options);
    const deadlineMs = this.deadline(options);
    throwIfAborted(options?.signal);
    return { deadlineMs, signal: options?.signal };
  }

  /** @internal Serves a request from the near cache if possible, and otherwise passes it to the dispatcher. */
  protected override submit(operation: Operation, signal: AbortSignal | undefined): void {
    if (operation.fence !== null) this.#checkFence(operation.fence);
    const mayUseCache = operation.isCached && this.#closing === null && !signal?.aborted;
    if (mayUseCache && this.#cache.begin(operation, this.#dispatcher.order.hasWrite(operation.key))) return;
    if (signal !== undefined && !listen(this.#dispatcher, operation, signal)) return;
    this.#dispatcher.submit(operation);
  }

  /** @internal */
  protected override get order(): CallOrder {
    return this.#dispatcher.order;
  }

  /** @internal Returns the total time for which this process was detected to be paused, in milliseconds. */
  protected override pausedMs(): number {
    const { pauses } = this.#dispatcher.session;
    pauses.observe(this.#ports.clock);
    return pauses.pausedMs;
  }

  /**
   * Checks the lock of a fenced write before the write is sent.
   * @throws KeyvalError KV_FENCED if another session of this client held the lock and has lost or released it.
   */
  #checkFence(fence: Fence): void {
    const held = heldUnder(fence, this.#sessions);
    // If a main-thread hang has cost this session its locks, their releases must be sent before the write.
    this.#locks.loseLocksIfHung();
    if (held !== null) checkFenceLock(held, this.#locks);
  }

  /** @internal Returns the lock that this session holds with the fence's key and token, or null if there is none. */
  heldUnder(fence: Fence): HeldLock | null {
    return this.#locks.heldUnder(fence);
  }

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
    return this.#bulk.load(
      chunk,
      this.deadline(options),
      (operation) => signal === undefined || listen(this.#dispatcher, operation, signal),
    );
  }

  /** Returns the routes that all watches of the client share. */
  #routesOfWatches(): WatchRoutes {
    this.#watchRoutes ??= new WatchRoutes(this.#dispatcher);
    if (this.#closing !== null) this.#watchRoutes.close();
    return this.#watchRoutes;
  }

  /** @internal */
  protected override get core(): ClientCore<V> {
    this.#core ??= {
      dispatcher: this.#dispatcher,
      settings: this.#settings,
      closingTime: this.#closingTime,
      watchRoutes: () => this.#routesOfWatches(),
      submit: (operation, signal) => this.submit(operation, signal),
      heldUnder: (fence) => heldUnder(fence, [this, ...this.#sessions]),
      pausedMs: () => this.pausedMs(),
      lock: (key, options, special) => {
        const settings = { ...lockSettings(options, this.#settings), ...special };
        return runOutsideFlow(() => this.#takeWith(key, settings, null)) as Promise<Lock<V>>;
      },
      warn: (error) => this.#warn(error),
      onClose: (listener) => {
        if (this.#closing === null) this.#closeListeners.add(listener);
        else listener();
        return () => this.#closeListeners.delete(listener);
      },
    };
    return this.#core;
  }

  /** The number of partitions in the cluster. */
  override get partitions(): number {
    return this.#dispatcher.router.partitions;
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
    return exportPartition(this.#dispatcher, partition, options, (o) => this.deadline(o));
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
    return exportAll(this.#dispatcher, options, (o) => this.deadline(o));
  }

  /**
   * Returns the SHA-256 hash, length and revision of a key's value, or null if the key does not exist. The node
   * computes the hash, so the value is not transferred.
   * @throws KeyvalError KV_BAD_KEY if the key is empty or too long.
   * @example
   * ```ts
   * const digest = await kv.digest('report.pdf');
   * if (digest !== null) console.log(digest.sha256, digest.length);
   * ```
   */
  async digest(key: Key, options?: RequestOptions): Promise<ValueDigest | null> {
    return digestOfValue(this.#dispatcher, key, this.#bounds(options, tables.digest));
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
    return locateKey(this.#dispatcher, key, this.#bounds(options, tables.locate));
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
    return checkReplicas(this.#dispatcher, () => this.#bounds(options, tables.check));
  }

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
   * await using lock = await kv.lock('{order-7}', { waitMs: 5000 });
   * // The {order-7} tag puts the key in the lock's partition, which a fence requires.
   * await kv.put('{order-7}.state', 'paid', { fence: lock });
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
  lock(wanted: Key | readonly Key[], options: LockOptions = NO_OPTIONS): Promise<Lock<V> | LockGroup<V>> {
    try {
      if (options !== NO_OPTIONS) validateOptions(lockTable, options);
      const turn = this.#flows.claim();
      return turn === null
        ? this.#take(wanted, options, null)
        : endingClaim(turn, () => this.#take(wanted, options, turn.flow));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #take(wanted: Key | readonly Key[], options: LockOptions, flow: Flow | null): Promise<Lock<V> | LockGroup<V>> {
    const settings = options === NO_OPTIONS ? this.#defaultLockSettings : lockSettings(options, this.#settings);
    return this.#takeWith(wanted, settings, flow);
  }

  #takeWith(wanted: Key | readonly Key[], settings: LockSettings, flow: Flow | null): Promise<Lock<V> | LockGroup<V>> {
    const { leaseMs } = settings;
    if (leaseMs === this.#settings.leaseMs) return this.#acquire(wanted, settings, flow);
    return this.#sessions.use(leaseMs, (session) => session.#acquire(wanted, settings, flow));
  }

  /** Acquires the locks in this client's main session. */
  #acquire(wanted: Key | readonly Key[], settings: LockSettings, flow: Flow | null): Promise<Lock<V> | LockGroup<V>> {
    this.#installExitListener();
    if (isKey(wanted)) {
      throwIfAborted(settings.signal);
      return this.#locks.acquire(wanted, settings, flow);
    }
    return lockAll(wanted, settings, this.#ports.clock, (key, one) => this.#locks.acquire(key, one, flow));
  }

  /**
   * Installs the process exit listener that releases locks. This happens before the lock is granted, because a queued
   * request may have been granted by the time the process exits.
   */
  #installExitListener(): void {
    const { releaseOnExit } = this.#settings;
    if (releaseOnExit === false || this.#removeExitListener !== null || this.#closing !== null) return;
    this.#removeExitListener =
      this.#ports.programEnd?.listen(() => this.#onProcessExit(), releaseOnExit === true) ?? null;
  }

  /**
   * Flushes the queued requests and the end-of-session message synchronously, because the process is exiting and cannot
   * wait for replies. No lock loss is reported, since a listener could change how the process exits.
   */
  #onProcessExit(): void {
    this.#dispatcher.order.flushWrites();
    this.#locks.abandon();
    void this.#keepAlive.leave(CLOSE_TIMEOUT_MS, () => undefined);
    this.#ports.turn.end();
  }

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
  async tryLock(key: Key, options?: Omit<LockOptions, 'waitMs'>): Promise<Lock<V> | null>;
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
  async tryLock(keys: readonly Key[], options?: Omit<LockOptions, 'waitMs'>): Promise<LockGroup<V> | null>;
  async tryLock(
    wanted: Key | readonly Key[],
    options: Omit<LockOptions, 'waitMs'> = {},
  ): Promise<Lock<V> | LockGroup<V> | null> {
    validateOptions(tryLockTable, options);
    try {
      return await this.lock(wanted, { ...options, waitMs: 0 });
    } catch (error) {
      if (error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY') return null;
      throw error;
    }
  }

  /**
   * Acquires the lock on a key, runs `body`, and releases the lock when `body` returns or throws. Returns the result of
   * `body`.
   *
   * Losing the lock does not interrupt `body`, so fence its writes and pass `lock.signal` to long-running work. The
   * lock is reentrant: code that `body` calls can acquire it again, in the same or a weaker mode, without waiting.
   * @throws KeyvalError KV_LOCK_LOST if the lock was lost before `body` finished; the errors of {@link Client.lock}. An
   *   error thrown by `body` is rethrown.
   * @example
   * ```ts
   * await kv.withLock('balance', async (lock) => {
   *   const balance = Number(lock.value ?? 0);
   *   await lock.put(String(balance + 10)); // a fenced write: it fails if the lock was lost
   * });
   * ```
   */
  async withLock<T>(key: Key, body: Body<Lock<V>, T>): Promise<T>;
  /**
   * Runs `body` while holding the lock on a key, which is acquired with the given options. Returns the result of
   * `body`.
   * @example
   * ```ts
   * await kv.withLock('{order-7}', { waitMs: 5000 }, (lock) => kv.put('{order-7}.state', 'paid', { fence: lock }));
   * ```
   */
  async withLock<T>(key: Key, options: LockOptions, body: Body<Lock<V>, T>): Promise<T>;
  /**
   * Runs `body` while holding the locks on several keys, which are acquired all or none. Returns the result of `body`.
   * @example
   * ```ts
   * await kv.withLock(['job:1', 'job:2'], async ({ locks }) => {
   *   for (const lock of locks) await lock.put('done'); // a fenced write
   * });
   * ```
   */
  async withLock<T>(keys: readonly Key[], body: Body<LockGroup<V>, T>): Promise<T>;
  /**
   * Runs `body` while holding the locks on several keys, which are acquired with the given options. Returns the result
   * of `body`.
   */
  async withLock<T>(keys: readonly Key[], options: LockOptions, body: Body<LockGroup<V>, T>): Promise<T>;
  async withLock<T>(
    wanted: Key | readonly Key[],
    second: LockOptions | Body<never, T> | undefined,
    third?: Body<never, T>,
  ): Promise<T> {
    const hasOptions = typeof second !== 'function' || third !== undefined;
    const options = hasOptions && second !== undefined ? second : NO_OPTIONS;
    const body = hasOptions ? third : second;
    if (typeof body !== 'function') throw missingBodyError(second, third);
    if (options !== NO_OPTIONS) validateOptions(withLockTable, options as LockOptions);
    const turn = this.#flows.claim() ?? this.#flows.begin();
    try {
      await using lock = await this.#take(wanted, options as LockOptions, turn.flow);
      using section = this.#flows.contextUnder(lock, turn);
      const result = await section.run(() => body(lock as never));
      lock.throwIfLost(); // It is not an error if the body released the lock itself.
      return result;
    } finally {
      turn.end();
    }
  }

  /**
   * Runs `body` as a new flow and returns its result. A flow is a sequential async task that owns the locks it
   * acquires, as a thread owns a mutex. The new flow does not inherit the locks of its caller.
   *
   * If flows wait for each other's locks in a cycle, the most recent wait fails with KV_DEADLOCK. `withLock` starts a
   * flow automatically unless it is called inside one.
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
    if (typeof body !== 'function')
      throw new KeyvalError('KV_USAGE', `flow requires a function, got ${describeValue(body)}`);
    return this.#flows.run(body);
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
    this.#vine ??= clientVine(this.core, () => {
      const settings = { ...this.#settings, codec: stringCodec };
      return new Client(settings, this.#ports, this.#flows).on('warning', (error) => this.#warn(error));
    });
    if (this.#closing !== null) void this.#vine.end();
    return this.#vine;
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
    return pingNodes(this.#dispatcher, this.#bounds(options, tables.ping), endpoint);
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
    return clusterStatus(this.#dispatcher, this.#settings.cluster, this.#bounds(options, tables.status));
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
    return new ClusterAdmin(this.#dispatcher, () => this.#bounds(options, tables.admin));
  }

  /**
   * Returns up to 100 connections per node: those that use the most memory. For a node that does not reply, the result
   * contains the error and an empty list.
   * @throws KeyvalError KV_ABORTED if the signal aborts; KV_FORBIDDEN if the user lacks the permission.
   * @example
   * ```ts
   * for (const { endpoint, connections } of await kv.connections()) console.log(endpoint, connections[0]);
   * ```
   */
  async connections(options?: RequestOptions): Promise<NodeConnections[]> {
    return nodeConnections(this.#dispatcher, this.#bounds(options, tables.connections));
  }

  /**
   * Closes the client. It sends the queued requests, ends the session, which releases its locks, and closes the
   * connections. Locks that are still held are reported as lost, and pending lock waits and later requests fail with
   * KV_CLOSED. During an outage, it takes at most `timeoutMs`. Calling it again returns the same promise.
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
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    for (const listener of this.#closeListeners) listener();
    this.#watchRoutes?.close();
    this.#locks.endWaits();
    if (this.#vine !== null) await endClientVine(this.#vine, this.core);
    const unblocked = this.#isMainSession ? this.#dispatcher.order.allUnblocked() : null;
    if (unblocked !== null) await this.#closingTime.waitFor(unblocked.then(() => false));
    for (const session of this.#sessions) session.#closingTime = this.#closingTime;
    await this.#sessions.close();
    // The deadline of a request is checked only periodically, so part of the timeout stays in reserve.
    const leftMs = (): number => Math.min(CLOSE_TIMEOUT_MS, this.#closingTime.leftMs(4 / 5));
    // Mark the locks as lost first, because other clients can acquire them as soon as the session ends.
    this.#locks.close();
    const leaving = this.#keepAlive.leave(leftMs(), (partitions) => this.#locks.onSessionClosed(partitions));
    await Promise.all([leaving, this.#renewal?.close()]);
    this.#removeExitListener?.();
    await this.#dispatcher.close(leftMs());
    if (this.#isMainSession) this.#cache.clear();
  }

  /** Closes the client at the end of an `await using` block. See {@link Client.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** The shared default for lock calls without options. Such calls reuse precomputed settings. */
const NO_OPTIONS: LockOptions = {};

type Body<L, T> = (lock: L) => Promise<T> | T;

function isKey(wanted: Key | readonly Key[]): wanted is Key {
  return !Array.isArray(wanted);
}
