/**
 * Encodes one column of many rows as a PostgreSQL array parameter, so that a single statement can write all the rows.
 */

const BYTEA = 17;

export function numberArray<T>(rows: readonly T[], column: (row: T) => number): string {
  return `{${rows.map(column).join()}}`;
}

/**
 * Encodes a column as a `bytea[]` in PostgreSQL's binary format. The text format would be twice as long and be parsed
 * twice.
 */
export function bytesArray<T>(rows: readonly T[], column: (row: T) => Uint8Array | null): Uint8Array {
  const items = rows.map(column);
  // The array header holds the number of dimensions, a has-nulls flag, the element type, the length and the lower
  // bound.
  const head = [1, Number(items.includes(null)), BYTEA, items.length, 1];
  const array = Buffer.allocUnsafe(items.reduce((sum, item) => sum + 4 + (item?.length ?? 0), 4 * head.length));
  let at = 0;
  for (const field of head) at = array.writeInt32BE(field, at);
  for (const item of items) {
    at = array.writeInt32BE(item?.length ?? -1, at);
    if (item === null) continue;
    array.set(item, at);
    at += item.length;
  }
  return array;
}
