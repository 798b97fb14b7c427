/**
 * S26: a restored key gets a new revision, which must be above every one that it had: otherwise a revision that a program has
 * kept may fit another value, and fencing tokens go back.
 */
import type { BackupHead } from '../../durable/backup-format.ts';

export interface PartitionEpoch {
  readonly partition: number;
  readonly epoch: number;
}

/** Describes a partition of `cluster` that would give keys of `saved` a revision that is too low; returns null if there is none. */
export function lowerRevisionsOf(
  cluster: { readonly id: string; readonly partitions: readonly PartitionEpoch[] },
  head: Pick<BackupHead, 'cluster' | 'partitions'>,
  saved: PartitionEpoch,
): string | null {
  // Within an epoch of one cluster operations only grow.
  const least = cluster.id === head.cluster ? saved.epoch : saved.epoch + 1;
  // Partitions are equal ranges of the same hash slots.
  const ratio = cluster.partitions.length / head.partitions;
  const receivers = cluster.partitions.slice(
    Math.floor(saved.partition * ratio),
    Math.ceil((saved.partition + 1) * ratio),
  );
  const behind = receivers.find(({ epoch }) => epoch < least);
  if (behind === undefined) return null;
  return `partition ${behind.partition} is in epoch ${behind.epoch}, the backup in ${saved.epoch}`;
}
