/**
 * S26: a restored key gets a new revision, which must be above every one that it had: otherwise a revision that a program has
 * kept may fit another value, and fencing tokens go back.
 */
import type { BackupHead } from '../../durable/backup-format.ts';
import { KeyvalError } from '../../errors.ts';

interface PartitionEpoch {
  readonly partition: number;
  readonly epoch: number;
}

/** Of the partitions of `cluster` that get keys of `saved`. @throws KeyvalError KV_STORE */
export function mustHaveHigherRevisions(
  cluster: { readonly id: string; readonly partitions: readonly PartitionEpoch[] },
  head: Pick<BackupHead, 'cluster' | 'partitions'>,
  saved: PartitionEpoch,
): void {
  // Within an epoch of one cluster operations only grow.
  const least = cluster.id === head.cluster ? saved.epoch : saved.epoch + 1;
  // Partitions are equal ranges of the same hash slots.
  const ratio = cluster.partitions.length / head.partitions;
  const receivers = cluster.partitions.slice(
    Math.floor(saved.partition * ratio),
    Math.ceil((saved.partition + 1) * ratio),
  );
  const behind = receivers.find(({ epoch }) => epoch < least);
  if (behind === undefined) return;
  const found = `partition ${behind.partition} is in epoch ${behind.epoch}, the backup in ${saved.epoch}`;
  const ways =
    'restore into a newly founded cluster or --under a prefix; if no program has kept any, give --accept-lower-revisions';
  throw new KeyvalError(
    'KV_STORE',
    `the revisions of this cluster are not above those of the backup (${found}), so revisions and fencing tokens could repeat; ${ways}`,
  );
}
