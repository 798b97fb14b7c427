/**
 * Reads the stored rows of one partition from PostgreSQL in key order. It fetches ranges of rows in packed form
 * (packed-rows.ts), and reads a range row by row only if it cannot be unpacked.
 */
import type { Database, Row, ScanChunk } from './database.ts';
import { nextRowCount, PACKED_NUMBERS, type PackedColumns, unpackRows } from './packed-rows.ts';
import { KEY_COLUMNS, type KeyRow } from './tables.ts';

const ROWS_MAX = 4000;
/** The target size of a packed range. A range with a value above `PACKED_VALUE_BYTES_MAX` is read row by row. */
const PACKED_BYTES = 512 * 1024;
const PACKED_VALUE_BYTES_MAX = 2048;
/** The size at which a range that is read row by row ends. */
const ROWS_BYTES = 4 * 1024 * 1024;

const COLUMNS = KEY_COLUMNS.slice(1).join(', ');
const NEXT_ROWS = `(SELECT ${COLUMNS} FROM keyval_keys WHERE partition = ? AND key >= ? ORDER BY key LIMIT ?) AS next_rows`;
const PACKED = `SELECT count(*), string_agg(key, ''::bytea),
    string_agg(value, ''::bytea) FILTER (WHERE octet_length(value) <= ${PACKED_VALUE_BYTES_MAX}),
    ${PACKED_NUMBERS.map((number) => `string_agg(${number}::text, ',')`).join(', ')}
  FROM ${NEXT_ROWS}`;
const ROWS = `SELECT ${COLUMNS} FROM (
    SELECT *, sum(coalesce(octet_length(value), 0) + coalesce(octet_length(whole_key), 0))
      OVER (ORDER BY key ROWS UNBOUNDED PRECEDING) - coalesce(octet_length(value), 0) AS bytes_before
    FROM ${NEXT_ROWS}
  ) AS counted WHERE bytes_before < ${ROWS_BYTES} ORDER BY key`;

/** Yields all stored rows of a partition. The next range is prefetched while the caller processes the current one. */
export async function* scanPostgres(database: Pick<Database, 'query'>, partition: number): AsyncGenerator<ScanChunk> {
  let from: Uint8Array = new Uint8Array(0);
  let count = ROWS_MAX;
  for (let next = database.query(PACKED, partition, from, count); ;) {
    const packed = columnsOf((await next)[0] as Row);
    if (packed[0] === 0) return;
    const page = unpackRows(partition, packed);
    const rows = page === null ? ((await database.query(ROWS, partition, from, count)) as unknown as KeyRow[]) : [];
    const lastKey = page?.lastKey ?? rows.at(-1)?.[0];
    if (lastKey === undefined) return;
    from = Buffer.concat([lastKey, Uint8Array.of(0)]);
    count = Math.min(ROWS_MAX, page === null ? 2 * rows.length : nextRowCount(page, PACKED_BYTES));
    next = database.query(PACKED, partition, from, count);
    // Avoid an unhandled rejection if the prefetch fails before it is awaited.
    next.catch(() => undefined);
    yield page ?? rows;
  }
}

function columnsOf(row: Row): PackedColumns {
  return row.map((column) => (typeof column === 'string' ? Buffer.from(column, 'latin1') : column)) as never;
}
