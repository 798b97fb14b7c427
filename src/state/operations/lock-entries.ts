/**
 * Applies the lock-related entries of a partition's log to its lock table (L1, L5, L6, L7, L13). Grants are decided
 * when an entry is applied, so every replica reaches the same result.
 */

import { readI32, readU16, readU32 } from '../../base/bytes.ts';
import { isDownward, LockMode } from '../../base/lock-mode.ts';
import type { Conversion } from '../../lock/conversions.ts';
import { AcquireOutcome, type LockTable } from '../../lock/lock-table.ts';
import { LossCause } from '../../lock/losses.ts';
import {
  grantSequence,
  grantSequenceStart,
  LOCK_DELAY,
  LOCK_FLOW,
  LOCK_LABEL,
  LOCK_LIMIT,
  LOCK_MODE,
  LOCK_PERMITS,
  LOCK_PERMITS_LABEL,
  LOCK_SKIPS_GRACE,
  LOCK_STEALS,
  LOCK_TAKES_PERMITS,
  lockFlagsOf,
  requestedMode,
  WriteFlag,
} from '../../protocol/write.ts';
import type { Attachment } from '../../replication/attachments.ts';
import * as layout from '../../replication/entry-layout.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { EntryView } from '../entry-view.ts';
import type { PartitionState } from '../partition-state.ts';

const NONE = -1;
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

export class LockEntries {
  /**
   * True if every lock request so far has skipped the grace period after a restart (C22). The partition's locks and
   * losses are then no evidence that the period has ended.
   */
  hasOnlyEarlyLocks = false;
  readonly #locks: LockTable;
  readonly #entry: EntryView;
  readonly #outcome: PartitionState;

  constructor(locks: LockTable, entry: EntryView, outcome: PartitionState) {
    this.#locks = locks;
    this.#entry = entry;
    this.#outcome = outcome;
  }

  /**
   * Applies a lock request. A request that includes a fencing token converts an already held lock to another mode (L7).
   */
  acquire(attachment: number, sequence: number): void {
    if (this.#entry.namedOperation !== 0) return this.#convert(attachment, sequence);
    const { data, keyStart, keyEnd, epoch, operation, timeMs, span } = this.#entry;
    const flags = lockFlagsOf(data, keyEnd, this.#entry.end);
    if (flags !== LOCK_SKIPS_GRACE) this.hasOnlyEarlyLocks = false;
    else if (this.#locks.size === 0 && this.#outcome.losses.added === 0) this.hasOnlyEarlyLocks = true;
    const request = this.#request(attachment, sequence, flags);
    const stolen = flags === LOCK_STEALS ? this.#locks.find(data, keyStart, keyEnd) : NONE;
    if (stolen >= 0) return this.#steal(stolen, request);
    const outcome = this.#locks.acquire(data, keyStart, keyEnd, request, epoch, operation, timeMs, span > 0);
    this.#setOutcome(outcome, request);
  }

  #steal(slot: number, request: number): void {
    const { epoch, operation, timeMs } = this.#entry;
    const { requests } = this.#locks;
    const { attachments } = this.#outcome;
    const by = attachments.atSlot(requests.attachment(request))?.name ?? '';
    this.#locks.steal(slot, request, epoch, operation, timeMs, (held) => {
      const holder = attachments.atSlot(requests.attachment(held));
      this.lost(held, holder, holder === null ? LossCause.delayEnded : LossCause.broken, by);
    });
    this.#granted(request);
  }

  #request(attachment: number, sequence: number, flags: number): number {
    const { data, keyEnd, end } = this.#entry;
    const { requests } = this.#locks;
    if (keyEnd === end) return requests.take(attachment, sequence, LockMode.exclusive, 0);
    const mode = requestedMode(data, keyEnd, end);
    const request = requests.take(attachment, sequence, mode, readU32(data, keyEnd + LOCK_FLOW));
    requests.setDelay(request, readU32(data, keyEnd + LOCK_DELAY));
    const takesPermits = flags === LOCK_TAKES_PERMITS;
    if (takesPermits)
      requests.setPermits(request, readU16(data, keyEnd + LOCK_PERMITS), readU16(data, keyEnd + LOCK_LIMIT));
    const label = keyEnd + (takesPermits ? LOCK_PERMITS_LABEL : LOCK_LABEL);
    if (end > label) requests.setLabel(request, utf8.decode(data.subarray(label, end)));
    return request;
  }

  #convert(attachment: number, sequence: number): void {
    const { data, keyEnd, epoch, operation, timeMs, span } = this.#entry;
    const held = this.holding(attachment, readI32(data, keyEnd + LOCK_FLOW));
    if (held === NONE) return this.#outcome.setOutcome(RecordStatus.notHeld, 0, 0);
    const canConvert = this.#locks.conversionOf(held) === undefined && this.#locks.requests.permits(held) === 0;
    if (!canConvert) return this.#outcome.setOutcome(RecordStatus.busy, 0, 0);
    const mode = data[keyEnd + LOCK_MODE] as number;
    const present = this.#locks.requests.mode(held);
    const isStep = isDownward(present, mode) || isDownward(mode, present);
    if (!isStep) return this.#outcome.setOutcome(RecordStatus.busy, epoch, operation);
    this.#setOutcome(this.#locks.convert(held, mode, sequence, epoch, operation, timeMs, span > 0), held);
  }

  #setOutcome(outcome: number, request: number): void {
    const { epoch, operation } = this.#entry;
    if (outcome === AcquireOutcome.granted) return this.#granted(request);
    if (outcome === AcquireOutcome.busy) return this.#outcome.setOutcome(RecordStatus.busy, epoch, operation);
    if (outcome === AcquireOutcome.deadlock) return this.#outcome.setOutcome(RecordStatus.deadlock, 0, 0);
    this.#outcome.setOutcome(RecordStatus.queued, epoch, operation);
    this.#outcome.queuedRequest = request;
  }

  /** Returns a limit with which the current entry's semaphore is in use and that differs from the entry's, or 0. */
  otherLimit(): number {
    const { data, keyStart, keyEnd } = this.#entry;
    const slot = this.#locks.find(data, keyStart, keyEnd);
    return this.#locks.permits.otherLimitOf(slot, readU16(data, keyEnd + LOCK_LIMIT));
  }

  #granted(request: number): void {
    const { requests } = this.#locks;
    this.#outcome.setOutcome(RecordStatus.granted, requests.tokenEpoch(request), requests.tokenOperation(request));
  }

  /**
   * Sets the outcome to the current state of a previously queued lock request: still queued, granted, or ended without
   * a grant (busy).
   */
  reportWaitState(attachment: number, sequence: number): void {
    const waiter = this.#locks.waiterOf(attachment, sequence);
    this.#outcome.queuedRequest = waiter;
    if (waiter !== NONE) return this.#outcome.setOutcome(RecordStatus.queued, 0, 0);
    const held = this.#locks.heldFor(attachment, sequence);
    if (held === NONE) this.#outcome.setOutcome(RecordStatus.busy, 0, 0);
    else this.#granted(held);
  }

  /**
   * Returns the request with which the session in slot `attachment` holds the lock on the entry's key under the entry's
   * fencing token, or −1 if it does not hold that lock (L6).
   */
  holding(attachment: number, sequence: number): number {
    const { data, keyStart, keyEnd, namedEpoch, namedOperation } = this.#entry;
    const slot = this.#locks.find(data, keyStart, keyEnd);
    return slot < 0 ? NONE : this.#locks.findHolder(slot, attachment, namedEpoch, namedOperation, sequence);
  }

  /**
   * Strips the trailing sequence number from a release entry and returns it. The number selects one of several grants
   * that share a fencing token. Returns 0 if the entry has none, which selects the exclusive grant.
   */
  takeGrantSequence(): number {
    const entry = this.#entry;
    if (!entry.hasFlag(WriteFlag.namesGrant)) return 0;
    const { data, end } = entry;
    entry.end = grantSequenceStart(end);
    return grantSequence(data, end);
  }

  release(held: number): void {
    const { epoch, operation, timeMs } = this.#entry;
    this.#locks.release(held, epoch, operation, timeMs);
  }

  /**
   * Cancels the session's waiting lock request with this `sequence`. With `takesBack`, a request that has already been
   * granted is undone too: the lock is released, or the conversion is reverted.
   */
  cancel(attachment: Attachment, sequence: number, takesBack: boolean): void {
    const { epoch, operation, timeMs } = this.#entry;
    const locks = this.#locks;
    const waiter = locks.waiterOf(attachment.slot, sequence);
    if (waiter !== NONE) locks.cancel(waiter, epoch, operation, timeMs);
    const held = takesBack ? locks.heldFor(attachment.slot, sequence) : NONE;
    if (held === NONE) return;
    if (locks.previousGrantOf(held) === undefined) locks.release(held, epoch, operation, timeMs);
    else if (this.#isRevertible(held, sequence)) locks.revert(held, epoch, operation, timeMs);
  }

  /**
   * Returns whether a granted conversion can be reverted because the client cancelled it without seeing the grant. A
   * client that has since requested another conversion or converted downward must have seen the grant.
   */
  #isRevertible(held: number, sequence: number): boolean {
    return this.#locks.previousGrantOf(held)?.sequence !== sequence && this.#locks.conversionOf(held) === undefined;
  }

  /**
   * Applies an operator's break of the grant that the session received for `sequence` (L14). The loss is recorded with
   * the mode of that grant and the token that the operator specified, even if a conversion was granted in the meantime.
   */
  break(attachment: Attachment, sequence: number): void {
    const { data, body, end } = this.#entry;
    const held = this.#locks.everHeldFor(attachment.slot, sequence);
    if (held === NONE) return;
    const by = utf8.decode(data.subarray(body + layout.CANCEL_BY, end));
    const epoch = readU32(data, body + layout.CANCEL_TOKEN);
    const operation = readI32(data, body + layout.CANCEL_TOKEN + 4);
    const grant = { ...this.#locks.grantFor(held, sequence), epoch, operation };
    this.#recordLoss(held, grant, attachment, LossCause.broken, by);
    this.release(held);
  }

  /**
   * Records that a holder loses its lock without having released it (L14). Call it before the lock is removed from the
   * table.
   */
  lost(held: number, attachment: Attachment | null, cause: number, by = '', delayMs = 0): void {
    this.#recordLoss(held, this.#locks.grantOf(held), attachment, cause, by, delayMs);
  }

  #recordLoss(
    held: number,
    grant: Conversion,
    attachment: Attachment | null,
    cause: number,
    by: string,
    delayMs = 0,
  ): void {
    const { requests } = this.#locks;
    const slot = requests.lock(held);
    const key = new Uint8Array(this.#locks.keyLength(slot));
    this.#locks.copyKey(slot, key, 0);
    this.#outcome.losses.add({
      cause,
      atMs: this.#entry.timeMs,
      key,
      keyLength: key.length,
      epoch: grant.epoch,
      operation: grant.operation,
      mode: grant.mode,
      flow: requests.flow(held),
      sinceMs: grant.sinceMs,
      delayMs,
      session: attachment?.session ?? '',
      name: attachment?.name ?? '',
      label: requests.label(held),
      by,
    });
  }

  /**
   * Records an abnormal loss of a lock and releases the lock. A lock that has a lock-delay stays locked until the delay
   * expires (L13).
   */
  #lose(held: number, attachment: Attachment, cause: number): void {
    const delayMs = this.#locks.requests.delayMs(held);
    this.lost(held, attachment, cause, '', delayMs);
    if (delayMs > 0) this.#locks.abandon(held, this.#entry.timeMs + delayMs);
    else this.release(held);
  }

  /**
   * Applies the release of a lock that its client already considers lost, because the lease expired on the client or
   * the program hung.
   */
  giveBack(held: number, attachment: Attachment): void {
    const slot = this.#locks.requests.lock(held);
    this.#lose(held, attachment, LossCause.givenBack);
    this.#settle(slot); // The holder's pending conversion may have blocked other waiters.
  }

  /**
   * Removes the lock requests of a session that has ended (L5). Its waiting requests are removed first, so that none of
   * its locks is granted to the same session again.
   */
  detach(attachment: Attachment): void {
    const { slot: owner } = attachment;
    const locks = this.#locks;
    const touched: number[] = [];
    for (let request = locks.firstWait(owner); request !== NONE; request = locks.firstWait(owner)) {
      const slot = locks.requests.lock(request);
      if (slot !== touched.at(-1)) touched.push(slot);
      locks.endWait(request);
    }
    for (let held = locks.firstHeld(owner); held !== NONE; held = locks.firstHeld(owner)) {
      if (this.#isLoss) this.#lose(held, attachment, LossCause.expired);
      else {
        this.lost(held, attachment, LossCause.closed);
        this.release(held);
      }
    }
    for (const slot of touched) this.#settle(slot);
  }

  #settle(slot: number): void {
    const { epoch, operation, timeMs } = this.#entry;
    this.#locks.settle(slot, epoch, operation, timeMs);
  }

  /** True if the current detach entry ends a session that expired, rather than one that its client closed. */
  get #isLoss(): boolean {
    const at = this.#entry.body + layout.DETACH_LOST;
    return at < this.#entry.end && this.#entry.data[at] === 1;
  }

  /**
   * Applies the end of a lock-delay by releasing the lost grants that have the entry's fencing token (L13). Several
   * grants can share one token. An entry without a token only lets the next waiter take free permits (C24).
   */
  endDelay(): void {
    const { data, body, end, timeMs } = this.#entry;
    const keyStart = body + layout.EXPIRE_KEY;
    const keyEnd = keyStart + readU16(data, body + layout.EXPIRE_KEY_LENGTH);
    const slot = this.#locks.find(data, keyStart, keyEnd);
    if (slot < 0) return;
    const epoch = readU32(data, body);
    const operation = readI32(data, body + 4);
    if (epoch === 0) return this.#settle(slot);
    // An entry that carries an operator's name ends the delay even if it has not expired.
    const untilMs = keyEnd < end ? Number.POSITIVE_INFINITY : timeMs;
    const by = utf8.decode(data.subarray(keyEnd, end));
    let due = this.#locks.findExpiredDelay(slot, epoch, operation, untilMs);
    while (due !== NONE) {
      if (keyEnd < end) this.lost(due, null, LossCause.delayEnded, by);
      this.release(due);
      due = this.#locks.findExpiredDelay(slot, epoch, operation, untilMs);
    }
  }
}
