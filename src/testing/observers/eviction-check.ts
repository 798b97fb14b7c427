/** Checks that an eviction entry removes only a key that may be evicted (C33), in the policy's order (C34, C37). */

import { readU16 } from '../../base/bytes.ts';
import { evictsKeys } from '../../base/eviction-policy.ts';
import { ELECTION_PREFIX, KEEP_SUFFIX, SCHEDULE_INDEX_PREFIX } from '../../base/protected-keys.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { UseOrder } from '../../node/eviction/use-order.ts';
import type { PartitionPrimary } from '../../node/partition/partition-primary.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { EXPIRE_KEY, EXPIRE_KEY_LENGTH } from '../../replication/entry-layout.ts';
import { ENTRY_HEAD_BYTES, type ReplicationLog } from '../../replication/replication-log.ts';
import type { PartitionState } from '../../state/partition-state.ts';

const decoder = new TextDecoder();

/**
 * Returns the key that the unapplied entry at `position` names, if the entry is an eviction and the key exists and must
 * survive it. Returns null otherwise.
 */
export function protectedKeyOf(keys: PartitionState['keys'], log: ReplicationLog, position: number): string | null {
  if (log.kind(position) !== EntryKind.evictKey) return null;
  const bytes = keyOf(log, position);
  const slot = keys.find(bytes, 0, bytes.length);
  if (slot < 0) return null;
  const key = decoder.decode(bytes);
  const hasProtectedName = key.endsWith(KEEP_SUFFIX) || key.startsWith(ELECTION_PREFIX);
  return keys.deadlineMs(slot) === 0 || keys.isEphemeral(slot) || hasProtectedName ? key : null;
}

/**
 * Returns what is wrong with the eviction entry that `partition` has just appended at `position`, or null if the
 * eviction policy selects its key next. A quota selects from a sample of its own keys, so with `isForQuota` any order is
 * valid (Q8).
 */
export function faultOfEviction(
  partition: PartitionPrimary,
  position: number,
  clusterMap: ClusterMap | null,
  isForQuota: boolean,
): string | null {
  const { state, log, expiry } = partition;
  const { keys } = state;
  const bytes = keyOf(log, position);
  const key = decoder.decode(bytes);
  const owner = key.startsWith(SCHEDULE_INDEX_PREFIX) ? key.slice(SCHEDULE_INDEX_PREFIX.length) : key;
  const quota = clusterMap?.policies?.findLast(({ prefix, quotaBytes }) => quotaBytes && owner.startsWith(prefix));
  const policy = (isForQuota ? quota?.eviction : undefined) ?? clusterMap?.settings.eviction;
  if (!evictsKeys(policy)) return `selected ${key} for eviction while eviction was off for it`;
  if (protectedKeyOf(keys, log, position) !== null) return `selected the protected key ${key} for eviction`;
  const tracksCache = clusterMap?.policies?.some(({ eviction }) => eviction === 'lru') ?? false;
  if (keys.uses !== null && clusterMap?.settings.eviction !== 'lru' && !tracksCache) return 'tracks uses needlessly';
  if (isForQuota) return null;
  const order = policy === 'lru' && keys.uses instanceof UseOrder ? keys.uses : null;
  if (order === null && policy === 'lru') return 'tracks no order for eviction=lru';
  const rankOf = (slot: number): number => (order === null ? keys.deadlineMs(slot) : -order.idleMs(slot));
  const rank = rankOf(keys.find(bytes, 0, bytes.length));
  for (let slot = keys.next(0); slot >= 0; slot = keys.next(slot + 1))
    if (keys.isEvictable(slot) && rankOf(slot) < rank && expiry.pending(slot) < 0)
      return `selected ${key}, although eviction=${policy} puts another key of the partition first`;
  return null;
}

/** Returns the key that the eviction entry at `position` names. */
export function evictedKeyOf(log: ReplicationLog, position: number): string {
  return decoder.decode(keyOf(log, position));
}

function keyOf(log: ReplicationLog, position: number): Uint8Array {
  const body = log.offset(position) + ENTRY_HEAD_BYTES;
  return log
    .data(position)
    .subarray(body + EXPIRE_KEY, body + EXPIRE_KEY + readU16(log.data(position), body + EXPIRE_KEY_LENGTH));
}
