/**
 * Manages the locks that one client session holds (L3, L4, L6). Each lock depends on the session's lease in its
 * partition, measured from when the last acknowledged renewal was sent. When that lease expires, the client treats the
 * lock as lost and aborts its signal, even if the node still considers it held.
 */

import type { TimerHandle } from '../../base/ports.ts';
import { captureStack, KeyvalError, usage, withCaller, withKey } from '../../errors.ts';
import { WriteFlag } from '../../protocol/write.ts';
import { delay, withTimeout } from '../../waiting.ts';
import type { Content } from '../connection/reply-decoders.ts';
import type { Drain, LockGate } from '../drain.ts';
import { type Codec, decodeStored, encodeTtl, encodeValue } from '../input/codecs.ts';
import type { Fence } from '../input/fence.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import {
  type ConvertOptions,
  type LockModeName,
  type LockSettings,
  modeName,
  validateLease,
} from '../input/lock-options.ts';
import type { DeleteOptions, PutOptions, ReadOptions } from '../input/request-options.ts';
import type { KeyAccess } from '../key-access.ts';
import type { Renewal } from '../renewal/renewal.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import type { Operation } from '../requests/operation.ts';
import { NO_SEQUENCE } from '../requests/session.ts';
import { BreakNotices } from './break-notices.ts';
import { Conversions, isUnstored, UNREAD } from './conversions.ts';
import { contexts, FLOW_ADVICE, type Flows } from './flows.ts';
import { HeldLock, HeldLocks, LockDeadlines, type LossCause } from './held-lock.ts';
import { notifyAll } from './listeners.ts';
import { isHeldAfter, Lock, type LockHost } from './lock.ts';
import type { LockCall } from './lock-call.ts';
import { abortedWaitError, failedCallError, LockRequests } from './lock-requests.ts';
import { Releases } from './releases.ts';

const CLOSED_TEXT = 'the client was closed';
const BROKEN_TEXT =
  'an operator broke it or another client stole it; its node reports that it is no longer held with this token';
/** The share of the session's lease that must be left at a grant. With less, the grant waits for a renewal (L4). */
const GRANT_LEASE_SHARE = 1 / 6;
/** How often such a grant reads the lease, which the renewal thread extends without notifying the main thread. */
const LEASE_POLL_MS = 10;

/** The client's key-value operations that locks use to access their keys. */
export interface Keys<V> extends Pick<KeyAccess<V>, 'getFresh' | 'put' | 'putEphemeral' | 'delete'> {
  /** @internal */
  readonly namespaceHost: Pick<LockHost<V>, 'bytes'>;
  /** The default request timeout, in milliseconds. */
  readonly timeoutMs: number;
  contentOf(key: Key, options: ReadOptions): Promise<Content>;
}

/** @internal */
export class Locks<V> implements LockHost<V> {
  readonly #dispatcher: Dispatcher;
  readonly #keys: Keys<V>;
  readonly #codec: Codec<V>;
  readonly flows: Flows;
  /** The link to the renewal worker thread, or null if only the main thread renews leases. */
  readonly #renewal: Renewal | null;
  readonly #requests: LockRequests;
  readonly #conversions: Conversions;
  readonly #releases: Releases;
  readonly held: HeldLocks = new HeldLocks();
  readonly #breakNotices: BreakNotices = new BreakNotices(this.held, (held) => this.#verifyHeld(held));
  readonly #expiries: LockDeadlines = new LockDeadlines();
  readonly #limits: LockDeadlines = new LockDeadlines();
  readonly #drain: Drain;
  /** Once the session has started to close, this decides which callers may still acquire locks. */
  #gate: LockGate | null = null;
  /**
   * Counts the events that suggest that an operator may have broken locks. If it changes while a lock request is in
   * flight, the granted lock is verified with the node.
   */
  #breakSuspicions = 0;
  #leaseTimer: TimerHandle | null = null;
  #wakesAtMs = 0;

  constructor(
    dispatcher: Dispatcher,
    keys: Keys<V>,
    codec: Codec<V>,
    flows: Flows,
    renewal: Renewal | null,
    drain: Drain,
  ) {
    this.#drain = drain;
    this.#dispatcher = dispatcher;
    this.#keys = keys;
    this.#codec = codec;
    this.flows = flows;
    this.#renewal = renewal;
    this.#requests = new LockRequests(dispatcher);
    this.#conversions = new Conversions(dispatcher, this.#requests, keys, this.held, (held) =>
      this.#onConversionSettled(held),
    );
    this.#releases = new Releases(dispatcher, this.#requests);
    const lockSequences = (partition: number): number[] => {
      const waits = dispatcher.requests.filter((request) => request.queued && request.partition === partition);
      const grants = this.held.at(partition).flatMap((held) => [held.sequence, held.previousSequence]);
      return [...grants, ...waits.map(({ sequence }) => sequence)];
    };
    dispatcher.session.lockSequences = lockSequences;
  }

  get(key: Key, options?: ReadOptions): Promise<V | null> {
    return this.#keys.getFresh(key, options);
  }

  /** @internal */
  get bytes(): LockHost<V>['bytes'] {
    return this.#keys.namespaceHost.bytes;
  }

  put(key: Key, value: V, options?: PutOptions): Promise<bigint> {
    return this.#keys.put(key, value, options);
  }

  putEphemeral(key: Key, value: V, options: PutOptions): Promise<bigint> {
    return this.#keys.putEphemeral(key, value, options);
  }

  delete(key: Key, options?: DeleteOptions): Promise<boolean> {
    return this.#keys.delete(key, options);
  }

  #now(): number {
    return this.#dispatcher.ports.clock.monotonicMs();
  }

  /**
   * @internal Acquires a lock, or re-enters it if `call` may. Without a call, the lock belongs to no flow.
   * @throws KeyvalError KV_LOCK_BUSY, KV_ABORTED, KV_NO_QUORUM, KV_UNREACHABLE, KV_AMBIGUOUS, KV_DEADLOCK or
   *   KV_LOCK_LOST, among others.
   */
  async acquire(key: Key, settings: LockSettings, call: LockCall<V> | null): Promise<Lock<V>> {
    let isRequested = false;
    try {
      const outer = call?.findOuter(key, settings.mode);
      if (call && outer) return await (outer.grant.owner as Locks<V>).#reenter(outer, settings, call);
      const caller = contexts.getStore()?.call;
      const rejection = this.#gate?.(caller);
      if (rejection) throw rejection;
      const flow = call?.claim?.flow ?? null;
      const suspicions = this.#breakSuspicions;
      this.#releases.onLockRequested();
      isRequested = true;
      const { grant, operation } = await this.#requests.acquire(key, settings, flow?.tag ?? 0, caller);
      if (this.#gate?.(caller)) {
        // The end of the session would release the lock too late for a running callback that needs it.
        if (caller !== undefined) void this.#requests.cancel(operation);
        throw closedError();
      }
      this.#assertAttached(operation);
      const held = new HeldLock(this, operation, flow, grant.token, settings.mode);
      held.delayMs = settings.delayMs;
      held.slots = grant.slots;
      held.caller = caller;
      held.isInternal = settings.isForRecipe === true && settings.permits === null;
      const { leaseMs } = this.#dispatcher.session;
      held.leaseMs = Math.min(settings.leaseMs, leaseMs);
      if (!this.#register(held, settings, GRANT_LEASE_SHARE * leaseMs))
        await this.#registerAfterRenewal(held, settings);
      if (suspicions !== this.#breakSuspicions) void this.#verifyHeld(held);
      if (this.#drain.isGraceful && this.#drain.hasSignalled) held.interrupt();
      const lock = new Lock(this, held, grant.content);
      if (settings.maxHoldMs !== Number.POSITIVE_INFINITY) this.limitHold(lock, settings.maxHoldMs);
      return settings.fetch && grant.content === null
        ? await this.#fetchValue(lock, settings, grant.awaitsStore)
        : lock;
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      // A failed re-entry reports the loss of the enclosing lock, whose work has started.
      if (!isRequested) throw withKey(error, key);
      throw withKey(failedCallError(call?.claim ? withFlowAdvice(error) : error, settings), key);
    }
  }

  /**
   * Returns another handle for a lock that the caller already holds.
   * @throws KeyvalError KV_USAGE if the caller requests automatic renewal but the lock was acquired with `renew:
   *   false`.
   */
  async #reenter(outer: Lock<unknown>, settings: LockSettings, call: LockCall<V>): Promise<Lock<V>> {
    const held = outer.grant;
    if (settings.renew && held.untilMs !== Number.POSITIVE_INFINITY) throw renewMismatchError(held);
    const lock = outer.reenter<V>(this, call.hasCallback);
    await call.takeTurn(outer, lock, settings.signal).catch(async (error) => {
      await lock[Symbol.asyncDispose]();
      throw error;
    });
    this.limitHold(lock, settings.maxHoldMs);
    return settings.fetch ? this.#fetchValue(lock, settings, false) : lock;
  }

  /**
   * Reads the key's value separately and returns the lock with it. A grant omits the value if it is large, about to
   * expire or not yet in the durable store, and a re-entry has no grant. If the store is unavailable, the lock is
   * returned without the value (S11).
   */
  async #fetchValue(
    lock: Lock<V>,
    { timeoutMs, signal, failFast }: LockSettings,
    awaitsStore: boolean,
  ): Promise<Lock<V>> {
    try {
      const content = await this.#keys.contentOf(lock.key, { timeoutMs, failFast, ...(signal && { signal }) });
      lock.assertHeld(); // If the lock was lost meanwhile, the next holder may have written this value.
      return lock.withContent(content);
    } catch (error) {
      // The user may have permission to lock the key but not to read it.
      if ((error as KeyvalError).code === 'KV_FORBIDDEN' && lock.held) return lock;
      if (isUnstored(error, awaitsStore) && lock.held) return lock.withContent(error);
      await lock[Symbol.asyncDispose]();
      throw error;
    }
  }

  decode(bytes: Uint8Array, key: Key): V | null {
    return decodeStored(this.#codec, bytes, key);
  }

  /**
   * Rejects a grant if the session's attachment to the partition has ended since the request, because the lock ended
   * with it (L3).
   * @throws KeyvalError KV_LOCK_LOST
   */
  #assertAttached({ partition, attachEpoch, attachOperation }: Operation | HeldLock): void {
    if (this.#dispatcher.session.at(partition).is(attachEpoch, attachOperation)) return;
    throw new KeyvalError('KV_LOCK_LOST', 'the session had ended when the lock was granted');
  }

  /** Starts tracking a granted lock. Returns false instead if at most `leftMs` of the session's lease are left. */
  #register(held: HeldLock, { renew }: LockSettings, leftMs: number): boolean {
    this.loseLocksIfHung(); // An earlier main-thread hang affects only the locks held before this one.
    const nowMs = this.#renewal?.hold() ?? this.#now();
    const { leaseUntilMs, trustedUntilMs } = this.#dispatcher.session.at(held.partition);
    if (leaseUntilMs <= nowMs) return false;
    // `trustedUntilMs` counts from the arrival of the last renewal. With a long round trip, even a new lease is nearly
    // over, so waiting for another renewal would not help.
    if (Math.max(leaseUntilMs, trustedUntilMs) <= nowMs + leftMs) return false;
    this.held.add(held);
    if (!renew) {
      // The lock's lifetime starts at the grant, not when the request was queued.
      held.untilMs = nowMs + held.leaseMs;
      this.#expiries.set(held, held.untilMs);
    }
    this.#wakeBy(Math.min(held.untilMs, leaseUntilMs));
    if (this.held.size === 1) this.#leaseTimer?.keepProcess?.(true); // Held locks keep the process alive.
    return true;
  }

  /**
   * Renews the session, and then starts tracking a lock whose lease had nearly or entirely expired at its grant. A
   * session outlives an outage of its partition, and the first grant afterwards can overtake the first renewal.
   * @throws KeyvalError KV_LOCK_LOST if the lock or its session has ended, or the lease stays expired;
   *   KV_UNREACHABLE if the call fails fast; KV_ABORTED; KV_CLOSED.
   */
  async #registerAfterRenewal(held: HeldLock, settings: LockSettings): Promise<void> {
    const { session, ports, availability } = this.#dispatcher;
    const { signal, timeoutMs, failFast = this.#dispatcher.failsFast } = settings;
    const untilMs = this.#now() + Math.min(session.leaseMs, timeoutMs);
    session.verify(held.partition);
    let suspicions = this.#breakSuspicions;
    let query: Promise<boolean> | null = null;
    try {
      for (let isLastCheck = false; !isLastCheck;) {
        await delay(ports.timers, LEASE_POLL_MS, signal);
        if (suspicions !== this.#breakSuspicions) query = this.#requests.isHeld(held);
        suspicions = this.#breakSuspicions;
        if (query !== null) {
          const isHeld = await withTimeout(query, { timers: ports.timers, ms: LEASE_POLL_MS, signal });
          if (isHeld === false)
            throw new KeyvalError('KV_LOCK_LOST', `the lock on ${held.name} was granted, but ${BROKEN_TEXT}`);
          if (isHeld === true) query = null;
        }
        if (this.#gate?.(contexts.getStore()?.call)) throw closedError();
        this.#assertAttached(held);
        if (signal?.aborted) throw abortedWaitError(signal);
        isLastCheck = this.#now() >= untilMs;
        const leftMs = isLastCheck ? 0 : GRANT_LEASE_SHARE * session.leaseMs;
        if ((query === null || isLastCheck) && this.#register(held, settings, leftMs)) return;
        if (failFast && availability.isBlocked({ partition: held.partition, link: null, isStale: false }))
          throw unrenewedGrantError(held);
      }
      throw lateGrantError(held, session.leaseMs);
    } catch (error) {
      const isAttached = session.at(held.partition).is(held.attachEpoch, held.attachOperation);
      if (isAttached && !this.#dispatcher.closed) void this.#releases.releaseSilently(held);
      throw error;
    }
  }

  /** Returns the lock that matches the fence's key and token, or null if this session does not hold it. */
  heldUnder({ key, token }: Fence): HeldLock | null {
    const name = keyText(key);
    return this.held.withToken(token).find((held) => held.keyText === name) ?? null;
  }

  /** The lock requests that have not been granted yet. */
  get waits(): Operation[] {
    return this.#requests.waits;
  }

  /** The number of locks held. */
  get size(): number {
    return this.held.size;
  }

  leaseUntilMs(partition: number): number {
    return this.#dispatcher.session.at(partition).leaseUntilMs;
  }

  #leaseUntilMs({ partition, untilMs }: HeldLock): number {
    return Math.min(untilMs, this.leaseUntilMs(partition));
  }

  /**
   * Returns true while the lock's lease is valid, and otherwise marks the lock as lost. It reads the clock directly, so
   * it detects an expiry even if timers are late.
   */
  leaseHolds(held: HeldLock): boolean {
    if (this.loseLocksIfHung()) return false;
    const now = this.#now();
    if (now >= this.leaseUntilMs(held.partition)) this.#onLeaseExpired(held.partition);
    else if (now >= held.untilMs) this.#expireLock(held);
    else return now < held.limitAtMs || this.#enforceLimits(held, now);
    return false;
  }

  /** Schedules the lease timer for the earliest expiry of any held lock. */
  #watchLeases(): void {
    if (this.held.size === 0) return;
    let earliest = Math.min(this.#expiries.nextMs, this.#limits.nextMs);
    for (const partition of this.held.partitions()) earliest = Math.min(earliest, this.leaseUntilMs(partition));
    this.#wakeBy(earliest);
  }

  /** Ensures that the lease timer fires no later than `untilMs`. */
  #wakeBy(untilMs: number): void {
    if (this.#leaseTimer !== null && this.#wakesAtMs <= untilMs) return;
    this.#leaseTimer?.cancel();
    this.#wakesAtMs = untilMs;
    this.#leaseTimer = this.#dispatcher.ports.timers.after(Math.max(1, untilMs - this.#now()), () => {
      this.#leaseTimer = null;
      this.checkLeases();
      this.#watchLeases();
    });
  }

  /** Marks every lock whose lease has expired as lost. The cost does not depend on the number of locks that remain. */
  checkLeases(): void {
    if (this.loseLocksIfHung()) return;
    const nowMs = this.#now();
    for (const partition of this.held.partitions())
      if (nowMs >= this.leaseUntilMs(partition)) this.#onLeaseExpired(partition);
    for (const held of this.#expiries.takeDue(nowMs))
      if (nowMs >= held.untilMs) this.#expireLock(held);
      else this.#expiries.set(held, held.untilMs); // It was extended.
    for (const held of this.#limits.takeDue(nowMs)) this.#enforceLimits(held, nowMs);
  }

  /** @internal */
  limitHold(lock: Pick<Lock, 'grant'>, ms: number): void {
    const held = lock.grant;
    if (ms === Number.POSITIVE_INFINITY) return;
    held.limits ??= new Map();
    held.limits.set(held.handles > 1 || held.limits.has(held) ? lock : held, { ms, atMs: this.#now() + ms });
    this.scheduleLimit(held);
  }

  /** @internal */
  scheduleLimit(held: HeldLock): void {
    if (held.exceededMs === 0 && held.state === 'held') this.#setLimit(held, firstLimitOf(held).atMs);
  }

  #setLimit(held: HeldLock, atMs: number): void {
    held.limitAtMs = atMs;
    this.#limits.set(held, atMs);
    this.#renewal?.renewUntil(this.#limits.nextMs);
    if (atMs < this.#wakesAtMs) this.#wakeBy(atMs);
  }

  /**
   * Signals a holder that has reached `maxHoldMs`, and gives its lock up one lease later. Returns whether it is held.
   */
  #enforceLimits(held: HeldLock, nowMs: number): boolean {
    if (held.state === 'released' || held.state === 'lost') return false;
    if (held.exceededMs === 0) {
      held.exceededMs = firstLimitOf(held).ms;
      this.#setLimit(held, held.limitAtMs + held.leaseMs);
    }
    if (nowMs >= held.limitAtMs)
      this.giveUp(held, `it was still held one lease after it exceeded maxHoldMs (${held.exceededMs})`);
    else held.stop(holdLimitError(held));
    return held.state === 'held';
  }

  giveUp(held: HeldLock, reason: string): void {
    if (held.state === 'lost') return;
    held.lose('max-hold', reason);
    this.#releaseLost(held);
  }

  /**
   * Handles the local expiry of the lease in a partition. The node may still consider the session alive, so the client
   * releases the locks explicitly to spare other clients the wait for the session's expiry.
   */
  #onLeaseExpired(partition: number): void {
    if (this.#dispatcher.session.at(partition).isForgotten)
      return this.#dispatcher.attachmentLost(partition, 'the session no longer exists on its node');
    const why = this.#now() >= this.#limits.nextMs ? ', because the main thread was blocked past a maxHoldMs' : '';
    this.#loseAndRelease(partition, 'lease', `the lease expired without a renewal${why}`);
  }

  #loseAndRelease(partition: number, cause: LossCause, reason: string): void {
    const locks = this.held.at(partition);
    this.#lose(partition, cause, reason);
    for (const held of locks) this.#releaseLost(held);
  }

  /** Releases a lock that the client has already lost, with a flag that makes the node record the release as a loss. */
  #releaseLost(held: HeldLock): void {
    this.#drop(held);
    void this.#releases.releaseSilently(held, WriteFlag.givenBack);
  }

  /** Handles the expiry of a lock that was acquired with `renew: false`: marks it as lost and releases it. */
  #expireLock(held: HeldLock): void {
    held.lose('lease', 'its lease expired, and it was acquired with renew: false');
    this.#releaseLost(held);
  }

  /**
   * Sets a lock that was acquired with `renew: false` to expire `ms` milliseconds from now.
   * @throws KeyvalError KV_USAGE if the lock is renewed automatically or `ms` is not a valid lease.
   */
  extend(held: HeldLock, ms: number = held.leaseMs): void {
    if (held.untilMs === Number.POSITIVE_INFINITY)
      throw usage('extend: the lock is renewed automatically; acquire it with renew: false to extend it');
    const previousMs = held.untilMs;
    held.untilMs = this.#now() + validateLease(ms);
    if (held.untilMs < previousMs) this.#expiries.set(held, held.untilMs);
    this.#wakeBy(this.#leaseUntilMs(held));
  }

  /**
   * Gives up all held locks if the main thread was blocked for longer than `hangBudgetMs`, and returns true in that
   * case (L4).
   */
  loseLocksIfHung(): boolean {
    const hungMs = this.#renewal?.hungMs ?? 0;
    if (hungMs === 0) return false;
    const reason = `the main thread was blocked for ${hungMs} ms, longer than hangBudgetMs (${this.#renewal?.hangBudgetMs}); split up long work, move it to a worker thread, or raise hangBudgetMs`;
    for (const partition of this.held.partitions()) this.#loseAndRelease(partition, 'hang', reason);
    return true;
  }

  /** Marks every lock in `partition` as lost. */
  lost(partition: number, cause: LossCause, reason: string): void {
    this.loseLocksIfHung();
    this.#lose(partition, cause, reason);
  }

  #lose(partition: number, cause: LossCause, reason: string): void {
    const locks = this.held.at(partition);
    for (const held of locks) this.#drop(held);
    for (const held of locks) held.lose(cause, reason);
  }

  #drop(held: HeldLock): void {
    this.held.delete(held);
    if (held.untilMs !== Number.POSITIVE_INFINITY) this.#expiries.set(held, Number.POSITIVE_INFINITY);
    if (held.limits !== null) this.#setLimit(held, Number.POSITIVE_INFINITY);
    if (this.held.size === 0) this.#leaseTimer?.keepProcess?.(false);
  }

  /**
   * Handles a new primary or a new connection for these partitions: subscribes to `wanted` notifications again, and
   * verifies that the locks there are still held, because the client may have missed the notice of a break (L14).
   */
  onPrimariesFound(partitions: readonly number[]): void {
    for (const partition of partitions) for (const held of this.held.at(partition)) this.#resubscribe(held);
    this.#breakSuspicions += 1;
    for (const partition of partitions) for (const held of this.held.at(partition)) void this.#verifyHeld(held);
  }

  /** Subscribes at the primary to the lock's `wanted` event, which reports that it blocks another request (L7). */
  watch(held: HeldLock): void {
    this.#requests.watch(held);
  }

  /** Renews the subscription of a watched lock, which is necessary after a failover, a reconnect or a conversion. */
  #resubscribe(held: HeldLock): void {
    if (held.isWatched && held.state === 'held') this.#requests.watch(held);
  }

  /**
   * Handles a node's notification that a lock is blocking another request. If `sequence` is NO_SEQUENCE, every lock in
   * the partition with that token is notified.
   */
  wanted(partition: number, token: bigint, sequence: number, mode: number): void {
    for (const held of this.held.withToken(token))
      if (held.isWatched && held.partition === partition && (held.sequence === sequence || sequence === NO_SEQUENCE))
        notifyAll(held.wanted, { key: held.key, mode: modeName(mode) });
  }

  /** Handles a node's notice that the lock with `token` was broken or stolen (L14). */
  onLockBroken(partition: number, token: bigint): void {
    this.#breakSuspicions += 1;
    void this.#breakNotices.onNotice(partition, token);
  }

  /**
   * Queries the primary whether the lock is still held, and marks it as broken if not. The check is deferred during an
   * upgrade, when the current token is unknown, and during a release that stores a value.
   */
  async #verifyHeld(held: HeldLock): Promise<void> {
    if (held.state === 'storing') held.mayBeBroken = true;
    if (held.state !== 'held' || held.endConversion !== null) return;
    const { token } = held;
    await this.#requests.isHeld(held).then((isHeld) => {
      if (!isHeld && held.state === 'storing') held.mayBeBroken = true;
      if (isHeld || held.state !== 'held' || held.token !== token || held.endConversion !== null) return;
      held.lose('broken', BROKEN_TEXT);
      this.#drop(held);
      // The query may have come too early, so release the lock in case the node does hold it.
      void this.#releases.releaseSilently(held);
    });
  }

  /**
   * Changes the lock's mode and returns the key's value and revision (L7). Returns null if no value was fetched, an
   * error if the durable store lacks the key's last change, and undefined if the read failed for another reason.
   */
  async convert(
    held: HeldLock,
    mode: LockModeName,
    options: ConvertOptions,
  ): Promise<Content | KeyvalError | null | undefined> {
    const suspicions = this.#breakSuspicions;
    try {
      const content = await this.#conversions.convert(held, mode, options);
      if (held.state === 'held') this.#resubscribe(held);
      return content === UNREAD ? undefined : content;
    } catch (error) {
      if (!(error instanceof KeyvalError && error.code === 'KV_USAGE')) this.#breakSuspicions += 1;
      throw error === held.loss?.error ? captureStack(error as Error) : withCaller(error);
    } finally {
      if (suspicions !== this.#breakSuspicions) void this.#verifyHeld(held);
    }
  }

  /**
   * Re-subscribes to `wanted` notifications and verifies the lock after the node has finished a cancelled or timed-out
   * conversion.
   */
  #onConversionSettled(held: HeldLock): void {
    this.#resubscribe(held);
    void this.#verifyHeld(held);
  }

  /**
   * Releases a lock, retrying until a node replies or the session ends (L6). Without `confirm`, it resolves when the
   * release has reached the socket, unless the release has to wait for earlier writes or a connection. With `confirm`,
   * it resolves when the release is committed.
   * @throws KeyvalError KV_NOT_HELD if the node no longer holds the lock; KV_AMBIGUOUS if no reply arrives within one
   *   request timeout or lease.
   */
  release(held: HeldLock, { confirm = false }: { readonly confirm?: boolean }): Promise<void> | undefined {
    this.#drop(held);
    return confirm ? this.#releaseConfirmed(held) : this.#releases.releaseUnconfirmed(held);
  }

  async #releaseConfirmed(held: HeldLock): Promise<void> {
    const { done } = await this.#releases.send(held);
    try {
      await this.#waitForCommit(Math.min(this.#dispatcher.session.leaseMs, this.#keys.timeoutMs), done);
    } catch (error) {
      throw withCaller(error);
    }
  }

  /**
   * Stores a value and releases the lock atomically (L8). The client keeps tracking the lock until the reply arrives.
   * If the write is rejected, the lock stays held. If the outcome is unknown, the lock is released anyway.
   * @throws KeyvalError KV_NOT_HELD, KV_AMBIGUOUS or KV_OUT_OF_MEMORY, among others.
   */
  store(held: HeldLock, value: V, ttlMs: number | undefined): Promise<void> {
    return this.storeBytes(held, encodeValue(this.#codec, value, held.key), ttlMs);
  }

  /** Like `store`, for a value that is already encoded. */
  async storeBytes(held: HeldLock, bytes: Uint8Array, ttlMs: number | undefined): Promise<void> {
    const span = encodeTtl(ttlMs);
    if (held.endConversion !== null) await held.endConversion();
    const send = (): Promise<void> =>
      new Promise((resolve, reject) =>
        this.#requests.release(held, bytes, span, WriteFlag.store, resolve, reject, this.#keys.timeoutMs),
      );
    const { unsentWrites } = held;
    const stored = unsentWrites === null ? send() : this.#dispatcher.order.inOrder([held.key], unsentWrites, send);
    try {
      await this.#waitForCommit(Math.max(this.#dispatcher.session.leaseMs, this.#keys.timeoutMs), stored);
      this.#drop(held);
    } catch (error) {
      if (!isHeldAfter(error)) {
        this.#drop(held);
        stored.catch(() => this.#releases.releaseSilently(held));
      } else if (held.state === 'storing') {
        held.state = 'held';
        if (held.mayBeBroken) void this.#verifyHeld(held);
      }
      throw withCaller(error);
    }
  }

  #waitForCommit(ms: number, committed: Promise<void>): Promise<void> {
    const timeoutError = (): KeyvalError =>
      new KeyvalError('KV_AMBIGUOUS', `the release was not acknowledged within ${ms} ms`);
    const { session, ports } = this.#dispatcher;
    return withTimeout(committed, { timers: session.pauses.timeouts(ports), ms, timeoutError });
  }

  /**
   * Fails the pending lock requests and rejects new ones, unless `gate` admits their caller. A request that was
   * retried after the end-of-session message could acquire a lock that outlives the client.
   */
  endWaits(gate: LockGate): void {
    this.#gate = gate;
    this.#requests.giveUpAll(gate);
  }

  /** Records that these partitions have acknowledged the end of the session. */
  onSessionClosed(partitions: ReadonlySet<number>): void {
    this.#releases.onSessionClosed(partitions);
  }

  /**
   * Marks all locks as released because the process is exiting and the session is about to end. Locks with a lock-delay
   * are first reported to the node as lost: ending the session would free them immediately, although the holder's work
   * may still be in flight.
   */
  abandon(): void {
    this.#gate = closedError;
    for (const held of this.held.all()) {
      if (held.delayMs > 0 && held.state === 'held') this.#releaseLost(held);
      held.state = 'released';
    }
  }

  /**
   * Marks all held locks as lost. The end-of-session message that follows frees them without a lock-delay, so the locks
   * of `running` callbacks are first reported as lost. Where that takes longer than `ms`, the session is left to
   * expire. The same applies if the drain `isInterrupted`, because a brief outage must not hand over those locks.
   */
  async close(running: readonly HeldLock[], ms: number, isInterrupted: boolean): Promise<void> {
    const own = running.filter((held) => held.owner === this && held.state === 'held');
    const delayed = new Set(own.filter((held) => held.delayMs > 0 || isInterrupted));
    for (const partition of this.held.partitions()) this.lost(partition, 'closed', CLOSED_TEXT);
    this.#leaseTimer?.cancel();
    if (delayed.size === 0) return;
    const reports = (isInterrupted ? [] : [...delayed]).map(async (held) => {
      await (await this.#releases.send(held, WriteFlag.givenBack)).done;
      delayed.delete(held);
    });
    await withTimeout(Promise.allSettled(reports), { timers: this.#dispatcher.ports.timers, ms });
    for (const { partition } of delayed) this.#dispatcher.attachmentLost(partition, CLOSED_TEXT);
  }
}

function lateGrantError({ name }: HeldLock, leaseMs: number): KeyvalError {
  const text = `the lock on ${name} was granted after its lease of ${leaseMs} ms had expired; if the round trip to its node is slow, increase leaseMs`;
  return new KeyvalError('KV_LOCK_LOST', text);
}

function unrenewedGrantError({ name, partition }: HeldLock): KeyvalError {
  const text = `the lock on ${name} was granted, but partition ${partition} became unavailable before its lease was renewed; try again later`;
  return new KeyvalError('KV_UNREACHABLE', text);
}

function firstLimitOf({ limits }: HeldLock): { readonly ms: number; readonly atMs: number } {
  let first = { ms: 0, atMs: Number.POSITIVE_INFINITY };
  for (const limit of limits?.values() ?? []) if (limit.atMs < first.atMs) first = limit;
  return first;
}

function holdLimitError({ name, exceededMs, leaseMs }: HeldLock): KeyvalError {
  const text = `the lock on ${name} has exceeded maxHoldMs (${exceededMs}) and will be lost unless it is released within ${leaseMs} ms; stop the work, or raise maxHoldMs if it needs longer`;
  return new KeyvalError('KV_LOCK_LOST', text);
}

function renewMismatchError({ name }: HeldLock): KeyvalError {
  const text = `this flow holds the lock on ${name} with renew: false and cannot re-enter it with automatic renewal; pass renew: false to both calls or to neither`;
  return usage(text);
}

/** Adds the remedy to a deadlock between flows, and returns any other error unchanged. */
function withFlowAdvice(error: KeyvalError): KeyvalError {
  const { code, message, cycle } = error;
  return cycle?.length ? new KeyvalError(code, `${message}; ${FLOW_ADVICE}`, { cycle }) : error;
}

export function closedError(): KeyvalError {
  return new KeyvalError('KV_CLOSED', CLOSED_TEXT);
}
