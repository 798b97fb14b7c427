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
 * New requests, and conversions from the null mode, join the end of the queue. Conversions from other modes have
 * priority over the queue, as in the VMS lock manager. A new conversion goes after the pending ones, except that it
 * goes before the first one that its current mode blocks, because the two would otherwise wait for each other. Waiters
 * therefore do not starve, and the conversions of one lock never form a cycle.
 */
import { assert } from '../base/assert.ts';
import { isCompatible, isDownward, LockMode, mayWrite } from '../base/lock-mode.ts';
import type { Conversion } from './conversions.ts';
import type { LinkedLists } from './linked-lists.ts';
import { LockView } from './lock-view.ts';
import { anyConflicts } from './wanted-modes.ts';

export const AcquireOutcome = { granted: 0, queued: 1, busy: 2, deadlock: 3 } as const;

const NONE = -1;

export class LockTable extends LockView {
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

  /** Frees the memory of the lock keys. The table must not be used afterwards. */
  discard(): void {
    this.index.clear();
  }

  clearChanges(): void {
    this.grantedCount = 0;
    this.endedCount = 0;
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
    this.count(slot, requests.mode(request), 1);
    this.holdersIn(requests.mode(request)).append(slot, request);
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
    const slot = this.requests.lock(request);
    this.#removeHolder(request);
    this.#grantToWaiters(slot, epoch, operation, nowMs);
  }

  #removeHolder(request: number): void {
    const { requests } = this;
    const slot = requests.lock(request);
    if (requests.mode(request) === LockMode.exclusive) this.onExclusiveEnd(slot);
    if (this.conversions.pending(request) !== undefined) this.#endConversion(request);
    const attachment = requests.attachment(request);
    if (attachment !== NONE) this.held.remove(attachment, request);
    this.holdersIn(requests.mode(request)).remove(slot, request);
    this.count(slot, requests.mode(request), -1);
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
    if (this.requests.mode(request) === LockMode.exclusive) this.onExclusiveEnd(this.requests.lock(request));
    if (this.conversions.pending(request) !== undefined) this.#endConversion(request);
    this.held.remove(this.requests.attachment(request), request);
    this.conversions.forget(request);
    this.requests.abandon(request, untilMs);
  }

  /** Cancels a waiting request. Any waiters that this unblocks are granted the lock and added to `granted`. */
  cancel(request: number, epoch: number, operation: number, nowMs: number): void {
    const slot = this.requests.lock(request);
    this.endWait(request);
    this.#grantToWaiters(slot, epoch, operation, nowMs);
  }

  /**
   * Cancels a waiting request without granting the lock to other waiters. Used while a session is being ended; the
   * caller must call `settle` afterwards.
   */
  endWait(request: number): void {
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
