/**
 * Ensures that a cluster's revisions and fencing tokens are higher than those in a backup before its keys are restored.
 * Otherwise a revision that an application has retained could match a different value, and fencing tokens could
 * decrease. The guard asks the cluster to raise its epochs, which form the high bits of a revision. If the cluster
 * cannot do that, the guard only checks that they are already high enough (S26).
 */
import type { BackupHead } from '../../durable/backup-format.ts';
import { KeyvalError } from '../../errors.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import type { BytesClient } from '../shared/connection.ts';
import type { ClusterState } from './cluster-state.ts';

export interface GuardOptions extends LoaderOptions {
  /** `--accept-lower-revisions`: the restore continues even if the epochs remain too low. */
  readonly acceptsLowerRevisions: boolean;
  /** Prints a warning. */
  readonly note: (line: string) => void;
}

export class RevisionGuard {
  readonly #client: Pick<BytesClient, 'admin'>;
  readonly #cluster: ClusterState;
  readonly #options: GuardOptions;
  /** The highest epoch of the backup that the cluster still has to exceed; null if there is none. */
  #requiredEpoch: number | null = null;
  /** Describes a partition whose epoch is not above the backup's; null if there is none. */
  #lowEpochText: string | null = null;
  #raisedTo = 0;
  /** The reason why the cluster cannot raise its epochs, or null if none is known. */
  #raiseFailure: string | null = null;

  constructor(client: Pick<BytesClient, 'admin'>, cluster: ClusterState, options: GuardOptions) {
    this.#client = client;
    this.#cluster = cluster;
    this.#options = options;
  }

  /** Registers a partition of the backup. */
  add(saved: PartitionEpoch, head: Pick<BackupHead, 'cluster' | 'partitions'>): void {
    if (saved.epoch < this.#raisedTo) return;
    const lower = lowerRevisionsOf(this.#cluster, head, saved);
    this.#lowEpochText ??= lower;
    // The backup's source cluster may have issued higher tokens since the backup, so raise the epochs in any case if it
    // is a different cluster.
    if (lower !== null || head.cluster !== this.#cluster.id)
      this.#requiredEpoch = Math.max(this.#requiredEpoch ?? 0, saved.epoch);
  }

  /**
   * Resolves when the keys of all registered partitions may be written.
   * @throws KeyvalError KV_STORE if the cluster's revisions are too low and cannot be raised
   */
  async ensure(): Promise<void> {
    if (this.#requiredEpoch !== null && this.#raiseFailure === null) await this.#raise(this.#requiredEpoch);
    if (this.#lowEpochText === null || this.#options.acceptsLowerRevisions) return;
    const problem = `the revisions of this cluster are not above those of the backup (${this.#lowEpochText}), so revisions and fencing tokens could repeat`;
    const alternatives =
      'restore --under a prefix or into a cluster with higher revisions, or pass --accept-lower-revisions if no program has retained any';
    throw new KeyvalError('KV_STORE', `${problem}; ${this.#raiseFailure}; otherwise ${alternatives}`);
  }

  async #raise(above: number): Promise<void> {
    try {
      this.#raisedTo = await new Attempts(this.#options).run("raising the cluster's epochs", ({ timeoutMs }) =>
        this.#client.admin({ timeoutMs }).raiseEpochs(above),
      );
      this.#requiredEpoch = null;
      this.#lowEpochText = null;
    } catch (error) {
      if (!(error instanceof KeyvalError) || (error.code !== 'KV_FORBIDDEN' && error.code !== 'KV_USAGE')) throw error;
      this.#raiseFailure = `the cluster did not raise its epochs: ${error.message}`;
      if (this.#lowEpochText === null && !this.#options.acceptsLowerRevisions)
        this.#options.note(
          `tokens that the backup's cluster issued after the backup could repeat, because ${this.#raiseFailure}`,
        );
    }
  }
}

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
