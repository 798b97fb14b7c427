/**
 * Reads a flat JSON object, such as `{"host":"db1","port":5432}`, in which each member is a key with its value.
 *
 * Strings lose their quotes, so a string for the JSON codec must be written as `"\"debug\""`. An object with a member
 * named `key` or `value` is detected as an NDJSON row, and needs `--format json`.
 */
import { InputError, quoted } from './input-error.ts';
import { type JsonValue, TruncatedJsonError, textOf, visitJson } from './json-values.ts';
import type { RowSet } from './row-set.ts';

/**
 * Adds the members of a JSON object to `rows`. Numbers and booleans are stored as they are written.
 * @throws InputError if the input is not one valid object, or if a value is nested or null and `--force` is not set.
 */
export function readFlatJson(text: string, rows: RowSet): void {
  let root: JsonValue | undefined;
  visitJson(text, {
    onStart(value) {
      if (value.parent !== null) return;
      const { type, line } = value;
      if (root !== undefined)
        throw new InputError(line, 'text follows the object; pass --format ndjson for one row per line');
      if (type === 'array')
        throw new InputError(line, 'expected one object, got an array; pass --format ndjson for an array of rows');
      if (type !== 'object') throw new InputError(line, 'expected one object in { }, got a single value');
      root = value;
    },
    onEnd(value) {
      if (value.parent !== root) return;
      const { type, line, name: key } = value;
      if (type !== 'string' && type !== 'scalar') {
        const problem = 'a value is an object, an array or null';
        rows.suspect(line, problem, `flatten or remove ${quoted(key)}`, 'store such values as JSON text');
      }
      rows.add({ line, key, value: textOf(text, value) });
    },
  });
  if (root === undefined) throw new TruncatedJsonError(1);
}
