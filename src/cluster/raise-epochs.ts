/**
 * Raises the epochs of all partitions before a backup is restored, so that new revisions and fencing tokens are higher
 * than those of the cluster that made the backup (S26).
 */
import { type Applied, type ClusterMap, NO_MEMBER } from './cluster-map.ts';
import { MapDraft } from './cluster-map-draft.ts';
import type { RaiseEpochsCommand } from './commands.ts';
import { primaryEpoch } from './election.ts';

/**
 * Moves every partition with a lower epoch to `epoch`. Each partition retains its primary and its log, and therefore
 * its keys, sessions and locks.
 */
export function raiseEpochs(clusterMap: ClusterMap, { epoch }: RaiseEpochsCommand): Applied {
  const draft = new MapDraft(clusterMap);
  draft.changePartitions((partition) => {
    if (partition.epoch >= epoch) return partition;
    const { primary } = partition;
    return { ...(primary === NO_MEMBER ? partition : primaryEpoch(partition, clusterMap, primary)), epoch };
  });
  return { clusterMap: draft.finish(), refused: null };
}
