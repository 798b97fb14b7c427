/** Checks that all keys of a batch of rows or of a transaction belong to the partition of the request (R26, C5). */
import { hashSlot } from '../../base/hash-slot.ts';
import { operationsIn } from '../../protocol/atomic-codec.ts';
import { rowsIn } from '../../protocol/put-rows-codec.ts';
import { Payload } from '../../protocol/write.ts';
import type { Connection } from '../connection/connection.ts';
import { replyFail } from '../connection/reply.ts';

/**
 * Rejects the request and returns true if a key in `bytes[start, end)`, which is a `Payload` of rows or of operations,
 * belongs to another partition. `shift` maps hash slots to partitions. Each key is charged to the connection's share of
 * the event loop.
 */
export function rejectIfKeysElsewhere(
  from: Connection,
  messageId: number,
  payload: number,
  partition: number,
  shift: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  const isRows = payload === Payload.rows;
  for (const row = isRows ? rowsIn(bytes, start, end) : operationsIn(bytes, start, end); row.next(); ) {
    from.units += 1;
    const other = hashSlot(bytes, row.keyStart, row.keyEnd) >>> shift;
    if (other === partition) continue;
    const text = `the request is for partition ${partition}, but one of its ${isRows ? 'rows' : 'keys'} belongs to partition ${other}`;
    if (isRows) replyFail(from, messageId, 'KV_BAD_REQUEST', `${text}; send one PUTS request per partition`);
    else replyFail(from, messageId, 'KV_CROSS_PARTITION', `${text}; give all keys the same {tag}`);
    return true;
  }
  return false;
}
