/**
 * Divides the members into copysets, the sets of members that host partitions together (Cidon et al. 2013).
 *
 * If each partition chose its members independently, every member would replicate with every other member, and almost
 * any simultaneous failure of a few members would lose a partition. Instead, the member list is cut into groups of the
 * replication factor, and each group is one copyset. Leftover members join the last group, whose copysets rotate
 * through its members so that all members host equally many replicas:
 *
 *     0 1 2 │ 3 4 5 │ 6 7 8        012 345 678                  each member replicates with two others
 *     0 1 2 │ 3 4 5 6              012 345 456 563 634          each member replicates with two or three others
 */

/** The slots of the members that are assigned to a partition. */
export type Target = readonly number[];

/** Returns a key that is the same for all targets with the same members. */
export function setKeyOf(target: Target): string {
  return target.toSorted((one, other) => one - other).join();
}

export interface Copyset {
  readonly members: readonly number[];
  /** The number of partitions that this set of members should host. */
  readonly partitions: number;
}

/**
 * Returns the copysets for a list of members. There are at most as many copysets as members.
 * @param row the slots of the members, in the order in which they are grouped
 * @param copies the number of replicas per partition, which must not exceed the number of members
 */
export function copysetsOf(row: readonly number[], copies: number, partitions: number): Copyset[] {
  const groups = Math.floor(row.length / copies);
  const sets: Copyset[] = [];
  const add = (members: readonly number[], from: number, to: number): void => {
    const upTo = (place: number): number => Math.floor((place * partitions) / row.length);
    sets.push({ members, partitions: upTo(to) - upTo(from) });
  };
  for (let group = 0; group < groups; group += 1) {
    const start = group * copies;
    const end = group === groups - 1 ? row.length : start + copies;
    const members = row.slice(start, end);
    if (members.length === copies) add(members, start, end);
    else
      for (let at = 0; at < members.length; at += 1)
        add(wrappingSlice(members, at, copies), start + at, start + at + 1);
  }
  return sets;
}

/** Returns `count` members starting at index `at`, wrapping around at the end of the list. */
function wrappingSlice(members: readonly number[], at: number, count: number): number[] {
  return Array.from({ length: count }, (_, step) => members[(at + step) % members.length] as number);
}
