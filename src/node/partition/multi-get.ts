/** Encodes the reply to MGET, which evaluates checks and reads keys at one instant (C3). */

import { readU16 } from '../../base/bytes.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import {
  ATOMIC_VALUE_BYTES_MAX,
  AtomicFailure,
  AtomicKind,
  AtomicReader,
  isGetKind,
} from '../../protocol/atomic-codec.ts';
import { DoneOutcome, READ_KEY, READ_KEY_LENGTH } from '../../protocol/client-codec.ts';
import { displayKey } from '../../protocol/deadlock-cycle.ts';
import { SCAN_PAGE_BYTES_MAX } from '../../protocol/limits.ts';
import { MGOT } from '../../protocol/opcode.ts';
import { passesCheck } from '../../state/operations/atomic.ts';
import type { PartitionState } from '../../state/partition-state.ts';
import { type ReplyTarget, replyFail } from '../connection/reply.ts';

const cursor = new AtomicReader();

/** Returns the offset of the operations in the MGET body at `bytes[start]`. */
export function multiGetOperationsAt(bytes: Uint8Array, start: number): number {
  return start + READ_KEY + readU16(bytes, start + READ_KEY_LENGTH);
}

/**
 * Replies to the valid MGET request in `bytes[start, end)`. If the values exceed the size of a page, the reply has only
 * the first ones, and the client requests the rest. `nowMs` is the log time.
 */
export function replyMultiGet(
  to: ReplyTarget,
  messageId: number,
  state: PartitionState,
  nowMs: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  if (to.closed) return;
  const { keys } = state;
  const { frames } = to;
  const first = multiGetOperationsAt(bytes, start);
  for (const operation = cursor.reset(bytes, first, end); operation.next(); ) {
    if (isGetKind(operation.kind)) continue;
    const slot = keys.access(bytes, operation.keyStart, operation.keyEnd);
    if (!passesCheck(keys, operation, slot)) return replyFailedCheck(to, messageId, keys, slot, operation.index);
  }
  frames.begin(MGOT, messageId);
  frames.u8(DoneOutcome.applied);
  frames.u32(state.appliedEpoch);
  frames.u32(state.appliedOperation);
  for (const get = cursor.reset(bytes, first, end); frames.frameBytes < SCAN_PAGE_BYTES_MAX && get.next(); ) {
    if (!isGetKind(get.kind)) continue;
    const slot = keys.access(bytes, get.keyStart, get.keyEnd);
    const length = slot < 0 ? 0 : keys.valueLength(slot);
    const isLarge = length > ATOMIC_VALUE_BYTES_MAX;
    if (isLarge && get.kind === AtomicKind.get) {
      frames.abandon();
      const key = displayKey(bytes.subarray(get.keyStart, get.keyEnd));
      const text = `the value of '${key}' has ${length} bytes, but a transaction reads at most ${ATOMIC_VALUE_BYTES_MAX}; read it with getEntry and check its revision`;
      return replyFail(to, messageId, 'KV_TOO_LARGE', text);
    }
    writeRevision(to, keys, slot);
    frames.u32(length);
    if (get.kind === AtomicKind.getEntry) {
      const deadlineMs = slot < 0 ? 0 : keys.deadlineMs(slot);
      frames.u48(deadlineMs);
      // The key was alive when a deferred read arrived, so its deadline may have passed since.
      frames.u48(deadlineMs === 0 ? 0 : Math.max(1, deadlineMs - nowMs));
    }
    if (isLarge) continue;
    frames.reserve(length);
    if (length > 0) keys.copyValue(slot, frames.buffer, frames.length);
    frames.length += length;
  }
  frames.end();
}

function replyFailedCheck(to: ReplyTarget, messageId: number, keys: KeyTable, slot: number, index: number): void {
  const { frames } = to;
  frames.begin(MGOT, messageId);
  frames.u8(DoneOutcome.refused);
  writeRevision(to, keys, slot);
  frames.u32(AtomicFailure.check);
  frames.u32(index);
  frames.end();
}

function writeRevision({ frames }: ReplyTarget, keys: KeyTable, slot: number): void {
  frames.u32(slot < 0 ? 0 : keys.epoch(slot));
  frames.u32(slot < 0 ? 0 : keys.operation(slot));
}
