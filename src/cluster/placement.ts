/**
 * Replica placement for cluster versions 1 and 2: rendezvous hashing with a limit per member, because plain rendezvous
 * hashing is uneven by ±12 % with five members. With P partitions of k replicas on N members, a member hosts at most
 * ⌈P·k/N⌉ replicas and ⌈P/N⌉ primaries. The result depends only on the arguments, so every node computes the same one.
 *
 * Each partition in turn goes to the highest-scoring members that are below their limit. The limits may add up to
 * exactly what is needed, so a greedy choice could leave fewer than k members with free capacity for the last
 * partitions. Because no member hosts a partition twice, the `left` remaining partitions fit if and only if
 *
 *     Σ min(capacity of a member, left) ≥ k · left              (Gale 1957, Ryser 1957)
 *
 * Choosing a member whose capacity exceeds `left` does not change the sum, and choosing any other member lowers it by one.
 * At most `slack` = Σ min(capacity, left) − k · left of the latter may therefore be chosen. There are always enough of the
 * former, because the condition held for `left + 1`.
 */
import { haveSameItems } from '../base/arrays.ts';
import { assert } from '../base/assert.ts';
import { Rendezvous } from '../base/rendezvous.ts';
import { balancePrimaries } from './balance.ts';
import type { MapPartition } from './cluster-map.ts';
import { dataMembers, type Membership } from './electorate.ts';

export interface Placement {
  /** The member IDs, sorted by code unit. The indexes in `replicas` refer to this list. */
  readonly members: readonly string[];
  /** For each partition, the indexes of the members that host it: the primary, then the backups by descending score. */
  readonly replicas: readonly (readonly number[])[];
}

/**
 * Places each partition on `min(replicas, members.length)` members.
 * @param members at least one unique member ID, in any order
 */
export function place(members: readonly string[], partitions: number, replicas: number): Placement {
  const sorted = [...members].sort();
  checkArguments(sorted, partitions, replicas);
  const preferences = preferencesOf(sorted, partitions);
  const perPartition = Math.min(replicas, sorted.length);
  const evenCaps = (total: number): number[] => sorted.map(() => Math.ceil(total / sorted.length));
  const assigned = chooseReplicas(preferences, evenCaps(partitions * perPartition), perPartition);
  const primaries = balancePrimaries(assigned, evenCaps(partitions));
  return {
    members: sorted,
    replicas: assigned.map((chosen, partition) => withFirst(chosen, primaries[partition] as number)),
  };
}

function checkArguments(sorted: readonly string[], partitions: number, replicas: number): void {
  assert(sorted.length >= 1, 'placement requires at least one member');
  assert(Number.isInteger(partitions) && partitions >= 1, 'placement requires at least one partition');
  assert(Number.isInteger(replicas) && replicas >= 1, 'placement requires at least one replica');
  assert(new Set(sorted).size === sorted.length, 'member IDs must be unique');
}

/** Returns, for each partition, the indexes of all members by descending score. Ties are broken by member ID. */
function preferencesOf(sorted: readonly string[], partitions: number): number[][] {
  const nodes = sorted.map((id) => new Rendezvous(id));
  return Array.from({ length: partitions }, (_, partition) => {
    const scores = nodes.map((node) => node.score(partition));
    return [...scores.keys()].sort((one, other) => (scores[other] as number) - (scores[one] as number) || one - other);
  });
}

function chooseReplicas(preferences: readonly number[][], caps: readonly number[], perPartition: number): number[][] {
  const capacity = [...caps];
  return preferences.map((preference, partition) => {
    const chosen = chooseForOne(preference, capacity, perPartition, preferences.length - partition - 1);
    for (const member of chosen) capacity[member] = (capacity[member] as number) - 1;
    return chosen;
  });
}

/** Returns the best-ranked members for one partition that leave enough capacity for the `left` remaining partitions. */
function chooseForOne(
  preference: readonly number[],
  capacity: readonly number[],
  perPartition: number,
  left: number,
): number[] {
  let slack = capacity.reduce((sum, each) => sum + Math.min(each, left), 0) - perPartition * left;
  const chosen: number[] = [];
  for (const member of preference) {
    const ownCapacity = capacity[member] as number;
    if (chosen.length === perPartition || ownCapacity === 0) continue;
    if (ownCapacity > left) chosen.push(member);
    else if (slack-- > 0) chosen.push(member);
  }
  assert(chosen.length === perPartition, 'the per-member limits must leave capacity for every replica');
  return chosen;
}

function withFirst(members: readonly number[], first: number): number[] {
  return [first, ...members.filter((member) => member !== first)];
}

// The functions below adapt the placement to the cluster map. Members are hashed by address, and the result is
// translated to slots.

/**
 * Returns the slots assigned to each partition, with the preferred primary first. The lists are empty if there are no
 * data members.
 */
export function placeTargets(membership: Membership): readonly (readonly number[])[] {
  const dataNodes = dataMembers(membership);
  const { partitions, replicas } = membership.settings;
  if (dataNodes.length === 0) return new Array<readonly number[]>(partitions).fill([]);
  const slots = new Map(dataNodes.map((member) => [member.address, member.slot]));
  const placement = place(
    dataNodes.map((member) => member.address),
    partitions,
    Math.min(replicas, dataNodes.length),
  );
  const bySorted = placement.members.map((address) => slots.get(address) as number);
  return placement.replicas.map((assigned) => assigned.map((member) => bySorted[member] as number));
}

export function withTarget(partition: MapPartition, target: readonly number[]): MapPartition {
  return haveSameItems(target, partition.target) ? partition : { ...partition, target };
}
