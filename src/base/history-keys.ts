/**
 * The names of the records that hold the previous values of keys (Q11). Clients of 0.5.0 parse them, so the layout is
 * frozen:
 *
 *     .keyval-history/ | key | 0 u8 | {key}, if the key has no hash tag | numbers | /.keep
 *     numbers: revision of the record, 16 digits | saved revision, 16 digits | Unix time in ms, 12 digits
 *
 * The digits are hexadecimal and in lower case, so a key's records sort from the oldest to the newest. Format 2 sets
 * `FORMAT_2_BIT` in the revision of the record, and gives a record with the saved revision 0 one of the `ABSENCE_VALUES`.
 */
import { compareKeys } from './byte-order.ts';
import { bytesEqual, copyBytes, endsWith, rangeStartsWith } from './bytes.ts';
import { HISTORY_PREFIX, KEEP_SUFFIX, SCHEDULE_INDEX_PREFIX } from './protected-keys.ts';

/** The length of the longest key that has a history. */
export const HISTORY_KEY_BYTES_MAX = 1024;

/** The offsets of the numbers in a record's name, from its end. */
export const RECORD_NUMBERS = -50;
export const RECORD_SAVED_REVISION = -34;
export const RECORD_TIME = -18;
export const REVISION_DIGITS = 16;
export const TIME_DIGITS = 12;
/** An operation number has 31 bits, so no revision has this bit. */
export const FORMAT_2_BIT: number = 2 ** 31;

const utf8 = new TextEncoder();

/** Why a record has no saved value. An ephemeral key counts as `ttl`. Format 1 does not say, so it is `unknown`. */
export type Absence = 'absent' | 'ttl' | 'unknown';

export const ABSENCE_VALUES: Readonly<Record<Absence, Uint8Array>> = {
  absent: utf8.encode('absent'),
  ttl: utf8.encode('ttl'),
  unknown: new Uint8Array(0),
};

const PREFIX: Uint8Array = utf8.encode(HISTORY_PREFIX);
const SUFFIX: Uint8Array = utf8.encode(KEEP_SUFFIX);
const SCHEDULE_INDEX: Uint8Array = utf8.encode(SCHEDULE_INDEX_PREFIX);
const DIGITS: Uint8Array = utf8.encode('0123456789abcdef');
/** The value of each byte as a digit, or -1. */
const DIGIT_VALUES: Int8Array = Int8Array.from({ length: 256 }, (_, byte) => DIGITS.indexOf(byte));
const DOT = 0x2e;
const OPENING_BRACE = 0x7b;
const CLOSING_BRACE = 0x7d;

export const RECORD_NAME_BYTES_MAX: number = PREFIX.length + 2 * HISTORY_KEY_BYTES_MAX + 3 - RECORD_NUMBERS;

/** The parts of a record's name. */
export interface RecordName {
  readonly key: Uint8Array;
  /** The revision of the saved value, or 0 if the key was absent. */
  readonly revision: bigint;
  /** The Unix time at which the key still had that state. */
  readonly timeMs: number;
}

/** Returns the length of the names of a key's records, or -1 if the key `key[start, end)` cannot have a history. */
export function recordNameLength(key: Uint8Array, start: number, end: number): number {
  const length = end - start;
  if (length === 0 || length > HISTORY_KEY_BYTES_MAX || endsWith(key, start, end, SUFFIX)) return -1;
  let open = -1;
  let close = -1;
  let hasBrace = false;
  for (let at = start; at < end; at += 1) {
    const byte = key[at];
    if (byte === 0) return -1;
    if (byte === OPENING_BRACE && open < 0) open = at;
    if (byte === CLOSING_BRACE && open >= 0 && close < 0) close = at;
    hasBrace ||= byte === OPENING_BRACE || byte === CLOSING_BRACE;
  }
  if (hasBrace && close <= open + 1) return -1;
  return PREFIX.length + length + 1 + (hasBrace ? 0 : length + 2) - RECORD_NUMBERS;
}

/**
 * Writes the name of a record of `key[start, end)` to the start of `name`, except for its numbers. The key must be able
 * to have a history. Returns the name's length.
 */
export function writeRecordName(key: Uint8Array, start: number, end: number, name: Uint8Array): number {
  const length = recordNameLength(key, start, end);
  const keyEnd = PREFIX.length + end - start;
  name.set(PREFIX);
  copyBytes(key, start, end, name, PREFIX.length);
  name[keyEnd] = 0;
  if (keyEnd + 1 < length + RECORD_NUMBERS) {
    name[keyEnd + 1] = OPENING_BRACE;
    copyBytes(key, start, end, name, keyEnd + 2);
    name[length + RECORD_NUMBERS - 1] = CLOSING_BRACE;
  }
  name.set(SUFFIX, length - SUFFIX.length);
  return length;
}

/** Returns the prefix of all records of a key, which includes their hash tag, or null if the key has no history. */
export function recordPrefixOf(key: Uint8Array): Uint8Array | null {
  const length = recordNameLength(key, 0, key.length);
  if (length < 0) return null;
  const name = new Uint8Array(length);
  return name.subarray(0, writeRecordName(key, 0, key.length, name) + RECORD_NUMBERS);
}

/** Returns whether `bytes[start, end)` starts with the prefix of all records. */
export function hasHistoryPrefix(bytes: Uint8Array, start: number, end: number): boolean {
  return rangeStartsWith(bytes, start, end, PREFIX);
}

/** Returns whether `name[start, end)` is the well-formed name of a record. Any other key is an ordinary one. */
export function isRecordName(name: Uint8Array, start = 0, end: number = name.length): boolean {
  if (!hasHistoryPrefix(name, start, end)) return false;
  const keyStart = start + PREFIX.length;
  const numbers = end + RECORD_NUMBERS;
  let keyEnd = keyStart;
  while (keyEnd < numbers && name[keyEnd] !== 0) keyEnd += 1;
  if (recordNameLength(name, keyStart, keyEnd) !== end - start || !hasRecordEnding(name, end)) return false;
  if (keyEnd + 1 === numbers) return true;
  const hasBraces = name[keyEnd + 1] === OPENING_BRACE && name[numbers - 1] === CLOSING_BRACE;
  return hasBraces && bytesEqual(name, keyStart, name, keyEnd + 2, keyEnd - keyStart);
}

/** Returns whether a name that is long enough ends with the numbers and the suffix of a record. */
export function hasRecordEnding(name: Uint8Array, end: number): boolean {
  const suffix = end - SUFFIX.length;
  let combined = 0;
  for (let at = end + RECORD_NUMBERS; at < suffix; at += 1) combined |= DIGIT_VALUES[name[at] as number] as number;
  return combined >= 0 && bytesEqual(SUFFIX, 0, name, suffix, SUFFIX.length);
}

/** Returns the parts of a record's name, or null if `name` is not well formed. `key` is a view of `name`. */
export function parseRecordName(name: Uint8Array): RecordName | null {
  if (!isRecordName(name)) return null;
  return {
    key: name.subarray(PREFIX.length, name.indexOf(0)),
    revision: readRevision(name, RECORD_SAVED_REVISION),
    timeMs: readDigits(name, name.length + RECORD_TIME, TIME_DIGITS),
  };
}

/**
 * Returns whether this cluster has certainly saved a record in format 2. `revision` is that of the key `name`. The bit
 * alone is no proof, because a name in format 1 inherits it if it is raised above an imported one.
 */
export function isFormat2(name: Uint8Array, revision: bigint): boolean {
  return readRevision(name, RECORD_NUMBERS) === revision + BigInt(FORMAT_2_BIT);
}

function readRevision(name: Uint8Array, offset: number): bigint {
  const halfAt = (at: number): bigint => BigInt(readDigits(name, name.length + at, REVISION_DIGITS / 2));
  return (halfAt(offset) << 32n) | halfAt(offset + REVISION_DIGITS / 2);
}

/** Interprets the value of a record whose saved revision is 0. */
export function absenceOf(value: Uint8Array): Absence {
  return (['absent', 'ttl'] as const).find((kind) => compareKeys(value, ABSENCE_VALUES[kind]) === 0) ?? 'unknown';
}

/**
 * Returns the offset in `key[start, end)` of the name whose permissions and quota apply to the key. That is `start`,
 * except for a record and for an entry in the index of schedules.
 */
export function ownerNameAt(key: Uint8Array, start: number, end: number): number {
  if (key[start] !== DOT) return start;
  const at = isRecordName(key, start, end) ? start + PREFIX.length : start;
  return rangeStartsWith(key, at, end, SCHEDULE_INDEX) ? at + SCHEDULE_INDEX.length : at;
}

/** Writes a number of at most 48 bits as `count` digits. */
export function writeDigits(name: Uint8Array, at: number, count: number, value: number): void {
  const high = Math.floor(value / 2 ** 32);
  for (let digit = 0; digit < count; digit += 1)
    name[at + count - 1 - digit] = DIGITS[((digit < 8 ? value : high) >>> (4 * (digit & 7))) & 15] as number;
}

export function readDigits(name: Uint8Array, at: number, count: number): number {
  let value = 0;
  for (let index = 0; index < count; index += 1)
    value = value * 16 + (DIGIT_VALUES[name[at + index] as number] as number);
  return value;
}
