/** Reports the size, revision and TTL of keys, for `?details`. No value is transferred to find them. */

import type { Outline } from '../client/connection/reply-decoders.ts';
import { bytesField, type KeyDetails } from '../documents/key-json.ts';
import { OmitFlag } from '../protocol/client-codec.ts';
import { type Call, yieldTurn } from './call.ts';
import { readOutline } from './entries.ts';

const CONCURRENT_READS = 256;

export function detailsToJson(key: Buffer, found: Outline<Buffer>, withValue: boolean): KeyDetails {
  const { size, revision, ttlMs, value } = found;
  return {
    ...bytesField('key', key),
    bytes: size,
    revision: `${revision}`,
    ...(ttlMs !== null && { ttlMs }),
    ...(withValue && value !== null && bytesField('value', value)),
  };
}

/** Returns the details of a listed key, or null if the key was deleted since the scan. */
export async function readDetails(call: Call, key: Buffer): Promise<KeyDetails | null> {
  const found = await readOutline(call, key, OmitFlag.any);
  return found && detailsToJson(key, found, false);
}

/** Calls `read` for every key, a bounded number at a time, and returns the results in order. */
export async function readAll<T>(call: Call, keys: readonly Buffer[], read: (key: Buffer) => T): Promise<Awaited<T>[]> {
  const rows: Awaited<T>[] = [];
  while (rows.length < keys.length) {
    const batch = keys.slice(rows.length, rows.length + CONCURRENT_READS);
    for (const row of await Promise.all(batch.map(read))) rows.push(row);
    await yieldTurn(call);
  }
  return rows;
}
