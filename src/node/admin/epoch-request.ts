/** S26: turns the `raise-epochs` request of a restore into a command. */
import { epochAtClock } from '../../cluster/clock-epochs.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { RaiseEpochsCommand } from '../../cluster/commands.ts';
import { KeyvalError } from '../../errors.ts';
import type { EpochsChange } from '../../protocol/cluster-facts.ts';

/** Epochs never go down, and epochs far ahead of the clock lose their protection against restored disks (L2). */
const LEAD_SECONDS_MAX = 86_400;

/** @throws KeyvalError KV_USAGE if the request would move an epoch more than a day ahead of this node's clock */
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
