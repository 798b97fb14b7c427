/**
 * The session behind a `Client`: its connections, its locks and their renewal. The client and its views send their
 * requests through it, and recipes are built on it.
 */

import type { EventEmitter } from 'node:events';
import { largestOf } from '../base/arrays.ts';
import { bytes as keyKind } from '../base/option-table.ts';
import { printable } from '../base/printable.ts';
import { captureStack, KeyvalError } from '../errors.ts';
import type { SharedVine } from '../gossip/vine/shared-vine.ts';
import { withTimeout } from '../waiting.ts';
import { CachedReads } from './cache/cached-reads.ts';
import type { ClientPorts, NodeLink } from './connection/node-link.ts';
import { Drain } from './drain.ts';
import { type StatusEvent, watchListeners } from './events.ts';
import { type Codec, stringCodec } from './input/codecs.ts';
import { type Fence, fenceProblem, fullFenceOf, locksOf } from './input/fence.ts';
import type { Key } from './input/key-buffer.ts';
import { type LockOptions, type LockSettings, lockSettings } from './input/lock-options.ts';
import { type ClientSettings, DEFAULT_TIMEOUT_MS, withLease } from './input/options.ts';
import { Flows } from './locks/flows.ts';
import type { HeldLock } from './locks/held-lock.ts';
import { LeaseSessions } from './locks/lease-sessions.ts';
import { emitSafely } from './locks/listeners.ts';
import type { Lock } from './locks/lock.ts';
import type { LockCall } from './locks/lock-call.ts';
import { type LockGroup, lockAll } from './locks/lock-group.ts';
import { closedError, type Keys, Locks } from './locks/locks.ts';
import { IDLE_MS_MAX } from './order/blocked-requests.ts';
import { CallOrder, type Reservation } from './order/call-order.ts';
import { KeepAlive } from './renewal/keep-alive.ts';
import { Renewal } from './renewal/renewal.ts';
import { listen, throwIfAborted } from './requests/aborts.ts';
import { ClosingTime } from './requests/closing-time.ts';
import { Dispatcher } from './requests/dispatcher.ts';
import { withRequestKey } from './requests/endings.ts';
import type { Operation } from './requests/operation.ts';
import { LEAVE_TIMEOUT_MS, leaveMsOf, Shutdown } from './shutdown.ts';
import { clientVine, endClientVine } from './vine/client-vine.ts';
import type { ElectionClient } from './vine/cluster-election.ts';
import { WatchRoutes } from './watch/routes.ts';

/** @internal The shared default for lock calls without options. Such calls reuse precomputed settings. */
export const NO_OPTIONS: LockOptions = {};

/** @internal What a session can share with the client that opened it. */
export interface SharedParts {
  readonly flows?: Flows;
  readonly cache?: CachedReads;
  readonly order?: CallOrder;
  readonly drain?: Drain;
}

/** The part of the public client that its session uses. */
type Facade<V> = EventEmitter & Keys<V> & ElectionClient<V>;
type Acquired<V> = Lock<V> | LockGroup<V>;
type CreateSession = <T>(settings: ClientSettings<T>, shared: SharedParts) => ClientCore<T>;

/** @internal */
export class ClientCore<V> {
  #defaultLockSettings: LockSettings;
  /** The current settings. They change if the cluster lowers the lease. */
  settings: ClientSettings<V>;
  readonly #client: Facade<V>;
  readonly #createSession: CreateSession;
  readonly #ports: ClientPorts;
  readonly dispatcher: Dispatcher;
  /**
   * The read cache. The extra sessions for other lease lengths share it, so that their writes also invalidate its
   * entries.
   */
  readonly cache: CachedReads;
  /** False for an extra session, which shares the cache, the call order and the drain of its client. */
  readonly #isMainSession: boolean;
  /** True for the in-process client of a gateway, whose errors become replies and need no stack. */
  readonly #belongsToNode: boolean;
  readonly #locks: Locks<V>;
  readonly #keepAlive: KeepAlive;
  readonly flows: Flows;
  /** The extra sessions for locks that request a different lease length than the client's. */
  readonly #sessions: LeaseSessions<ClientCore<V>>;
  readonly #renewal: Renewal | null;
  /** Removes the process exit listener. Null until the first lock request installs that listener. */
  #removeExitListener: (() => void) | null = null;
  #vine: SharedVine<true> | null = null;
  /** The routes of the client's watches. Null until the first watch is created. */
  #watchRoutes: WatchRoutes | null = null;
  /** The time that a shutdown may wait for the cluster. */
  readonly closingTime: ClosingTime;
  readonly drain: Drain;
  readonly shutdown: Shutdown;
  readonly onClose: Shutdown['onClose'];
  readonly onDrain: Shutdown['onDrain'];

  constructor(
    client: Facade<V>,
    settings: ClientSettings<V>,
    ports: ClientPorts,
    shared: SharedParts,
    createSession: CreateSession,
  ) {
    const { flows = new Flows(ports.random), cache = new CachedReads(settings, ports) } = shared;
    this.#client = client;
    this.#createSession = createSession;
    this.settings = settings;
    this.#defaultLockSettings = lockSettings(NO_OPTIONS, settings);
    this.#ports = ports;
    this.cache = cache;
    this.#isMainSession = shared.drain === undefined;
    this.#belongsToNode = this.#isMainSession && shared.flows !== undefined;
    this.drain = shared.drain ?? new Drain();
    this.dispatcher = new Dispatcher(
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
        warning: (warning) => this.warn(warning),
        attachmentLost: (partition, reason) => this.#locks.lost(partition, 'session', reason),
        primariesFound: (partitions) => {
          this.#keepAlive.renewSoon(partitions);
          this.#locks.onPrimariesFound(partitions);
          this.#watchRoutes?.update();
        },
        lockWanted: (...wanted) => this.#locks.wanted(...wanted),
        lockBroken: (partition, token) => this.#locks.onLockBroken(partition, token),
      },
      cache,
      shared.order ?? new CallOrder(ports),
    );
    this.dispatcher.session.isLeaseFlexible = settings.isLeaseFlexible;
    const { availability } = this.dispatcher;
    this.dispatcher.failsFast = settings.failFast;
    if (settings.failFast) availability.monitor();
    this.closingTime = new ClosingTime(
      ports,
      () => this.settings.timeoutMs,
      () => availability.isUnreachable(),
    );
    this.flows = flows;
    this.#renewal = this.#createRenewal(ports.renewal);
    this.#locks = new Locks<V>(this.dispatcher, client, settings.codec, flows, this.#renewal, this.drain);
    this.#sessions = new LeaseSessions<ClientCore<V>>(this, ports.timers, (leaseMs) => this.#openSession(leaseMs));
    this.#keepAlive = new KeepAlive(this.dispatcher);
    this.shutdown = this.#createShutdown();
    this.onClose = this.shutdown.onClose;
    this.onDrain = this.shutdown.onDrain;
    watchListeners(client, (hasListeners) => this.#applyListeners(hasListeners));
  }

  #createShutdown(): Shutdown {
    return new Shutdown({
      dispatcher: this.dispatcher,
      drain: this.drain,
      closingTime: this.closingTime,
      timeoutMs: () => this.settings.timeoutMs,
      sessions: () => [this, ...this.#sessions].map((one) => ({ dispatcher: one.dispatcher, locks: one.#locks })),
      closeWatches: () => this.#watchRoutes?.close(),
      endVine: () => this.#vine && endClientVine(this.#vine, this),
      endSessions: (ms) => Promise.all([this.#sessions.close(ms), this.endSession(ms)]),
    });
  }

  /**
   * Opens an extra session for locks with another lease length. The length may have been rounded up beyond the
   * cluster's limit, so the session may lower it. Each lock request checks its own minimum lease.
   */
  #openSession(leaseMs: number): ClientCore<V> {
    const settings = { ...withLease(this.settings, leaseMs), isLeaseFlexible: true };
    const shared = { cache: this.cache, order: this.dispatcher.order, drain: this.drain };
    const session = this.#openRelated(settings, shared);
    if (this.drain.isClosing) session.#locks.endWaits(this.drain.lockGate);
    return session;
  }

  /** Opens another session that shares this client's flows and reports its warnings through this client. */
  #openRelated<T>(settings: ClientSettings<T>, shared: SharedParts): ClientCore<T> {
    const session = this.#createSession(settings, { ...shared, flows: this.flows });
    session.#client.on('warning', this.warn);
    session.dispatcher.survey.startChoice(this.dispatcher.clusterId);
    return session;
  }

  #adaptDefaultTimeout(): void {
    const timeoutMs = DEFAULT_TIMEOUT_MS + this.dispatcher.availability.allowanceMs;
    if (!this.settings.isTimeoutDefault || timeoutMs === this.settings.timeoutMs) return;
    this.settings = { ...this.settings, timeoutMs };
    this.#defaultLockSettings = lockSettings(NO_OPTIONS, this.settings);
  }

  #onLeaseLowered(): void {
    if (this.sessionLeaseMs === this.settings.leaseMs) return;
    this.settings = withLease(this.settings, this.sessionLeaseMs);
    this.#defaultLockSettings = lockSettings(NO_OPTIONS, this.settings);
    this.#keepAlive.reschedule();
    this.#renewal?.onLeaseLowered(this.settings.hangBudgetMs);
  }

  /** The current lease of this session, in milliseconds. */
  get sessionLeaseMs(): number {
    return this.dispatcher.session.leaseMs;
  }

  /** True while the session holds a lock or has a request in flight. */
  get isInUse(): boolean {
    return this.#locks.size > 0 || this.dispatcher.hasRequests;
  }

  #createRenewal(host: ClientPorts['renewal']): Renewal | null {
    const { renewal, endpoints, hangBudgetMs } = this.settings;
    if (renewal === 'main' || host === undefined) return null;
    return new Renewal({
      host,
      dispatcher: this.dispatcher,
      login: { ...this.settings, owner: this.flows.owner },
      endpoints,
      hangBudgetMs,
      onHang: () => this.#locks.loseLocksIfHung(),
      onFailure: (error) => this.warn(error),
      onLockBroken: (partition, token) => this.#locks.onLockBroken(partition, token),
    });
  }

  /** Emits the client's `warning` event, or a process warning if there is no listener. */
  readonly warn = (error: KeyvalError): void => {
    if (!emitSafely(this.#client, 'warning', error))
      process.emitWarning(printable(error.message), { type: 'KeyvalWarning', code: error.code });
  };

  #onLinkChanged(link: NodeLink, state: StatusEvent['state'], error: KeyvalError | null): void {
    this.#adaptDefaultTimeout();
    const { endpoint, relayedBy } = link;
    const relay = state === 'connected' && relayedBy !== null ? { relayedBy } : {};
    emitSafely(this.#client, 'status', { endpoint, state, ...(error === null ? {} : { error }), ...relay });
  }

  /** A listener that waits for a connection keeps the process alive, just as pending requests and held locks do. */
  #applyListeners(hasListeners: (event: 'status' | 'connected' | 'disconnected') => boolean): void {
    const { availability } = this.dispatcher;
    if (hasListeners('connected') || hasListeners('disconnected')) availability.monitor();
    this.#keepAlive.keepProcess(hasListeners('status') || (hasListeners('connected') && !availability.isConnected));
  }

  #onConnectedChange(isConnected: boolean): void {
    this.#applyListeners((event) => this.#client.listenerCount(event) > 0);
    // A listener may send requests, so it must not run while the dispatcher handles the change.
    void Promise.resolve().then(
      () => !this.drain.isClosing && emitSafely(this.#client, isConnected ? 'connected' : 'disconnected'),
    );
  }

  get isConnected(): boolean {
    const { availability } = this.dispatcher;
    availability.monitor();
    return availability.isConnected && !this.drain.isClosing;
  }

  /** Serves a request from the near cache if possible, and otherwise passes it to the dispatcher. */
  submit(operation: Operation, signal: AbortSignal | undefined): void {
    if (this.drain.phase === 'ended') return operation.reject(captureStack(withRequestKey(closedError(), operation)));
    if (this.#belongsToNode) operation.caller = null;
    if (operation.fence !== null) for (const lock of locksOf(operation.fence)) this.#checkFence(lock);
    const mayUseCache = operation.isCached && !this.drain.isClosing && !signal?.aborted;
    if (mayUseCache && this.cache.begin(operation, this.dispatcher.order.hasWrite(operation.key))) return;
    if (signal !== undefined && !listen(this.dispatcher, operation, signal)) return;
    this.dispatcher.submit(operation);
  }

  /** Returns the total time for which this process was detected to be paused, in milliseconds. */
  pausedMs(): number {
    const { pauses } = this.dispatcher.session;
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

  /** Returns the lock that this session holds with the fence's key and token, or null if there is none. */
  heldUnder(fence: Fence): HeldLock | null {
    return this.#locks.heldUnder(fence);
  }

  /**
   * Reserves a position on keys for a call that reads before it writes (R29). A release of the lock in `fence` waits
   * for the call, but no longer than for a write that the store holds.
   */
  reserve(fence: Fence | undefined, written: readonly Key[], read?: readonly Key[]): Reservation {
    const { order, links, ports } = this.dispatcher;
    const reservation = order.reserve(written, read);
    if (fence === undefined) return reservation;
    const ended = Promise.withResolvers<void>();
    const roundTripsMs = links.map(({ roundTripMs }) => roundTripMs);
    const ms = IDLE_MS_MAX + 4 * largestOf(roundTripsMs, 0);
    this.delayRelease(fence, withTimeout(ended.promise, { timers: ports.timers, ms }));
    return { run: reservation.run, release: () => ended.resolve(reservation.release()) };
  }

  /** Makes a release or conversion of the lock in `fence` wait until `write` has settled. */
  delayRelease(fence: Fence | undefined, write: Promise<unknown>): void {
    // The request rejects an invalid fence.
    if (fence === undefined || fenceProblem(fence) !== null || !keyKind.accepts(fence.key)) return;
    for (const lock of locksOf(fullFenceOf(fence))) heldUnder(lock, [this, ...this.#sessions])?.addUnsentWrite(write);
  }

  /** Returns the routes that all watches of the client share. */
  watchRoutes(): WatchRoutes {
    this.#watchRoutes ??= new WatchRoutes(this.dispatcher);
    if (this.drain.isClosing) this.#watchRoutes.close();
    return this.#watchRoutes;
  }

  /**
   * Acquires a lock outside any flow, so that it is neither reentrant nor part of a deadlock search. It throws
   * synchronously if an option is out of range. The caller must have checked the names and types of the options.
   */
  readonly lock = (
    key: Key,
    options: LockOptions,
    special?: Partial<Pick<LockSettings, 'flags' | 'permits' | 'progress'>>,
  ): Promise<Lock<V>> => {
    const settings = { ...lockSettings(options, this.settings), isForRecipe: true, ...special };
    return this.#takeWith(key, settings, null) as Promise<Lock<V>>;
  };

  /** Acquires one lock or a group of locks for `call`, in the session that has the requested lease. */
  take(wanted: Key | readonly Key[], options: LockOptions, call: LockCall<V> | null): Promise<Acquired<V>> {
    const settings = options === NO_OPTIONS ? this.#defaultLockSettings : lockSettings(options, this.settings);
    return this.#takeWith(wanted, settings, call);
  }

  #takeWith(wanted: Key | readonly Key[], settings: LockSettings, call: LockCall<V> | null): Promise<Acquired<V>> {
    const { leaseMs } = settings;
    if (leaseMs === this.settings.leaseMs) return this.#acquire(wanted, settings, call);
    return this.#sessions.use(leaseMs, (session) => session.#acquire(wanted, settings, call));
  }

  /** Acquires the locks in this session. */
  #acquire(wanted: Key | readonly Key[], settings: LockSettings, call: LockCall<V> | null): Promise<Acquired<V>> {
    this.#installExitListener();
    if (isKey(wanted)) {
      throwIfAborted(settings.signal);
      return this.#locks.acquire(wanted, settings, call);
    }
    return lockAll(wanted, settings, this.#ports.clock, (key, one) => this.#locks.acquire(key, one, call));
  }

  /**
   * Installs the process exit listener that releases locks. This happens before the lock is granted, because a queued
   * request may have been granted by the time the process exits.
   */
  #installExitListener(): void {
    const { releaseOnExit } = this.settings;
    if (releaseOnExit === false || this.#removeExitListener !== null || this.drain.phase === 'ended') return;
    this.#removeExitListener =
      this.#ports.programEnd?.listen(() => this.#onProcessExit(), releaseOnExit === true) ?? null;
  }

  /**
   * Flushes the queued requests and the end-of-session message synchronously, because the process is exiting and cannot
   * wait for replies. No lock loss is reported, since a listener could change how the process exits.
   */
  #onProcessExit(): void {
    this.dispatcher.order.flushWrites();
    this.#locks.abandon();
    void this.#keepAlive.leave(LEAVE_TIMEOUT_MS, () => undefined);
    this.#ports.turn.end();
  }

  get vine(): SharedVine<true> {
    this.#vine ??= clientVine(this, () => this.#openRelated({ ...this.settings, codec: stringCodec }, {}).#client);
    if (this.drain.phase === 'ended') void this.#vine.end();
    return this.#vine;
  }

  /** Ends the session, which releases its locks, and closes the connections, all within `ms`. */
  async endSession(ms: number = leaveMsOf(this.dispatcher)): Promise<void> {
    const { clock, timers } = this.#ports;
    const untilMs = clock.monotonicMs() + ms;
    const leftMs = (): number => Math.max(0, untilMs - clock.monotonicMs());
    // Mark the locks as lost first, because other clients can acquire them as soon as the session ends.
    const { isGraceful, locks, isInterrupted } = this.drain;
    await this.#locks.close(isGraceful ? this.#locks.held.all() : locks, ms / 2, isInterrupted);
    const leaving = this.#keepAlive.leave(leftMs(), (partitions) => this.#locks.onSessionClosed(partitions));
    await Promise.all([withTimeout(leaving, { timers, ms: leftMs() }), this.#renewal?.close()]);
    this.#removeExitListener?.();
    await this.dispatcher.close(leftMs());
    if (this.#isMainSession) this.cache.clear();
  }
}

function isKey(wanted: Key | readonly Key[]): wanted is Key {
  return !Array.isArray(wanted);
}

/**
 * Returns the lock that a fence refers to: the grant of a `Lock` or `Permit`, or the lock with the fence's key and token in
 * one of `sessions`. Returns null if there is no match.
 */
function heldUnder(fence: Fence, sessions: Iterable<{ heldUnder(fence: Fence): HeldLock | null }>): HeldLock | null {
  // `instanceof` would miss a lock from another copy of the package.
  const { grant } = fence as { grant?: HeldLock };
  if (typeof grant?.owner?.leaseHolds === 'function') return grant;
  for (const session of sessions) {
    const held = session.heldUnder(fence);
    if (held !== null) return held;
  }
  return null;
}

/**
 * Checks the lease and the hang budget of the lock that guards a write, and releases the lock if either has expired
 * (L4). If the lock belongs to the session that sends the write, the release precedes the write and the node rejects
 * the write. Another session's release uses other connections and could be overtaken, so the write is rejected here.
 * @throws KeyvalError KV_FENCED if the lock belongs to another session and is no longer held.
 */
function checkFenceLock(held: HeldLock, sender: HeldLock['owner']): void {
  const { owner, name } = held;
  const isHeld = owner.leaseHolds(held) && (held.state === 'held' || held.state === 'storing');
  if (isHeld || owner === sender) return;
  const how = held.loss === null ? `the lock on ${name} was already released` : held.loss.error.message;
  throw new KeyvalError('KV_FENCED', `the write was not sent: ${how}`, { cause: held.loss?.error });
}
