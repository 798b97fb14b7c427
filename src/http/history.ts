/** Serves `/history` and `/rollback`, which list, read and restore the previous values of a key. */
import { parseRecordName } from '../base/history-keys.ts';
import { HISTORY_MAX, historyPolicyOf } from '../base/policies.ts';
import type { Client } from '../client/client.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import {
  type KeyVersion as ListedVersion,
  MISSING_VERSION_CAUSES,
  requireRecordPrefix,
} from '../client/requests/history.ts';
import { bytesField, type HistoryDocument, type KeyJson, type KeyVersion } from '../documents/key-json.ts';
import { KeyvalError, usage } from '../errors.ts';
import { BUFFERED_BYTES_MAX } from '../gateway/clients.ts';
import { LISTING_FLAG, OmitFlag } from '../protocol/client-codec.ts';
import { auditWrite } from './audit.ts';
import { type Call, requireEmptyBody, requirePermission } from './call.ts';
import { readOutline, readWithValue } from './entries.ts';
import { parseRevision } from './parameters.ts';
import { VALUES_BYTES_MAX } from './prefixes.ts';
import { withStreamedRead } from './reads.ts';
import { sendBytes, sendJson, setContentType } from './responses.ts';
import { conditionOf, fenceOf, withCondition } from './writes.ts';

/** A key has at most two records more than `HISTORY_MAX`, unless a client has written records itself. */
const RECORDS_MAX = 2 * HISTORY_MAX;

/** The key that holds a saved value, and the size of that value. */
interface SavedValue {
  readonly name: Uint8Array;
  readonly size: number;
}

export async function getHistory(call: Call): Promise<void> {
  const { query, clients, caller, exchange, key } = call;
  const revision = revisionOf(call, 'revision');
  if (revision !== undefined) {
    if (query.flag('values')) throw usage('specify revision or values, not both');
    return sendVersion(call, revision);
  }
  const versions = await clients.runScan(caller, () => listVersions(call));
  requirePermission(caller, 'read', key); // The permission may have been revoked during the scan.
  sendJson(exchange, 200, { recording: isRecording(call), versions } satisfies HistoryDocument);
}

async function listVersions(call: Call): Promise<KeyVersion[]> {
  const { exchange, query, clients, key } = call;
  let spareBytes = query.flag('values') ? VALUES_BYTES_MAX : -1;
  const listed: ListedVersion<Buffer>[] = [];
  for await (const version of clients.keys.history(key, { values: false, signal: exchange.connection.signal }))
    if (listed.push(version) === RECORDS_MAX) break;
  if (listed.length === 0) return [];
  const names = await readRecordNames(call);
  const records = await Promise.all(listed.map(({ revision }) => measure(call, names.get(revision))));
  const versions: KeyVersion[] = [];
  for (const [index, { revision, replacedAt, hadTtl }] of listed.entries()) {
    const record = records[index];
    const version = { revision: `${revision}`, replacedAtMs: replacedAt.getTime(), ...(hadTtl && { hadTtl }) };
    if (!record) continue; // It has expired or been trimmed since the listing.
    const fits = revision !== 0n && record.size <= spareBytes;
    const found = fits ? await readOutline(call, record.name, OmitFlag.large | LISTING_FLAG) : null;
    spareBytes -= found?.value?.length ?? 0;
    const value = found?.value && bytesField('value', found.value);
    versions.push(revision === 0n ? version : { ...version, bytes: record.size, ...value });
  }
  return versions;
}

function isRecording({ node, key }: Call): boolean {
  return historyPolicyOf(node.context.clusterMap?.policies ?? [], key) !== undefined;
}

async function sendVersion(call: Call, revision: bigint): Promise<void> {
  const { exchange, caller, key } = call;
  if (revision === 0n) throw usage('the revision 0 means that the key was absent, so it has no value');
  const { name, size } = await findSavedValue(call, revision);
  if (size > BUFFERED_BYTES_MAX)
    return withStreamedRead(call, name, async (read) => {
      const outline = await read.outline;
      if (outline === null) throw missingVersion(call, revision);
      setContentType(exchange, 'application/octet-stream');
      const next = outline.value === null ? () => read.next() : () => outline.value as Buffer;
      return exchange.stream(200, outline.size, next, () => caller.may('read', key));
    });
  const found = await readWithValue(call, name, (bytes) => exchange.reserve(bytes));
  if (!found?.value) throw missingVersion(call, revision);
  sendBytes(exchange, 200, 'application/octet-stream', found.value);
}

/** Requires the `read` permission too, as a client needs it to fetch the saved value. */
export async function postRollback(call: Call): Promise<void> {
  const { exchange, caller, clients, key } = call;
  requirePermission(caller, 'read', key);
  const to = revisionOf(call, 'to');
  if (to === undefined) throw usage('the parameter to is missing; set it to a revision that GET /history/KEY lists');
  const [condition, fence] = [conditionOf(call), fenceOf(call, key)];
  await requireEmptyBody(call, 'a rollback restores a saved value, so it must not have a body');
  const { size } = await findSavedValue(call, to);
  exchange.reserve(size);
  // A failed attempt would save the current value, which can displace the oldest version.
  const current = condition === '*' ? await readOutline(call, key, OmitFlag.any) : null;
  requirePermission(caller, 'write', key); // The permission may have been revoked during the scan.
  auditWrite(call, to === 0n ? 'delete' : 'put', key);
  const restore = (client: Client<Buffer>): Promise<bigint> =>
    withCondition(
      condition,
      (precondition) => client.rollback(key, to, { ...fence, ...precondition }),
      current?.revision,
    );
  const revision = await (size > BUFFERED_BYTES_MAX
    ? clients.withStreamClient(caller, size, restore)
    : restore(clients.keys));
  if (revision !== 0n) exchange.responseHeaders.push('ETag', `"${revision}"`);
  sendJson(exchange, 200, { revision: `${revision}` } satisfies KeyJson<'RolledBack'>);
}

function revisionOf({ query }: Call, name: string): bigint | undefined {
  const text = query.text(name);
  if (text === undefined) return undefined;
  const revision = text === '0' ? 0n : parseRevision(text);
  if (revision !== null) return revision;
  throw usage(`${name} must be a revision, which is a decimal integer, got ${formatKey(text) || 'an empty value'}`);
}

/** @throws KeyvalError KV_NOT_FOUND if the key's history does not have the revision. */
async function findSavedValue(call: Call, revision: bigint): Promise<SavedValue> {
  const names = await call.clients.runScan(call.caller, () => readRecordNames(call));
  const saved = await measure(call, names.get(revision));
  if (saved === null) throw missingVersion(call, revision);
  return saved;
}

/** Returns the name of the newest record of each saved revision. */
async function readRecordNames({ clients, exchange, key }: Call): Promise<Map<bigint | undefined, Uint8Array>> {
  const options = { prefix: requireRecordPrefix(key), values: false, signal: exchange.connection.signal };
  const records = await Array.fromAsync(clients.keys.range({ ...options, reverse: true, limit: RECORDS_MAX }));
  return new Map(records.reverse().map(({ keyBytes }) => [parseRecordName(keyBytes)?.revision, keyBytes]));
}

async function measure(call: Call, name: Uint8Array | undefined): Promise<SavedValue | null> {
  const found = name && (await readOutline(call, name, OmitFlag.any | LISTING_FLAG));
  return name && found ? { name, size: found.size } : null;
}

function missingVersion({ key }: Call, revision: bigint): KeyvalError {
  const text = `the history of ${formatKey(key)} has no revision ${revision}; ${MISSING_VERSION_CAUSES}`;
  return new KeyvalError('KV_NOT_FOUND', text);
}
