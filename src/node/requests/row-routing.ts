/** Checks that all rows of a PUTS request belong to the partition to which the request is routed (R26). */
import { hashSlot } from '../../base/hash-slot.ts';
import { rowsIn } from '../../protocol/put-rows-codec.ts';
import type { Connection } from '../connection/connection.ts';
import { replyFail } from '../connection/reply.ts';

/**
 * Rejects the request and returns true if a row of the payload `bytes[start, end)` belongs to another partition.
 * `shift` maps hash slots to partitions. Each row is charged to the connection's share of the event loop.
 */
export function rejectIfRowsElsewhere(
  from: Connection,
  messageId: number,
  partition: number,
  shift: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  for (const row = rowsIn(bytes, start, end); row.next(); ) {
    from.units += 1;
    const other = hashSlot(bytes, row.keyStart, row.keyEnd) >>> shift;
    if (other === partition) continue;
    const text = `the request is for partition ${partition}, but one of its rows belongs to partition ${other}; send one PUTS request per partition`;
    replyFail(from, messageId, 'KV_BAD_REQUEST', text);
    return true;
  }
  return false;
}
