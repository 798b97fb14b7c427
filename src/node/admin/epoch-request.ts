/** Converts the `raise-epochs` request, which precedes the restore of a backup, into a cluster map command (S26). */
import { epochAtClock } from '../../cluster/clock-epochs.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { RaiseEpochsCommand } from '../../cluster/commands.ts';
import { KeyvalError } from '../../errors.ts';
import type { EpochsChange } from '../../protocol/cluster-facts.ts';

/**
 * How far a request may raise the epochs above the wall clock. Epochs never decrease, and while they are ahead of the
 * clock, fencing tokens could repeat after a disk is restored (L2).
 */
const LEAD_SECONDS_MAX = 86_400;

/**
 * Returns the command that raises all epochs above `above` and, if requested, above the current Unix second.
 * @throws KeyvalError KV_USAGE if that would move an epoch more than a day ahead of this node's clock.
 */
export function raiseEpochsCommand(
  clusterMap: ClusterMap,
  { above, isAboveClock }: EpochsChange,
  unixMs: number,
): RaiseEpochsCommand {
  const clockEpoch = epochAtClock(clusterMap, unixMs);
  const epoch = Math.max(above, isAboveClock ? clockEpoch : 0) + 1;
  if (above > clockEpoch + LEAD_SECONDS_MAX && clusterMap.partitions.some((partition) => partition.epoch < epoch)) {
    const text = `epoch ${above} is more than a day ahead of this node's clock (Unix second ${Math.floor(unixMs / 1000)}), or that clock is wrong`;
    throw new KeyvalError('KV_USAGE', text);
  }
  return { kind: 'raise-epochs', epoch };
}
