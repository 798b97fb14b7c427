/** Validates the requests that have the common write layout, before they are routed to a partition. */

import { hashSlot } from '../../base/hash-slot.ts';
import { codes } from '../../errors.ts';
import { EXACT_REPLIES_VERSION } from '../../protocol/atomic-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { ATOM, MGTL, PUTS } from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { setStoresRate } from '../../protocol/token-bucket.ts';
import {
  fenceLocksIn,
  hasFlag,
  hasValue,
  keyEndOf,
  LOCK_STEALS,
  LOCK_TAKES_PERMITS,
  lockFlagsOf,
  Payload,
  payloadExcess,
  setMixesLimits,
  WRITE_KEY,
  WriteFlag,
} from '../../protocol/write.ts';
import { auditSteal } from '../audit/write-auditor.ts';
import type { Connection } from '../connection/connection.ts';
import {
  emptyKey,
  malformed,
  REJECTED,
  rejectIfDelayTooLong,
  rejectIfLate,
  rejectIfOlder,
  rejectIfTooManySteps,
} from '../connection/rejections.ts';
import { replyFail } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';

/** Validates a write. Returns the offset at which its key ends, or -1 if the request was rejected. */
export function checkWrite(
  context: NodeContext,
  row: OperationRow,
  from: Connection,
  messageId: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): number {
  const payload = row.payload as number;
  if (end - start < WRITE_KEY) return malformed(from, messageId, row.name);
  const keyEnd = keyEndOf(bytes, start);
  if (keyEnd === start + WRITE_KEY) return emptyKey(from, messageId);
  const excess = payloadExcess(row, bytes, start, end);
  const isValue = hasValue(payload, bytes, start);
  const isMalformed = excess < 0 || (excess > 0 && !isValue);
  if (isMalformed || hasFlag(bytes, start, ~row.flags)) return malformed(from, messageId, row.name);
  if (isValue && excess > INLINE_VALUE_BYTES_MAX) {
    const text = `a value of ${excess} bytes exceeds the limit of ${INLINE_VALUE_BYTES_MAX} for one frame; upload it in chunks (STGE)`;
    replyFail(from, messageId, 'KV_TOO_LARGE', text);
    return REJECTED;
  }
  if (payload === Payload.lock && keyEnd < end && rejectIfDelayTooLong(from, messageId, bytes, start, keyEnd, end))
    return REJECTED;
  const lockFlags = payload === Payload.lock ? lockFlagsOf(bytes, keyEnd, end) : 0;
  if (lockFlags === LOCK_TAKES_PERMITS) setMixesLimits(bytes, keyEnd);
  if (payload === Payload.rate) setStoresRate(bytes, keyEnd);
  if (row.minVersion !== undefined && rejectIfOlder(context.clusterMap, from, messageId, row.feature, row.minVersion))
    return REJECTED;
  if (row.opcode === ATOM && hasFlag(bytes, start, WriteFlag.reportsKeys)) {
    // The replicas retain such replies without a check of their memory, so only gateways may request them.
    if (!from.decoder.acceptsLongFrames) return malformed(from, messageId, row.name);
    if (rejectIfOlder(context.clusterMap, from, messageId, 'a report of keys', EXACT_REPLIES_VERSION)) return REJECTED;
  }
  const hasSteps = row.opcode === ATOM || row.opcode === MGTL;
  if (hasSteps && rejectIfTooManySteps(from, messageId, bytes, keyEnd, end)) return REJECTED;
  if (lockFlags === LOCK_STEALS) auditSteal(context, from, bytes, start + WRITE_KEY, keyEnd);
  return rejectIfLate(context.stopping, from, messageId, bytes, start) ? REJECTED : keyEnd;
}

/**
 * Rejects a valid request and returns true if its fence (L9) or one of its `keys` (R26, C5) is not in the partition of
 * `slot`, because replicas could not apply it. If only their hash slots differ, it counts the request. `shift` maps
 * hash slots to partitions. Each key is charged to the connection's share of the event loop.
 */
export function rejectIfKeysElsewhere(
  { transactions }: Pick<NodeContext, 'transactions'>,
  row: OperationRow,
  from: Connection,
  messageId: number,
  shift: number,
  slot: number,
  bytes: Uint8Array,
  start: number,
  keyEnd: number,
  end: number,
): boolean {
  const partition = slot >>> shift;
  let crossing: 'fence' | 'transaction' | null = null;
  if (row.payload !== null && hasFlag(bytes, start, WriteFlag.fenced)) {
    for (const lock = fenceLocksIn(bytes, start, end); lock.next();) {
      from.units += 1;
      const lockSlot = lock.keyEnd === keyEnd ? slot : hashSlot(bytes, lock.keyStart, lock.keyEnd);
      if (lockSlot !== slot) crossing = 'fence';
      if (lockSlot >>> shift === partition) continue;
      replyFail(from, messageId, 'KV_FENCE_PARTITION', codes.KV_FENCE_PARTITION.meaning);
      return true;
    }
  }
  for (const key = row.keys?.keysIn(bytes, keyEnd, end); key?.next();) {
    from.units += 1;
    const keySlot = hashSlot(bytes, key.keyStart, key.keyEnd);
    if (keySlot !== slot && row.opcode !== PUTS) crossing = 'transaction';
    const other = keySlot >>> shift;
    if (other === partition) continue;
    const isRows = row.opcode === PUTS;
    const text = `the request is for partition ${partition}, but one of its ${isRows ? 'rows' : 'keys'} belongs to partition ${other}`;
    if (isRows) replyFail(from, messageId, 'KV_BAD_REQUEST', `${text}; send one PUTS request per partition`);
    else
      replyFail(
        from,
        messageId,
        'KV_CROSS_PARTITION',
        `${text}; use a tagged namespace, such as kv.namespace('{app}/')`,
      );
    return true;
  }
  // A Redis gateway combines unrelated commands, so it counts for itself, as does a node that forwards a request.
  if (crossing !== null && from.peer < 0 && !from.name.endsWith(' (Redis)')) transactions.crossTag[crossing] += 1;
  return false;
}
