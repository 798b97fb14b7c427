/**
 * Withdraws writes that are still in a connection's send buffer. No node can have received them, so they are safe to
 * send again.
 */
import { readU32 } from '../../base/bytes.ts';
import { WriteFlag } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Operation } from './operation.ts';

const LENGTH_BYTES = 4;
const MESSAGE_ID_OFFSET = 8;

/**
 * Removes the unsent writes from the send buffer and the pending requests of `link`, and returns them in their original
 * order.
 */
export function withdrawUnsentWrites(link: NodeLink): Operation[] {
  const { frames, pending } = link;
  const { buffer, length } = frames;
  const withdrawn: Operation[] = [];
  let retained = 0;
  for (let start = 0, end = 0; start < length; start = end) {
    end = start + LENGTH_BYTES + readU32(buffer, start);
    const operation = pending.get(readU32(buffer, start + MESSAGE_ID_OFFSET));
    if (operation !== null && isWithdrawable(operation)) {
      pending.remove(operation);
      operation.attempts -= 1;
      withdrawn.push(operation);
    } else {
      buffer.copyWithin(retained, start, end);
      retained += end - start;
    }
  }
  frames.length = retained;
  return withdrawn;
}

/**
 * Returns true for a write that can be resent on any connection. A write that refers to an uploaded value cannot,
 * because the upload is tied to its connection.
 */
function isWithdrawable({ row, body, flags }: Operation): boolean {
  return body === null && row.mutates && (flags & WriteFlag.uploaded) === 0;
}
