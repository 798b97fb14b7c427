/**
 * Compares the assignments with a balanced placement, and finds the fewest moves that bring them closer to one (H35).
 * Only zones and the numbers of replicas count. Primaries and stand-ins do not.
 */
import { compareRanks } from '../base/arrays.ts';
import { replicaCountsByZone, zoneOf } from '../base/zone-shares.ts';
import type { Capacity } from './capacity.ts';
import type { ClusterMap, MapMember, MapPartition } from './cluster-map.ts';
import { setKeyOf, type Target } from './copysets.ts';
import { dataMembers } from './electorate.ts';
import { DEFAULT_TOLERANCE } from './group-placement.ts';
import { regularsOf } from './stand-ins.ts';
import { zonesIn } from './zones.ts';

export interface Imbalance {
  /** The number of partitions that span fewer zones than they could. */
  readonly missingZones: number;
  /** The slots of the members that have fewer replicas than their share, and of those that have more. */
  readonly under: readonly number[];
  readonly over: readonly number[];
}

export function regularTargets(clusterMap: ClusterMap): Target[] {
  return clusterMap.partitions.map((partition) => regularsOf(clusterMap, partition));
}

/** Returns how `targets` differ from a balanced placement on the members that are not being removed, or null. */
export function imbalanceOf(
  clusterMap: ClusterMap,
  targets: readonly Target[] = regularTargets(clusterMap),
): Imbalance | null {
  const members = dataMembers(clusterMap).filter(({ drainTo }) => drainTo === null);
  if (members.length === 0) return null;
  const copies = Math.min(clusterMap.settings.replicas, members.length);
  const zones = Math.min(copies, new Set(members.map(zoneOf)).size);
  const missingZones = targets.filter((target) => zonesIn(clusterMap, target) < Math.min(zones, target.length)).length;
  const counts = countReplicas(clusterMap, targets);
  const even = (targets.length * copies) / members.length;
  const shares = replicaCountsByZone(members, copies, targets.length);
  const slots = members.map(({ slot }) => slot);
  const excess = (slot: number): number => (counts[slot] as number) - (shares.get(slot) as number);
  const all = (test: (count: number) => boolean): boolean => slots.every((slot) => test(counts[slot] as number));
  const isEven =
    slots.every((slot) => Math.abs(excess(slot)) < DEFAULT_TOLERANCE) ||
    all((count) => Math.abs(count - even) < DEFAULT_TOLERANCE) ||
    // No move would relieve the fullest member. The placement of cluster versions 1 and 2 guarantees only that.
    all((count) => count <= Math.ceil(even) && count > 0);
  if (isEven && missingZones === 0) return null;
  return {
    missingZones,
    under: slots.filter((slot) => excess(slot) < 0),
    over: slots.filter((slot) => excess(slot) > 0),
  };
}

/** Returns how many of `targets` contain each member, by slot. */
export function countReplicas({ members }: ClusterMap, targets: readonly Target[]): number[] {
  const counts = members.map(() => 0);
  for (const target of targets) for (const slot of target) counts[slot] = (counts[slot] ?? 0) + 1;
  return counts;
}

/** Returns true if exactly the partition's regular replicas are in sync. */
export function isAtRest({ settings }: ClusterMap, { target, isr }: MapPartition): boolean {
  return (
    target.length <= settings.replicas && isr.length === target.length && target.every((slot) => isr.includes(slot))
  );
}

/**
 * Returns the regular targets after moving single replicas to `receivers`, as far as their memory allows. A move either
 * adds a zone to its partition, or goes to a member with at least two replicas fewer, so moves cannot go in circles.
 * Each partition moves at most once, and only if it is at rest.
 */
export function moveReplicas(clusterMap: ClusterMap, receivers: readonly MapMember[], capacity: Capacity): Target[] {
  const moves = new Moves(clusterMap, capacity);
  moves.addZones(receivers.map(({ slot }) => slot));
  moves.evenOut(receivers.filter(({ aside }) => aside === undefined).map(({ slot }) => slot));
  return moves.targets;
}

interface Move {
  /** The IDs of the partitions that have the same members. The last one moves. */
  readonly group: number[];
  readonly from: number;
  readonly to: number;
  readonly rank: readonly number[];
}

class Moves {
  readonly targets: Target[];
  readonly #clusterMap: ClusterMap;
  readonly #capacity: Capacity;
  readonly #counts: number[];
  readonly #sets: Set<string>;
  /** The partitions that may still move, grouped by their members. */
  readonly #groups: number[][];

  constructor(clusterMap: ClusterMap, capacity: Capacity) {
    this.#clusterMap = clusterMap;
    this.#capacity = capacity;
    this.targets = regularTargets(clusterMap);
    this.#counts = countReplicas(clusterMap, this.targets);
    this.#sets = new Set(this.targets.map(setKeyOf));
    const movable = clusterMap.partitions.flatMap((partition, id) => (isAtRest(clusterMap, partition) ? [id] : []));
    this.#groups = [...Map.groupBy(movable, (id) => setKeyOf(this.targets[id] as Target)).values()];
  }

  addZones(receivers: readonly number[]): void {
    this.#repeat(receivers, (partition, _, to, zones) => zones > 0 && this.#capacity.mayFit(partition, to));
  }

  evenOut(receivers: readonly number[]): void {
    this.#repeat(
      receivers,
      (partition, from, to, zones) =>
        zones >= 0 && this.#count(from) - this.#count(to) >= 2 && this.#capacity.fits(partition, to),
    );
  }

  #count(slot: number): number {
    return this.#counts[slot] as number;
  }

  /** Moves replicas to the receiver that has the fewest, until no receiver has an allowed move. */
  #repeat(receivers: readonly number[], isAllowed: MoveTest): void {
    const open = [...receivers];
    while (open.length > 0) {
      const [to] = open.sort((one, other) => this.#count(one) - this.#count(other) || one - other) as [number];
      const move = this.#bestMove(to, isAllowed);
      if (move === null) open.shift();
      else this.#apply(move);
    }
  }

  /** Prefers the member with the most replicas, then an existing copyset (H24), and then to retain the primary. */
  #bestMove(to: number, isAllowed: MoveTest): Move | null {
    let best: Move | null = null;
    for (const group of this.#groups) {
      const partition = this.#clusterMap.partitions[group.at(-1) ?? -1];
      if (partition === undefined || partition.target.includes(to)) continue;
      const { target } = partition;
      for (const from of target) {
        const next = [...target.filter((slot) => slot !== from), to];
        const zones = zonesIn(this.#clusterMap, next) - zonesIn(this.#clusterMap, target);
        if (!isAllowed(partition, from, to, zones)) continue;
        const rank = [-this.#count(from), this.#sets.has(setKeyOf(next)) ? 0 : 1, from === target[0] ? 1 : 0];
        if (best === null || compareRanks(rank, best.rank) < 0) best = { group, from, to, rank };
      }
    }
    return best;
  }

  #apply({ group, from, to }: Move): void {
    const id = group.pop() as number;
    const partition = this.#clusterMap.partitions[id] as MapPartition;
    const next = [...partition.target.filter((slot) => slot !== from), to];
    this.targets[id] = next;
    this.#sets.add(setKeyOf(next));
    this.#counts[from] = this.#count(from) - 1;
    this.#counts[to] = this.#count(to) + 1;
    this.#capacity.take(partition, to);
  }
}

/** Decides whether a replica may move. `zones` is the number of zones that the partition would gain. */
type MoveTest = (partition: MapPartition, from: number, to: number, zones: number) => boolean;
