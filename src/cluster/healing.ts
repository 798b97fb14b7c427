/**
 * Which places in partitions go to other members, because the one that has them is away for too long, or is to leave. Only
 * targets change (H1); in-sync sets and epochs follow by their own rules, so a wrong guess costs copying, not data. A member
 * that is given a place is filled, and the replica that it replaces stays until it is in sync (H5).
 *
 *     waits for   replace-after / 6    places in partitions below their `min`: their writes stand still
 *                 replace-after        all other places
 *                 10 × replace-after   where many fell silent together, a zone or a third of all: that is a switch, mostly (H2)
 *                 nothing              places of a member that an operator removes
 *
 * A place is given away when its fill can begin, not before (H4): a member that is back after a minute finds most places as
 * they were. The most endangered partitions come first.
 */

import { compareRanks } from '../base/ranks.ts';
import { HEALING_VERSION } from '../base/versions.ts';
import { Absences, type Absentee } from './absence.ts';
import { type ClusterMap, type MapMember, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import type { RetargetCommand } from './commands.ts';
import { dataMembers, electorateOf, isFlapping, isUpKeeper, learnersOf, memberIn, minOf } from './electorate.ts';
import { StalledRemoval } from './stalled-removal.ts';

/** Where nobody has asked for another time. */
export const REPLACE_AFTER_MS = 60_000;
/** The part of it after which partitions whose writes stand still get help, and votes go to others. */
export const ENDANGERED_PART: number = 1 / 6;
/** As much longer for members that fell silent together. */
const TOGETHER = 10;
const TOGETHER_MS = 10_000;
/** Fills at a time: out of a member, and into one. */
const FILLS_OUT_MAX = 2;
const FILLS_IN_MAX = 4;

interface Vacancy {
  readonly index: number;
  readonly partition: MapPartition;
  /** The member whose place is free. */
  readonly from: MapMember;
  /** Live members that hold everything committed. */
  readonly alive: number;
}

export class Healing {
  readonly #absences = new Absences();
  readonly #stalledRemoval = new StalledRemoval();

  commands(
    clusterMap: ClusterMap,
    nowMs: number,
    unixMs: number,
    withoutStore: readonly number[] = [],
  ): RetargetCommand[] {
    if (clusterMap.settings.clusterVersion < HEALING_VERSION) return [];
    const absentees = this.#absences.look(clusterMap, nowMs, unixMs);
    const leavers = clusterMap.members.filter((member): member is MapMember => member?.drainTo != null);
    if (absentees.length === 0 && leavers.length === 0) return [];
    const vacancies = vacanciesOf(clusterMap, absentees);
    if (vacancies.length > 0) return new Assignment(clusterMap, unixMs, withoutStore).give(vacancies);
    return absentees.length === 0 ? this.#stalledRemoval.commands(clusterMap, nowMs, withoutStore) : [];
  }
}

export function replaceAfterOf({ settings }: Pick<ClusterMap, 'settings'>): number {
  return settings.replaceAfterMs === 0 ? REPLACE_AFTER_MS : settings.replaceAfterMs;
}

/** Whether its absence is long enough for `part` of the time that a member may be away. */
export function isAwayFor({ absentMs, missedMs }: Absentee, clusterMap: ClusterMap, part: number): boolean {
  const waitMs = replaceAfterOf(clusterMap) * part;
  return absentMs >= waitMs && missedMs >= Math.min(waitMs, replaceAfterOf(clusterMap) * ENDANGERED_PART);
}

/** Places that are to go to somebody else, one in each partition at most: the most endangered first. */
function vacanciesOf(clusterMap: ClusterMap, absentees: readonly Absentee[]): Vacancy[] {
  const isTogether = fellTogether(clusterMap, absentees);
  const away = new Map(absentees.map((one) => [one.member.slot, one]));
  const vacancies: Vacancy[] = [];
  for (const [index, partition] of clusterMap.partitions.entries()) {
    const isBelowMin = partition.isr.length < minOf(clusterMap, partition);
    const isFree = (slot: number): boolean => {
      const absentee = away.get(slot);
      if (absentee === undefined) return memberIn(clusterMap, slot)?.drainTo != null;
      if (absentee.member.drainTo !== null) return true;
      return isAwayFor(absentee, clusterMap, isBelowMin ? ENDANGERED_PART : isTogether(slot) ? TOGETHER : 1);
    };
    // Those that are away before those that only are to leave.
    const free = partition.target.filter(isFree).sort((one, other) => Number(away.has(other)) - Number(away.has(one)));
    const from = memberIn(clusterMap, free[0] ?? NO_MEMBER);
    // R9: a partition that nobody holds any more waits for its members, or for an operator.
    if (from === null || partition.lost !== null || partition.primary === NO_MEMBER) continue;
    const alive = electorateOf(partition).filter((slot) => isUpKeeper(clusterMap, slot)).length;
    vacancies.push({ index, partition, from, alive });
  }
  const rank = ({ alive, from }: Vacancy): number => alive + (away.has(from.slot) ? 0 : NO_MEMBER);
  return vacancies.sort((one, other) => rank(one) - rank(other) || one.index - other.index);
}

/** H2: a whole zone of two or more, or a third of all members and at least three, silent within seconds. */
function fellTogether(clusterMap: ClusterMap, absentees: readonly Absentee[]): (slot: number) => boolean {
  const keepers = dataMembers(clusterMap);
  const together = new Set<number>();
  for (const { member } of absentees) {
    const near = absentees.filter((one) => Math.abs(one.member.healthSinceMs - member.healthSinceMs) <= TOGETHER_MS);
    const slots = new Set(near.map((one) => one.member.slot));
    const zone = member.zone === '' ? [] : keepers.filter((one) => one.zone === member.zone);
    const isZone = zone.length >= 2 && zone.every(({ slot }) => slots.has(slot));
    if (isZone || (near.length >= 3 && near.length * 3 >= keepers.length)) together.add(member.slot);
  }
  return (slot) => together.has(slot);
}

/** Gives free places to members, as far as their fills can begin now. */
class Assignment {
  readonly #clusterMap: ClusterMap;
  readonly #candidates: readonly MapMember[];
  readonly #withoutStore: readonly number[];
  /** Places, by slot. */
  readonly #places = new Map<number, number>();
  readonly #fillsOut = new Map<number, number>();
  readonly #fillsIn = new Map<number, number>();
  /** Sets of members that keep partitions together. */
  readonly #sets = new Set<string>();
  /** By set and the member that leaves it: who takes its places, so that the set stays one (H24). */
  readonly #successors = new Map<string, number>();

  constructor(clusterMap: ClusterMap, unixMs: number, withoutStore: readonly number[]) {
    this.#clusterMap = clusterMap;
    this.#withoutStore = withoutStore;
    const isCandidate = (member: MapMember): boolean =>
      isUpKeeper(clusterMap, member.slot) && member.drainTo === null && !isFlapping(member, unixMs);
    this.#candidates = dataMembers(clusterMap).filter(isCandidate);
    for (const partition of clusterMap.partitions) {
      this.#sets.add(nameOf(partition.target));
      for (const slot of partition.target) add(this.#places, slot);
      for (const slot of learnersOf(clusterMap, partition)) this.#begin(partition.primary, slot);
    }
  }

  #begin(from: number, to: number): void {
    add(this.#fillsOut, from);
    add(this.#fillsIn, to);
  }

  give(vacancies: readonly Vacancy[]): RetargetCommand[] {
    const commands: RetargetCommand[] = [];
    for (const { index, partition, from } of vacancies) {
      const { primary, target, version } = partition;
      if (learnersOf(this.#clusterMap, partition).length > 0) continue; // one fill at a time
      const to = this.#successor(partition, from);
      if (to === NO_MEMBER) continue;
      if (!partition.isr.includes(to)) {
        if ((this.#fillsOut.get(primary) ?? 0) >= FILLS_OUT_MAX || (this.#fillsIn.get(to) ?? 0) >= FILLS_IN_MAX)
          continue;
        this.#begin(primary, to);
      }
      // The one that comes is last: it is primary only once the others are not.
      const next = [...target.filter((slot) => slot !== from.slot), to];
      commands.push({ kind: 'retarget', partition: index, version, target: next });
    }
    return commands;
  }

  /**
   * H6, in this order: it has the cluster's store (S27), it has the partition already, its zone is no other's, its set is there
   * already, it has fewest places.
   */
  #successor(partition: MapPartition, from: MapMember): number {
    const { target } = partition;
    const rest = target.filter((slot) => slot !== from.slot);
    const key = `${nameOf(target)} ${from.slot}`;
    const known = this.#successors.get(key);
    if (known !== undefined) return known;
    const zones = new Set(rest.map((slot) => memberIn(this.#clusterMap, slot)?.zone ?? ''));
    const holders = electorateOf(partition);
    const rank = ({ slot, zone }: MapMember): readonly number[] => [
      slot === from.drainTo ? 0 : 1,
      this.#withoutStore.includes(slot) ? 1 : 0,
      holders.includes(slot) ? 0 : 1,
      zone !== '' && zones.has(zone) ? 1 : 0,
      this.#sets.has(nameOf([...rest, slot])) ? 0 : 1,
      this.#places.get(slot) ?? 0,
      slot,
    ];
    const [best] = this.#candidates
      .filter(({ slot }) => !target.includes(slot))
      .map((member) => ({ slot: member.slot, rank: rank(member) }))
      .sort((one, other) => compareRanks(one.rank, other.rank));
    if (best === undefined) return NO_MEMBER;
    this.#successors.set(key, best.slot);
    this.#sets.add(nameOf([...rest, best.slot]));
    for (const { target: same } of this.#clusterMap.partitions) {
      if (nameOf(same) === nameOf(target)) add(this.#places, best.slot);
    }
    return best.slot;
  }
}

function nameOf(target: readonly number[]): string {
  return [...target].sort((one, other) => one - other).join();
}

function add(counts: Map<number, number>, slot: number): void {
  counts.set(slot, (counts.get(slot) ?? 0) + 1);
}
