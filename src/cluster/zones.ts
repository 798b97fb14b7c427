/**
 * Spreads the replicas of each partition over as many zones as possible, even if the zones differ in size (H15).
 *
 * All replica assignments are listed zone by zone, and the list is cut into one row per replica. Each column is then a
 * partition. A zone that fills at most one row never appears twice in a column, and a zone that fills at least one row
 * appears in every column:
 *
 *     a1 a1 a2 a2 a3 a3
 *     b1 b1 b1 b2 b2 b2
 *     c1 c1 c1 c1 c1 c1
 */
import { zoneOf } from '../base/zone-shares.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { Copyset } from './copysets.ts';

export { zoneOf };

/** Returns the number of distinct zones among the members in `slots`. */
export function zonesIn({ members }: Pick<ClusterMap, 'members'>, slots: readonly number[]): number {
  const zones: (string | number)[] = [];
  for (const slot of slots) {
    const member = members[slot];
    if (member && !zones.includes(zoneOf(member))) zones.push(zoneOf(member));
  }
  return zones.length;
}

/** Returns true if the members in `others` are all in one zone, and the member in `slot` is in another. */
export function addsSecondZone(
  clusterMap: Pick<ClusterMap, 'members'>,
  others: readonly number[],
  slot: number,
): boolean {
  return zonesIn(clusterMap, others) === 1 && zonesIn(clusterMap, [...others, slot]) === 2;
}

/**
 * Builds the copysets from the replica counts of `replicaCountsByZone`. There are at most as many sets as members,
 * because a new set starts only where a member's replicas end (H24).
 */
export function copysetsByZone(places: ReadonlyMap<number, number>, partitions: number): Copyset[] {
  const line = [...places].flatMap(([slot, count]) => new Array<number>(count).fill(slot));
  const sets: { readonly members: number[]; partitions: number }[] = [];
  for (let column = 0; column < partitions; column += 1) {
    const members = Array.from(
      { length: line.length / partitions },
      (_, row) => line[row * partitions + column] as number,
    );
    const last = sets.at(-1);
    if (last?.members.join() === members.join()) last.partitions += 1;
    else sets.push({ members, partitions: 1 });
  }
  return sets;
}
