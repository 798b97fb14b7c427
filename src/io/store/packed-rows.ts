/**
 * Converts a range of stored rows that the database has concatenated column by column into a page of rows, and verifies
 * each row's checksum (S24). Fetching eight strings per thousand rows is several times cheaper than fetching the rows,
 * for which a driver creates an array and two buffers each.
 */
import { crc32 } from 'node:zlib';
import { copyWords, viewOf } from '../../base/bytes.ts';
import { ROW_HEAD_BYTES } from '../../durable/stored-rows.ts';

/** The numeric columns of `PackedColumns`, as SQL expressions that both databases understand. */
export const PACKED_NUMBERS: readonly string[] = [
  'length(key)',
  'length',
  'epoch',
  'operation',
  'deadline_ms',
  'checksum',
];

/**
 * The number of rows, their concatenated keys, their concatenated values, and a list of comma-separated decimals for
 * each of `PACKED_NUMBERS`. A column is null if it is null in every row.
 */
export type PackedColumns = readonly [count: number, ...columns: (Uint8Array | null)[]];

/** A page of rows (stored-rows.ts) whose checksums are all correct. */
export interface VerifiedPage {
  readonly rows: Uint8Array;
  readonly count: number;
  readonly firstKey: Uint8Array;
  readonly lastKey: Uint8Array;
}

const COMMA = 0x2c;
const ZERO = 0x30;
const TWO_TO_32 = 0x1_0000_0000;
const EMPTY: Uint8Array = new Uint8Array(0);
/** Below this length, copying word by word is faster than creating a subarray. */
const COPY_BY_SET_BYTES = 128;

/**
 * Returns the packed rows as a page. Returns null if there are none, or if any row is damaged or incomplete, as rows
 * with a shortened key or a chunked value are. The caller must then read these rows one by one.
 */
export function unpackRows(partition: number, [count, ...columns]: PackedColumns): VerifiedPage | null {
  const [keys = EMPTY, values = EMPTY, ...lists] = columns.map((column) => column ?? EMPTY);
  if (count === 0) return null;
  const numbers = new Float64Array(count * lists.length);
  if (!lists.every((list, column) => parseList(list, numbers, column, lists.length))) return null;
  const rows = new Uint8Array(count * ROW_HEAD_BYTES + keys.length + values.length);
  if (!writeRows(partition, numbers, keys, values, rows) || !hasChecksums(rows, numbers)) return null;
  const lastKeyLength = numbers[numbers.length - lists.length] as number;
  return { rows, count, firstKey: keys.subarray(0, numbers[0]), lastKey: keys.subarray(keys.length - lastKeyLength) };
}

/**
 * Parses a list of decimals into every `step`-th element of `numbers`, starting at `first`. Returns false unless it
 * holds exactly one non-negative integer for each of these elements.
 */
function parseList(list: Uint8Array, numbers: Float64Array, first: number, step: number): boolean {
  let index = first;
  let number = 0;
  for (let at = 0; at < list.length; at += 1) {
    const byte = list[at] as number;
    if (byte === COMMA) {
      numbers[index] = number;
      index += step;
      number = 0;
    } else if (byte >= ZERO && byte <= ZERO + 9) number = number * 10 + (byte - ZERO);
    else return false;
  }
  numbers[index] = number;
  return list.length > 0 && index === numbers.length - step + first;
}

/** Fills `rows` and returns true if the lengths add up. */
function writeRows(
  partition: number,
  numbers: Float64Array,
  keys: Uint8Array,
  values: Uint8Array,
  rows: Uint8Array,
): boolean {
  const view = viewOf(rows);
  const keysView = viewOf(keys);
  const valuesView = viewOf(values);
  let at = 0;
  let keyAt = 0;
  let valueAt = 0;
  for (let index = 0; index < numbers.length; index += PACKED_NUMBERS.length) {
    if (keyAt + (numbers[index] as number) > keys.length) return false;
    if (valueAt + (numbers[index + 1] as number) > values.length) return false;
    // Converting the lengths to 32-bit integers keeps the offsets out of floating-point arithmetic.
    const keyLength = (numbers[index] as number) | 0;
    const valueLength = (numbers[index + 1] as number) | 0;
    const deadlineMs = numbers[index + 4] as number;
    view.setUint16(at, partition);
    view.setUint16(at + 2, keyLength);
    view.setUint32(at + 4, valueLength);
    view.setUint32(at + 8, numbers[index + 2] as number);
    view.setUint32(at + 12, numbers[index + 3] as number);
    view.setUint16(at + 16, deadlineMs / TWO_TO_32);
    view.setUint32(at + 18, deadlineMs);
    const keyEnd = at + ROW_HEAD_BYTES + keyLength;
    copyWords(keysView, keyAt, keyAt + keyLength, view, at + ROW_HEAD_BYTES);
    if (valueLength < COPY_BY_SET_BYTES) copyWords(valuesView, valueAt, valueAt + valueLength, view, keyEnd);
    else rows.set(values.subarray(valueAt, valueAt + valueLength), keyEnd);
    at = keyEnd + valueLength;
    keyAt += keyLength;
    valueAt += valueLength;
  }
  return at === rows.length;
}

/**
 * Verifies the checksums of all rows with one call of `crc32`, because a call per row would cost more than the CRC
 * itself. CRC-32 is linear, so XORing the first four bytes of a row with the correct checksum of the previous row has
 * the same effect as restarting the computation. The CRC of the page is then the checksum of its last row. A wrong
 * checksum in any row carries over into the result.
 */
function hasChecksums(rows: Uint8Array, numbers: Float64Array): boolean {
  toggleChaining(viewOf(rows), numbers);
  const isIntact = crc32(rows) === numbers.at(-1);
  toggleChaining(viewOf(rows), numbers);
  return isIntact;
}

function toggleChaining(rows: DataView, numbers: Float64Array): void {
  let at = 0;
  let previous = 0;
  for (let index = 0; index < numbers.length; index += PACKED_NUMBERS.length) {
    rows.setInt32(at, rows.getInt32(at, true) ^ previous, true);
    at += ROW_HEAD_BYTES + (numbers[index] as number) + (numbers[index + 1] as number);
    previous = (numbers[index + 5] as number) | 0;
  }
}

/**
 * Returns how many rows to fetch next so that they take about `bytes`, judging by the previous page. The number at most
 * doubles, because later rows may be larger.
 */
export function nextRowCount({ rows, count }: VerifiedPage, bytes: number): number {
  return Math.min(2 * count, Math.ceil((count * bytes) / rows.length));
}
