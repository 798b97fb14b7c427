/**
 * Reads the output of `etcdctl get -w json`: one or more range responses, or the entries of their `kvs`. Keys and
 * values are base64. etcd omits every member that is empty, zero or false, including `value` and `kvs`.
 */
import { decodeBase64 } from './base64-text.ts';
import { InputError, quoted } from './input-error.ts';
import { JsonCursor, type Members } from './json-cursor.ts';
import type { RowSet } from './row-set.ts';

const ENTRY_MEMBERS = new Set(['key', 'value', 'lease', 'createrevision', 'modrevision', 'version']);
const RESPONSE_MEMBERS = new Set(['header', 'kvs', 'more', 'count']);

/**
 * Adds the keys in the JSON output of `etcdctl get` to `rows`.
 * @throws InputError if the input is malformed or looks incomplete.
 */
export function readEtcd(text: string, rows: RowSet): void {
  const json = new JsonCursor(text);
  let hasValues = false;
  let incompleteLine: number | null = null;
  const add = (line: number, entry: Members): void => {
    hasValues ||= entry.has('value');
    addEntry(line, entry, rows);
  };
  for (const _ of json.entries()) {
    json.peek();
    const { line } = json;
    const members = readResponse(json, add);
    if (members.has('key')) add(line, members);
    else {
      validateResponse(line, members);
      // In a sequence of pages, only the last one shows whether keys are missing.
      incompleteLine = members.get('more') === true ? line : null;
    }
  }
  if (incompleteLine !== null) {
    const problem = 'the response has "more": true, so etcd holds keys that it did not return';
    rows.suspect(incompleteLine, problem, 'run etcdctl get without --limit');
  }
  if (rows.size > 0 && !hasValues) {
    rows.suspect(rows.sourceLine(1), 'no key has a value', 'run etcdctl get without --keys-only');
  }
}

/** Reads a top-level object, passing the entries of its `kvs` to `onEntry`. */
function readResponse(json: JsonCursor, onEntry: (line: number, entry: Members) => void): Members {
  const members = new Map<string, unknown>();
  for (const name of json.names()) {
    if (name !== 'kvs' || json.peek() === 'n') {
      members.set(name, json.value());
      continue;
    }
    for (const _ of json.elements()) {
      const entry = json.object();
      onEntry(entry.line, entry.members);
    }
    members.set(name, true);
  }
  return members;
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
  if (Number(entry.get('lease') ?? 0) !== 0) rows.remark(line, 'left out: leases, so these keys do not expire');
  for (const name of entry.keys()) {
    if (!ENTRY_MEMBERS.has(name)) rows.remark(line, `left out: the member ${quoted(name)}`);
  }
  rows.add({ line, key, value });
}
