/**
 * Reads keyval's own listings: `keyval scan --output json` or `ndjson`, and one or more pages of `GET
 * /kv/PREFIX/?values`.
 */
import { Base64Evidence, decodeBase64 } from './base64-text.ts';
import { InputError, quoted } from './input-error.ts';
import { type Members, readEntries } from './json-values.ts';
import type { RowSet } from './row-set.ts';

const MEMBERS = new Set(['key', 'key64', 'keybase64', 'value', 'value64', 'valuebase64', 'revision', 'ttlms', 'bytes']);
const NO_VALUES = 'list the keys with ?values, or run keyval scan without --keys-only';

/**
 * Adds the entries of a keyval listing to `rows`.
 * @throws InputError if the input is malformed or has no values.
 */
export function readListing(text: string, rows: RowSet): void {
  const base64 = new Base64Evidence();
  const stringProblem = `the listing has keys but no values; ${NO_VALUES}`;
  readEntries(text, { textMember: 'value', stringProblem }, (line, members) => {
    const unknown = [...members.keys()].find((name) => !MEMBERS.has(name));
    if (unknown !== undefined) throw new InputError(line, `a listing has no member ${quoted(unknown)}`);
    const key = readBytes(line, members, 'key');
    if (key === null) throw new InputError(line, 'the entry has no key');
    const value = readBytes(line, members, 'value');
    if (value === null) {
      const fix = members.has('bytes') ? 'HTTP listings omit values above 1 MiB, so use keyval export' : NO_VALUES;
      throw new InputError(line, `the entry ${quoted(key.toString())} has no value; ${fix}`);
    }
    // keyval writes revisions as strings. A numeric revision suggests another program, which may base64-encode values.
    if (typeof members.get('revision') === 'number' && typeof value === 'string') base64.add(value);
    if (members.has('revision')) rows.remark(line, 'left out: revisions, because the cluster assigns new ones');
    rows.add({ line, key, value, ttlMs: readTtl(line, members) }, 'replace');
  });
  if (base64.isConvincing) {
    rows.suspect(rows.sourceLine(1), 'every value looks like base64', "rename 'value' to 'value64' to decode them");
  }
}

/** Returns the field `name`, `name64` or `nameBase64` of an entry, decoded if necessary, or null if it has none. */
function readBytes(line: number, members: Members, name: string): string | Buffer | null {
  const [spelling, other] = [name, `${name}64`, `${name}base64`].filter((one) => members.has(one));
  if (spelling === undefined) return null;
  if (other !== undefined) throw new InputError(line, `the entry has both '${spelling}' and '${other}'; remove one`);
  const content = members.get(spelling);
  if (spelling !== name) return decodeBase64(content, `'${spelling}'`, line);
  if (typeof content === 'string') return content;
  const expected = name === 'value' ? 'a string, a number or a boolean' : 'a string';
  throw new InputError(line, `'${name}' must be ${expected}, got ${content === null ? 'null' : typeof content}`);
}

function readTtl(line: number, members: Members): number | undefined {
  const ttlMs = members.get('ttlms') ?? undefined;
  // A key that was listed in its last millisecond must still expire.
  if (ttlMs === 0) return 1;
  if (ttlMs === undefined || typeof ttlMs === 'number') return ttlMs;
  throw new InputError(line, `'ttlMs' must be a number or null, got ${typeof ttlMs}`);
}
