/** The answer to a read of one key: in one frame or in pieces, now or when the store has what it shows. */
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import type { KeyTable } from '../../store/key-table.ts';
import { type ReplyTarget, replyGot, replyStale } from '../connection/reply.ts';
import type { DurablePartition } from '../durable/durable-partition.ts';

/** `slot` −1: the key is absent. `gate`: the key is not settled (S11). `ageMs`: the read is a stale one (R13). */
export function replyValue(
  to: ReplyTarget,
  messageId: number,
  keys: KeyTable,
  slot: number,
  ttlMs: number,
  gate: DurablePartition | null,
  ageMs?: number,
): void {
  if (gate?.refuses(to, messageId)) return;
  const large = slot < 0 ? null : keys.largeValue(slot);
  if (large !== null && large.length > INLINE_VALUE_BYTES_MAX) {
    const send = to.sendLarge.bind(to, messageId, large, keys.epoch(slot), keys.operation(slot), ttlMs, ageMs);
    return gate === null ? send() : gate.deferRead(to, messageId, send);
  }
  const at = to.frames.length;
  if (ageMs === undefined) replyGot(to, messageId, keys, slot, ttlMs);
  else replyStale(to, messageId, keys, slot, ttlMs, ageMs);
  gate?.holdRead(to, at);
}
