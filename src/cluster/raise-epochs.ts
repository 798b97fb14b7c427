/** S26: raises the epochs of all partitions before a restore, so that new revisions and tokens are above those of the backup's cluster. */
import { type Applied, type ClusterMap, NO_MEMBER } from './cluster-map.ts';
import { MapDraft } from './cluster-map-draft.ts';
import type { RaiseEpochsCommand } from './commands.ts';
import { primaryEpoch } from './election.ts';

/** Each partition below the epoch starts it under its current primary, with its log and therefore its keys, sessions and locks. */
export function raiseEpochs(clusterMap: ClusterMap, { epoch }: RaiseEpochsCommand): Applied {
  const draft = new MapDraft(clusterMap);
  draft.changePartitions((partition) => {
    if (partition.epoch >= epoch) return partition;
    const { primary } = partition;
    return { ...(primary === NO_MEMBER ? partition : primaryEpoch(partition, clusterMap, primary)), epoch };
  });
  return { clusterMap: draft.finish(), refused: null };
}
