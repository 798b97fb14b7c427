/**
 * Encodes the reply to a read of one key. Large values are sent in chunks, and in write-through mode the reply may wait
 * for the durable store.
 */

import type { KeyTable } from '../../keyspace/key-table.ts';
import { GotFlag, OmitFlag } from '../../protocol/client-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { GOTK } from '../../protocol/opcode.ts';
import { type ReplyTarget, replyGot, replyStale } from '../connection/reply.ts';
import type { DurablePartition } from '../durable/durable-partition.ts';

/**
 * Replies to a GETK request that had the given `flags`. `slot` is −1 if the key does not exist. If `gate` is not null,
 * the reply waits until the key is in the durable store (S11). `ageMs` is given only for a stale read (R13).
 */
export function replyValue(
  to: ReplyTarget,
  messageId: number,
  flags: number,
  keys: KeyTable,
  slot: number,
  ttlMs: number,
  gate: DurablePartition | null,
  ageMs?: number,
): void {
  if (gate?.rejectIfStalled(to, messageId)) return;
  const isOmitted = (flags & OmitFlag.mask) !== 0 && slot >= 0 && omits(flags, keys.valueLength(slot));
  const large = slot < 0 || isOmitted ? null : keys.largeValue(slot);
  if (large !== null && large.length > INLINE_VALUE_BYTES_MAX) {
    const stored = { value: large, isStored: keys.holdsLarge.bind(keys, slot, large) };
    const send = to.sendLarge.bind(to, messageId, stored, keys.epoch(slot), keys.operation(slot), ttlMs, ageMs);
    return gate === null ? send() : gate.deferRead(to, messageId, send);
  }
  const at = to.frames.length;
  if (isOmitted) replyLength(to, messageId, keys, slot, ttlMs, ageMs);
  else if (ageMs === undefined) replyGot(to, messageId, keys, slot, ttlMs);
  else replyStale(to, messageId, keys, slot, ttlMs, ageMs);
  gate?.holdRead(to, at);
}

function omits(flags: number, length: number): boolean {
  return (flags & OmitFlag.any) !== 0 || length > INLINE_VALUE_BYTES_MAX;
}

function replyLength(
  to: ReplyTarget,
  messageId: number,
  keys: KeyTable,
  slot: number,
  ttlMs: number,
  ageMs?: number,
): void {
  if (to.closed) return;
  const { frames } = to;
  frames.begin(GOTK, messageId);
  frames.u8(GotFlag.value | GotFlag.apart | (ageMs === undefined ? 0 : GotFlag.stale));
  frames.u32(keys.epoch(slot));
  frames.u32(keys.operation(slot));
  frames.u48(ttlMs);
  if (ageMs !== undefined) frames.u32(ageMs);
  frames.u32(keys.valueLength(slot));
  frames.end();
}
