/** GET and DELETE of all keys that begin alike. */
import { isUtf8 } from 'node:buffer';
import { KeyvalError } from '../errors.ts';
import { answerJson, usage } from './answers.ts';
import { type Call, mustHave, yieldTurn } from './call.ts';
import { FirstKeys } from './first-keys.ts';
import { addLocalKeys } from './local-keys.ts';
import { percentEncoded } from './parameters.ts';
import { notFound, readEntry, tellAge } from './reads.ts';

export const USUAL_LIMIT = 1000;
export const LIMIT_MAX = 10_000;
const KEYS_PER_TURN = 256;
/** Few: a primary stops reading a connection that has 16 large replies under way, and all HTTP callers share it. */
const READS_AT_ONCE = 4;
/** A page ends once it has so many bytes of values; of a larger value it tells the size. */
const VALUES_BYTES_MAX: number = 1024 * 1024;
const CONDITIONS = ['if-match', 'if-none-match', 'fencing-token', 'fencing-key'];

export function listPrefix(call: Call): Promise<void> {
  const { exchange, query, clients } = call;
  const limit = query.whole('limit', LIMIT_MAX) ?? USUAL_LIMIT;
  const [isLocal, withValues] = [query.flag('local'), query.flag('values')];
  return clients.walking(async () => {
    const found = new FirstKeys(limit, query.bytes('after'));
    if (isLocal) tellAge(call, await addLocalKeys(call, found));
    else for await (const keys of batchesOf(call)) for (const key of keys) found.add(key);
    const { keys, hasMore } = found.page();
    const rows = withValues ? await rowsOf(call, keys, isLocal) : keys.map(nameIn);
    if (hasMore || rows.length < keys.length) {
      const after = percentEncoded(keys[rows.length - 1] as Buffer);
      const flags = `${withValues ? '&values' : ''}${isLocal ? '&local' : ''}`;
      exchange.answerHeaders.push('Link', `<?after=${after}&limit=${limit}${flags}>; rel="next"`);
    }
    const present = rows.filter((row) => row !== null);
    answerJson(exchange, 200, present);
  });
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

/** One for each of the first keys; null for a key that has gone meanwhile. */
async function rowsOf(call: Call, keys: readonly Buffer[], isLocal: boolean): Promise<(object | null)[]> {
  const rows: (object | null)[] = [];
  let bytes = 0;
  // A value that is too large for a page crosses the network all the same.
  let passedOver = 0;
  while (rows.length < keys.length && passedOver < VALUES_BYTES_MAX) {
    const next = keys.slice(rows.length, rows.length + READS_AT_ONCE);
    for (const { key, entry, size } of await Promise.all(next.map((one) => readUnlessLarge(call, one, isLocal)))) {
      if (entry === null) {
        passedOver += size;
        rows.push(size === 0 ? null : { ...field('key', key), bytes: size });
        continue;
      }
      const { value, revision, ttlMs } = entry;
      rows.push({ ...field('key', key), ...field('value', value), revision: `${revision}`, ttlMs: ttlMs ?? undefined });
      bytes += value.length;
      if (bytes >= VALUES_BYTES_MAX) return rows;
    }
    await yieldTurn(call);
  }
  return rows;
}

/** `size`: of a value that is too large for a page, else 0. */
async function readUnlessLarge(call: Call, key: Buffer, isLocal: boolean) {
  let size = 0;
  const entry = await readEntry(call, key, isLocal, (bytes) => {
    if (bytes <= VALUES_BYTES_MAX) return call.exchange.reserve(READS_AT_ONCE * bytes);
    size = bytes;
    throw new KeyvalError('KV_TOO_LARGE', 'the value does not fit a page');
  }).catch((error: unknown) => (size > 0 ? null : Promise.reject(error)));
  return { key, entry, size };
}

function nameIn(key: Buffer): string | object {
  return isUtf8(key) ? key.toString() : field('key', key);
}

/** As in exports: text, or base64 under another name. */
function field(name: string, bytes: Buffer): object {
  return isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}64`]: bytes.toString('base64') };
}

export async function deletePrefix(call: Call): Promise<void> {
  const { exchange, query, key, clients } = call;
  const isStrict = query.flag('strict');
  if (!query.flag('all') && key.length === 0) throw usage('this would delete every key; add ?all if that is meant');
  const condition = CONDITIONS.find((name) => exchange.header(name) !== undefined);
  if (condition !== undefined) throw usage(`${condition} guards one key, not a prefix; delete the keys one by one`);
  const deleted = await clients.walking(() => deleteAll(call));
  if (isStrict && deleted === 0) notFound(call, 'no key has this prefix');
  else answerJson(exchange, 200, { deleted });
}

/** R24: a failure halfway is not "certainly not done". */
async function deleteAll(call: Call): Promise<number> {
  let deleted = 0;
  try {
    for await (const keys of batchesOf(call)) {
      mustHave(call.caller, 'write', call.key);
      const results = await Promise.allSettled(keys.map((key) => call.clients.keys.delete(key)));
      deleted += results.filter((result) => result.status === 'fulfilled' && result.value).length;
      const errors = results.flatMap((result) => (result.status === 'rejected' ? [result.reason as KeyvalError] : []));
      if (errors.length > 0) throw errors.find(({ outcome }) => outcome === 'unknown') ?? errors[0];
    }
    return deleted;
  } catch (cause) {
    if (deleted === 0) throw cause;
    const text = `${deleted} keys were deleted, others may be left; ask again: ${(cause as Error).message}`;
    throw new KeyvalError('KV_AMBIGUOUS', text, { cause });
  }
}
