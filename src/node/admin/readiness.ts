/**
 * Whether a node does all that it can (/readyz): taken in, in sync wherever it is to keep keys, its partitions served. One
 * that has no primary is no fault of its: those who hold it are away, or it is lost and waits for an operator.
 */

import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { NodeContext } from '../context.ts';
import type { ControlStatus } from '../control/host.ts';
import type { Durability } from '../durable/durability.ts';

/** An election takes less. */
const NO_COMMANDER_MS = 3000;

/** Returns true if this node has not heard from a commander for longer than an election takes. Its cluster map cannot change then. */
function isWithoutCommander({ control, nowMs }: NodeContext): boolean {
  return nowMs - control.commanderHeardMs > NO_COMMANDER_MS;
}

/** Returns true if writes to `partition` wait for an unreachable backup, which only a commander could remove from the in-sync set. */
export function waitsForLostBackup(context: NodeContext, partition: number): boolean {
  const { clusterMap, members } = context;
  const isLost = (slot: number): boolean => slot !== members.self && members.anyPeerOf(slot)?.healthy !== true;
  return isWithoutCommander(context) && clusterMap?.partitions[partition]?.isr.some(isLost) === true;
}

/** Reasons why not; none: it is. */
export function readiness(context: NodeContext): string[] {
  const { clusterMap, members, primaries, control, nowMs } = context;
  if (clusterMap === null || members.self === NO_MEMBER) return [waiting(control.status)];
  const { self } = members;
  const isBehind = ({ target, isr, primary }: MapPartition): boolean =>
    primary !== NO_MEMBER && target.includes(self) && !isr.includes(self);
  const behind = clusterMap.partitions.filter(isBehind).length;
  const reasons: string[] = [];
  const silentMs = Math.round(nowMs - control.commanderHeardMs);
  if (isWithoutCommander(context))
    reasons.push(`no commander was heard for ${silentMs} ms: is a majority of the voters gone?`);
  if (behind > 0) reasons.push(`${behind} partitions that this node is to keep are not in sync here yet`);
  const own = clusterMap.partitions.flatMap(({ primary }, partition) => (primary === self ? [partition] : []));
  const stuck = own.find((partition) => primaries[partition]?.writable !== true);
  if (stuck !== undefined) {
    reasons.push(primaries[stuck]?.obstacle() ?? `partition ${stuck}: its epoch here has not begun yet`);
  }
  return reasons;
}

/** What nobody serves, in words; null: there is no such partition. */
export function partitionWithoutPrimary(clusterMap: ClusterMap | null, durability?: Durability): string | null {
  const partition = clusterMap?.partitions.findIndex(({ primary }) => primary === NO_MEMBER) ?? -1;
  if (partition < 0) return null;
  const why = durability?.obstacleOf(partition)?.why;
  return `partition ${partition} has no primary${why === undefined ? '' : `: ${why}`}`;
}

function waiting({ waitsFor }: ControlStatus): string {
  return waitsFor === '' ? 'the cluster has not taken this node in yet' : `waits for ${waitsFor}`;
}
