/** Serves `GET /deleted-keys`, which lists the keys that do not exist but have a value in their history. */
import { startsWith } from '../base/bytes.ts';
import { parseRecordName } from '../base/history-keys.ts';
import { HISTORY_PREFIX } from '../base/protected-keys.ts';
import { bytesField, type KeyJson } from '../documents/key-json.ts';
import { KeyvalError } from '../errors.ts';
import { LISTING_FLAG, OmitFlag } from '../protocol/client-codec.ts';
import { type Call, requirePermission } from './call.ts';
import { readAll, readOutline } from './entries.ts';
import { limitOf, linkNextPage } from './paging.ts';
import { sendJson } from './responses.ts';
import type { Route } from './routes.ts';

/** A page ends with the key that has this record. Forged records can extend it, but at most to twice as many. */
const PAGE_RECORDS = 2048;

export const deletedKeysRoute: Route = {
  summary: 'List the deleted keys that have a value in their history',
  right: null,
  serve: listDeletedKeys,
  query: ['prefix', 'after', 'limit'],
  responses: { 200: 'DeletedKeys' },
};

interface SavedKeys {
  /** The newest saved value of each key, in the order of the keys. */
  readonly rows: Map<Buffer, KeyJson<'DeletedKeys'>[number]>;
  /** The key after which the next page starts, if there may be one. */
  readonly after: Buffer | undefined;
}

async function listDeletedKeys(call: Call): Promise<void> {
  const { query, caller, clients, exchange } = call;
  const [prefix, limit] = [query.bytes('prefix') ?? Buffer.alloc(0), limitOf(call)];
  requirePermission(caller, 'read', prefix);
  await clients.runScan(caller, async () => {
    const { rows, after } = await readSavedKeys(call, prefix);
    const keys = [...rows.keys()];
    const found = await readAll(call, keys, (key) => readOutline(call, key, OmitFlag.any | LISTING_FLAG));
    const deleted = keys.filter((_, index) => found[index] === null);
    requirePermission(caller, 'read', prefix); // The permission may have been revoked during the scan.
    const last = deleted.length > limit ? deleted[limit - 1] : after;
    if (last !== undefined) linkNextPage(call, last);
    const page = deleted.slice(0, limit).map((key) => rows.get(key));
    sendJson(exchange, 200, page);
  });
}

/** @throws KeyvalError KV_TOO_LARGE if a page contains no record, so that the listing cannot continue. */
async function readSavedKeys({ query, clients, exchange }: Call, prefix: Buffer): Promise<SavedKeys> {
  const nameOf = (...parts: Buffer[]): Buffer => Buffer.concat([Buffer.from(HISTORY_PREFIX), ...parts]);
  // A zero byte follows the key in the name of a record.
  const from = nameOf(query.bytes('after') ?? Buffer.alloc(0), Buffer.of(1));
  const range = { prefix: nameOf(prefix), from, values: false, limit: 2 * PAGE_RECORDS };
  const rows: SavedKeys['rows'] = new Map();
  let [key, count]: [Buffer | undefined, number] = [undefined, 0];
  for await (const { keyBytes } of clients.keys.range({ ...range, signal: exchange.connection.signal })) {
    count += 1;
    const record = parseRecordName(keyBytes);
    if (record === null || !startsWith(record.key, prefix)) continue;
    if (!key?.equals(record.key)) {
      if (key !== undefined && count > PAGE_RECORDS) break;
      key = Buffer.from(record.key);
    }
    const { revision, timeMs } = record;
    if (revision !== 0n) rows.set(key, { ...bytesField('key', key), revision: `${revision}`, replacedAtMs: timeMs });
  }
  if (key === undefined && count === range.limit)
    throw new KeyvalError(
      'KV_TOO_LARGE',
      `too many keys under '${HISTORY_PREFIX}' are not saved versions; delete them`,
    );
  return { rows, after: count > PAGE_RECORDS ? key : undefined };
}
