/** Implements `deletePrefix`, which lists the keys with a prefix and deletes them in batches. */
import { bytes, describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import type { Key } from '../input/key-buffer.ts';
import { awaitAllWrites } from './many-keys.ts';

/** The number of deletes that are in flight at a time. */
const DELETES_PER_BATCH = 1000;

/** @throws KeyvalError KV_USAGE unless `prefix` is a string or bytes, and is not empty. */
export function requireDeletablePrefix(method: string, prefix: Key): void {
  if (!bytes.accepts(prefix))
    throw new KeyvalError('KV_USAGE', `${method}: the prefix must be ${bytes.words}, got ${describeValue(prefix)}`);
  if (prefix.length === 0) {
    const text = `${method}: the prefix must not be empty, because that would delete every key; use a prefix such as 'cache/'`;
    throw new KeyvalError('KV_USAGE', text);
  }
}

/** Deletes the listed keys, except for ephemeral ones, and returns how many of them existed. */
export async function deleteListed(
  listed: AsyncIterable<{ readonly keyBytes: Uint8Array }>,
  remove: (key: Key) => Promise<boolean>,
): Promise<number> {
  const batch: Key[] = [];
  const deleteBatch = async (): Promise<number> => {
    const existed = await awaitAllWrites(batch.splice(0).map((key) => remove(key).catch(skipEphemeralKey)));
    return existed.filter(Boolean).length;
  };
  let count = 0;
  for await (const { keyBytes } of listed) if (batch.push(keyBytes) === DELETES_PER_BATCH) count += await deleteBatch();
  return count + (await deleteBatch());
}

/** Only the holder of an ephemeral key's lock may delete it. Any other delete fails with KV_FENCED. */
function skipEphemeralKey(error: KeyvalError): false {
  if (error.code !== 'KV_FENCED') throw error;
  return false;
}
