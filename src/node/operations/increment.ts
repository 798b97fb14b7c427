/**
 * Applies INCR, which adds to a key that holds a decimal 64-bit integer. The request's TTL applies only if it creates
 * the key.
 */
import { readI32, readU32 } from '../../base/bytes.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition/partition-state.ts';
import { deadlineOf } from './common.ts';
import { DECIMAL_BYTES_MAX, isInt64, parseDecimal, writeDecimal } from './decimal.ts';
import { KeyChange } from './key-listeners.ts';

const digits: Uint8Array = new Uint8Array(DECIMAL_BYTES_MAX);

export function applyIncrement(state: PartitionState): void {
  const { entry, keys } = state;
  const { data, keyStart, keyEnd } = entry;
  const slot = keys.find(data, keyStart, keyEnd);
  const sum = sumOf(state, slot);
  if (sum === null) return state.refuse(RecordStatus.notInteger, 0, 0);
  const length = writeDecimal(digits, sum);
  const deadline = slot < 0 ? deadlineOf(entry) : keys.deadlineMs(slot);
  keys.put(data, keyStart, keyEnd, digits, 0, length, entry.epoch, entry.operation, deadline);
  state.keyListeners.notify(KeyChange.written, data, keyStart, keyEnd);
  state.applied();
  state.payloadHigh = Number(BigInt.asIntN(32, sum >> 32n));
  state.payloadLow = Number(BigInt.asIntN(32, sum));
}

/** Returns the key's value plus the entry's summand, or null if the value or the sum is not a 64-bit integer. */
function sumOf({ entry, keys }: PartitionState, slot: number): bigint | null {
  const { data, keyEnd } = entry;
  const summand = (BigInt(readI32(data, keyEnd)) << 32n) | BigInt(readU32(data, keyEnd + 4));
  if (slot < 0) return summand;
  if (keys.valueLength(slot) > DECIMAL_BYTES_MAX) return null;
  const offset = keys.valueOffset(slot);
  const value = parseDecimal(keys.valueChunk(slot), offset, offset + keys.valueLength(slot));
  if (value === null || !isInt64(value + summand)) return null;
  return value + summand;
}
