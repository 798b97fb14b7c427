/**
 * Finds the Redis collections that are close to their size limit (Y9). It reads the stored values when a report is
 * requested, so writes cost nothing, and the result also covers imports, failovers, expiry and other nodes' gateways.
 */
import { isRecordName } from '../../base/history-keys.ts';
import { COLLECTION_BYTES_MAX, HEADER_BYTES, headerOf } from '../../base/packed.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { displayKey } from '../../protocol/deadlock-cycle.ts';
import { KEY_LISTED_BYTES_MAX } from '../../protocol/lock-facts.ts';
import type { CollectionFacts } from '../../protocol/node-facts.ts';
import type { User } from '../access/user.ts';
import type { NodeContext } from '../context.ts';

const NEARLY_FULL_BYTES: number = 0.75 * COLLECTION_BYTES_MAX;
const LISTED_MAX = 5;
const HEADERS: readonly Buffer[] = (['hash', 'list', 'set', 'zset'] as const).map((type) =>
  Buffer.from(headerOf(type), 'latin1'),
);

/**
 * Counts the collections above three quarters of the limit in the partitions of which this node is primary, and
 * describes the largest. If `user` is given, a description has a key only if that user may read it.
 */
export function findNearlyFullCollections(
  { primaries }: NodeContext,
  user: User | null,
): { count: number; largest: CollectionFacts[] } {
  const found: { keys: KeyTable; slot: number; bytes: number }[] = [];
  for (const partition of primaries) {
    const keys = partition?.state.keys;
    keys?.forEachLarge((value, slot) => {
      if (value.length <= NEARLY_FULL_BYTES) return;
      const start = keys.keyOffset(slot);
      if (isRecordName(keys.keyChunk(slot), start, start + keys.keyLength(slot))) return; // A saved version cannot grow.
      if (HEADERS.some((header) => header.compare(value, 0, HEADER_BYTES) === 0))
        found.push({ keys, slot, bytes: value.length });
    });
  }
  found.sort((one, other) => other.bytes - one.bytes);
  const largest = found.slice(0, LISTED_MAX).map(({ keys, slot, bytes }) => {
    const start = keys.keyOffset(slot);
    const key = keys.keyChunk(slot).subarray(start, start + Math.min(keys.keyLength(slot), KEY_LISTED_BYTES_MAX));
    if (user !== null && !user.may('read', key)) return { bytes };
    return { bytes, key: displayKey(key), key64: Buffer.from(key).toString('base64') };
  });
  return { count: found.length, largest };
}
