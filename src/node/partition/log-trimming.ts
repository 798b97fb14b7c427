/**
 * Trims a primary's log. Entries, and the large values that they refer to, are retained only while a follower may still
 * need them.
 */
import type { Follower } from '../../replication/follower.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { PrimaryHost } from './primary-host.ts';

/** Drops the log entries that are applied locally and that no follower still needs to catch up from the log. */
export function dropAcknowledged(partition: PartitionPrimary, host: PrimaryHost): void {
  const { replica, log } = partition;
  if (partition.holders.size > 0) dropLarge(partition, host);
  const position = Math.min(replica.applied, firstNeeded(partition, host));
  if (position > log.first) replica.core.dropBefore(position);
}

/**
 * Releases applied large values that are not retained for any follower. The log is trimmed past their entries, which
 * can no longer be resent.
 */
function dropLarge(partition: PartitionPrimary, host: PrimaryHost): void {
  const { replica } = partition;
  const from = firstNeeded(partition, host);
  for (const [position, holders] of partition.holders) {
    if (position >= replica.applied || position >= from) continue;
    const upload = position >= replica.log.first ? replica.uploadAt(position) : -1;
    partition.holders.delete(position);
    host.largeWrites.discardUpload(upload, holders);
    replica.releaseValue(upload);
    if (position >= replica.log.first) replica.core.dropBefore(position + 1);
  }
}

/** Returns the first log position that is still needed by a follower that the primary waits for. */
function firstNeeded(partition: PartitionPrimary, host: PrimaryHost): number {
  const { followers } = partition.primary;
  let from = partition.log.next;
  for (let index = 0; index < followers.length; index += 1) {
    const follower = followers[index] as Follower;
    const { neededFrom } = follower;
    if (neededFrom < from && (follower.mustHold || host.followers.shouldRetainLogFor(follower, partition))) {
      from = neededFrom;
    }
  }
  return from;
}
