/**
 * Divides the memory that a node must free among its partitions under `eviction=lru` (C38). A backup does not see the
 * reads of a partition, so the search needs only one figure from each primary: how long its oldest key has been idle.
 */
import type { KeyTable } from '../../keyspace/key-table.ts';
import { VICTIMS_MAX } from './victim-search.ts';

/** A victim must have been idle for at least this share of the time of the oldest key in any partition. */
const IDLE_SHARE = 7 / 8;

export interface LruSource {
  readonly partition: number;
  readonly keys: Pick<KeyTable, 'evictableBytes' | 'evictableCount'>;
  /** For how long the least recently used key of the partition has been idle. */
  readonly idleMs: number;
}

export interface LruPlan {
  /** The bytes to request from each partition. */
  readonly shares: Map<number, number>;
  /** The primaries evict only keys that have been idle for at least this long, even if that frees less. */
  readonly idleMs: number;
}

/**
 * Plans the eviction of about `bytes` from `sources`, which must have evictable keys. The partitions that have a key of
 * the required age give up the same fraction of their keys, rounded up to whole keys and oldest partition first.
 */
export function planLruEviction(sources: readonly LruSource[], bytes: number): LruPlan {
  const idleMs = Math.floor(sources.reduce((most, source) => Math.max(most, source.idleMs), 0) * IDLE_SHARE);
  const old = sources.filter((source) => source.idleMs >= idleMs).sort((one, other) => other.idleMs - one.idleMs);
  const totalBytes = old.reduce((sum, { keys }) => sum + keys.evictableBytes, 0);
  const totalCount = old.reduce((sum, { keys }) => sum + keys.evictableCount, 0);
  const fraction = Math.min(1, bytes / totalBytes, VICTIMS_MAX / totalCount);
  const shares = new Map<number, number>();
  let left = fraction * totalBytes;
  for (const { partition, keys } of old) {
    if (left < 1) break;
    const count = Math.ceil(fraction * keys.evictableCount);
    const share = Math.ceil(Math.min(left, (count * keys.evictableBytes) / keys.evictableCount));
    shares.set(partition, share);
    left -= share;
  }
  return { shares, idleMs };
}
