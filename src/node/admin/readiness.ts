/**
 * Determines whether a node is ready (`/readyz`): it has joined the cluster, all replicas assigned to it are in sync,
 * and all partitions that it leads accept writes. A partition without any primary does not make the node unready,
 * because this node cannot fix that.
 */

import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import type { NodeContext } from '../context.ts';
import type { ControlStatus } from '../control/host.ts';
import type { Durability } from '../durable/durability.ts';

/** The commander is considered missing after this long without contact, which is longer than an election takes. */
const NO_COMMANDER_MS = 3000;

/**
 * Returns true if this node has had no contact with a commander for longer than an election takes. Its cluster map
 * cannot change then.
 */
function isWithoutCommander({ control, nowMs }: NodeContext): boolean {
  return nowMs - control.commanderHeardMs > NO_COMMANDER_MS;
}

/**
 * Returns true if writes to `partition` wait for an unreachable backup, which only a commander could remove from the
 * in-sync set.
 */
export function waitsForLostBackup(context: NodeContext, partition: number): boolean {
  const { clusterMap, members } = context;
  const isLost = (slot: number): boolean => slot !== members.self && members.anyPeerOf(slot)?.healthy !== true;
  return isWithoutCommander(context) && clusterMap?.partitions[partition]?.isr.some(isLost) === true;
}

/** Returns the reasons why the node is not ready, or an empty array if it is ready. */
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
    reasons.push(`no contact with a commander for ${silentMs} ms; check that a majority of the voters is running`);
  if (behind > 0) reasons.push(`${behind} partitions assigned to this node are not in sync yet`);
  const own = clusterMap.partitions.flatMap(({ primary }, partition) => (primary === self ? [partition] : []));
  const stuck = own.find((partition) => primaries[partition]?.writable !== true);
  if (stuck !== undefined) {
    reasons.push(primaries[stuck]?.obstacle() ?? `partition ${stuck}: this node has not taken over as primary yet`);
  }
  return reasons;
}

/** Returns a message about the first partition that has no primary, or null if all partitions have one. */
export function partitionWithoutPrimary(clusterMap: ClusterMap | null, durability?: Durability): string | null {
  const partition = clusterMap?.partitions.findIndex(({ primary }) => primary === NO_MEMBER) ?? -1;
  if (partition < 0) return null;
  const why = durability?.loadBlockerOf(partition)?.why;
  return `partition ${partition} has no primary${why === undefined ? '' : `: ${why}`}`;
}

function waiting({ waitsFor }: ControlStatus): string {
  return waitsFor === '' ? 'this node has not joined the cluster yet' : `waiting for ${waitsFor}`;
}
