/** Replies to MGET, which evaluates checks and reads keys at one instant (C3). */

import { readU16 } from '../../base/bytes.ts';
import { ATOMIC_LIMITS } from '../../protocol/atomic-codec.ts';
import { READ_KEY, READ_KEY_LENGTH } from '../../protocol/client-codec.ts';
import { displayKey } from '../../protocol/deadlock-cycle.ts';
import { MGOT } from '../../protocol/opcode.ts';
import { writeMultiGot } from '../../state/operations/multi-get.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';
import type { PartitionPrimary } from './partition-primary.ts';

/** Returns the offset of the operations in the MGET body at `bytes[start]`. */
export function multiGetOperationsAt(bytes: Uint8Array, start: number): number {
  return start + READ_KEY + readU16(bytes, start + READ_KEY_LENGTH);
}

/** Replies to the valid MGET request in `bytes[start, end)`. `nowMs` is the log time. */
export function replyMultiGet(
  to: ReplyTarget,
  messageId: number,
  { state, absences }: PartitionPrimary,
  nowMs: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  if (to.closed) return;
  const { keys } = state;
  const { frames } = to;
  const operations = multiGetOperationsAt(bytes, start);
  absences.resolve(bytes, operations, end, false);
  frames.begin(MGOT, messageId);
  const tooLarge = writeMultiGot(frames, state, nowMs, bytes, operations, end, absences);
  if (tooLarge === null) return frames.end();
  frames.abandon();
  const key = bytes.subarray(tooLarge.keyStart, tooLarge.keyEnd);
  const length = keys.valueLength(keys.find(key, 0, key.length));
  const text = `the value of '${displayKey(key)}' has ${length} bytes, but a transaction reads at most ${ATOMIC_LIMITS.valueBytes}; read it with getEntry and check its revision`;
  replyFail(to, messageId, 'KV_TOO_LARGE', text);
}
