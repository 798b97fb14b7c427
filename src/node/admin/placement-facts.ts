/** Describes for the status whether replicas are moving, and why the placement is not balanced (H35). */
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { dataMembers } from '../../cluster/electorate.ts';
import { imbalanceOf } from '../../cluster/imbalance.ts';
import type { Obstacle } from '../../cluster/rebalancing.ts';
import { regularsOf, standInsOf } from '../../cluster/stand-ins.ts';
import { betterPrimary } from '../../cluster/transfer-requests.ts';
import type { PlacementFacts } from '../../protocol/node-facts.ts';
import { addressOf } from './cluster-facts.ts';

/** Returns null if there is nothing to report. `obstacle` is the result of the commander's latest comparison. */
export function placementFacts(
  clusterMap: ClusterMap,
  obstacle: Obstacle | null,
  unixMs: number,
): PlacementFacts | null {
  const { partitions } = clusterMap;
  const addresses = (slots: Iterable<number>): string[] => [...new Set(slots)].map((one) => addressOf(clusterMap, one));
  const isMoving = (one: MapPartition): boolean =>
    one.isr.some((slot) => !one.target.includes(slot)) || betterPrimary(clusterMap, one, unixMs) !== NO_MEMBER;
  const moving = partitions.filter(isMoving).length;
  const withStandIns = partitions.filter((partition) => standInsOf(clusterMap, partition).length > 0).length;
  const imbalance = imbalanceOf(clusterMap);
  const awaitsMember =
    obstacle?.reason === 'members' || dataMembers(clusterMap).some(({ health }) => health === 'down');
  const overloaded = addresses([
    ...partitions.flatMap((one) => one.isr.filter((slot) => !regularsOf(clusterMap, one).includes(slot))),
    ...((awaitsMember && imbalance?.over) || []),
  ]);
  if (imbalance === null && moving + withStandIns + overloaded.length === 0) return null;
  const facts = { isBalanced: imbalance === null, moving, withStandIns, overloaded };
  if (obstacle === null || imbalance === null) return facts;
  const { reason, slots, missingZones } = obstacle;
  return { ...facts, obstacle: { reason, nodes: addresses(slots), missingZones } };
}
