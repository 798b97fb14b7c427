/** A primary's log is kept as far back as a follower may have to be sent it, large values included. */
import type { Follower } from '../../replication/follower.ts';
import type { PartitionPrimary } from './partition-primary.ts';
import type { PrimaryHost } from './primary-host.ts';

/** Applied large values kept for followers that are to be sent them. */
const LARGE_KEPT_BYTES: number = 64 * 1024 * 1024;

/** What every follower holds that may still be helped from the log, and what is applied here, needs no resending. */
export function dropAcknowledged(partition: PartitionPrimary, host: PrimaryHost): void {
  const { kept, log } = partition;
  if (partition.holders.size > 0) dropLarge(partition, host);
  const position = Math.min(kept.applied, firstNeeded(partition, host));
  if (position > log.first) kept.replica.dropBefore(position);
}

/** Entries whose large values are no longer at hand cannot be sent again. */
function dropLarge(partition: PartitionPrimary, host: PrimaryHost): void {
  const { kept } = partition;
  const from = firstNeeded(partition, host);
  for (const [position, holders] of partition.holders) {
    if (position >= kept.applied) continue;
    if (position >= from && kept.takenBytes <= LARGE_KEPT_BYTES) continue; // some follower is to be sent it yet
    const upload = position >= kept.log.first ? kept.uploadAt(position) : -1;
    partition.holders.delete(position);
    host.largeWrites.gone(upload, holders);
    kept.letGo(upload);
    if (position >= kept.log.first) kept.replica.dropBefore(position + 1);
  }
}

/** The first position that some follower lacks, as far as they are waited for. */
function firstNeeded(partition: PartitionPrimary, host: PrimaryHost): number {
  const { followers } = partition.primary;
  let from = partition.log.next;
  for (let index = 0; index < followers.length; index += 1) {
    const follower = followers[index] as Follower;
    const { neededFrom } = follower;
    if (neededFrom < from && (follower.mustHold || host.followers.isWaitedFor(follower, partition))) {
      from = neededFrom;
    }
  }
  return from;
}
