/**
 * Checks that restored keys will get higher revisions than they had in the backup. Otherwise a revision that an
 * application has retained could match a different value, and fencing tokens could decrease (S26).
 */
import type { BackupHead } from '../../durable/backup-format.ts';

export interface PartitionEpoch {
  readonly partition: number;
  readonly epoch: number;
}

/**
 * Returns a description of a partition that would give the keys of the backup's partition `saved` revisions that are
 * too low, or null if there is none.
 */
export function lowerRevisionsOf(
  cluster: { readonly id: string; readonly partitions: readonly PartitionEpoch[] },
  head: Pick<BackupHead, 'cluster' | 'partitions'>,
  saved: PartitionEpoch,
): string | null {
  // In the same cluster, an equal epoch is enough, because revisions only increase within an epoch.
  const least = cluster.id === head.cluster ? saved.epoch : saved.epoch + 1;
  // Both partitionings divide the same hash slots into equal ranges, so indexes scale by this ratio.
  const ratio = cluster.partitions.length / head.partitions;
  const receivers = cluster.partitions.slice(
    Math.floor(saved.partition * ratio),
    Math.ceil((saved.partition + 1) * ratio),
  );
  const behind = receivers.find(({ epoch }) => epoch < least);
  if (behind === undefined) return null;
  return `partition ${behind.partition} is in epoch ${behind.epoch}, but the backup has epoch ${saved.epoch}`;
}
