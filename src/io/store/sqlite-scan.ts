/**
 * Reads the stored rows of one partition from SQLite in key order. It fetches ranges of rows in packed form
 * (packed-rows.ts), and reads a range row by row only if it cannot be unpacked.
 */
import type { StatementSync } from 'node:sqlite';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { PAGE_BYTES } from '../../durable/stored-rows.ts';
import type { ScanChunk, Value } from './database.ts';
import { nextRowCount, PACKED_NUMBERS, type PackedColumns, unpackRows, type VerifiedPage } from './packed-rows.ts';
import type { KeyRow } from './tables.ts';

const FIRST_ROWS = 256;
const SINGLE_ROWS = 512;
/** SQLite sorts numbers before all blobs, so this bound is below every key. */
const BEFORE_ALL_KEYS = Number.NEGATIVE_INFINITY;

const FROM_KEY = 'FROM keyval_keys WHERE partition = ? AND key >= ?';
const RANGE_END = `SELECT key ${FROM_KEY} ORDER BY key LIMIT 1 OFFSET ?`;
const CONCATENATED = ["key, ''", "value, ''", ...PACKED_NUMBERS].map((list) => `CAST(group_concat(${list}) AS blob)`);
const PACKED = `SELECT count(*), ${CONCATENATED.join(', ')} ${FROM_KEY}`;
const PACKED_RANGE = `${PACKED} AND key < ?`;
/**
 * Integer columns are read as floats, because `node:sqlite` throws on an integer above 2^53, which a corrupt row may
 * contain.
 */
const ROWS = `SELECT key, whole_key, epoch + 0.0, operation + 0.0, deadline_ms + 0.0, checksum + 0.0, length + 0.0, value
  ${FROM_KEY} ORDER BY key LIMIT ? OFFSET ?`;

type Prepare = (text: string) => StatementSync;

interface Range {
  readonly chunk: VerifiedPage | KeyRow[];
  /** The first key of the next range, or null if this is the last range. */
  readonly end: Value;
}

/** Yields all stored rows of a partition. The statements that `prepare` returns must return rows as arrays. */
export async function* scanSqlite(prepare: Prepare, partition: number): AsyncGenerator<ScanChunk> {
  let seen = 0;
  let count = FIRST_ROWS;
  for (let from: Value = BEFORE_ALL_KEYS; from !== null;) {
    const range = readRange(prepare, partition, from, count);
    if (range === null) return yield* scanRows(prepare, partition, seen);
    seen += count;
    from = range.end;
    if (!Array.isArray(range.chunk)) count = nextRowCount(range.chunk, PAGE_BYTES);
    yield range.chunk;
    await nextTurn();
  }
}

/**
 * Reads the `count` rows that start at the key `from`, or all remaining rows if there are fewer. Returns null if the
 * file is corrupt. A corrupt key can misdirect a lookup, which shows as a range with another start or length.
 */
function readRange(prepare: Prepare, partition: number, from: Value, count: number): Range | null {
  const all = <T>(text: string, ...values: Value[]): T[] => prepare(text).all(partition, from, ...values) as T[];
  try {
    const [[end = null] = []] = all<Value[]>(RANGE_END, count);
    const [packed] = end === null ? all<PackedColumns>(PACKED) : all<PackedColumns>(PACKED_RANGE, end);
    const chunk = unpackRows(partition, packed as PackedColumns) ?? all<KeyRow>(ROWS, count, 0);
    const [first, found] = Array.isArray(chunk) ? [chunk[0]?.[0], chunk.length] : [chunk.firstKey, chunk.count];
    const startsRight = from === BEFORE_ALL_KEYS || Buffer.compare(first as Uint8Array, from as Uint8Array) === 0;
    return startsRight && (end === null || found === count) ? { chunk, end } : null;
  } catch {
    // `scanRows` runs into the same error, but first yields the rows that precede it.
    return null;
  }
}

/** Yields the rows after the first `skipped` ones without looking up any key. */
async function* scanRows(prepare: Prepare, partition: number, skipped: number): AsyncGenerator<KeyRow[]> {
  let rows: KeyRow[] = [];
  try {
    for (const row of prepare(ROWS).iterate(partition, BEFORE_ALL_KEYS, -1, skipped)) {
      if (rows.push(row as unknown as KeyRow) < SINGLE_ROWS) continue;
      yield rows;
      rows = [];
      await nextTurn();
    }
  } catch (cause) {
    yield rows;
    throw cause;
  }
  yield rows;
}
