/** Estimates how many keys have a prefix, in a time that does not grow with the table. */
import { KeyRange } from '../../keyspace/key-range.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';

const COUNTED_KEYS_MAX = 2000;

/** Counts the keys with a prefix. If they are many, it extrapolates from a sample of the table's slots. */
export function estimateCount(keys: KeyTable, prefix: Uint8Array): number {
  const range = new KeyRange().setPrefix(prefix, 0, prefix.length);
  const count = range.count(keys, COUNTED_KEYS_MAX);
  if (count >= 0) return count;
  let [occupied, matching] = [0, 0];
  for (let sample = 0; sample < COUNTED_KEYS_MAX; sample += 1) {
    // An irrational step cannot coincide with a pattern in which the keys were written.
    const slot = Math.floor(((sample * Math.SQRT2) % 1) * keys.capacity);
    if (keys.next(slot, slot + 1) < 0) continue;
    occupied += 1;
    if (range.includes(keys, slot)) matching += 1;
  }
  return Math.max(COUNTED_KEYS_MAX, Math.round((keys.size * matching) / Math.max(1, occupied)));
}
