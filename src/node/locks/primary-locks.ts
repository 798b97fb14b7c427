/**
 * Handles the lock work that only a partition's primary does: replying to waiters, timing out waits and lock-delays,
 * notifying holders of contention and logging lost locks (L5, L7, L13, L14). The holders and queues themselves are
 * replicated state (`lock/lock-table.ts`).
 */

import { readI32, readU32, readU48 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import { LMTS, WANT } from '../../protocol/opcode.ts';
import {
  LOCK_TAKES_PERMITS,
  lockFlagsOf,
  WantSpan,
  WRITE_EPOCH,
  WRITE_LOWEST_UNANSWERED,
  WRITE_OPERATION,
  WRITE_SPAN,
} from '../../protocol/write.ts';
import type { Attachment } from '../../replication/attachments.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import * as layout from '../../replication/entry-layout.ts';
import { isBeyondWindow, isVeryOld, RECORDS_MAX } from '../../replication/outcomes.ts';
import { Connection } from '../connection/connection.ts';
import { unitsOfRequests } from '../connection/fair-share.ts';
import { type ReplyTarget, replyDone, replyFail } from '../connection/reply.ts';
import { attachmentIn, rejectIfForeignAttachment } from '../connection/session-ownership.ts';
import { NO_SESSION_TEXT, NOT_HELD_TEXT, rejectionText } from '../connection/texts.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { fetchesAt, GrantReplies } from './grant-replies.ts';
import { LockBreaks } from './lock-breaks.ts';
import { LockDelays } from './lock-delays.ts';
import type { LockLosses } from './lock-losses.ts';
import { LockNotices } from './lock-notices.ts';
import { type LockWaitStats, LockWaits } from './lock-waits.ts';
import { PermitGrants } from './permit-grants.ts';

const NONE = -1;

export class PrimaryLocks {
  readonly grants: GrantReplies;
  readonly waits: LockWaits;
  readonly breaks: LockBreaks;
  readonly permits: PermitGrants;
  readonly notices: LockNotices;
  readonly #partition: PartitionPrimary;
  readonly #losses: Pick<LockLosses, 'add'>;
  readonly #delays: LockDelays;
  /** The applied log position at the last tick that found no lock, or -1 if that tick found one. */
  #emptyAt: number = NONE;

  constructor(partition: PartitionPrimary, losses: Pick<LockLosses, 'add'>, waitStats: LockWaitStats) {
    const { id, state, primary } = partition;
    this.#partition = partition;
    this.#losses = losses;
    this.grants = new GrantReplies(partition);
    this.waits = new LockWaits(this.grants, waitStats);
    this.breaks = new LockBreaks(partition);
    this.permits = new PermitGrants(state.locks, primary);
    this.#delays = new LockDelays(state.locks, primary);
    this.notices = new LockNotices(id, state.locks);
  }

  // ---- applied entries

  /** Registers `request` as waiting after the log entry at `position` has queued it. */
  queued(request: number, to: ReplyTarget | null, messageId: number, position: number): void {
    const { log } = this.#partition;
    const span = readU48(log.data(position), layout.requestStart(log, position) + WRITE_SPAN);
    this.waits.queued(request, to, messageId, fetchesAt(log, position), log.timeMs(position), span);
    this.notices.queued(request);
  }

  /**
   * Notifies the sender of the last applied entry, a lock request, if it asked for permits of a semaphore that is in use
   * with another limit (C24). Call it before the reply.
   */
  reportOtherLimit(to: ReplyTarget, messageId: number): void {
    const { entry, lockEntries } = this.#partition.state;
    if (lockFlagsOf(entry.data, entry.keyEnd, entry.end) !== LOCK_TAKES_PERMITS) return;
    const limit = to instanceof Connection && to.routes && !to.closed ? lockEntries.otherLimit() : 0;
    if (limit === 0) return;
    to.frames.begin(LMTS, 0);
    to.frames.u32(messageId);
    to.frames.u16(limit);
    to.frames.end();
  }

  /**
   * Replies to the waiters that the last applied entry granted or removed, and reports the locks that it broke. `kind`
   * is the kind of that entry.
   */
  onApplied(kind: number): void {
    const { locks, entry, attachments } = this.#partition.state;
    for (let index = 0; index < locks.grantedCount; index += 1) {
      const request = locks.granted[index] as number;
      this.waits.recordDuration(request, entry);
      // A previous primary may have delivered a grant of its own epoch.
      if (!this.waits.isConnected(request) && entry.epoch === this.#partition.primary.epoch)
        this.#partition.sessions.onGrantUndelivered(locks.requests.attachment(request));
      this.waits.granted(request);
      if (this.permits.onGranted(request)) this.#partition.clearSoon();
    }
    for (let index = 0; index < locks.endedCount; index += 1) {
      const request = locks.ended[index] as number;
      this.waits.recordDuration(request, entry);
      const endsSession =
        kind === EntryKind.detach || attachments.renewals.isEnding(locks.requests.attachment(request));
      this.waits.ended(request, endsSession);
    }
    this.breaks.onApplied();
  }

  // ---- client requests

  /** Handles CNCL, which cancels a waiting lock request, or undoes its grant if it has already been granted (L5). */
  cancel(to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const partition = this.#partition;
    if (!partition.writable) return void partition.rejectAsUnavailable(to, messageId);
    const { attachments, locks } = partition.state;
    const slot = attachmentIn(attachments, bytes, start);
    if (rejectIfForeignAttachment(attachments, slot, to, messageId)) return;
    const attachment = attachments.atSlot(slot);
    if (attachment === null) return replyFail(to, messageId, 'KV_NO_SESSION', NO_SESSION_TEXT);
    to.units += unitsOfRequests(locks.scanCost(slot));
    const sequence = readI32(bytes, end - 4);
    const firstRecorded = (sequence - RECORDS_MAX + 1) | 0;
    // A request that has waited while its session made 2^31 other writes seems to be ahead of the session's window.
    // Recording its outcome would move the window past all of the session's next writes.
    const isOld =
      isBeyondWindow(sequence, attachments.outcomes.lowestUnanswered(slot)) &&
      isVeryOld(sequence, readI32(bytes, start + WRITE_LOWEST_UNANSWERED));
    if (partition.isBackedUp || !(isOld || partition.hasMemoryForRecord(slot, sequence, firstRecorded)))
      return replyFail(to, messageId, 'KV_OVERLOADED', rejectionText('KV_OVERLOADED'));
    const position = this.#appendCancel(attachment, sequence, isOld ? 'unrecorded' : 'yes');
    partition.log.setOwner(position, to, messageId);
    partition.changed();
  }

  #appendCancel({ epoch, operation }: Attachment, sequence: number, release: keyof typeof layout.ReleaseGrant): number {
    const body = layout.encodeCancel(epoch, operation, sequence, layout.ReleaseGrant[release]);
    return this.#partition.primary.append(EntryKind.cancel, this.#partition.logTimeMs(), body, 0, body.length);
  }

  /**
   * Fails a waiting lock request as a deadlock victim, with the error message `text` (L10). `epoch` and `operation`
   * identify its session's attachment. Returns false if the request is not waiting, its client is disconnected or the
   * partition is not writable.
   */
  condemn(epoch: number, operation: number, sequence: number, text: string): boolean {
    const partition = this.#partition;
    if (!partition.writable) return false;
    const { attachments, locks } = partition.state;
    const attachment = attachments.atSlot(attachments.find(epoch, operation));
    const waiter = attachment === null ? NONE : locks.waiterOf(attachment.slot, sequence);
    if (attachment === null || waiter === NONE || !this.waits.condemn(waiter, text)) return false;
    this.#appendCancel(attachment, sequence, 'no');
    partition.changed();
    return true;
  }

  /**
   * Handles WANT, which checks that a lock is still held under a fencing token and optionally subscribes the holder to
   * notifications about waiters. This is a read, so it requires the primary's lease or a confirmation (R10, R12).
   */
  watch(to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const { state, reads } = this.#partition;
    const slot = attachmentIn(state.attachments, bytes, start);
    if (rejectIfForeignAttachment(state.attachments, slot, to, messageId)) return;
    if (this.#partition.serving && this.#partition.lease.holds)
      return this.#checkHeld(slot, to, messageId, bytes, start, end);
    // A session that attaches while the request waits has not passed the check of its owner.
    reads.whenCurrent(to, messageId, WANT, bytes.subarray(start, end), (body) =>
      this.#checkHeld(
        slot === NONE ? NONE : attachmentIn(state.attachments, body, 0),
        to,
        messageId,
        body,
        0,
        body.length,
      ),
    );
  }

  #checkHeld(slot: number, to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    const { locks } = this.#partition.state;
    if (slot !== NONE) to.units += unitsOfRequests(locks.scanCost(slot));
    const held = slot === NONE ? NONE : locks.heldFor(slot, readI32(bytes, end - 4));
    const epoch = readU32(bytes, start + WRITE_EPOCH);
    const operation = readI32(bytes, start + WRITE_OPERATION);
    if (held === NONE || !locks.requests.hasToken(held, epoch, operation))
      return replyFail(to, messageId, 'KV_NOT_HELD', NOT_HELD_TEXT);
    replyDone(to, messageId, codec.DoneOutcome.applied, epoch, operation);
    if (readU48(bytes, start + WRITE_SPAN) === WantSpan.watch) this.notices.watch(held, to);
  }

  // ---- timeouts

  /** Ends expired lock waits and lock-delays, and removes obsolete subscriptions. */
  tick(): void {
    const partition = this.#partition;
    if (partition.applied === this.#emptyAt) return;
    this.#emptyAt = partition.state.locks.size === 0 ? partition.applied : NONE;
    this.notices.removeObsolete();
    if (!partition.writable) return;
    const now = partition.logTimeMs();
    const waitsEnd = this.#endWaits(now);
    const delaysEnd = this.#delays.endDue(now);
    const grantsPermits = this.permits.hasWork && this.permits.appendDue(now) > 0;
    if (waitsEnd || delaysEnd || grantsPermits) partition.changed();
  }

  #endWaits(now: number): boolean {
    const { locks, attachments } = this.#partition.state;
    let some = false;
    for (let waiter = this.waits.takeDue(now); waiter >= 0; waiter = this.waits.takeDue(now)) {
      const attachment = attachments.atSlot(locks.requests.attachment(waiter));
      if (attachment === null || !locks.isWaiting(waiter)) continue;
      this.#appendCancel(attachment, locks.waitSequence(waiter), 'no');
      some = true;
    }
    return some;
  }

  /** Logs the locks that a session loses because its lease has expired (L14). */
  onSessionExpired({ slot, name }: Attachment): void {
    const { locks } = this.#partition.state;
    const first = locks.firstHeld(slot);
    if (first === NONE) return;
    const lock = locks.requests.lock(first);
    const key = new Uint8Array(locks.keyLength(lock));
    locks.copyKey(lock, key, 0);
    this.#losses.add(this.#partition.id, name, locks.heldCount(slot), key);
  }
}
