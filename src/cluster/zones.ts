/**
 * H15: copies in as many zones as there are, also where zones differ in size. The places of all members stand in one line, zone by
 * zone, which is cut into a row for each copy; a column is a partition. A zone that is no longer than a row is in no column twice,
 * and one that is no shorter is in each:
 *
 *     a1 a1 a2 a2 a3 a3
 *     b1 b1 b1 b2 b2 b2
 *     c1 c1 c1 c1 c1 c1
 */
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { Copyset } from './copysets.ts';

/** A member without a zone is a zone of its own. */
export function zoneOf({ zone, slot }: MapMember): string | number {
  return zone === '' ? slot : zone;
}

/** In how many zones the members in these slots lie. */
export function zonesIn({ members }: Pick<ClusterMap, 'members'>, slots: readonly number[]): number {
  return new Set(slots.flatMap((slot) => members[slot] ?? []).map(zoneOf)).size;
}

/** Places by slot, zone by zone: as even as the zones allow. */
export function placesByZone(keepers: readonly MapMember[], copies: number, partitions: number): Map<number, number> {
  const zones = [...Map.groupBy(keepers, zoneOf).values()];
  const places = new Map<number, number>();
  const isInEach = zones.length <= copies;
  // What each member has when its zone keeps one copy of everything: the least where zones are few, else the most.
  const shares = zones.flatMap((zone) =>
    zone.map(({ slot }, at) => ({ slot, share: Math.floor((partitions + at) / zone.length) })),
  );
  for (const { slot, share } of shares) places.set(slot, isInEach ? share : 0);
  let left = partitions * (isInEach ? copies - zones.length : copies);
  for (let level = 1; left > 0; level += 1) {
    for (const { slot, share } of shares) {
      if (left === 0 || (isInEach ? level <= share : level > share)) continue;
      places.set(slot, level);
      left -= 1;
    }
  }
  return places;
}

/** At most as many sets as members (H24): a new one begins only where a member's places end. */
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
