/**
 * Reads the output of `etcdctl get -w json`: one or more range responses, or the entries of their `kvs`. Keys and
 * values are base64. etcd omits every member that is empty, zero or false, including `value` and `kvs`.
 */
import { decodeBase64 } from './base64-text.ts';
import { InputError, quoted } from './input-error.ts';
import { type Members, readEntries } from './json-values.ts';
import type { RowSet } from './row-set.ts';

const ENTRY_MEMBERS = new Set(['key', 'value', 'lease', 'createrevision', 'modrevision', 'version']);
const RESPONSE_MEMBERS = new Set(['header', 'kvs', 'more', 'count']);

/**
 * Adds the keys in the JSON output of `etcdctl get` to `rows`.
 * @throws InputError if the input is malformed or looks incomplete.
 */
export function readEtcd(text: string, rows: RowSet): void {
  let hasValues = false;
  let incompleteLine: number | null = null;
  readEntries(text, { listMember: 'kvs' }, (line, members, isListed) => {
    if (isListed || members.has('key')) {
      hasValues ||= members.has('value');
      addEntry(line, members, rows);
    } else {
      validateResponse(line, members);
      // In a sequence of pages, only the last one shows whether keys are missing.
      incompleteLine = members.get('more') === true ? line : null;
    }
  });
  if (incompleteLine !== null) {
    const problem = 'the response has "more": true, so etcd holds keys that it did not return';
    rows.suspect(incompleteLine, problem, 'run etcdctl get without --limit');
  }
  if (rows.size > 0 && !hasValues) {
    rows.suspect(rows.sourceLine(1), 'no key has a value', 'run etcdctl get without --keys-only');
  }
}

function validateResponse(line: number, members: Members): void {
  const unknown = [...members.keys()].find((name) => !RESPONSE_MEMBERS.has(name));
  if (unknown !== undefined) {
    throw new InputError(line, `a response of etcdctl get has no member ${quoted(unknown)}`);
  }
  if (!members.get('kvs') && Number(members.get('count')) > 0) {
    throw new InputError(line, 'the response has a count but no keys; run etcdctl get without --count-only');
  }
}

function addEntry(line: number, entry: Members, rows: RowSet): void {
  const key = decodeBase64(entry.get('key'), 'the key', line);
  const value = decodeBase64(entry.get('value') ?? '', `the value of ${quoted(key.toString())}`, line);
  // etcd's HTTP gateway writes 64-bit integers as strings.
  if (Number(entry.get('lease') ?? 0) !== 0) {
    rows.remark(line, "left out: keys with a lease, whose TTL is unknown; remove their 'lease' to make them permanent");
    return;
  }
  for (const name of entry.keys()) {
    if (!ENTRY_MEMBERS.has(name)) rows.remark(line, `left out: the member ${quoted(name)}`);
  }
  rows.add({ line, key, value });
}
