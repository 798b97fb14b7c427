/**
 * Encodes the reply to a write from its outcome, which was either just applied or recorded earlier for retries (R22).
 */

import { DoneOutcome } from '../../protocol/client-codec.ts';
import { DONE } from '../../protocol/opcode.ts';
import { WriteKind } from '../../protocol/operations.ts';
import type { Outcomes } from '../../replication/outcomes.ts';
import { ApplyStatus } from '../../state/partition-state.ts';
import {
  type ReplyTarget,
  replyDone,
  replyDoneWith,
  replyFail,
  replyLocked,
  replyQueued,
} from '../connection/reply.ts';
import {
  BUSY_TEXT,
  CONVERSION_DEADLOCK_TEXT,
  FENCED_TEXT,
  FORGOTTEN_TEXT,
  IS_EPHEMERAL_TEXT,
  NO_SESSION_TEXT,
  NOT_HELD_TEXT,
  NOT_HOLDER_TEXT,
  NOT_INTEGER_TEXT,
} from '../connection/texts.ts';

/** Sends the retained reply to a transaction that reports its keys (C53). */
export function replyReport(
  outcomes: Outcomes,
  attachment: number,
  sequence: number,
  to: ReplyTarget,
  messageId: number,
): void {
  if (to.closed) return;
  to.frames.begin(DONE, messageId);
  outcomes.writeReply(attachment, sequence, to.frames);
  to.frames.end();
}

export function replyOutcome(
  kind: number,
  status: number,
  to: ReplyTarget,
  messageId: number,
  epoch: number,
  operation: number,
  payloadHigh: number,
  payloadLow: number,
): void {
  switch (status) {
    case ApplyStatus.applied:
      if (
        kind === WriteKind.increment ||
        kind === WriteKind.putRows ||
        kind === WriteKind.atomic ||
        kind === WriteKind.rate ||
        kind === WriteKind.reservation
      )
        return replyDoneWith(to, messageId, DoneOutcome.applied, epoch, operation, payloadHigh, payloadLow);
      return replyDone(to, messageId, DoneOutcome.applied, epoch, operation);
    case ApplyStatus.refused:
    case ApplyStatus.declined:
      if (kind === WriteKind.atomic || kind === WriteKind.rate || kind === WriteKind.reservation)
        return replyDoneWith(to, messageId, DoneOutcome.refused, epoch, operation, payloadHigh, payloadLow);
      return replyDone(to, messageId, DoneOutcome.refused, epoch, operation);
    case ApplyStatus.granted:
      return replyLocked(to, messageId, epoch, operation);
    case ApplyStatus.queued:
      return replyQueued(to, messageId);
    case ApplyStatus.busy:
    case ApplyStatus.otherLimit:
      return replyFail(to, messageId, 'KV_LOCK_BUSY', BUSY_TEXT);
    case ApplyStatus.deadlock:
      return replyFail(to, messageId, 'KV_DEADLOCK', CONVERSION_DEADLOCK_TEXT);
    case ApplyStatus.notHeld:
      return replyFail(to, messageId, 'KV_NOT_HELD', NOT_HELD_TEXT);
    case ApplyStatus.fenced:
      return replyFail(to, messageId, 'KV_FENCED', FENCED_TEXT);
    case ApplyStatus.notHolder:
      return replyFail(to, messageId, 'KV_FENCED', NOT_HOLDER_TEXT);
    case ApplyStatus.isEphemeral:
      return replyFail(to, messageId, 'KV_CONFLICT', IS_EPHEMERAL_TEXT);
    case ApplyStatus.notInteger:
      return replyFail(to, messageId, 'KV_NOT_INTEGER', NOT_INTEGER_TEXT);
    case ApplyStatus.read: // A write has reused the sequence number of a read.
    case ApplyStatus.forgotten:
      return replyFail(to, messageId, 'KV_AMBIGUOUS', FORGOTTEN_TEXT);
    case ApplyStatus.noSession:
      return replyFail(to, messageId, 'KV_NO_SESSION', NO_SESSION_TEXT);
    case ApplyStatus.attached:
    case ApplyStatus.internal:
      return replyDone(to, messageId, DoneOutcome.applied, epoch, operation);
    default:
      return replyFail(
        to,
        messageId,
        'KV_INTERNAL',
        `the write has the unknown status ${status}; please report this bug`,
      );
  }
}
