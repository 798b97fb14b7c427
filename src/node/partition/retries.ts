/**
 * Deduplicates retried writes on a partition's primary. A retry either waits for the original request, if that is still
 * in flight, or receives its recorded outcome (R22). It also keeps a retry from falling behind a later write (R29).
 */

import { readU48 } from '../../base/bytes.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { MovedFlag } from '../../protocol/client-codec.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, WriteKind } from '../../protocol/operations.ts';
import {
  hasFlag,
  hasFurtherPredecessor,
  keyEndOf,
  takeFurtherPredecessor,
  takePredecessor,
  WRITE_KEY,
  WRITE_SPAN,
  WriteFlag,
} from '../../protocol/write.ts';
import { type Outcomes, RecordStatus } from '../../replication/outcomes.ts';
import { unitsOfRequests } from '../connection/fair-share.ts';
import { type ReplyTarget, replyFail, replyMoved, replyQueued } from '../connection/reply.ts';
import { BUSY_TEXT, FORGOTTEN_TEXT } from '../connection/texts.ts';
import { replyOutcome, replyReport } from './outcome.ts';
import type { PartitionPrimary } from './partition-primary.ts';

export class Retries {
  readonly #partition: PartitionPrimary;

  constructor(partition: PartitionPrimary) {
    this.#partition = partition;
  }

  /**
   * Returns true if the write at `bytes[start]` is a retry. In that case the reply has been sent or will be sent when
   * the original request completes.
   */
  handleIfRetry(
    kind: number,
    attachment: number,
    sequence: number,
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
  ): boolean {
    const { outcomes } = this.#partition.state.attachments;
    if (outcomes.isAnswered(attachment, sequence)) {
      this.joinWait(kind, attachment, sequence, to, messageId, bytes, start);
      return true;
    }
    const status = outcomes.status(attachment, sequence);
    if (status === RecordStatus.none) return false;
    if (status === RecordStatus.pending) {
      const { log } = this.#partition;
      const position = outcomes.pendingPosition(attachment, sequence, log.next);
      this.#displace(log.owner(position) as ReplyTarget | null, log.tag(position), to);
      log.setOwner(position, to, messageId);
    } else if (
      status === RecordStatus.queued ||
      (status === RecordStatus.granted && this.#isHeld(attachment, sequence))
    ) {
      this.joinWait(kind, attachment, sequence, to, messageId, bytes, start);
    } else if (
      status === RecordStatus.read &&
      kind === WriteKind.atomic &&
      hasFlag(bytes, start, WriteFlag.reportsKeys)
    )
      replyReport(outcomes, attachment, sequence, to, messageId);
    else replyRecord(kind, outcomes, attachment, sequence, status, to, messageId);
    return true;
  }

  /**
   * Removes the predecessors from the write at `bytes[start]`, if it names any. Returns true if one of them is
   * neither in the log nor finished, so that the write must not be appended.
   */
  isEarly(kind: number, attachment: number, bytes: Uint8Array, start: number): boolean {
    if (!hasFlag(bytes, start, WriteFlag.follows) || kind === WriteKind.acquire) return false;
    if (this.#isMissing(attachment, takePredecessor(bytes, start))) return true;
    const row = operationOfEntry(kind) as OperationRow;
    for (let index = 0; hasFurtherPredecessor(row, bytes, start, index); index += 1)
      if (this.#isMissing(attachment, takeFurtherPredecessor(bytes, start, index))) return true;
    return false;
  }

  #isMissing(attachment: number, predecessor: number): boolean {
    const { outcomes } = this.#partition.state.attachments;
    if (outcomes.isAnswered(attachment, predecessor)) return false;
    const status = outcomes.status(attachment, predecessor);
    return status === RecordStatus.none || status === RecordStatus.declined;
  }

  /**
   * Prepares for sending a reply to `to` instead of `previous`. If a client has replaced its connection, the request on
   * the old one can arrive last. The client is then waiting on the newer connection, so it is told to retry.
   */
  #displace(previous: ReplyTarget | null, messageId: number, to: ReplyTarget): void {
    if (previous === null || previous.peer >= 0 || to.peer >= 0 || previous.id <= to.id) return;
    replyMoved(previous, messageId, this.#partition.id, NO_MEMBER, MovedFlag.unknown);
  }

  #isHeld(attachment: number, sequence: number): boolean {
    return this.#partition.state.locks.heldFor(attachment, sequence) >= 0;
  }

  /**
   * Handles a retry whose recorded outcome is gone or may be out of date. A lock request can outlive its record, so it
   * is looked up among the waiters and then among the holders. Any other write fails with KV_AMBIGUOUS.
   */
  joinWait(
    kind: number,
    attachment: number,
    sequence: number,
    to: ReplyTarget,
    messageId: number,
    bytes: Uint8Array,
    start: number,
  ): void {
    const { locks } = this.#partition.state;
    const { waits, grants } = this.#partition.locks;
    if (kind !== WriteKind.acquire) return replyFail(to, messageId, 'KV_AMBIGUOUS', FORGOTTEN_TEXT);
    to.units += unitsOfRequests(locks.scanCost(attachment));
    const waiter = locks.waiterOf(attachment, sequence);
    if (waiter >= 0) {
      const fetches = this.#wantsValue(waiter, bytes, start);
      // The timeout of a wait that was queued under a previous primary is unknown here, so the retry's timeout is used.
      const spanMs = readU48(bytes, start + WRITE_SPAN);
      if (waits.isKnown(waiter)) {
        this.#displace(...waits.recipientOf(waiter), to);
        waits.setReplyTarget(waiter, to, messageId, fetches);
      } else waits.queued(waiter, to, messageId, fetches, this.#partition.logTimeMs(), spanMs);
      return replyQueued(to, messageId);
    }
    const held = locks.heldFor(attachment, sequence);
    if (held >= 0) return grants.reply(held, to, messageId, this.#wantsValue(held, bytes, start));
    replyFail(to, messageId, 'KV_LOCK_BUSY', BUSY_TEXT);
  }

  /**
   * Returns whether the grant for a retried lock request should include the key's value. The retry must specify the
   * same key as the original request, because permissions were checked only for the retry's key.
   */
  #wantsValue(request: number, bytes: Uint8Array, start: number): boolean {
    if (!hasFlag(bytes, start, WriteFlag.wantsValue)) return false;
    const { locks } = this.#partition.state;
    return locks.find(bytes, start + WRITE_KEY, keyEndOf(bytes, start)) === locks.requests.lock(request);
  }
}

function replyRecord(
  kind: number,
  outcomes: Outcomes,
  attachment: number,
  sequence: number,
  status: number,
  to: ReplyTarget,
  messageId: number,
): void {
  replyOutcome(
    kind,
    status,
    to,
    messageId,
    outcomes.epoch(attachment, sequence),
    outcomes.operation(attachment, sequence),
    outcomes.payloadHigh(attachment, sequence),
    outcomes.payloadLow(attachment, sequence),
  );
}
