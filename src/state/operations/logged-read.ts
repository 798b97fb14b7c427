/**
 * Applies GETL and MGTL, the reads with a log entry (R30). Every replica retains the reply, so that a retry gets the
 * value from before the writes that were pipelined behind the read.
 */
import { writeU32, writeU48 } from '../../base/bytes.ts';
import * as codec from '../../protocol/client-codec.ts';
import { FrameWriter } from '../../protocol/frame-writer.ts';
import { LOGGED_REPLY_BYTES_MAX, LOGGED_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { writeMultiGot } from './multi-get.ts';

const reply: Uint8Array = new Uint8Array(codec.GOT_VALUE + LOGGED_VALUE_BYTES_MAX);
/** The buffer for the reply to MGTL. No frame is started in it, so it is never flushed. */
const multiReply: FrameWriter = new FrameWriter({ work: 0, mark: () => undefined }, { flush: () => undefined });

/**
 * Applies GETL, and retains its reply. The entry's span is the size that the primary has reserved for the value, or 0
 * if it has declined the read.
 */
export function applyRead(state: PartitionState, attachment: number, sequence: number): void {
  const { entry, keys } = state;
  const slot = keys.access(entry.data, entry.keyStart, entry.keyEnd);
  const length = slot < 0 ? 0 : keys.valueLength(slot);
  state.setOutcome(RecordStatus.declined, 0, 0);
  if (entry.span === 0 || length > LOGGED_VALUE_BYTES_MAX) return;
  const deadlineMs = slot < 0 ? 0 : keys.deadlineMs(slot);
  reply[codec.GOT_FLAGS] = slot < 0 ? 0 : codec.GotFlag.value;
  writeU32(reply, codec.GOT_EPOCH, slot < 0 ? 0 : keys.epoch(slot));
  writeU32(reply, codec.GOT_OPERATION, slot < 0 ? 0 : keys.operation(slot));
  writeU48(reply, codec.GOT_TTL, deadlineMs === 0 ? 0 : Math.max(1, deadlineMs - entry.timeMs));
  if (length > 0) keys.copyValue(slot, reply, codec.GOT_VALUE);
  const { outcomes } = state.attachments;
  if (outcomes.recordRead(attachment, sequence, entry.lowestUnanswered, reply, 0, codec.GOT_VALUE + length))
    state.status = RecordStatus.read;
}

/** Like `applyRead`, for the checks and gets of a transaction. */
export function applyMultiRead(state: PartitionState, attachment: number, sequence: number): void {
  const { span, timeMs, data, keyEnd, end, lowestUnanswered } = state.entry;
  state.setOutcome(RecordStatus.declined, 0, 0);
  multiReply.length = 0;
  if (span === 0 || writeMultiGot(multiReply, state, timeMs, data, keyEnd, end) !== null) return;
  const { buffer, length } = multiReply;
  if (length > LOGGED_REPLY_BYTES_MAX) return;
  if (state.attachments.outcomes.recordRead(attachment, sequence, lowestUnanswered, buffer, 0, length))
    state.status = RecordStatus.read;
}
