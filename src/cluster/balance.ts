/**
 * Chooses a primary for each partition from its replicas, so that no member exceeds its limit of primaries.
 *
 * A partition goes to its most preferred member with spare capacity. If all of its members are full, the algorithm
 * looks for an augmenting path (Kuhn 1955; Berge 1957): a full member passes one of its primaries to another replica of
 * that partition, and so on, until a member with spare capacity is reached.
 *
 *     partition 9 ─► member a (full) ── partition 4 ─► member c (full) ── partition 7 ─► member b (not full)
 *
 * A limit is therefore exceeded only if no assignment satisfies all limits.
 *
 * With P partitions of k replicas spread evenly over N members, such an assignment exists (Hall's theorem): at most
 * |M|·⌈P·k/N⌉/k partitions have all their replicas within a set M of members, which is no more than M's combined limit
 * of |M|·⌈P/N⌉.
 */

/** The placeholder for an unset partition or member index. */
const NONE = -1;

/**
 * Picks the primary of each partition.
 * @param candidates for each partition, a non-empty list of the members that host it, in order of preference
 * @param caps for each member, the maximum number of primaries
 * @returns the primary of each partition
 */
export function balancePrimaries(candidates: readonly (readonly number[])[], caps: readonly number[]): number[] {
  const assignment = new Assignment(candidates, caps);
  for (let partition = 0; partition < candidates.length; partition++) assignment.add(partition);
  return assignment.primaries;
}

class Assignment {
  readonly #candidates: readonly (readonly number[])[];
  readonly #capacity: number[]; // remaining capacity for primaries, by member
  readonly primaries: number[]; // the chosen member, by partition

  constructor(candidates: readonly (readonly number[])[], caps: readonly number[]) {
    this.#candidates = candidates;
    this.#capacity = [...caps];
    this.primaries = new Array<number>(candidates.length).fill(NONE);
  }

  add(partition: number): void {
    const candidates = this.#candidates[partition] as readonly number[];
    const direct = candidates.find((member) => this.#hasCapacity(member));
    if (direct !== undefined) this.#assign(partition, direct);
    else if (!this.#augment(partition)) this.#assign(partition, candidates[0] as number);
  }

  /**
   * Searches breadth-first from the partition's members for the nearest member with spare capacity, then shifts
   * primaries along that path. Returns false if there is no such member.
   */
  #augment(partition: number): boolean {
    const cameBy = new Array<number>(this.#capacity.length).fill(NONE); // the partition that each member would take over
    const reached: number[] = [];
    const reach = (member: number, by: number): void => {
      if (cameBy[member] !== NONE) return;
      cameBy[member] = by;
      reached.push(member);
    };
    for (const member of this.#candidates[partition] as readonly number[]) reach(member, partition);
    for (const member of reached) {
      if (this.#hasCapacity(member)) return this.#shift(member, cameBy, partition);
      for (const held of this.#heldBy(member)) {
        for (const other of this.#candidates[held] as readonly number[]) reach(other, held);
      }
    }
    return false;
  }

  /**
   * Walks the augmenting path backwards from the member with spare capacity, making each member primary of the
   * partition that led to it.
   */
  #shift(endMember: number, cameBy: readonly number[], partition: number): true {
    let taker = endMember;
    for (;;) {
      const taken = cameBy[taker] as number;
      const giver = this.primaries[taken] as number;
      this.#assign(taken, taker);
      if (taken === partition) return true;
      this.#capacity[giver] = (this.#capacity[giver] as number) + 1;
      taker = giver;
    }
  }

  #assign(partition: number, member: number): void {
    this.primaries[partition] = member;
    this.#capacity[member] = (this.#capacity[member] as number) - 1;
  }

  #hasCapacity(member: number): boolean {
    return (this.#capacity[member] as number) > 0;
  }

  #heldBy(member: number): number[] {
    return this.primaries.flatMap((primary, partition) => (primary === member ? [partition] : []));
  }
}
