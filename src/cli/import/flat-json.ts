/**
 * Reads a flat JSON object, such as `{"host":"db1","port":5432}`, in which each member is a key with its value.
 *
 * Strings lose their quotes, so a string for the JSON codec must be written as `"\"debug\""`. An object with a member
 * named `key` or `value` is detected as an NDJSON row, and needs `--format json`.
 */
import { InputError, quoted } from './input-error.ts';
import { JsonCursor } from './json-cursor.ts';
import type { RowSet } from './row-set.ts';

/**
 * Adds the members of a JSON object to `rows`. Numbers and booleans are stored as they are written.
 * @throws InputError if the input is not one valid object, or if a value is nested or null and `--force` is not set.
 */
export function readFlatJson(text: string, rows: RowSet): void {
  const json = new JsonCursor(text);
  if (json.peek() === '[')
    throw new InputError(json.line, 'expected one object, got an array; pass --format ndjson for an array of rows');
  for (const key of json.exactNames()) {
    const isScalar = json.isAtScalar();
    const { line } = json;
    const value = json.text();
    if (!isScalar) {
      const problem = 'a value is an object, an array or null';
      rows.suspect(line, problem, `flatten or remove ${quoted(key)}`, 'store such values as JSON text');
    }
    rows.add({ line, key, value });
  }
  if (json.peek() !== '')
    throw new InputError(json.line, 'text follows the object; pass --format ndjson for one row per line');
}
