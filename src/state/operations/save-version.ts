/**
 * Applies a `saveVersion` entry, which copies the current state of a key into a record of its history (Q9 to Q12):
 *
 *     versions u8 | `EndsAbsence` and `SAVE_FORMAT_2` u8 | ttlMs u48 | unixMs u48 | key
 */
import { BLOCK_BYTES_MAX } from '../../base/arena.ts';
import { compareBytes } from '../../base/byte-order.ts';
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
/** Selects format 2, in which equal states share a record and a key retains one more (Q12). */
export const SAVE_FORMAT_2 = 4;

/** The most records that one entry removes, and the most keys that it examines. */
const REMOVALS_MAX = 4;
const EXAMINED_MAX = 256;
const HALF_DIGITS: number = names.REVISION_DIGITS / 2;
const NO_REVISION: Uint8Array = new TextEncoder().encode('0'.repeat(names.REVISION_DIGITS));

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
  const flags = data[body + SAVE_ENDS_ABSENCE] as number;
  if (!createsRecord(keys, found, flags)) return;
  const isFormat2 = (flags & SAVE_FORMAT_2) !== 0;
  const formatBit = isFormat2 ? names.FORMAT_2_BIT : 0;
  const absence = names.ABSENCE_VALUES[isFormat2 ? (found < 0 ? 'absent' : 'ttl') : 'unknown'];
  const slot = found >= 0 && keys.lifetime(found) === 0 ? found : -1;
  const length = names.writeRecordName(data, body + SAVE_KEY, end, name);
  writeRevision(length + names.RECORD_NUMBERS, epoch, operation | formatBit);
  writeRevision(
    length + names.RECORD_SAVED_REVISION,
    slot < 0 ? 0 : keys.epoch(slot),
    slot < 0 ? 0 : keys.operation(slot),
  );
  names.writeDigits(name, length + names.RECORD_TIME, names.TIME_DIGITS, readU48(data, body + SAVE_TIME));
  const count = findRecords(keys, length);
  if (count > 0) {
    const newest = keys.keyChunk(records[0] as number);
    const newestEnd = keys.keyOffset(records[0] as number) + length;
    const saved = newestEnd + names.RECORD_SAVED_REVISION;
    const isReplacement = isFormat2
      ? slot < 0 === bytesEqual(NO_REVISION, 0, newest, saved, names.REVISION_DIGITS) &&
        hasValue(keys, records[0] as number, slot < 0 ? absence : valueIn(keys, slot))
      : bytesEqual(name, length + names.RECORD_SAVED_REVISION, newest, saved, names.REVISION_DIGITS);
    orderAfter(newest, newestEnd, length, formatBit);
    trim(state, length, count, (data[body + SAVE_VERSIONS] as number) + Number(isFormat2), Number(isReplacement));
  }

  const deadlineMs = entry.timeMs + readU48(data, body + SAVE_TTL);
  const large = slot < 0 ? null : keys.largeValue(slot);
  if (large !== null) keys.putLarge(name, 0, length, large, epoch, operation, deadlineMs);
  else if (slot < 0) keys.put(name, 0, length, absence, 0, absence.length, epoch, operation, deadlineMs);
  else {
    keys.copyValue(slot, smallValue, 0);
    keys.put(name, 0, length, smallValue, 0, keys.valueLength(slot), epoch, operation, deadlineMs);
  }
  state.keyListeners.notify(KeyChange.written, name, 0, length);
}

/** Returns a large value itself, or a view of a small one that is valid until the table changes. */
function valueIn(keys: KeyTable, slot: number): Uint8Array {
  const start = keys.valueOffset(slot);
  return keys.largeValue(slot) ?? keys.valueChunk(slot).subarray(start, start + keys.valueLength(slot));
}

function hasValue(keys: KeyTable, slot: number, value: Uint8Array): boolean {
  const { length } = value;
  if (keys.valueLength(slot) !== length) return false;
  const own = valueIn(keys, slot);
  if (own === value) return true;
  // A value can have 64 MiB, so the loop compares four bytes at a time.
  const [one, other] = [new DataView(own.buffer, own.byteOffset), new DataView(value.buffer, value.byteOffset)];
  let at = 0;
  for (; at + 4 <= length; at += 4) if (one.getInt32(at, true) !== other.getInt32(at, true)) return false;
  return bytesEqual(own, at, value, at, length - at);
}

function writeRevision(at: number, epoch: number, operation: number): void {
  names.writeDigits(name, at, HALF_DIGITS, epoch);
  names.writeDigits(name, at + HALF_DIGITS, HALF_DIGITS, operation >>> 0);
}

/**
 * Raises the time and the revision in `name[0, length)` if the record name that ends at `newest[end]` has later ones.
 * The clock of an earlier primary may have been ahead, and an imported record may come from higher epochs.
 */
function orderAfter(newest: Uint8Array, end: number, length: number, formatBit: number): void {
  const newestMs = names.readDigits(newest, end + names.RECORD_TIME, names.TIME_DIGITS);
  if (newestMs > names.readDigits(name, length + names.RECORD_TIME, names.TIME_DIGITS))
    names.writeDigits(name, length + names.RECORD_TIME, names.TIME_DIGITS, newestMs);
  const own = length + names.RECORD_NUMBERS;
  const other = end + names.RECORD_NUMBERS;
  if (compareBytes(name, own, own + names.REVISION_DIGITS, newest, other, other + names.REVISION_DIGITS) > 0) return;
  const operation = names.readDigits(newest, other + HALF_DIGITS, HALF_DIGITS);
  writeRevision(own, names.readDigits(newest, other, HALF_DIGITS), (operation + 1) | formatBit);
}

/** Removes the newest of the `count` `records` if `replaced` is 1, and the oldest of those beyond `versions`. */
function trim(
  { keys, keyListeners }: PartitionState,
  length: number,
  count: number,
  versions: number,
  replaced: number,
): void {
  const firstExcess = Math.max(versions + replaced, count - REMOVALS_MAX + replaced);
  for (let index = 0; index < count; index += 1) {
    if (index >= replaced && index < firstExcess) continue;
    keys.copyKey(records[index] as number, removedName, 0);
    keys.remove(records[index] as number);
    keyListeners.notify(KeyChange.removed, removedName, 0, length);
  }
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
