/** Handles HTTP requests that list (GET) or delete (DELETE) all keys with a given prefix. */

import { isUtf8 } from 'node:buffer';
import { counted } from '../base/counted.ts';
import type { KeySpan } from '../client/requests/key-span.ts';
import { bytesField, type KeyJson, type ListingRow } from '../documents/key-json.ts';
import { KeyvalError, usage } from '../errors.ts';
import type { Found } from '../gateway/local-reads.ts';
import { AGE_UNKNOWN, LISTING_FLAG, OmitFlag } from '../protocol/client-codec.ts';
import { auditAction, auditWrite } from './audit.ts';
import { type Call, requirePermission, yieldTurn } from './call.ts';
import { readAll, readDetails, readOutline, readWithValue } from './entries.ts';
import { delimitersOf, Folders } from './folders.ts';
import { readLocalPage } from './local-keys.ts';
import { linkNextPage, PageBuilder, type ReadPage, readPage } from './paging.ts';
import { notFound, setAgeHeader } from './reads.ts';
import { sendJson } from './responses.ts';

const KEYS_PER_TURN = 256;
/** The number of keys that a listing requests at a time. It covers a page of the default size and one more key. */
const KEYS_PER_REQUEST = 1024;
/**
 * The number of concurrent value reads per listing. It is low because all HTTP callers share one connection, and a
 * primary stops reading from a connection that has 16 large replies in flight.
 */
const CONCURRENT_READS = 4;
/** A page of a listing ends once its values total this many bytes. For a larger value, only the size is listed. */
export const VALUES_BYTES_MAX: number = 1024 * 1024;
const CONDITIONS = ['if-match', 'if-none-match', 'fencing-token', 'fencing-key'];

export function listPrefix(call: Call): Promise<void> {
  const { exchange, query, clients } = call;
  const [isLocal, withValues, withDetails] = [query.flag('local'), query.flag('values'), query.flag('details')];
  const delimiters = delimitersOf(query);
  if (withValues && (withDetails || delimiters.length > 0))
    throw usage('a listing with values supports neither details nor delimiter; omit values');
  const folders = delimiters.length > 0 ? new Folders(call, delimiters) : null;
  const toRow = (key: Buffer): Promise<object | null> | object | string => {
    if (folders?.folderOf(key)) return bytesField('prefix', key);
    return withDetails ? readDetails(call, key) : keyToJson(key);
  };
  return clients.runScan(call.caller, async () => {
    let ageMs = AGE_UNKNOWN;
    const readKeys: ReadPage = async (span, limit) => {
      const page = new PageBuilder(limit);
      if (isLocal) ageMs = await readLocalPage(call, span, page);
      else await readClusterPage(call, span, limit, page);
      return page;
    };
    const { keys, hasMore } = await (folders
      ? readPage(call, (span, limit) => folders.read(span, limit, readKeys), folders.spanAfter.bind(folders))
      : readPage(call, readKeys));
    if (isLocal) setAgeHeader(call, ageMs);
    let rows: (object | string | null)[];
    if (withValues) rows = await rowsOf(call, keys);
    else rows = withDetails ? await readAll(call, keys, toRow) : keys.map(toRow);
    requirePermission(call.caller, 'read', call.key); // The permission may have been revoked during the scan.
    if (hasMore || rows.length < keys.length) linkNextPage(call, keys[rows.length - 1] as Buffer);
    const present = rows.filter((row) => row !== null);
    sendJson(exchange, 200, present);
  });
}

async function readClusterPage(call: Call, span: KeySpan, limit: number, page: PageBuilder): Promise<void> {
  const { prefix, from, to, reverse } = span;
  const { signal } = call.exchange.connection;
  // One additional key shows whether there is a next page.
  const size = { limit: limit + 1, pageSize: Math.min(limit + 1, KEYS_PER_REQUEST) };
  const options = { prefix, from, ...(to.length > 0 && { to }), reverse, ...size, values: false, signal };
  for await (const { keyBytes } of call.clients.keys.range(options)) if (!page.add(keyBytes)) return;
}

async function* batchesOf(call: Call): AsyncGenerator<Uint8Array[]> {
  const { signal } = call.exchange.connection;
  const batch: Uint8Array[] = [];
  for await (const { keyBytes } of call.clients.keys.scan({ prefix: call.key, values: false, signal })) {
    if (batch.push(keyBytes) < KEYS_PER_TURN) continue;
    yield batch.splice(0);
    await yieldTurn(call);
  }
  yield batch;
}

/**
 * Reads the values of `keys` until the page is full. Returns one row per key read, or null for a key that was deleted
 * since the scan.
 */
async function rowsOf(call: Call, keys: readonly Buffer[]): Promise<(ListingRow | null)[]> {
  const rows: (ListingRow | null)[] = [];
  let bytes = 0;
  while (rows.length < keys.length) {
    const next = keys.slice(rows.length, rows.length + CONCURRENT_READS);
    for (const found of await Promise.all(next.map((one) => readUnlessLarge(call, one)))) {
      const key = keys[rows.length] as Buffer;
      if (!found?.value || found.size > VALUES_BYTES_MAX) {
        rows.push(found && { ...bytesField('key', key), bytes: found.size });
        continue;
      }
      const { value, revision, ttlMs } = found;
      rows.push({
        ...bytesField('key', key),
        ...bytesField('value', value),
        revision: `${revision}`,
        ...(ttlMs !== null && { ttlMs }),
      });
      bytes += value.length;
      if (bytes >= VALUES_BYTES_MAX) return rows;
    }
    await yieldTurn(call);
  }
  return rows;
}

async function readUnlessLarge(call: Call, key: Buffer): Promise<Found> {
  const found = await readOutline(call, key, OmitFlag.large | LISTING_FLAG);
  if (found === null || found.value !== null || found.size > VALUES_BYTES_MAX) return found;
  return readWithValue(call, key, (bytes) => call.exchange.reserve(CONCURRENT_READS * bytes), LISTING_FLAG);
}

function keyToJson(key: Buffer): KeyJson<'listed'> {
  return isUtf8(key) ? key.toString() : bytesField('key', key);
}

export async function deletePrefix(call: Call): Promise<void> {
  const { exchange, query, key, clients } = call;
  const isStrict = query.flag('strict');
  if (!query.flag('all') && key.length === 0) throw usage('this would delete every key; add ?all to confirm');
  if (call.settings.prefixDelete === 'explicit' && !query.flag('all') && query.bytes('prefix') === undefined)
    throw usage(
      'the path ends with a slash, so it names a prefix, and nothing was deleted; use /kv?key=KEY for one key, or /kv?prefix=PREFIX for all keys with the prefix (a node with --http-prefix-delete path accepts this path)',
    );
  const condition = CONDITIONS.find((name) => exchange.header(name) !== undefined);
  if (condition !== undefined)
    throw usage(`the ${condition} header applies to a single key, not a prefix; delete the keys one by one`);
  const { deleted, ephemeral } = await clients.runScan(call.caller, () => deleteAll(call));
  if (isStrict && deleted === 0)
    notFound(call, ephemeral === 0 ? 'no key has this prefix' : 'only ephemeral keys have this prefix');
  else sendJson(exchange, 200, { deleted, ...(ephemeral > 0 && { ephemeral }) } satisfies KeyJson<'Deleted'>);
}

/**
 * Deletes all keys with the prefix and returns their number. It skips and counts ephemeral keys, which only the holder of
 * their lock can delete (C20).
 * @throws KeyvalError KV_AMBIGUOUS if it fails after deleting some keys, because other error codes promise that nothing
 *   was changed (R24).
 */
async function deleteAll(call: Call): Promise<{ deleted: number; ephemeral: number }> {
  let deleted = 0;
  let ephemeral = 0;
  auditAction(call, 'delete-prefix', call.key);
  try {
    for await (const keys of batchesOf(call)) {
      requirePermission(call.caller, 'write', call.key);
      for (const key of keys) auditWrite(call, 'delete', key);
      const results = await Promise.allSettled(keys.map((key) => call.clients.keys.delete(key)));
      deleted += results.filter((result) => result.status === 'fulfilled' && result.value).length;
      const failed = results.flatMap((result) => (result.status === 'rejected' ? [result.reason as KeyvalError] : []));
      const errors = failed.filter(({ code }) => code !== 'KV_FENCED');
      ephemeral += failed.length - errors.length;
      if (errors.length > 0) throw errors.find(({ outcome }) => outcome === 'unknown') ?? errors[0];
    }
    return { deleted, ephemeral };
  } catch (cause) {
    if (deleted === 0) throw cause;
    const text = `${counted(deleted, 'key was', 'keys were')} deleted, but others may remain; repeat the request: ${(cause as Error).message}`;
    throw new KeyvalError('KV_AMBIGUOUS', text, { cause });
  }
}
