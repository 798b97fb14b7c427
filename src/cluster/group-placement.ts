/**
 * Replica placement for cluster version 3 and later. It assigns the partitions to a small number of member sets
 * (copysets.ts) and moves as few replicas as possible.
 *
 * Every initial member computes the first cluster map on its own, so the result for an empty cluster must not change
 * within a cluster version. All later placements are computed by the commander alone and replicated as commands
 * (placing.ts).
 */

import { compareRanks, pushAll } from '../base/arrays.ts';
import { replicaCountsByZone, zoneOf } from '../base/zone-shares.ts';
import { balancePrimaries } from './balance.ts';
import type { MapMember } from './cluster-map.ts';
import { type Copyset, copysetsOf, type Target } from './copysets.ts';
import { dataMembers, type Membership } from './electorate.ts';
import { copysetsByZone, zonesIn } from './zones.ts';

/**
 * A member's replica count may differ from its fair share by less than this, due to rounding, without triggering a
 * rebalance.
 */
export const DEFAULT_TOLERANCE = 2;

/**
 * Returns the slots assigned to each partition, with the preferred primary first. The lists are empty if there are no
 * data members.
 * @param current the current assignments without departed members; at bootstrap, an empty list for each partition
 * @param tolerance no replica is moved while every member's replica count differs from its fair share by less than this
 */
export function placeInGroups(
  membership: Membership,
  current: readonly Target[],
  tolerance: number = DEFAULT_TOLERANCE,
): readonly Target[] {
  const dataNodes = dataMembers(membership);
  if (dataNodes.length === 0) return current.map(() => []);
  const copies = Math.min(membership.settings.replicas, dataNodes.length);
  return choosePrimaries(membership, chooseMembers(membership, current, dataNodes, copies, tolerance), current);
}

/** Returns `targets` with the preferred primary of each partition first. There must be a data member. */
export function choosePrimaries(
  membership: Membership,
  targets: readonly Target[],
  current: readonly Target[],
): readonly Target[] {
  const retained = targets.map(sorted);
  const isTogether = membership.settings.primaries === 'together';
  const primaries = isTogether
    ? concentratePrimaries(retained, current)
    : spreadPrimaries(retained, current, dataMembers(membership));
  return retained.map((target, index) => {
    const others = target.filter((slot) => slot !== primaries[index]);
    // The order of the backups decides who takes over from a failed primary: one member with `together`, or several
    // members with `spread`.
    return [primaries[index] as number, ...(isTogether || index % 2 === 0 ? others.reverse() : others)];
  });
}

/**
 * Returns the members for each partition. Retains the current assignment if it is balanced and spans enough zones.
 * Otherwise uses equally sized groups, or a zone-by-zone layout if those groups would span too few zones (H15).
 */
function chooseMembers(
  membership: Membership,
  current: readonly Target[],
  dataNodes: readonly MapMember[],
  copies: number,
  tolerance: number,
): readonly Target[] {
  const zones = Math.min(copies, new Set(dataNodes.map(zoneOf)).size);
  const isSpread = (target: Target): boolean => zonesIn(membership, target) >= zones;
  const isFine = (shareOf: (slot: number) => number): boolean =>
    current.every(isSpread) && isBalanced(current, dataNodes, copies, shareOf, tolerance);
  if (isFine(() => (current.length * copies) / dataNodes.length)) return current;
  const groups = copysetsOf(groupingOrder(current, dataNodes, copies), copies, current.length);
  if (groups.every(({ members }) => isSpread(members))) return assignToCopysets(current, dataNodes, copies, groups);
  const places = replicaCountsByZone(dataNodes, copies, current.length);
  if (isFine((slot) => places.get(slot) ?? 0)) return current;
  return assignToCopysets(current, dataNodes, copies, copysetsByZone(places, current.length));
}

function sorted(target: Target): number[] {
  return [...target].sort((one, other) => one - other);
}

/**
 * Returns true if every partition has all its replicas, every member hosts about its fair share, and there are no more
 * distinct member sets than members.
 */
function isBalanced(
  current: readonly Target[],
  dataNodes: readonly MapMember[],
  copies: number,
  shareOf: (slot: number) => number,
  tolerance: number,
): boolean {
  if (current.some((target) => target.length !== copies)) return false;
  if (countsOfSets(current).size > dataNodes.length) return false;
  const places = countsOf(current);
  return dataNodes.every(({ slot }) => Math.abs((places.get(slot) ?? 0) - shareOf(slot)) < tolerance);
}

function countsOf(targets: readonly Target[]): Map<number, number> {
  const places = new Map<number, number>();
  for (const slot of targets.flat()) places.set(slot, (places.get(slot) ?? 0) + 1);
  return places;
}

/** Counts the partitions of each distinct member set. The key is the set's sorted, comma-separated slots. */
function countsOfSets(targets: readonly Target[]): Map<string, { readonly target: Target; count: number }> {
  const sets = new Map<string, { readonly target: Target; count: number }>();
  for (const target of targets.map(sorted)) {
    const key = target.join();
    const known = sets.get(key);
    if (known === undefined) sets.set(key, { target, count: 1 });
    else known.count += 1;
  }
  return sets;
}

/**
 * Assigns each partition to the copyset that shares the most members with its current replicas and still has capacity.
 */
function assignToCopysets(
  current: readonly Target[],
  dataNodes: readonly MapMember[],
  copies: number,
  sets: readonly Copyset[],
): Target[] {
  const capacity = sets.map(({ partitions }) => partitions);
  const setsWith = new Map(
    dataNodes.map(({ slot }) => [slot, indexesOf(sets, ({ members }) => members.includes(slot))]),
  );
  const placed = new Array<Target | undefined>(current.length);
  const place = (index: number, set: number | undefined): void => {
    if (set === undefined) return;
    capacity[set] = (capacity[set] as number) - 1;
    placed[index] = sets[set]?.members;
  };
  for (let common = copies; common > 0; common -= 1) {
    for (const [index, target] of current.entries()) {
      if (placed[index] !== undefined) continue;
      const near = target.flatMap((slot) => setsWith.get(slot) ?? []);
      const fits = (set: number): boolean => {
        return (capacity[set] as number) > 0 && near.filter((other) => other === set).length >= common;
      };
      place(index, near.find(fits));
    }
  }
  let next = 0;
  for (let index = 0; index < current.length; index += 1) {
    if (placed[index] !== undefined) continue;
    while (capacity[next] === 0) next += 1;
    place(index, next);
  }
  return placed as Target[];
}

function indexesOf<T>(items: readonly T[], isWanted: (item: T) => boolean): number[] {
  return items.flatMap((item, index) => (isWanted(item) ? [index] : []));
}

/**
 * Returns the members in the order in which they are cut into groups. Existing complete groups stay together, and the
 * remaining members form new groups.
 */
function groupingOrder(current: readonly Target[], dataNodes: readonly MapMember[], copies: number): number[] {
  const completeSets = [...countsOfSets(current.filter((target) => target.length === copies)).values()];
  const row: number[] = [];
  for (const { target } of completeSets.sort((one, other) => other.count - one.count)) {
    if (!target.some((slot) => row.includes(slot))) pushAll(row, target);
  }
  const others = dataNodes.filter(({ slot }) => !row.includes(slot));
  return [...row, ...interleave(others, copies)];
}

/**
 * Orders the members so that neighbors by zone and slot end up in different groups. Slots follow the address order at
 * bootstrap, and nearby machines tend to fail together.
 */
function interleave(members: readonly MapMember[], copies: number): number[] {
  const inOrder = [...members].sort((one, other) => {
    return one.zone === other.zone ? one.slot - other.slot : one.zone < other.zone ? -1 : 1;
  });
  const slots = inOrder.map(({ slot }) => slot);
  const groups = Math.max(1, Math.floor(slots.length / copies));
  const interleaved = Array.from({ length: groups * copies }, (_, place) => {
    return slots[Math.floor(place / copies) + (place % copies) * groups];
  });
  return [...interleaved.filter((slot) => slot !== undefined), ...slots.slice(groups * copies)];
}

/** Chooses the primaries so that every member has about the same number, retaining current primaries where possible. */
function spreadPrimaries(
  retained: readonly Target[],
  current: readonly Target[],
  dataNodes: readonly MapMember[],
): readonly number[] {
  const places = new Map(dataNodes.map(({ slot }, place) => [slot, place]));
  const candidates = retained.map((target, index) => {
    const now = current[index]?.[0];
    const turned = target.map((_, step) => target[(index + step) % target.length] as number);
    const first = now !== undefined && target.includes(now) ? now : (turned[0] as number);
    return [first, ...turned.filter((slot) => slot !== first)].map((slot) => places.get(slot) as number);
  });
  const caps = dataNodes.map(() => Math.ceil(retained.length / dataNodes.length));
  return balancePrimaries(candidates, caps).map((place) => (dataNodes[place] as MapMember).slot);
}

/**
 * Chooses the primaries so that as few members as possible have any. It repeatedly picks the member that is in the most
 * replica sets without a primary. Ties go to the member with more current primaries, then to the highest slot, because
 * the commander usually has a low slot and a single failure should not take out both roles.
 */
function concentratePrimaries(retained: readonly Target[], current: readonly Target[]): number[] {
  const leads = countsOf(current.map((target) => target.slice(0, 1)));
  const sets = countsOfSets(retained);
  const leaders = new Map<string, number>();
  while (leaders.size < sets.size) {
    const open = countsOf([...sets].flatMap(([key, { target }]) => (leaders.has(key) ? [] : [target])));
    const rank = (slot: number): number[] => [open.get(slot) ?? 0, leads.get(slot) ?? 0, slot];
    const best = [...open.keys()].reduce((one, other) => (compareRanks(rank(other), rank(one)) > 0 ? other : one));
    for (const [key, { target }] of sets) if (!leaders.has(key) && target.includes(best)) leaders.set(key, best);
  }
  return retained.map((target) => leaders.get(target.join()) as number);
}
