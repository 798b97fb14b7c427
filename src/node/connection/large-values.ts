/**
 * Sends a value that is too large for one frame to a client: a GOTK frame with the length, followed by FRAG frames with
 * the data.
 */

import { sendFragments } from '../../protocol/chunks.ts';
import { GotFlag } from '../../protocol/client-codec.ts';
import { GOTK } from '../../protocol/opcode.ts';
import type { Connection } from './connection.ts';

/** The `ageMs` of a value that is current rather than the result of a stale read. */
export const NO_AGE: number = -1;

/**
 * Sends a large value as the reply to a read. Resolves when all fragments have been sent or the connection has closed.
 */
export function sendLargeValue(
  to: Connection,
  messageId: number,
  value: Uint8Array,
  epoch: number,
  operation: number,
  ttlMs: number,
  ageMs: number,
): Promise<void> {
  const { frames } = to;
  frames.begin(GOTK, messageId);
  frames.u8(GotFlag.value | GotFlag.fragmented | (ageMs === NO_AGE ? 0 : GotFlag.stale));
  frames.u32(epoch);
  frames.u32(operation);
  frames.u48(ttlMs);
  if (ageMs !== NO_AGE) frames.u32(ageMs);
  frames.u32(value.length);
  frames.end();
  return sendFragments(to.queue, messageId, value);
}
