/** Implements `deletePrefix`, which lists the keys with a prefix and deletes them in batches. */
import { bytes, describeValue } from '../../base/option-table.ts';
import { type KeyvalError, usage } from '../../errors.ts';
import type { Key } from '../input/key-buffer.ts';
import type { RunningSweep } from '../order/sweeps.ts';
import { awaitAllWrites } from './many-keys.ts';

/** The number of keys for which `forEachInBatches` has requests in flight. */
const KEYS_PER_BATCH = 1000;

/** @throws KeyvalError KV_USAGE unless `prefix` is a string or bytes, and is not empty. */
export function requireDeletablePrefix(method: string, prefix: Key, fix = "use a prefix such as 'cache/'"): void {
  if (!bytes.accepts(prefix)) throw usage(`${method}: the prefix must be ${bytes.words}, got ${describeValue(prefix)}`);
  if (prefix.length === 0) {
    const text = `${method}: the prefix must not be empty, because that would delete every key; ${fix}`;
    throw usage(text);
  }
}

/** Deletes the listed keys and ends the sweep. Returns how many keys it has deleted, once no deletion is in flight. */
export async function deleteListed<T>(
  sweep: RunningSweep,
  listed: AsyncIterable<T>,
  nameOf: (item: T) => string,
): Promise<number> {
  let count = 0;
  const listing = forEachInBatches(listed, async (item) => {
    if (await sweep.removeListed(nameOf(item))) count += 1;
  });
  await listing.catch(() => undefined);
  const existed = await awaitAllWrites<unknown>([listing, ...sweep.end()]);
  return count + existed.filter(Boolean).length;
}

/** Calls `visit` for all items, many at a time. After a failure, it waits for the calls in flight and rejects. */
export async function forEachInBatches<T>(
  items: AsyncIterable<T>,
  visit: (item: T) => Promise<unknown>,
): Promise<void> {
  const batch: T[] = [];
  const visitBatch = (): Promise<unknown> => awaitAllWrites(batch.splice(0).map(visit));
  for await (const item of items) if (batch.push(item) === KEYS_PER_BATCH) await visitBatch();
  await visitBatch();
}

/** Only the holder of an ephemeral key's lock may delete it. Any other delete fails with KV_FENCED. */
export function skipEphemeralKey(error: KeyvalError): false {
  if (error.code !== 'KV_FENCED') throw error;
  return false;
}
