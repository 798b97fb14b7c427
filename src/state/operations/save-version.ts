/**
 * Applies a `saveVersion` entry, which copies the current state of a key into a record of its history (Q9 to Q12):
 *
 *     versions u8 | `EndsAbsence` u8 | ttlMs u48 | unixMs u48 | key
 */
import { BLOCK_BYTES_MAX } from '../../base/arena.ts';
import { bytesEqual, readU48 } from '../../base/bytes.ts';
import * as names from '../../base/history-keys.ts';
import { KeyRange } from '../../keyspace/key-range.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import type { PartitionState } from '../partition-state.ts';
import { KeyChange } from './key-listeners.ts';

export const SAVE_VERSIONS = 0;
export const SAVE_ENDS_ABSENCE = 1;
export const SAVE_TTL = 2;
export const SAVE_TIME = 8;
export const SAVE_KEY = 14;

/** The bits that state in which case the following write could leave a value without a TTL. */
export const EndsAbsence = { never: 0, ifMissing: 1, ifExpiring: 2, always: 3 } as const;

/** The most records that one entry removes, and the most keys that it examines. */
const REMOVALS_MAX = 4;
const EXAMINED_MAX = 256;
const HALF_DIGITS: number = names.REVISION_DIGITS / 2;

const range = new KeyRange();
const name: Uint8Array = new Uint8Array(names.RECORD_NAME_BYTES_MAX);
const removedName: Uint8Array = new Uint8Array(names.RECORD_NAME_BYTES_MAX);
const records: Int32Array = new Int32Array(EXAMINED_MAX);
const smallValue: Uint8Array = new Uint8Array(BLOCK_BYTES_MAX);

/** Returns whether the entry creates a record while its key is in `slot`, which is -1 for a missing key. */
export function createsRecord(keys: KeyTable, slot: number, endsAbsence: number): boolean {
  if (slot < 0) return (endsAbsence & EndsAbsence.ifMissing) !== 0;
  return keys.lifetime(slot) === 0 || (endsAbsence & EndsAbsence.ifExpiring) !== 0;
}

export function applySaveVersion(state: PartitionState): void {
  const { entry, keys } = state;
  const { data, body, end, epoch, operation } = entry;
  const found = keys.find(data, body + SAVE_KEY, end);
  if (!createsRecord(keys, found, data[body + SAVE_ENDS_ABSENCE] as number)) return;
  const slot = found >= 0 && keys.lifetime(found) === 0 ? found : -1;
  const length = names.writeRecordName(data, body + SAVE_KEY, end, name);
  writeRevision(length + names.RECORD_NUMBERS, epoch, operation);
  writeRevision(
    length + names.RECORD_SAVED_REVISION,
    slot < 0 ? 0 : keys.epoch(slot),
    slot < 0 ? 0 : keys.operation(slot),
  );
  const newestMs = trim(state, length, data[body + SAVE_VERSIONS] as number);
  const timeMs = Math.max(newestMs, readU48(data, body + SAVE_TIME));
  names.writeDigits(name, length + names.RECORD_TIME, names.TIME_DIGITS, timeMs);

  const deadlineMs = entry.timeMs + readU48(data, body + SAVE_TTL);
  const large = slot < 0 ? null : keys.largeValue(slot);
  if (large !== null) keys.putLarge(name, 0, length, large, epoch, operation, deadlineMs);
  else {
    if (slot >= 0) keys.copyValue(slot, smallValue, 0);
    keys.put(name, 0, length, smallValue, 0, slot < 0 ? 0 : keys.valueLength(slot), epoch, operation, deadlineMs);
  }
  state.keyListeners.notify(KeyChange.written, name, 0, length);
}

function writeRevision(at: number, epoch: number, operation: number): void {
  names.writeDigits(name, at, HALF_DIGITS, epoch);
  names.writeDigits(name, at + HALF_DIGITS, HALF_DIGITS, operation >>> 0);
}

/**
 * Removes the record that the one in `name[0, length)` replaces, and the oldest of those beyond the newest `versions`.
 * Returns the time of the newest record, or 0 if there was none.
 */
function trim({ keys, keyListeners }: PartitionState, length: number, versions: number): number {
  const count = findRecords(keys, length);
  if (count === 0) return 0;
  const newest = keys.keyChunk(records[0] as number);
  const end = keys.keyOffset(records[0] as number) + length;
  const newestMs = names.readDigits(newest, end + names.RECORD_TIME, names.TIME_DIGITS);
  const saved = names.RECORD_SAVED_REVISION;
  const replaced = Number(bytesEqual(name, length + saved, newest, end + saved, names.REVISION_DIGITS));
  const firstExcess = Math.max(versions + replaced, count - REMOVALS_MAX + replaced);
  for (let index = 0; index < count; index += 1) {
    if (index >= replaced && index < firstExcess) continue;
    keys.copyKey(records[index] as number, removedName, 0);
    keys.remove(records[index] as number);
    keyListeners.notify(KeyChange.removed, removedName, 0, length);
  }
  return newestMs;
}

/** Fills `records` with the slots of the records of the same key as `name[0, length)`, newest first. Returns their number. */
function findRecords(keys: KeyTable, length: number): number {
  let count = 0;
  let slot = range.setPrefix(name, 0, length + names.RECORD_NUMBERS).first(keys, true);
  for (let left = EXAMINED_MAX; slot >= 0 && left > 0; left -= 1, slot = range.next(keys, true)) {
    if (keys.keyLength(slot) !== length || keys.isEphemeral(slot)) continue;
    if (names.hasRecordEnding(keys.keyChunk(slot), keys.keyOffset(slot) + length)) records[count++] = slot;
  }
  return count;
}
