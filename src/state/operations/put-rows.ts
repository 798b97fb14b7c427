/** Applies PUTS, which writes many keys at once. They all get the revision of the entry (R26). */
import { bytesEqual } from '../../base/bytes.ts';
import { WireRowReader } from '../../base/wire-rows.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { PUT_ROWS, PutMode } from '../../protocol/put-rows-codec.ts';
import type { PartitionState } from '../partition-state.ts';
import { KeyChange } from './key-listeners.ts';

const cursor = new WireRowReader();

export function applyPutRows(state: PartitionState): void {
  const { keys, keyListeners } = state;
  const { data, keyEnd: payload, end, epoch, operation, timeMs } = state.entry;
  const mode = data[payload];
  let written = 0;
  let same = 0;
  for (const row = cursor.reset(data, payload + PUT_ROWS, end); row.next();) {
    const { keyStart, keyEnd, valueEnd, ttlMs } = row;
    const slot = mode === PutMode.overwrite ? -1 : findUnexpired(state, row);
    if (slot < 0) {
      keys.put(data, keyStart, keyEnd, data, keyEnd, valueEnd, epoch, operation, ttlMs === 0 ? 0 : timeMs + ttlMs);
      keyListeners.notify(KeyChange.written, data, keyStart, keyEnd);
      written += 1;
    } else if (hasValueOf(keys, slot, row)) same += 1;
  }
  state.applied();
  state.payloadHigh = written;
  state.payloadLow = same;
}

/** Returns the slot of the row's key, or -1 if the key does not exist or its TTL has ended at the entry's log time. */
function findUnexpired({ keys, entry }: PartitionState, { bytes, keyStart, keyEnd }: WireRowReader): number {
  const slot = keys.find(bytes, keyStart, keyEnd);
  if (slot < 0) return slot;
  const deadlineMs = keys.deadlineMs(slot);
  return deadlineMs !== 0 && deadlineMs <= entry.timeMs ? -1 : slot;
}

function hasValueOf(keys: KeyTable, slot: number, { bytes, keyEnd, valueEnd }: WireRowReader): boolean {
  const length = valueEnd - keyEnd;
  return (
    keys.valueLength(slot) === length &&
    bytesEqual(bytes, keyEnd, keys.valueChunk(slot), keys.valueOffset(slot), length)
  );
}
