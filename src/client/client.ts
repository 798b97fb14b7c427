/** The client: what a program calls. Requests go straight to the primary of their key. */

import { type OptionTable, shown } from '../base/option-table.ts';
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
  tryLockTable,
  withLockTable,
} from './input/lock-options.ts';
import * as tables from './input/option-tables.ts';
import { type ClientSettings, withLease } from './input/options.ts';
import { mustFit, type RequestOptions } from './input/request-options.ts';
import { type Flow, Flows, type Turn } from './locks/flows.ts';
import type { HeldLock } from './locks/held-lock.ts';
import { LeaseSessions } from './locks/lease-sessions.ts';
import type { Lock } from './locks/lock.ts';
import { type LockGroup, lockAll } from './locks/lock-group.ts';
import { Locks } from './locks/locks.ts';
import { heldUnder, mustStand } from './locks/standing-locks.ts';
import { KeepAlive } from './renewal/keep-alive.ts';
import { Renewal } from './renewal/renewal.ts';
import { listen, mustNotHaveFired } from './requests/aborts.ts';
import type { Bounds } from './requests/body-request.ts';
import { Dispatcher } from './requests/dispatcher.ts';
import { KeyRequests } from './requests/key-requests.ts';
import type { Operation } from './requests/operation.ts';
import { type ScannedEntry, type ScanOptions, scan } from './requests/scan.ts';
import { clientVine } from './vine/client-vine.ts';

/** How long `close` waits for the nodes to hear that the session ends. */
const GOODBYE_MS = 1000;

export class Client<V = string> extends KeyRequests<V> implements AsyncDisposable {
  #usualLock: LockSettings;
  #settings: ClientSettings<V>;
  readonly #codec: Codec<V>;
  readonly #ports: ClientPorts;
  readonly #dispatcher: Dispatcher;
  /** Shared with the sessions for other leases, whose writes are this client's own, too. */
  readonly #cache: CachedReads;
  #ownsCache = true;
  readonly #bulk: BulkLoader;
  readonly #locks: Locks<V>;
  readonly #keepAlive: KeepAlive;
  readonly #flows: Flows;
  /** For locks with other leases. */
  readonly #sessions: LeaseSessions<Client<V>>;
  readonly #renewal: Renewal | null;
  /** Ends listening to the end of the program. */
  #deaf: (() => void) | null = null;
  #vine: SharedVine<true> | null = null;
  #closing: Promise<void> | null = null;

  /** @internal `connect` makes clients. */
  constructor(
    settings: ClientSettings<V>,
    ports: ClientPorts,
    flows: Flows = new Flows(ports.random),
    cache: CachedReads = new CachedReads(settings, ports),
  ) {
    super(settings, ports.clock);
    this.#settings = settings;
    this.#usualLock = lockSettings(NO_OPTIONS, settings);
    this.#codec = settings.codec;
    this.#ports = ports;
    this.#cache = cache;
    this.#dispatcher = new Dispatcher(
      settings.endpoints,
      ports,
      { ...settings, owner: flows.owner },
      settings.leaseMs,
      settings.codec as Codec<unknown>,
      {
        linkChanged: (link, state, error) => this.#linkChanged(link, state, error),
        attached: (partition) => this.#keepAlive.attached(partition),
        leaseLowered: () => this.#onLeaseLowered(),
        attachmentLost: (partition, reason) => this.#locks.lost(partition, 'session', reason),
        primariesFound: (partitions) => {
          this.#keepAlive.renewSoon(partitions);
          this.#locks.found(partitions);
        },
        lockWanted: (...wanted) => this.#locks.wanted(...wanted),
        lockBroken: (partition) => this.#locks.doubt([partition]),
      },
      cache,
    );
    this.#dispatcher.session.isLeaseFlexible = settings.isLeaseFlexible;
    this.#bulk = new BulkLoader(this.#dispatcher);
    this.#flows = flows;
    this.#renewal = this.#renewalBy(ports.renewal);
    this.#locks = new Locks<V>(this.#dispatcher, this, settings.codec, flows, this.#renewal);
    this.#sessions = new LeaseSessions<Client<V>>(this, ports.timers, (leaseMs) => this.#openSession(leaseMs));
    this.#keepAlive = new KeepAlive(this.#dispatcher);
    // Who listens waits for something: the process stays alive for that, as it does for requests and locks.
    watchListeners(this, 'status', (isHeard) => this.#keepAlive.keepProcess(isHeard));
    publishCalls(this, settings.cluster);
    if (settings.traceCalls) traceCalls(this);
  }

  /** The lease may have been rounded up beyond the cluster's limit, so it is flexible. Each lock checks its own minimum. */
  #openSession(leaseMs: number): Client<V> {
    const settings = { ...withLease(this.#settings, leaseMs), isLeaseFlexible: true };
    const session = new Client(settings, this.#ports, this.#flows, this.#cache);
    session.#ownsCache = false;
    return session.on('warning', (error) => this.#warn(error));
  }

  #onLeaseLowered(): void {
    if (this.sessionLeaseMs === this.#settings.leaseMs) return;
    this.#settings = withLease(this.#settings, this.sessionLeaseMs);
    this.#usualLock = lockSettings(NO_OPTIONS, this.#settings);
    this.#keepAlive.reschedule();
    this.#renewal?.onLeaseLowered(this.#settings.hangBudgetMs);
  }

  /** @internal */
  get sessionLeaseMs(): number {
    return this.#dispatcher.session.leaseMs;
  }

  /** @internal True while the session holds a lock or has a request in flight. */
  get isInUse(): boolean {
    return this.#locks.size > 0 || this.#dispatcher.hasRequests;
  }

  #renewalBy(host: ClientPorts['renewal']): Renewal | null {
    const { renewal, endpoints, hangBudgetMs } = this.#settings;
    if (renewal === 'main' || host === undefined) return null;
    return new Renewal({
      host,
      dispatcher: this.#dispatcher,
      login: { ...this.#settings, owner: this.#flows.owner },
      endpoints,
      hangBudgetMs,
      onHang: () => this.#locks.endHung(),
      onFailure: (error) => this.#warn(error),
      onDoubt: () => this.#locks.doubtAll(),
    });
  }

  #warn(error: KeyvalError): void {
    if (!this.emit('warning', error))
      process.emitWarning(printable(error.message), { type: 'KeyvalWarning', code: error.code });
  }

  #linkChanged(link: NodeLink, state: StatusEvent['state'], error: KeyvalError | null): void {
    const { endpoint, relayedBy } = link;
    const relay = state === 'connected' && relayedBy !== null ? { relayedBy } : {};
    this.emit('status', { endpoint, state, ...(error === null ? {} : { error }), ...relay });
  }

  /** @internal What `connect` waits on, and what tests look at. */
  get dispatcher(): Dispatcher {
    return this.#dispatcher;
  }

  /** @internal By address: the incarnation of each member when it let this client in last. A restarted node has another. */
  get incarnations(): ReadonlyMap<string, string> {
    const known = this.#dispatcher.router.links.filter(({ incarnation }) => incarnation !== null);
    return new Map(known.map(({ endpoint, incarnation }) => [endpoint, incarnation as string]));
  }

  /** @throws KeyvalError KV_USAGE, KV_ABORTED */
  #bounds(options: RequestOptions | undefined, table: OptionTable<RequestOptions>): Bounds {
    mustFit(table, options);
    const deadlineMs = this.deadline(options);
    mustNotHaveFired(options?.signal);
    return { deadlineMs, signal: options?.signal };
  }

  /** @internal */
  protected override submit(operation: Operation, signal: AbortSignal | undefined): void {
    if (operation.fence !== null) this.#mustStand(operation.fence);
    if (operation.isCached && this.#closing === null && !signal?.aborted && this.#cache.begin(operation)) return;
    if (signal !== undefined && !listen(this.#dispatcher, operation, signal)) return;
    this.#dispatcher.submit(operation);
  }

  /** @internal */
  protected override pausedMs(): number {
    const { pauses } = this.#dispatcher.session;
    pauses.observe(this.#ports.clock);
    return pauses.pausedMs;
  }

  /** @throws KeyvalError KV_FENCED */
  #mustStand(fence: Fence): void {
    const held = heldUnder(fence, this.#sessions);
    this.#locks.endHung(); // locks lost to the hang are released ahead of it
    if (held !== null) mustStand(held, this.#locks);
  }

  /** @internal */
  heldUnder(fence: Fence): HeldLock | null {
    return this.#locks.heldUnder(fence);
  }

  /**
   * Stores the rows of a chunk of NDJSON, whole lines of at most 1 MiB in all: `{"key":"k","value":"v","ttlMs":1000}`, `key64`
   * and `value64` in base64 for bytes that are no text. Rows are stored whatever the keys held, each by itself; a line
   * that cannot be is a failure of that line. Loading a chunk again stores the same once more.
   * @throws KeyvalError KV_TOO_LARGE; KV_AMBIGUOUS when no answer came: any of the rows may be stored
   */
  async load(chunk: Uint8Array | string, options?: RequestOptions): Promise<LoadResult> {
    mustFit(tables.load, options);
    const { signal } = options ?? {};
    return this.#bulk.load(
      chunk,
      this.deadline(options),
      (operation) => signal === undefined || listen(this.#dispatcher, operation, signal),
    );
  }

  /**
   * All keys with a prefix, in no order, page by page; a page is one partition's committed state. A key that is there all the
   * time comes exactly once, whatever becomes of its primary.
   * @throws KeyvalError KV_MOVED when a partition got another primary after some three million of its keys were read: scan again
   */
  scan(options: ScanOptions = {}): AsyncIterable<ScannedEntry<V>> {
    return scan(this, this.#dispatcher, this.#codec, options, this.readFlags(options), (o) => this.deadline(o));
  }

  /** Number of partitions of the cluster. */
  get partitions(): number {
    return this.#dispatcher.router.partitions;
  }

  /**
   * One committed state of a partition as pages of NDJSON, while writes go on.
   * @throws KeyvalError KV_NOT_FOUND when the node forgot the export, KV_OUT_OF_MEMORY when it could not keep the state
   */
  exportPartition(partition: number, options: ExportOptions = {}): AsyncIterable<ExportedPage> {
    return exportPartition(this.#dispatcher, partition, options, (o) => this.deadline(o));
  }

  /** The same of every partition, one after the other, each at a state of its own. */
  export(options: ExportOptions = {}): AsyncIterable<ExportedPage> {
    return exportAll(this.#dispatcher, options, (o) => this.deadline(o));
  }

  /** SHA-256 of a value, made by its node; null when the key is absent. */
  async digest(key: Key, options?: RequestOptions): Promise<ValueDigest | null> {
    return digestOfValue(this.#dispatcher, key, this.#bounds(options, tables.digest));
  }

  /**
   * Returns the partition of a key, its primary and its replicas. The key does not have to exist, and any user may call this.
   * It does not wait for a failover to finish: until then, `primary` is the previous primary or null.
   * @throws KeyvalError KV_BAD_KEY; KV_NO_QUORUM before the cluster is bootstrapped
   * @example
   * const { partition, primary, replicas } = await kv.locate('greeting');
   */
  async locate(key: Key, options?: RequestOptions): Promise<KeyLocation> {
    return locateKey(this.#dispatcher, key, this.#bounds(options, tables.locate));
  }

  /** Compares the replicas of every partition, each at one operation, while writes go on. */
  check(options?: RequestOptions): AsyncIterable<PartitionCheck> {
    return checkReplicas(this.#dispatcher, () => this.#bounds(options, tables.check));
  }

  /**
   * Takes the lock of a key, waiting in line; of several keys one by one, in an order that is the same for everybody, all or
   * none: then `waitMs` is for all of them together.
   * @throws KeyvalError KV_LOCK_BUSY after `waitMs`, KV_ABORTED, …
   */
  lock(key: Key, options?: LockOptions): Promise<Lock<V>>;
  lock(keys: readonly Key[], options?: LockOptions): Promise<LockGroup<V>>;
  lock(wanted: Key | readonly Key[], options?: LockOptions): Promise<Lock<V> | LockGroup<V>>;
  lock(wanted: Key | readonly Key[], options: LockOptions = NO_OPTIONS): Promise<Lock<V> | LockGroup<V>> {
    try {
      mustFit(lockTable, options);
      const turn = this.#flows.ask();
      return turn === null ? this.#take(wanted, options, null) : this.#takeIn(turn, wanted, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #takeIn(turn: Turn, wanted: Key | readonly Key[], options: LockOptions): Promise<Lock<V> | LockGroup<V>> {
    try {
      return await this.#take(wanted, options, turn.flow);
    } finally {
      turn.end();
    }
  }

  #take(wanted: Key | readonly Key[], options: LockOptions, flow: Flow | null): Promise<Lock<V> | LockGroup<V>> {
    const settings = options === NO_OPTIONS ? this.#usualLock : lockSettings(options, this.#settings);
    const { leaseMs } = settings;
    if (leaseMs === this.#settings.leaseMs) return this.#acquire(wanted, settings, flow);
    return this.#sessions.use(leaseMs, (session) => session.#acquire(wanted, settings, flow));
  }

  /** Takes the locks in this client's own session. */
  #acquire(wanted: Key | readonly Key[], settings: LockSettings, flow: Flow | null): Promise<Lock<V> | LockGroup<V>> {
    this.#listenToEnd();
    if (isKey(wanted)) {
      mustNotHaveFired(settings.signal);
      return this.#locks.acquire(wanted, settings, flow);
    }
    const { clock } = this.#ports;
    const untilMs = clock.monotonicMs() + settings.waitMs;
    return lockAll(wanted, settings.signal, (key, signal) => {
      mustNotHaveFired(signal);
      const waitMs = Math.max(0, untilMs - clock.monotonicMs());
      return this.#locks.acquire(key, { ...settings, waitMs, signal }, flow);
    });
  }

  /** Who waits in line may hold the lock by the time the program ends. */
  #listenToEnd(): void {
    const { releaseOnExit } = this.#settings;
    if (releaseOnExit === false || this.#deaf !== null || this.#closing !== null) return;
    this.#deaf = this.#ports.programEnd?.listen(() => this.#leaveAtOnce(), releaseOnExit === true) ?? null;
  }

  /**
   * The program ends before anything is answered: what is queued, and the good-bye, leave now. Nobody is told of a loss, for that
   * could change how it ends.
   */
  #leaveAtOnce(): void {
    this.#locks.abandon();
    void this.#keepAlive.leave(GOODBYE_MS, () => undefined);
    this.#ports.turn.end();
  }

  /** Takes the lock, or all of them, if free; null when somebody else holds it, or one of them. */
  async tryLock(key: Key, options?: Omit<LockOptions, 'waitMs'>): Promise<Lock<V> | null>;
  async tryLock(keys: readonly Key[], options?: Omit<LockOptions, 'waitMs'>): Promise<LockGroup<V> | null>;
  async tryLock(
    wanted: Key | readonly Key[],
    options: Omit<LockOptions, 'waitMs'> = {},
  ): Promise<Lock<V> | LockGroup<V> | null> {
    mustFit(tryLockTable, options);
    try {
      return await this.lock(wanted, { ...options, waitMs: 0 });
    } catch (error) {
      if (error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY') return null;
      throw error;
    }
  }

  /**
   * Runs `body` while holding the lock of a key, or of several, and releases it afterwards. Hand `lock.signal` on to what the
   * body does.
   * @throws KeyvalError KV_LOCK_LOST when the lock was lost before the body ended; whatever the body throws
   */
  async withLock<T>(key: Key, body: Body<Lock<V>, T>): Promise<T>;
  async withLock<T>(key: Key, options: LockOptions, body: Body<Lock<V>, T>): Promise<T>;
  async withLock<T>(keys: readonly Key[], body: Body<LockGroup<V>, T>): Promise<T>;
  async withLock<T>(keys: readonly Key[], options: LockOptions, body: Body<LockGroup<V>, T>): Promise<T>;
  async withLock<T>(
    wanted: Key | readonly Key[],
    second: LockOptions | Body<never, T> | undefined,
    third?: Body<never, T>,
  ): Promise<T> {
    const [options = {}, body] = typeof second === 'function' && third === undefined ? [{}, second] : [second, third];
    if (typeof body !== 'function') throw noBody(second, third);
    mustFit(withLockTable, options as LockOptions);
    const turn = this.#flows.ask() ?? this.#flows.begin();
    try {
      await using lock = await this.#take(wanted, options as LockOptions, turn.flow);
      using section = this.#flows.under(lock, turn);
      const result = await section.run(() => body(lock as never));
      lock.throwIfLost(); // that the body has released it is its own affair
      return result;
    } finally {
      turn.end();
    }
  }

  /**
   * Runs `body` as a flow of its own: what it does, one step after the other, owns the locks it takes, and none of those around
   * it. Where flows wait for each other in a circle, one of them gets KV_DEADLOCK. `withLock` begins a flow unless it is called
   * in one.
   */
  flow<T>(body: () => T): T {
    if (typeof body !== 'function')
      throw new KeyvalError('KV_USAGE', `flow needs a function to run, not ${shown(body)}`);
    return this.#flows.run(body);
  }

  /** The map that the nodes gossip, and elections. It costs nothing until it is used, and ends with the client. */
  get vine(): SharedVine<true> {
    this.#vine ??= clientVine(this.#dispatcher, this.#settings, () => {
      const settings = { ...this.#settings, codec: stringCodec };
      return new Client(settings, this.#ports, this.#flows).on('warning', (error) => this.#warn(error));
    });
    if (this.#closing !== null) void this.#vine.end();
    return this.#vine;
  }

  /** Round trips to every node that the client knows. */
  async ping(endpoint?: string, options?: RequestOptions): Promise<PingResult[]> {
    return pingNodes(this.#dispatcher, this.#bounds(options, tables.ping), endpoint);
  }

  /** Asks every node how it is. A node that does not answer is reported as down, not as an error. */
  async status(options?: RequestOptions): Promise<ClusterStatus> {
    return clusterStatus(this.#dispatcher, this.#settings.cluster, this.#bounds(options, tables.status));
  }

  /** What operators ask about the cluster, and of it. */
  admin(options?: RequestOptions): ClusterAdmin {
    mustFit(tables.admin, options);
    return new ClusterAdmin(this.#dispatcher, () => this.#bounds(options, tables.admin));
  }

  /** Of every node the connections that hold most of its memory, at most 100. */
  async connections(options?: RequestOptions): Promise<NodeConnections[]> {
    return nodeConnections(this.#dispatcher, this.#bounds(options, tables.connections));
  }

  /** Ends the session, which releases its locks, sends what is queued, and closes the connections. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#locks.endWaits();
    if (this.#vine !== null) await this.#vine.end();
    await this.#sessions.close();
    this.#locks.close(); // others have them as soon as the good-bye arrives
    const leaving = this.#keepAlive.leave(GOODBYE_MS, (partitions) => this.#locks.hasLeft(partitions));
    await Promise.all([leaving, this.#renewal?.close()]);
    this.#deaf?.();
    await this.#dispatcher.close(GOODBYE_MS);
    if (this.#ownsCache) this.#cache.clear();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Most locks are asked for without any. */
const NO_OPTIONS: LockOptions = {};

type Body<L, T> = (lock: L) => Promise<T> | T;

function noBody(second: unknown, third: unknown): KeyvalError {
  if (typeof second === 'function')
    return new KeyvalError('KV_USAGE', 'withLock takes the options before the function to run');
  const given = third ?? (second instanceof Promise ? second : undefined);
  const instead = given === undefined ? '' : `, not ${shown(given)}`;
  return new KeyvalError('KV_USAGE', `withLock needs a function to run, behind the options${instead}`);
}

function isKey(wanted: Key | readonly Key[]): wanted is Key {
  return !Array.isArray(wanted);
}
