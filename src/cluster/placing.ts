/**
 * Computes the commander's new replica placement after members joined or left, or placement settings changed, and
 * returns it as a single command. The cluster map records that a placement is pending, so the next commander finishes
 * the job if this one fails. Replicas that an operator moved manually stay where they are until the next placement.
 */
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { PlaceCommand } from './commands.ts';
import { placeInGroups } from './group-placement.ts';

export function placingOf(clusterMap: ClusterMap, withoutStore: readonly number[] = []): PlaceCommand[] {
  const since = clusterMap.unplacedSince;
  return since === 0 ? [] : [{ kind: 'place', since, targets: balancedTargets(clusterMap, withoutStore) }];
}

/**
 * Returns the assignment changes that spread the partitions evenly over the remaining members. A partition that has all
 * its replicas is not moved to a member in `withoutStore` (S27).
 */
export function balancedTargets(
  clusterMap: ClusterMap,
  withoutStore: readonly number[],
  tolerance?: number,
): PlaceCommand['targets'] {
  const { partitions } = clusterMap;
  const members = clusterMap.members.map((member) => (isAssignable(clusterMap, member) ? member : null));
  const wanted = placeInGroups(
    { ...clusterMap, members },
    partitions.map(({ target }) => target.filter((slot) => members[slot])),
    tolerance,
  );
  return partitions.flatMap(({ version, target: present }, partition) => {
    const target = wanted[partition] as readonly number[];
    const addsStoreless = target.some((slot) => withoutStore.includes(slot) && !present.includes(slot));
    if (addsStoreless && present.length === target.length) return [];
    return target.join() === present.join() ? [] : [{ partition, version, target }];
  });
}

/**
 * Returns true if the member should be assigned replicas. This excludes members that are being removed, and members
 * that are down and have already been replaced (healing.ts).
 */
function isAssignable({ partitions }: ClusterMap, member: MapMember | null): boolean {
  if (member === null || member.drainTo !== null) return false;
  return member.health !== 'down' || partitions.some(({ target }) => target.includes(member.slot));
}
