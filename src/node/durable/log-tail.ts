/**
 * Inspects and applies the unapplied entries at the end of a replica's log during shutdown. A follower learns the
 * commit position only after the primary has replied to the client, so these entries may contain acknowledged writes
 * (S30).
 */

import { operationOfEntry, writesKey } from '../../protocol/operations.ts';
import { requestStart } from '../../replication/entry-layout.ts';
import type { PartitionReplica } from '../partition/partition-replica.ts';

/** Returns the position after the last unapplied entry before `end` that writes a key, or 0 if there is none. */
export function lastUnappliedWrite({ log, applied }: PartitionReplica, end: number): number {
  for (let position = Math.min(end, log.next) - 1; position >= applied; position -= 1) {
    if (writesKey(operationOfEntry(log.kind(position)), log.data(position), requestStart(log, position)))
      return position + 1;
  }
  return 0;
}

/**
 * Applies the entries before `end`, committed or not, as this replica would if it were elected (R15). The state may
 * then differ from that of the other replicas, so the node must have closed its connections and must not write to its
 * store again.
 */
export function applyTail(replica: PartitionReplica, end: number): void {
  replica.state.onApplied = null;
  for (; replica.applied < end; replica.applied += 1) replica.state.apply(replica.log, replica.applied);
}
