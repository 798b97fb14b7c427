/** Replies to a gateway's MGET whose keys may be in several partitions (X29). */
import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import { AtomicKind, operationsIn } from '../../protocol/atomic-codec.ts';
import { DoneOutcome } from '../../protocol/client-codec.ts';
import { SCAN_PAGE_BYTES_MAX } from '../../protocol/limits.ts';
import { MGOT } from '../../protocol/opcode.ts';
import { writeGot } from '../../state/operations/multi-get.ts';
import type { Connection } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import type { HotKeys } from '../hot-keys/hot-keys.ts';
import { NOT_NOW } from '../partition/partition-reads.ts';

/**
 * Serves the valid operations in `bytes[start, end)` in order, up to the first that is no plain `getEntry`, has another
 * primary or would have to wait. The reply may therefore have no value, and its revision is 0.
 */
export function replySpanningRead(
  { primaries, partitionCount }: NodeContext,
  counts: HotKeys['counts'],
  from: Connection,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): void {
  const { frames } = from;
  frames.begin(MGOT, messageId);
  frames.u8(DoneOutcome.applied);
  frames.u32(0);
  frames.u32(0);
  for (const get = operationsIn(bytes, start, end); get.next() && frames.frameBytes < SCAN_PAGE_BYTES_MAX;) {
    const { kind, keyStart, keyEnd } = get;
    const primary = primaries[partitionOfSlot(hashSlot(bytes, keyStart, keyEnd), partitionCount)];
    if (!primary || kind !== AtomicKind.getEntry || get.end > keyEnd) break;
    const slot = primary.reads.slotNow(bytes.subarray(keyStart, keyEnd));
    if (slot === NOT_NOW || writeGot(frames, primary.state.keys, slot, get, primary.logTimeMs()) !== 'written') break;
    from.units += 1;
    counts.read(bytes, keyStart, keyEnd, false);
  }
  frames.end();
}
