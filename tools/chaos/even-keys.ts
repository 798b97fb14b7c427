/**
 * Selects keys that are spread evenly over the partitions. Every partition then receives the same request rate, so a
 * gap in its replies indicates an outage.
 */
import { dataKey } from '../loadgen/operations.ts';
import { partitionOfKey } from './watch.ts';

/**
 * Returns `count` key indexes, starting at `first`. The numbers of keys in any two partitions differ by at most one.
 */
export function evenKeys(first: number, count: number, partitions: number): number[] {
  const each = Math.floor(count / partitions);
  const taken: number[] = new Array(partitions).fill(0);
  let extra = count - each * partitions;
  const indexes: number[] = [];
  for (let index = first; indexes.length < count; index += 1) {
    const partition = partitionOfKey(dataKey(index), partitions);
    const before = taken[partition] as number;
    if (before > each || (before === each && extra === 0)) continue;
    if (before === each) extra -= 1;
    taken[partition] = before + 1;
    indexes.push(index);
  }
  return indexes;
}
