/**
 * The commander's answer to members that came or went, and to another choice of primaries: it says what is to lie where, in one
 * command. The cluster map says whether that is due, so a commander that fails meanwhile leaves it to the next one. What an
 * operator has moved since stays where it is until then.
 */
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { PlaceCommand } from './commands.ts';
import { placeInGroups } from './group-placement.ts';

export function placingOf(clusterMap: ClusterMap, withoutStore: readonly number[] = []): PlaceCommand[] {
  const since = clusterMap.unplacedSince;
  return since === 0 ? [] : [{ kind: 'place', since, targets: balancedTargets(clusterMap, withoutStore) }];
}

/**
 * Returns the changes that spread the partitions evenly over the members that stay. A partition that has all its replicas is not
 * moved to a member in `withoutStore` (S27).
 */
export function balancedTargets(
  clusterMap: ClusterMap,
  withoutStore: readonly number[],
  tolerance?: number,
): PlaceCommand['targets'] {
  const { partitions } = clusterMap;
  const members = clusterMap.members.map((member) => (takesPart(clusterMap, member) ? member : null));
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

/** Not who is to leave, nor who is away and has been replaced already (healing.ts). */
function takesPart({ partitions }: ClusterMap, member: MapMember | null): boolean {
  if (member === null || member.drainTo !== null) return false;
  return member.health !== 'down' || partitions.some(({ target }) => target.includes(member.slot));
}
