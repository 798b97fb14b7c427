/**
 * Reads the output of `consul kv export` and of Consul's `GET /v1/kv/?recurse`. In both, keys are text and values are
 * base64.
 */
import { decodeBase64 } from './base64-text.ts';
import { InputError, quoted } from './input-error.ts';
import { readEntries } from './json-values.ts';
import type { RowSet } from './row-set.ts';

/** JSON fields that produce no "left out" warning, because they are imported or only matter inside Consul. */
const UNREPORTED = new Set(['key', 'value', 'createindex', 'modifyindex', 'lockindex']);

/**
 * Adds the entries of a Consul export to `rows`. `isDetected` is false if the user specified the format.
 * @throws InputError if the input is malformed or ambiguous.
 */
export function readConsul(text: string, rows: RowSet, isDetected: boolean): void {
  readEntries(text, {}, (line, members) => {
    const key = members.get('key');
    if (typeof key !== 'string') throw new InputError(line, "the entry has no 'key' that is a string");
    if (!members.has('value')) throw new InputError(line, `the entry ${quoted(key)} has no 'value'`);
    if (isDetected && !members.has('flags') && !members.has('modifyindex')) {
      const problem = `the entry ${quoted(key)} has no 'flags', so its value may be base64 or plain text`;
      throw new InputError(line, `${problem}; pass --format consul or --format ndjson`);
    }
    // An empty value is "" in an export and null in the HTTP API.
    const value = decodeBase64(members.get('value') ?? '', `the value of ${quoted(key)}`, line);
    if (key.endsWith('/') && value.length === 0) {
      rows.remark(line, "left out: folders, which are keys that end with '/' and have no value");
      return;
    }
    for (const [name, content] of members) {
      if (content && !UNREPORTED.has(name)) rows.remark(line, `left out: the member ${quoted(name)}`);
    }
    rows.add({ line, key, value });
  });
}
