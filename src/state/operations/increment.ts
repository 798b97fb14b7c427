/**
 * Applies INCR, which adds to a key that holds a decimal 64-bit integer. The request's TTL applies only if it creates
 * the key.
 */

import { readI32, readU32 } from '../../base/bytes.ts';
import { isInt64 } from '../../base/int64.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { DECIMAL_BYTES_MAX, parseDecimal, writeDecimal } from './decimal.ts';
import { KeyChange } from './key-listeners.ts';
import { deadlineOf } from './key-writes.ts';

const digits: Uint8Array = new Uint8Array(DECIMAL_BYTES_MAX);

export function applyIncrement(state: PartitionState): void {
  const { entry, keys } = state;
  const { data, keyStart, keyEnd } = entry;
  const slot = keys.access(data, keyStart, keyEnd);
  const sum = sumOf(keys, slot, readI64(data, keyEnd));
  if (sum === null) return state.setOutcome(RecordStatus.notInteger, 0, 0);
  const deadline = slot < 0 ? deadlineOf(entry) : keys.deadlineMs(slot);
  writeSum(state, keyStart, keyEnd, sum, deadline);
  state.applied();
  setSum(state, sum);
}

export function readI64(bytes: Uint8Array, at: number): bigint {
  return (BigInt(readI32(bytes, at)) << 32n) | BigInt(readU32(bytes, at + 4));
}

/** Returns the value in `slot` plus `summand`, or null if the value or the sum is not a 64-bit integer. */
export function sumOf(keys: KeyTable, slot: number, summand: bigint): bigint | null {
  if (slot < 0) return summand;
  if (keys.valueLength(slot) > DECIMAL_BYTES_MAX) return null;
  const offset = keys.valueOffset(slot);
  const value = parseDecimal(keys.valueChunk(slot), offset, offset + keys.valueLength(slot));
  if (value === null || !isInt64(value + summand)) return null;
  return value + summand;
}

/** Writes `sum` to the key at `[keyStart, keyEnd)` in the current entry. */
export function writeSum(
  state: PartitionState,
  keyStart: number,
  keyEnd: number,
  sum: bigint,
  deadlineMs: number,
): void {
  const { data, epoch, operation } = state.entry;
  state.keys.put(data, keyStart, keyEnd, digits, 0, writeDecimal(digits, sum), epoch, operation, deadlineMs);
  state.keyListeners.notify(KeyChange.written, data, keyStart, keyEnd);
}

/** Makes `sum` the payload of the entry's outcome. */
export function setSum(state: PartitionState, sum: bigint): void {
  state.payloadHigh = Number(BigInt.asIntN(32, sum >> 32n));
  state.payloadLow = Number(BigInt.asIntN(32, sum));
}
