/**
 * Encodes the reply to a read of one key. Large values are sent in chunks, and in write-through mode the reply may wait
 * for the durable store.
 */

import type { KeyTable } from '../../keyspace/key-table.ts';
import { GotFlag, OmitFlag } from '../../protocol/client-codec.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { beginGot, type ReplyTarget, replyGot } from '../connection/reply.ts';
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
  if (!isOmitted && ageMs === undefined) replyGot(to, messageId, keys, slot, ttlMs);
  else if (!to.closed) writeStaleOrOmitted(to.frames, messageId, keys, slot, ttlMs, isOmitted, ageMs);
  gate?.holdRead(to, at);
}

function omits(flags: number, length: number): boolean {
  return (flags & OmitFlag.any) !== 0 || length > INLINE_VALUE_BYTES_MAX;
}

/** Writes the reply to a stale read, or a reply that has the value's length in place of the value. */
function writeStaleOrOmitted(
  frames: FrameWriter,
  messageId: number,
  keys: KeyTable,
  slot: number,
  ttlMs: number,
  isOmitted: boolean,
  ageMs?: number,
): void {
  if (slot < 0) beginGot(frames, messageId, 0, 0, 0, ttlMs, ageMs);
  else {
    const flags = GotFlag.value | (isOmitted ? GotFlag.apart : 0);
    const length = keys.valueLength(slot);
    beginGot(frames, messageId, flags, keys.epoch(slot), keys.operation(slot), ttlMs, ageMs);
    if (isOmitted) frames.u32(length);
    else frames.bytes(keys.valueChunk(slot), keys.valueOffset(slot), keys.valueOffset(slot) + length);
  }
  frames.end();
}
