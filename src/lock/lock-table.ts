/**
 * The lock state machine of one partition. It records each lock's holders with their modes and fencing tokens, and its
 * FIFO queue of waiters (L1, L2, L5, L7). It reads no clock and is driven only by the partition's log, so it is
 * identical on all replicas.
 *
 *     key ─► slot ─► granted:    request ⇄ request …      holders in compatible modes, writers first
 *               ├──► converting: request …                holders that wait for a stronger mode
 *               └──► waiting:    request ⇄ … ⇄ request    the FIFO queue
 *
 * Every request is also linked into a list for its attachment (the session's registration with this partition), so that
 * it can be found when the session ends.
 *
 * Locks, requests and attachments are all identified by small integers.
 *
 * New requests, and conversions from the null mode, join the end of the queue. Conversions from other modes have
 * priority over the queue, as in the VMS lock manager. A new conversion goes after the pending ones, except that it
 * goes before the first one that its current mode blocks, because the two would otherwise wait for each other. Waiters
 * therefore do not starve, and the conversions of one lock never form a cycle.
 *
 * A converting holder needs that priority: it may block the queue, so it would deadlock at the end of it.
 */

import type { Arena } from '../base/arena.ts';
import { copyInto } from '../base/arrays.ts';
import { assert } from '../base/assert.ts';
import { KeyIndex } from '../base/key-index.ts';
import { isCompatible, isDownward, LOCK_MODES, LockMode, mayWrite } from '../base/lock-mode.ts';
import { type Conversion, Conversions } from './conversions.ts';
import { LinkedLists } from './linked-lists.ts';
import { Permits } from './permits.ts';
import { Requests } from './requests.ts';
import { SessionLists } from './session-lists.ts';
import { anyConflicts, WantedModes } from './wanted-modes.ts';

const NONE = -1;
const SLOTS_MIN = 8;
/** The approximate memory used by one lock holder or waiter, excluding its key and label. */
export const LOCK_BYTES = 192;

export const AcquireOutcome = { granted: 0, queued: 1, busy: 2, deadlock: 3 } as const;

export class LockTable {
  readonly requests: Requests = new Requests();
  readonly permits: Permits = new Permits(this.requests);
  readonly wanted: WantedModes = new WantedModes(this);
  private readonly index: KeyIndex;
  private readonly conversions: Conversions = new Conversions();
  // These lists of requests are indexed by lock slot.
  private readonly writers: LinkedLists = new LinkedLists(); // Holders in a mode that permits writing.
  private readonly others: LinkedLists = new LinkedLists(); // All other holders.
  private readonly converting: LinkedLists = new LinkedLists();
  private readonly queues: LinkedLists = new LinkedLists();
  // These lists of requests are indexed by attachment.
  private readonly held: SessionLists = new SessionLists((request) => this.requests.sequence(request));
  private readonly waits: SessionLists = new SessionLists((request) => this.waitSequence(request));
  /** The number of holders for each lock slot and mode. */
  #modeCounts: Uint32Array = new Uint32Array(SLOTS_MIN * LOCK_MODES);
  /**
   * The waiting requests that were granted since the last call of `clearChanges`. `ended` lists the waits that ended
   * without a grant.
   */
  readonly granted: number[] = [];
  grantedCount = 0;
  readonly ended: number[] = [];
  endedCount = 0;
  /** Called with a lock's slot just before an exclusive grant is released, downgraded or abandoned. */
  onExclusiveEnd: (slot: number) => void = () => undefined;
  /** The open snapshots. Every method that changes a lock or its requests must first let them save it. */
  readonly snapshots: Set<{ save(slot: number): void }> = new Set();

  constructor(arena: Arena) {
    this.index = new KeyIndex(arena);
  }

  /** The number of locked keys. */
  get size(): number {
    return this.index.size;
  }

  get waiting(): number {
    return this.waits.size;
  }

  get bytes(): number {
    const sessions = this.held.bytes + this.waits.bytes;
    return this.index.bytes + this.#modeCounts.length * 4 + this.requests.bytes + this.permits.bytes + sessions;
  }

  /**
   * Estimates the memory of the current holders and waiters. Unlike `bytes`, it returns to 0 when all locks are
   * released.
   */
  get liveBytes(): number {
    return this.index.blockBytes + this.requests.size * LOCK_BYTES + this.permits.bytes;
  }

  /** Estimates the part of `liveBytes` that belongs to one session. It stops counting once it has reached `most`. */
  liveBytesOf(attachment: number, most: number): number {
    let bytes = 0;
    for (const list of [this.held, this.waits]) {
      for (let request = list.first(attachment); request !== NONE && bytes < most; request = list.after(request))
        bytes += LOCK_BYTES + this.keyLength(this.requests.lock(request));
    }
    return bytes;
  }

  /** Like `liveBytesOf`, but for the lost locks whose lock-delay has not ended (L13). */
  abandonedBytes(most: number): number {
    let bytes = 0;
    for (const request of this.requests.abandoned) {
      if (bytes >= most) break;
      bytes += LOCK_BYTES + this.keyLength(this.requests.lock(request));
    }
    return bytes;
  }

  /** Returns the slot of the lock on a key, or -1 if the key is not locked. */
  find(key: Uint8Array, start: number, end: number): number {
    return this.index.find(key, start, end);
  }

  copyKey(slot: number, target: Uint8Array, at: number): void {
    this.index.copyKey(slot, target, at);
  }

  keyLength(slot: number): number {
    return this.index.keyLength(slot);
  }

  /** Returns the first slot at or after `slot` that contains a lock, or -1 if there is none. */
  next(slot: number): number {
    return this.index.next(slot);
  }

  /**
   * Returns the first holder of a lock, or -1 if there is none. Use `grantedAfter` to iterate over the rest. Holders in
   * a write mode come first, because a fencing check needs only those (L9). Within each group the oldest comes first.
   */
  firstGranted(slot: number): number {
    const first = this.writers.first(slot);
    return first === NONE ? this.others.first(slot) : first;
  }

  grantedAfter(request: number): number {
    const { requests } = this;
    const chain = this.holdersIn(requests.mode(request));
    const next = chain.after(request);
    return next === NONE && chain === this.writers ? this.others.first(requests.lock(request)) : next;
  }

  private holdersIn(mode: number): LinkedLists {
    return mayWrite(mode) ? this.writers : this.others;
  }

  /**
   * Returns the first holder that is waiting to upgrade from a mode other than null, or -1 if there is none. Use
   * `convertingAfter` to iterate over the rest in the order in which they will be granted.
   */
  firstConverting(slot: number): number {
    return this.converting.first(slot);
  }

  convertingAfter(request: number): number {
    return this.converting.after(request);
  }

  /**
   * Returns the first request in a lock's queue, or -1 if the queue is empty. The queue includes conversions from the
   * null mode.
   */
  firstWaiter(slot: number): number {
    return this.queues.first(slot);
  }

  waiterAfter(request: number): number {
    return this.queues.after(request);
  }

  /**
   * Returns true if a request is waiting for a conversion from a mode other than null, which has priority over the
   * queue.
   */
  isAheadOfQueue(request: number): boolean {
    return this.conversions.pending(request) !== undefined && this.requests.mode(request) !== LockMode.null;
  }

  /** Returns the pending conversion of a request, or undefined if it has none. */
  conversionOf(request: number): Conversion | undefined {
    return this.conversions.pending(request);
  }

  /** Returns the grant that a request had before its last upgrade, or undefined if it was not upgraded. */
  previousGrantOf(request: number): Conversion | undefined {
    return this.conversions.previous(request);
  }

  /** Returns the mode that a request is waiting for, or the mode it holds if it is not waiting. */
  wantedMode(request: number): number {
    return this.conversions.pending(request)?.mode ?? this.requests.mode(request);
  }

  isWaiting(request: number): boolean {
    return this.requests.isWaiting(request) || this.conversions.pending(request) !== undefined;
  }

  /** Returns the number of locks that an attached session holds. */
  heldCount(attachment: number): number {
    return this.held.count(attachment);
  }

  /** Returns the number of locks that an attached session is waiting for. */
  waitCount(attachment: number): number {
    return this.waits.count(attachment);
  }

  /**
   * Returns the maximum number of requests that must be scanned to find one of a session's requests by sequence number.
   */
  scanCost(attachment: number): number {
    return scanCostIn(this.held, attachment) + scanCostIn(this.waits, attachment);
  }

  /** Returns the session's waiting request with the given sequence number, or -1 if there is none. */
  waiterOf(attachment: number, sequence: number): number {
    return this.waits.find(attachment, sequence);
  }

  /** Returns the sequence number that identifies a request's wait. A pending conversion has its own sequence number. */
  waitSequence(request: number): number {
    return this.conversions.pending(request)?.sequence ?? this.requests.sequence(request);
  }

  /** Returns the session's granted request with the given sequence number, or -1 if there is none. */
  heldFor(attachment: number, sequence: number): number {
    return this.held.find(attachment, sequence);
  }

  /**
   * Returns the session's granted request that has the given sequence number or had it before its last upgrade, or -1
   * if there is none.
   */
  everHeldFor(attachment: number, sequence: number): number {
    const held = this.heldFor(attachment, sequence);
    if (held !== NONE) return held;
    let request = this.held.first(attachment);
    while (request !== NONE && this.conversions.previous(request)?.sequence !== sequence)
      request = this.held.after(request);
    return request;
  }

  /**
   * Returns the grant that belongs to `sequence` for a request found by `everHeldFor`. This is either the current grant
   * or the grant before the last upgrade.
   */
  grantFor(request: number, sequence: number): Conversion {
    const previous = this.conversions.previous(request);
    return previous === undefined || this.requests.sequence(request) === sequence ? this.grantOf(request) : previous;
  }

  /** Returns the current mode, sequence number, fencing token and grant time of a granted request. */
  grantOf(request: number): Conversion {
    const { requests } = this;
    return {
      mode: requests.mode(request),
      sequence: requests.sequence(request),
      epoch: requests.tokenEpoch(request),
      operation: requests.tokenOperation(request),
      sinceMs: requests.sinceMs(request),
    };
  }

  /**
   * Returns the request through which `attachment` holds the lock in `slot` with the fencing token (epoch, operation),
   * or -1 if there is none. Requests granted together share a token, so `sequence` distinguishes them. A `sequence` of
   * 0 selects the exclusive holder.
   */
  findHolder(slot: number, attachment: number, epoch: number, operation: number, sequence: number): number {
    if (sequence === 0) return this.#findExclusiveHolder(slot, attachment, epoch, operation);
    const { requests } = this;
    let request = this.held.find(attachment, sequence);
    while (request !== NONE && (requests.lock(request) !== slot || !requests.hasToken(request, epoch, operation)))
      request = this.held.findAfter(attachment, request, sequence);
    return request;
  }

  #findExclusiveHolder(slot: number, attachment: number, epoch: number, operation: number): number {
    const { requests } = this;
    const request = this.writers.first(slot); // An exclusive holder is always the only writer.
    if (request === NONE || requests.mode(request) !== LockMode.exclusive) return NONE;
    if (requests.attachment(request) !== attachment) return NONE;
    return requests.hasToken(request, epoch, operation) ? request : NONE;
  }

  /**
   * Returns the lost request with the given fencing token whose lock-delay has elapsed by `nowMs`, or -1 if the lock in
   * `slot` has none.
   */
  findExpiredDelay(slot: number, epoch: number, operation: number, nowMs: number): number {
    const { requests } = this;
    let request = this.firstGranted(slot);
    for (; request !== NONE; request = this.grantedAfter(request)) {
      if (!requests.isAbandoned(request) || !requests.hasToken(request, epoch, operation)) continue;
      if (requests.untilMs(request) <= nowMs) break;
    }
    return request;
  }

  /**
   * Returns true if the lock in `slot` is held in a write mode with the fencing token (epoch, operation) (L9). The
   * token from before an upgrade is also accepted, because the lock has been held without interruption.
   */
  isHeldUnder(slot: number, epoch: number, operation: number): boolean {
    const { requests } = this;
    for (let request = this.writers.first(slot); request !== NONE; request = this.writers.after(request)) {
      if (requests.isAbandoned(request)) continue;
      if (requests.hasToken(request, epoch, operation)) return true;
      const previous = this.conversions.previous(request);
      if (previous?.epoch === epoch && previous.operation === operation && mayWrite(previous.mode)) return true;
    }
    return false;
  }

  /** Returns true if a session holds the lock in `slot` in exclusive mode. */
  isHeldExclusively(slot: number): boolean {
    const request = this.writers.first(slot);
    return (
      request !== NONE && this.requests.mode(request) === LockMode.exclusive && !this.requests.isAbandoned(request)
    );
  }

  /** Returns a session's oldest granted request, or -1 if there is none. Use `heldAfter` to iterate over the rest. */
  firstHeld(attachment: number): number {
    return this.held.first(attachment);
  }

  heldAfter(request: number): number {
    return this.held.after(request);
  }

  /** Returns a session's oldest waiting request, or -1 if there is none. Use `waitAfter` to iterate over the rest. */
  firstWait(attachment: number): number {
    return this.waits.first(attachment);
  }

  waitAfter(request: number): number {
    return this.waits.after(request);
  }

  /**
   * Returns true if `mode` is compatible with all holders of the lock in `slot`. For a conversion, `own` is the mode
   * that the requester already holds, which is ignored. Otherwise `own` is -1.
   */
  allows(slot: number, mode: number, own: number): boolean {
    for (let held = 0; held < LOCK_MODES; held += 1) {
      const holders = (this.#modeCounts[slot * LOCK_MODES + held] as number) - (held === own ? 1 : 0);
      if (holders > 0 && !isCompatible(mode, held)) return false;
    }
    return true;
  }

  /** Returns true if a request needs no permits, or if granting them leaves the total within its own limit. */
  private hasPermitsFor(slot: number, request: number): boolean {
    const count = this.requests.permits(request);
    return count === 0 || this.permits.heldOf(slot) + count <= this.requests.permitLimit(request);
  }

  /**
   * Returns true if granting a waiting request with the token (epoch, operation) would make a permit share its token with
   * another writer. A fence with that token would then still be accepted after one of the two was lost (C24).
   */
  private wouldSharePermitToken(slot: number, request: number, epoch: number, operation: number): boolean {
    const { requests } = this;
    const newest = this.writers.last(slot);
    if (newest === NONE || !requests.hasToken(newest, epoch, operation)) return false;
    return requests.permits(request) > 0 || (requests.permits(newest) > 0 && mayWrite(this.wantedMode(request)));
  }

  /** Returns true if the first waiter for the lock in `slot` waits only for a token of its own (C24). */
  canGrantFirstWaiter(slot: number): boolean {
    const request = this.queues.first(slot);
    if (request === NONE || this.converting.first(slot) !== NONE) return false;
    return this.allows(slot, this.wantedMode(request), NONE) && this.hasPermitsFor(slot, request);
  }

  private count(slot: number, mode: number, by: number): void {
    this.#modeCounts[slot * LOCK_MODES + mode] = (this.#modeCounts[slot * LOCK_MODES + mode] as number) + by;
  }

  private ensureLockCapacity(slot: number): void {
    if ((slot + 1) * LOCK_MODES > this.#modeCounts.length) {
      this.#modeCounts = copyInto(
        new Uint32Array(Math.max(this.index.capacity, slot + 1) * LOCK_MODES),
        this.#modeCounts,
      );
    }
  }

  /** Frees the memory of the lock keys. The table must not be used afterwards. */
  discard(): void {
    this.index.clear();
  }

  clearChanges(): void {
    this.grantedCount = 0;
    this.endedCount = 0;
  }

  #save(slot: number): void {
    for (const snapshot of this.snapshots) snapshot.save(slot);
  }

  // ---- acquiring

  /**
   * Grants or queues a request for the lock on a key, and returns an `AcquireOutcome`. `request` must come from
   * `Requests.take`. If the lock is granted, (epoch, operation) becomes its fencing token. If the outcome is `busy`,
   * the request has been freed.
   */
  acquire(
    key: Uint8Array,
    start: number,
    end: number,
    request: number,
    epoch: number,
    operation: number,
    nowMs: number,
    mayWait: boolean,
  ): number {
    const mode = this.requests.mode(request);
    const hash = this.index.hashOf(key, start, end);
    let slot = this.index.findHashed(key, start, end, hash);
    if (slot < 0) {
      slot = this.index.insertHashed(key, start, end, hash, 0);
      this.ensureLockCapacity(slot);
    } else if (!this.isFreeFor(slot, mode) || !this.hasPermitsFor(slot, request)) {
      if (mayWait) this.#enqueue(slot, request, nowMs);
      else this.requests.free(request);
      return mayWait ? AcquireOutcome.queued : AcquireOutcome.busy;
    }
    this.#assign(request, slot);
    this.#grant(request, epoch, operation, nowMs);
    return AcquireOutcome.granted;
  }

  #assign(request: number, slot: number): void {
    if (this.snapshots.size > 0) this.#save(slot);
    this.requests.setLock(request, slot);
    if (this.requests.permits(request) > 0) this.permits.join(request);
  }

  /**
   * Removes all holders of the lock in `slot`, and grants it to the exclusive `request` ahead of the queue (C30).
   * `onRemove` is called before each holder is removed. Holders in the null mode block no request, so they remain.
   */
  steal(
    slot: number,
    request: number,
    epoch: number,
    operation: number,
    nowMs: number,
    onRemove: (held: number) => void,
  ): void {
    if (this.snapshots.size > 0) this.#save(slot);
    for (let held = this.firstGranted(slot), next = NONE; held !== NONE; held = next) {
      next = this.grantedAfter(held);
      if (this.requests.mode(held) === LockMode.null) continue;
      onRemove(held);
      this.#removeHolder(held);
    }
    this.#assign(request, slot);
    this.#grant(request, epoch, operation, nowMs);
  }

  /**
   * Returns true if a new request for `mode` can be granted immediately. Only the null mode may bypass waiting
   * requests.
   */
  isFreeFor(slot: number, mode: number): boolean {
    if (mode === LockMode.null) return true;
    const isQueued = this.queues.first(slot) !== NONE || this.converting.first(slot) !== NONE;
    return !isQueued && this.allows(slot, mode, NONE);
  }

  #grant(request: number, epoch: number, operation: number, nowMs: number): void {
    const { requests } = this;
    const slot = requests.lock(request);
    requests.grant(request, epoch, operation, nowMs);
    const mode = requests.mode(request);
    this.count(slot, mode, 1);
    this.holdersIn(mode).append(slot, request);
    this.held.append(requests.attachment(request), request);
    if (requests.permits(request) > 0) this.permits.take(request);
  }

  #enqueue(slot: number, request: number, nowMs: number): void {
    this.#assign(request, slot);
    this.requests.wait(request, nowMs);
    this.queues.append(slot, request);
    this.#joinWaits(request);
  }

  #joinWaits(request: number): void {
    this.waits.append(this.requests.attachment(request), request);
    this.wanted.change(this.requests.lock(request), request, 1);
  }

  #leaveWaits(request: number): void {
    this.waits.remove(this.requests.attachment(request), request);
    this.wanted.change(this.requests.lock(request), request, -1);
  }

  /**
   * Converts a held lock to another mode and returns an `AcquireOutcome`. A downgrade is granted immediately and
   * retains its fencing token. An upgrade waits until it is next and compatible with the other holders, and then gets a
   * new token; until then the lock stays held in its old mode. The outcome is `deadlock` if the upgrade and a pending
   * conversion would wait for each other.
   */
  convert(
    request: number,
    mode: number,
    sequence: number,
    epoch: number,
    operation: number,
    nowMs: number,
    mayWait: boolean,
  ): number {
    const { requests } = this;
    const slot = requests.lock(request);
    const held = requests.mode(request);
    assert(this.conversions.pending(request) === undefined, 'the lock already has a pending conversion');
    if (this.snapshots.size > 0) this.#save(slot);
    if (isDownward(held, mode)) {
      this.#downgrade(request, mode);
      this.#grantToWaiters(slot, epoch, operation, nowMs);
      return AcquireOutcome.granted;
    }
    assert(isDownward(mode, held), 'a lock conversion must be an upgrade or a downgrade');
    const conversion: Conversion = { mode, sequence, epoch: 0, operation: 0, sinceMs: nowMs };
    const isNext = held === LockMode.null ? this.isFreeFor(slot, mode) : this.#isFirst(slot, held);
    if (isNext && this.allows(slot, mode, held)) {
      this.#grantConversion(request, conversion, epoch, operation, nowMs);
      return AcquireOutcome.granted;
    }
    if (!mayWait) return AcquireOutcome.busy;
    const next = this.#firstBlockedConversion(slot, held);
    if (this.#hasConflictFrom(next, mode)) return AcquireOutcome.deadlock;
    this.conversions.wait(request, conversion);
    this.#waitListOf(request).insert(slot, request, next);
    this.#joinWaits(request);
    return AcquireOutcome.queued;
  }

  /**
   * Downgrades a lock. Overwrites its saved previous grant, so that reverting an earlier upgrade later has no effect.
   */
  #downgrade(request: number, mode: number): void {
    this.#changeMode(request, mode);
    if (this.conversions.previous(request) !== undefined) this.#savePreviousGrant(request);
  }

  /** Returns the list in which a conversion waits. Conversions from the null mode use the ordinary queue. */
  #waitListOf(request: number): LinkedLists {
    return this.requests.mode(request) === LockMode.null ? this.queues : this.converting;
  }

  /** Returns true if a new conversion from mode `held` would be ahead of all pending conversions. */
  #isFirst(slot: number, held: number): boolean {
    const first = this.converting.first(slot);
    return first === NONE || !isCompatible(this.wantedMode(first), held);
  }

  /**
   * Returns the first pending conversion that a lock in mode `held` blocks, or -1 if there is none. A new conversion
   * from `held` is inserted before it.
   */
  #firstBlockedConversion(slot: number, held: number): number {
    if (!anyConflicts(this.wanted.ofConversions(slot), held)) return NONE;
    let other = this.converting.first(slot);
    while (other !== NONE && isCompatible(this.wantedMode(other), held)) other = this.converting.after(other);
    return other;
  }

  /** Returns true if `request` or a later pending conversion holds the lock in a mode that conflicts with `wanted`. */
  #hasConflictFrom(request: number, wanted: number): boolean {
    let other = request;
    while (other !== NONE && isCompatible(wanted, this.requests.mode(other))) other = this.converting.after(other);
    return other !== NONE;
  }

  #changeMode(request: number, mode: number): void {
    const slot = this.requests.lock(request);
    const current = this.requests.mode(request);
    if (current === LockMode.exclusive && mode !== current) this.onExclusiveEnd(slot);
    this.count(slot, current, -1);
    this.count(slot, mode, 1);
    this.requests.setMode(request, mode);
    if (mayWrite(current) === mayWrite(mode)) return;
    this.holdersIn(current).remove(slot, request);
    this.holdersIn(mode).append(slot, request);
  }

  /**
   * Grants a conversion and saves the previous grant. The previous grant is restored if the client cancelled the
   * conversion before it learned of the grant.
   */
  #grantConversion(
    request: number,
    { mode, sequence }: Conversion,
    epoch: number,
    operation: number,
    nowMs: number,
  ): void {
    this.#savePreviousGrant(request);
    this.#changeMode(request, mode);
    this.#setSequence(request, sequence);
    this.requests.grant(request, epoch, operation, nowMs);
  }

  #setSequence(request: number, sequence: number): void {
    const attachment = this.requests.attachment(request);
    this.held.removeFromIndex(attachment, request);
    this.requests.setSequence(request, sequence);
    this.held.addToIndex(attachment, request);
  }

  #savePreviousGrant(request: number): void {
    this.conversions.remember(request, this.grantOf(request));
  }

  // ---- releasing

  /**
   * Releases a held lock and, in the same step, grants it to the next compatible waiters with the fencing token (epoch,
   * operation). The newly granted requests are added to `granted`.
   */
  release(request: number, epoch: number, operation: number, nowMs: number): void {
    if (this.snapshots.size > 0) this.#save(this.requests.lock(request));
    const slot = this.requests.lock(request);
    this.#removeHolder(request);
    if (this.waits.size > 0) this.#grantToWaiters(slot, epoch, operation, nowMs);
    else if (this.firstGranted(slot) === NONE) this.index.remove(slot);
  }

  #removeHolder(request: number): void {
    const { requests } = this;
    const slot = requests.lock(request);
    const mode = requests.mode(request);
    if (mode === LockMode.exclusive) this.onExclusiveEnd(slot);
    if (this.conversions.pending(request) !== undefined) this.#endConversion(request);
    const attachment = requests.attachment(request);
    if (attachment !== NONE) this.held.remove(attachment, request);
    this.holdersIn(mode).remove(slot, request);
    this.count(slot, mode, -1);
    this.conversions.forget(request);
    this.#free(request);
  }

  #free(request: number): void {
    if (this.requests.permits(request) > 0) this.permits.leave(request);
    this.requests.free(request);
  }

  /**
   * Starts the lock-delay of a lost lock. The key stays locked without a holder until `untilMs`, when the caller must
   * call `release` (L13).
   */
  abandon(request: number, untilMs: number): void {
    if (this.snapshots.size > 0) this.#save(this.requests.lock(request));
    if (this.requests.mode(request) === LockMode.exclusive) this.onExclusiveEnd(this.requests.lock(request));
    if (this.conversions.pending(request) !== undefined) this.#endConversion(request);
    this.held.remove(this.requests.attachment(request), request);
    this.conversions.forget(request);
    this.requests.abandon(request, untilMs);
  }

  /** Cancels a waiting request. Any waiters that this unblocks are granted the lock and added to `granted`. */
  cancel(request: number, epoch: number, operation: number, nowMs: number): void {
    const slot = this.requests.lock(request);
    // The first holder may be the one that converts. A complete search would be slow for a lock with many readers.
    const first = this.firstGranted(slot);
    const holder = first === NONE || this.blocks(first, request) ? first : this.grantedAfter(first);
    if (holder !== NONE) this.requests.recordFailedWait(holder, this.waitingSinceMs(request), nowMs);
    this.endWait(request);
    this.#grantToWaiters(slot, epoch, operation, nowMs);
  }

  /** Returns whether a holder conflicts with a waiter for the same lock. */
  blocks(holder: number, waiter: number): boolean {
    if (holder === waiter) return false;
    return this.requests.permits(holder) > 0 || !isCompatible(this.requests.mode(holder), this.wantedMode(waiter));
  }

  waitingSinceMs(waiter: number): number {
    return this.conversionOf(waiter)?.sinceMs ?? this.requests.sinceMs(waiter);
  }

  /**
   * Cancels a waiting request without granting the lock to other waiters. Used while a session is being ended; the
   * caller must call `settle` afterwards.
   */
  endWait(request: number): void {
    if (this.snapshots.size > 0) this.#save(this.requests.lock(request));
    if (this.conversions.pending(request) !== undefined) return this.#endConversion(request);
    assert(this.requests.isWaiting(request), 'cannot cancel a lock request that is not waiting');
    this.queues.remove(this.requests.lock(request), request);
    this.#removeWait(request);
    this.#free(request);
  }

  #endConversion(request: number): void {
    this.#waitListOf(request).remove(this.requests.lock(request), request);
    this.#removeWait(request);
    this.conversions.endWait(request);
  }

  #removeWait(request: number): void {
    this.#leaveWaits(request);
    this.ended[this.endedCount] = request;
    this.endedCount += 1;
  }

  /** Undoes a granted conversion that the client never learned of, restoring the previous mode and fencing token. */
  revert(request: number, epoch: number, operation: number, nowMs: number): void {
    if (this.snapshots.size > 0) this.#save(this.requests.lock(request));
    const previous = this.conversions.previous(request) as Conversion;
    const { requests } = this;
    this.conversions.forget(request);
    this.#changeMode(request, previous.mode);
    this.#setSequence(request, previous.sequence);
    requests.grant(request, previous.epoch, previous.operation, previous.sinceMs);
    this.#grantToWaiters(requests.lock(request), epoch, operation, nowMs);
  }

  /** Grants the lock in `slot` to the next waiters if possible. Does nothing if the lock no longer exists. */
  settle(slot: number, epoch: number, operation: number, nowMs: number): void {
    if (this.snapshots.size > 0) this.#save(slot);
    if (this.firstGranted(slot) !== NONE || this.queues.first(slot) !== NONE)
      this.#grantToWaiters(slot, epoch, operation, nowMs);
  }

  #grantToWaiters(slot: number, epoch: number, operation: number, nowMs: number): void {
    this.#grantPendingConversions(slot, epoch, operation, nowMs);
    if (this.converting.first(slot) !== NONE) return;
    let request = this.queues.first(slot);
    while (request !== NONE && this.allows(slot, this.wantedMode(request), NONE)) {
      if (!this.hasPermitsFor(slot, request) || this.wouldSharePermitToken(slot, request, epoch, operation)) break;
      this.queues.remove(slot, request);
      this.#leaveWaits(request);
      if (this.requests.isWaiting(request)) this.#grant(request, epoch, operation, nowMs);
      else this.#grantPendingConversion(request, epoch, operation, nowMs);
      this.#recordGrant(request);
      request = this.queues.first(slot);
    }
    if (this.firstGranted(slot) === NONE) this.index.remove(slot);
  }

  #grantPendingConversions(slot: number, epoch: number, operation: number, nowMs: number): void {
    let request = this.converting.first(slot);
    while (request !== NONE && this.allows(slot, this.wantedMode(request), this.requests.mode(request))) {
      this.converting.remove(slot, request);
      this.#leaveWaits(request);
      this.#grantPendingConversion(request, epoch, operation, nowMs);
      this.#recordGrant(request);
      request = this.converting.first(slot);
    }
  }

  #grantPendingConversion(request: number, epoch: number, operation: number, nowMs: number): void {
    const conversion = this.conversions.pending(request) as Conversion;
    this.conversions.endWait(request);
    this.#grantConversion(request, conversion, epoch, operation, nowMs);
  }

  #recordGrant(request: number): void {
    this.granted[this.grantedCount] = request;
    this.grantedCount += 1;
  }

  // ---- restoring a snapshot: first the locks with their requests, then the order of each attachment's requests

  /** Inserts the key of a held lock from a snapshot and returns its slot. */
  restoreLock(key: Uint8Array): number {
    const slot = this.index.insert(key, 0, key.length, 0);
    this.ensureLockCapacity(slot);
    return slot;
  }

  /** Appends a request created by `Requests.restore` to its lock's holders or waiters. */
  restoreRequest(request: number): void {
    const { requests } = this;
    const slot = requests.lock(request);
    if (requests.permits(request) > 0) this.permits.join(request);
    if (requests.isWaiting(request)) this.queues.append(slot, request);
    else {
      this.count(slot, requests.mode(request), 1);
      this.holdersIn(requests.mode(request)).append(slot, request);
    }
  }

  restoreConversion(request: number, conversion: Conversion): void {
    this.conversions.wait(request, conversion);
    this.#waitListOf(request).append(this.requests.lock(request), request);
  }

  restorePreviousGrant(request: number, previous: Conversion): void {
    this.conversions.remember(request, previous);
  }

  /** Appends a granted request from a snapshot to its attachment's list of held locks. */
  restoreHeld(request: number): void {
    this.held.append(this.requests.attachment(request), request);
  }

  /** Appends a waiting request from a snapshot to its attachment's list of waits. */
  restoreWait(request: number): void {
    this.#joinWaits(request);
  }
}

function scanCostIn(chains: SessionLists, attachment: number): number {
  return chains.indexOf(attachment) === null ? chains.count(attachment) : 0;
}
