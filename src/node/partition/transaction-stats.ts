/** Counts the outcomes of the transactions that a node applies as a primary, and the requests that span tags. */
import { ApplyStatus, type PartitionState } from '../../state/partition-state.ts';

export class TransactionStats {
  committed = 0;
  /** The transactions that wrote nothing because of a check, an increment, the fence or an ephemeral key. */
  rejected = 0;
  /** The requests from this node's clients that work only because different hash tags share a partition. */
  readonly crossTag: Record<'transaction' | 'fence' | 'redis' | 'split', number> = {
    transaction: 0,
    fence: 0,
    redis: 0,
    split: 0,
  };

  /** Counts the transaction that `state` has just applied. */
  record({ status, epoch, operation, entry }: PartitionState): void {
    const isCommitted = status === ApplyStatus.applied || status === ApplyStatus.read;
    if (status === ApplyStatus.refused || status === ApplyStatus.fenced) this.rejected += 1;
    // The retry of a committed transaction has the revision of the original entry (R22).
    else if (isCommitted && epoch === entry.epoch && operation === entry.operation) this.committed += 1;
  }
}
