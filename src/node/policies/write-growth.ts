/** Adds up by how much one write would grow each quota (Q6) and the history (Q13). A node reuses one instance. */
import { POLICIES_MAX } from '../../base/policies.ts';
import { addAt } from '../../keyspace/prefix-usage.ts';

export class WriteGrowth {
  /** The first `count` elements are the quotas that the write affects. */
  readonly quotas: Int32Array = new Int32Array(POLICIES_MAX);
  count = 0;
  /** The growth of each quota, which is negative if the write frees memory. */
  readonly net: Float64Array = new Float64Array(POLICIES_MAX);
  /** The most by which the keys that grow can grow. Other writes in flight may count on freeing the same keys. */
  readonly gross: Float64Array = new Float64Array(POLICIES_MAX);
  /** The part of `gross` that records of a history need only if other writes of the same keys are in flight. */
  readonly contended: Float64Array = new Float64Array(POLICIES_MAX);
  /** The evictable keys that the write replaces. Their memory is either evicted or reused, but not both. */
  readonly replacedEvictable: Float64Array = new Float64Array(POLICIES_MAX);
  /** True if only keys grow that may use the reserve above a quota. */
  mayUseReserve = true;

  /** The number of keys that have a history, and the memory of the records that they would get. */
  keysWithHistory = 0;
  recordBytes = 0;
  /** True if all those records are for deletes and changes of a TTL, which may use the node's reserve. */
  recordsOnlyRemovals = true;

  clear(): void {
    this.keysWithHistory = 0;
    this.recordBytes = 0;
    this.recordsOnlyRemovals = true;
    this.count = 0;
    this.mayUseReserve = true;
  }

  addRecord(bytes: number, isRemoval: boolean): void {
    this.keysWithHistory += 1;
    this.recordBytes += bytes;
    if (bytes > 0 && !isRemoval) this.recordsOnlyRemovals = false;
  }

  add(quota: number, bytes: number, worstBytes: number, replacedEvictableBytes: number, mayUseReserve: boolean): void {
    let at = 0;
    while (at < this.count && this.quotas[at] !== quota) at += 1;
    if (at === this.count) {
      this.quotas[this.count++] = quota;
      this.net[quota] = 0;
      this.gross[quota] = 0;
      this.contended[quota] = 0;
      this.replacedEvictable[quota] = 0;
    }
    addAt(this.net, quota, bytes);
    addAt(this.gross, quota, Math.max(0, worstBytes));
    addAt(this.contended, quota, Math.max(0, worstBytes) - Math.max(0, bytes));
    addAt(this.replacedEvictable, quota, replacedEvictableBytes);
    if (bytes > 0 && !mayUseReserve) this.mayUseReserve = false;
  }
}
