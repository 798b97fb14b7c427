/** Estimates how many keys have a prefix, in a time that does not grow with the table. */
import { KeyRange } from '../../keyspace/key-range.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';

export const SAMPLES_MAX = 2000;

/**
 * Returns the number and the slots of the keys with a prefix. If there are more than `most`, it returns a sample of the
 * slots, and extrapolates the number.
 */
export function sampleKeys(
  keys: KeyTable,
  prefix: Uint8Array,
  most: number = SAMPLES_MAX,
): { count: number; slots: number[] } {
  const range = new KeyRange().setPrefix(prefix, 0, prefix.length);
  const slots: number[] = [];
  if (range.count(keys, most) >= 0) {
    for (let slot = range.first(keys, false); slot >= 0; slot = range.next(keys, false)) slots.push(slot);
    return { count: slots.length, slots };
  }
  let occupied = 0;
  for (let sample = 0; sample < most; sample += 1) {
    // An irrational step cannot coincide with a pattern in which the keys were written.
    const slot = Math.floor(((sample * Math.SQRT2) % 1) * keys.capacity);
    if (keys.next(slot, slot + 1) < 0) continue;
    occupied += 1;
    if (range.includes(keys, slot)) slots.push(slot);
  }
  return { count: Math.max(most, Math.round((keys.size * slots.length) / Math.max(1, occupied))), slots };
}
