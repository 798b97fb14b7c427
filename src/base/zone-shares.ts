/**
 * Divides the replicas among the members by zone, for the commander's placement and for the client's forecast of it
 * (H15).
 */

interface ZoneMember {
  readonly slot: number;
  readonly zone: string;
}

/** Returns a key for the member's zone. A member without a configured zone counts as a separate zone. */
export function zoneOf({ zone, slot }: ZoneMember): string | number {
  return zone === '' ? slot : zone;
}

/**
 * Returns the number of replicas for each member, keyed by slot and ordered by zone. The numbers are as even as the
 * zones allow.
 */
export function replicaCountsByZone(
  keepers: readonly ZoneMember[],
  copies: number,
  partitions: number,
): Map<number, number> {
  const zones = [...Map.groupBy(keepers, zoneOf).values()];
  const places = new Map<number, number>();
  const isInEach = zones.length <= copies;
  // A member's share if its zone hosts exactly one replica of every partition. This is a lower bound if there are no
  // more zones than replicas, and an upper bound otherwise.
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
