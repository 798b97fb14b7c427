/** Iterates over a range of the keys in this node's own replicas, which may be stale (R13). */
import { KeyRange, RangeMerge } from '../../keyspace/key-range.ts';
import type { RangeBounds } from '../../protocol/range-codec.ts';
import type { PartitionReplica } from './partition-replica.ts';

const range = new KeyRange();
const merge = new RangeMerge();

/**
 * Passes the keys of a range to `visit` in byte order, until it returns false. The key's bytes are valid only during
 * the call.
 */
export function visitLocalRange(
  replicas: readonly PartitionReplica[],
  { prefix, from, to }: RangeBounds,
  isReverse: boolean,
  visit: (key: Uint8Array, replica: PartitionReplica, slot: number) => boolean,
): void {
  range.setPrefix(prefix, 0, prefix.length);
  range.limitFrom(from, 0, from.length);
  range.limitTo(to, 0, to.length);
  merge.begin(range, isReverse);
  for (const [at, { state }] of replicas.entries()) merge.add(state.keys, at);
  for (; !merge.isDone; merge.advance()) {
    const { keys, slot, source } = merge;
    const key = keys.keyChunk(slot).subarray(keys.keyOffset(slot), keys.keyOffset(slot) + keys.keyLength(slot));
    if (!visit(key, replicas[source] as PartitionReplica, slot)) break;
  }
  merge.end();
}
