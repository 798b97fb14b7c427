/**
 * Fast path for conditional writes and lock attempts that are certain to fail. If the log has no uncommitted entries,
 * the primary rejects the request without appending it. This is effectively a read, so it requires a valid lease (R12).
 *
 * Such a rejection leaves no record that would stop a delayed duplicate. The fast path is therefore limited to requests
 * whose client states that no other attempt is in flight (R24).
 */

import { readI32, readU32, readU48 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import { WriteKind } from '../../protocol/operations.ts';
import {
  converts,
  keyEndOf,
  lockFlagsOf,
  requestedMode,
  skipsGrace,
  WRITE_EPOCH,
  WRITE_FLAGS,
  WRITE_KEY,
  WRITE_OPERATION,
  WRITE_SEQUENCE,
  WRITE_SPAN,
  WriteFlag,
} from '../../protocol/write.ts';
import { type ReplyTarget, replyDone, replyFail } from '../connection/reply.ts';
import { BUSY_TEXT } from '../connection/texts.ts';
import type { PartitionPrimary } from './partition-primary.ts';

/** The flags of writes that cannot use the fast path, because their outcome depends on more than the key's revision. */
const MORE_THAN_REVISION: number = WriteFlag.uploaded | WriteFlag.fenced;

/**
 * The most consecutive requests of a session that get no log entry. Only an entry advances the session's window, and a
 * request that is 2^31 ahead of the window would count as an old one (R22).
 */
const UNLOGGED_MAX = 2 ** 20;

/**
 * Rejects the request in `bytes[start, end)` without a log entry if it is certain to fail. Returns true if it did so.
 */
export function rejectWithoutEntry(
  { state, lease, replica }: PartitionPrimary,
  kind: number,
  attachment: number,
  to: ReplyTarget,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  const keyStart = start + WRITE_KEY;
  const keyEnd = keyEndOf(bytes, start);
  const flags = bytes[start + WRITE_FLAGS] as number;
  if ((flags & WriteFlag.onlyAttempt) === 0) return false;
  const unlogged = readI32(bytes, start + WRITE_SEQUENCE) - state.attachments.outcomes.lowestUnanswered(attachment);
  if ((unlogged | 0) > UNLOGGED_MAX) return false;
  if (kind === WriteKind.acquire) {
    if (readU48(bytes, start + WRITE_SPAN) > 0 || converts(bytes, start)) return false;
    if (lockFlagsOf(bytes, keyEnd, end) > 0 && !skipsGrace(bytes, keyEnd, end)) return false;
    const lock = state.locks.find(bytes, keyStart, keyEnd);
    if (lock < 0 || state.locks.isFreeFor(lock, requestedMode(bytes, keyEnd, end)) || !lease.holds) return false;
    replyFail(to, messageId, 'KV_LOCK_BUSY', BUSY_TEXT);
    return true;
  }
  if ((flags & WriteFlag.ifRevision) === 0 || (flags & MORE_THAN_REVISION) !== 0) return false;
  const { keys } = state;
  const slot = keys.access(bytes, keyStart, keyEnd);
  const epoch = slot < 0 ? 0 : keys.epoch(slot);
  const operation = slot < 0 ? 0 : keys.operation(slot);
  const revisionMatches =
    epoch === readU32(bytes, start + WRITE_EPOCH) && operation === readI32(bytes, start + WRITE_OPERATION);
  if (revisionMatches || replica.gate?.isKeyUnsettled(slot, bytes, keyStart, keyEnd) || !lease.holds) return false;
  replyDone(to, messageId, codec.DoneOutcome.refused, epoch, operation);
  return true;
}
