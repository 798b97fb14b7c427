/**
 * Reassigns the replicas of members that have been down for too long or that an operator is removing.
 *
 * Only the assignments (`target`) change. In-sync sets and epochs follow their own rules, so a wrong decision causes
 * unnecessary copying but no data loss (H1). The replaced replica is retained until the new one is in sync (H5). The
 * delay before a replica is reassigned depends on the situation (H2):
 *
 *     replace-after / 6    the partition has fewer than `min` replicas in sync, so its writes are blocked
 *     1 s                  the same, and the member's entire zone is down
 *     replace-after        the normal case
 *     10 × replace-after   a zone or a third of the members failed together, which usually means a network outage
 *     no delay             an operator is removing the member, or write-through storage now depends on a hung disk
 *
 * A replica is reassigned only when copying can start, so a member that returns after a minute still has most of its
 * assignments. The partitions with the fewest live replicas go first (H4).
 */

import { compareRanks } from '../base/arrays.ts';
import { HEALING_VERSION } from '../base/versions.ts';
import { Absences, type Absentee } from './absence.ts';
import { type ClusterMap, type MapMember, type MapPartition, NO_MEMBER, scaledLimit } from './cluster-map.ts';
import type { RetargetCommand } from './commands.ts';
import {
  dataMembers,
  electorateOf,
  isFlapping,
  isUpDataMember,
  learnersOf,
  memberIn,
  minOf,
  severityOf,
} from './electorate.ts';
import { StalledCopies } from './placing.ts';
import { addsSecondZone } from './zones.ts';

/** The default for `replace-after`, the time that a member may be down before its replicas are reassigned. */
export const REPLACE_AFTER_MS = 60_000;
/**
 * The fraction of `replace-after` that passes before an absent member is replaced as a Raft voter, and in partitions
 * whose writes are blocked.
 */
export const URGENT_FRACTION: number = 1 / 6;
/**
 * The delay for partitions whose writes are blocked because a zone is down. A cluster with zones is meant to survive
 * that, so the copy must finish before the leases of locks expire.
 */
const ZONE_OUTAGE_MS = 1000;
/** `replace-after` is multiplied by this factor for members that failed together. */
const GROUP_FAILURE_FACTOR = 10;
const GROUP_FAILURE_WINDOW_MS = 10_000;
/**
 * The maximum number of concurrent partition copies that a member sends (`COPIES_OUT_MAX`) and receives
 * (`COPIES_IN_MAX`).
 */
const COPIES_OUT_MAX = 2;
const COPIES_IN_MAX = 4;
/** Multiplies both limits for partitions that reject writes, because even an empty copy takes several round trips. */
const BELOW_MIN_COPIES_FACTOR = 4;

interface Vacancy {
  readonly index: number;
  readonly partition: MapPartition;
  /** The member whose replica is being reassigned. */
  readonly from: MapMember;
  /** The number of live replicas that hold all committed entries. */
  readonly alive: number;
  readonly isBelowMin: boolean;
}

export class Healing {
  readonly #absences = new Absences();
  readonly #stalledCopies = new StalledCopies();

  commands(
    clusterMap: ClusterMap,
    nowMs: number,
    unixMs: number,
    withoutStore: readonly number[] = [],
    full: readonly number[] = [],
  ): RetargetCommand[] {
    if (clusterMap.settings.clusterVersion < HEALING_VERSION) return [];
    const absentees = this.#absences.update(clusterMap, nowMs, unixMs);
    const leavers = clusterMap.members.filter((member): member is MapMember => member?.drainTo != null);
    const isUrgent = (one: Absentee): boolean =>
      isAwayFor(one, clusterMap, URGENT_FRACTION) || isInZoneOutage(one, clusterMap);
    const hasHungDisk = absentees.length > 0 && clusterMap.members.some((member) => member?.aside?.reason === 'disk');
    const mayReassign = leavers.length > 0 || absentees.some(isUrgent) || hasHungDisk;
    const vacancies = mayReassign ? vacanciesOf(clusterMap, absentees) : [];
    const commands = vacancies.length > 0 ? new Assignment(clusterMap, unixMs, withoutStore).give(vacancies) : [];
    if (commands.length > 0 || absentees.length > 0) return commands;
    return this.#stalledCopies.commands(clusterMap, nowMs, withoutStore, full, vacancies.length > 0);
  }
}

export function replaceAfterOf({ settings }: Pick<ClusterMap, 'settings'>): number {
  return settings.replaceAfterMs === 0 ? REPLACE_AFTER_MS : settings.replaceAfterMs;
}

/**
 * Returns true if the member has been absent for at least `part` times `replace-after`, and the current commander has
 * observed enough of that absence itself.
 */
export function isAwayFor({ absentMs, missedMs }: Absentee, clusterMap: ClusterMap, part: number): boolean {
  const waitMs = replaceAfterOf(clusterMap) * part;
  return absentMs >= waitMs && missedMs >= Math.min(waitMs, replaceAfterOf(clusterMap) * URGENT_FRACTION);
}

/**
 * Returns true if the member has been absent for `ZONE_OUTAGE_MS`, and its zone of two or more data members is down.
 * The time under earlier commanders counts, because every pause of a remaining voter causes an election.
 */
function isInZoneOutage({ member, absentMs }: Absentee, clusterMap: ClusterMap): boolean {
  if (member.zone === '' || absentMs - member.absentMs < ZONE_OUTAGE_MS) return false;
  const zone = dataMembers(clusterMap).filter((one) => one.zone === member.zone);
  return zone.length >= 2 && zone.every(({ health }) => health === 'down');
}

/** Returns the replicas to reassign, at most one per partition, starting with the partitions that are most at risk. */
function vacanciesOf(clusterMap: ClusterMap, absentees: readonly Absentee[]): Vacancy[] {
  const isTogether = detectGroupFailure(clusterMap, absentees);
  const away = new Map(absentees.map((one) => [one.member.slot, one]));
  const withZone = absentees.filter((one) => isInZoneOutage(one, clusterMap)).map(({ member }) => member.slot);
  const vacancies: Vacancy[] = [];
  for (const [index, partition] of clusterMap.partitions.entries()) {
    const isBelowMin = hasTooFewInSync(clusterMap, partition);
    const isFree = (slot: number): boolean => {
      const absentee = away.get(slot);
      if (absentee === undefined) return memberIn(clusterMap, slot)?.drainTo != null;
      if (absentee.member.drainTo !== null || dependsOnHungDisk(clusterMap, partition)) return true;
      if (isBelowMin && withZone.includes(slot)) return true;
      return isAwayFor(
        absentee,
        clusterMap,
        isBelowMin ? URGENT_FRACTION : isTogether(slot) ? GROUP_FAILURE_FACTOR : 1,
      );
    };
    // Replace members that are down before members that are only being removed.
    const free = partition.target.filter(isFree).sort((one, other) => Number(away.has(other)) - Number(away.has(one)));
    const from = memberIn(clusterMap, free[0] ?? NO_MEMBER);
    // A partition without a primary has no source to copy from, so it waits for its members or for an operator (R9).
    if (from === null || partition.lost !== null || partition.primary === NO_MEMBER) continue;
    const alive = electorateOf(partition).filter((slot) => isUpDataMember(clusterMap, slot)).length;
    vacancies.push({ index, partition, from, alive, isBelowMin });
  }
  const rank = ({ alive, from }: Vacancy): number => alive + (away.has(from.slot) ? 0 : NO_MEMBER);
  return vacancies.sort((one, other) => rank(one) - rank(other) || one.index - other.index);
}

/** Returns true if the partition's writes wait for a member that is set aside because it cannot store them (S12). */
function dependsOnHungDisk(clusterMap: ClusterMap, partition: MapPartition): boolean {
  if (clusterMap.store?.kind !== 'local' || clusterMap.store.mode !== 'through') return false;
  const up = partition.target.filter((slot) => isUpDataMember(clusterMap, slot));
  const working = up.filter((slot) => memberIn(clusterMap, slot)?.aside?.reason !== 'disk');
  return working.length < Math.min(up.length, minOf(clusterMap, partition));
}

function hasTooFewInSync(clusterMap: ClusterMap, partition: MapPartition): boolean {
  return partition.isr.length < minOf(clusterMap, partition);
}

/**
 * Returns a predicate for the members that failed within seconds of each other, either as an entire zone of at least
 * two members, or as a group of at least three that makes up a third of the data members (H2).
 */
function detectGroupFailure(clusterMap: ClusterMap, absentees: readonly Absentee[]): (slot: number) => boolean {
  const dataNodes = dataMembers(clusterMap);
  const together = new Set<number>();
  for (const { member } of absentees) {
    const near = absentees.filter(
      (one) => Math.abs(one.member.healthSinceMs - member.healthSinceMs) <= GROUP_FAILURE_WINDOW_MS,
    );
    const slots = new Set(near.map((one) => one.member.slot));
    const zone = member.zone === '' ? [] : dataNodes.filter((one) => one.zone === member.zone);
    const isZone = zone.length >= 2 && zone.every(({ slot }) => slots.has(slot));
    if (isZone || (near.length >= 3 && near.length * 3 >= dataNodes.length)) together.add(member.slot);
  }
  return (slot) => together.has(slot);
}

/** Picks new members for the replicas that need reassigning, within the limits on concurrent copies. */
class Assignment {
  readonly #clusterMap: ClusterMap;
  readonly #candidates: readonly MapMember[];
  /** The slots of the candidates that are flapping. */
  readonly #flapping: readonly number[];
  readonly #withoutStore: readonly number[];
  /** The number of replicas assigned to each member, by slot. */
  readonly #replicaCounts = new Map<number, number>();
  readonly #copiesOut = new Map<number, number>();
  readonly #copiesIn = new Map<number, number>();
  /** The distinct sets of members that host partitions together. */
  readonly #sets = new Set<string>();
  /**
   * The successor chosen for each combination of member set and departing member. All partitions of a set get the same
   * successor, so that the set does not split (H24).
   */
  readonly #successors = new Map<string, number>();

  constructor(clusterMap: ClusterMap, unixMs: number, withoutStore: readonly number[]) {
    this.#clusterMap = clusterMap;
    this.#withoutStore = withoutStore;
    const isCandidate = ({ slot, drainTo }: MapMember): boolean => isUpDataMember(clusterMap, slot) && drainTo === null;
    this.#candidates = dataMembers(clusterMap).filter(isCandidate);
    this.#flapping = this.#candidates.filter((member) => isFlapping(member, unixMs)).map(({ slot }) => slot);
    for (const partition of clusterMap.partitions) {
      this.#sets.add(setKeyOf(partition.target));
      for (const slot of partition.target) add(this.#replicaCounts, slot);
      for (const slot of learnersOf(clusterMap, partition)) this.#countCopy(partition.primary, slot);
    }
  }

  #countCopy(from: number, to: number): void {
    add(this.#copiesOut, from);
    add(this.#copiesIn, to);
  }

  give(vacancies: readonly Vacancy[]): RetargetCommand[] {
    const commands: RetargetCommand[] = [];
    const outMax = scaledLimit(this.#clusterMap, COPIES_OUT_MAX);
    const inMax = scaledLimit(this.#clusterMap, COPIES_IN_MAX);
    for (const { index, partition, from, isBelowMin } of vacancies) {
      const { primary, target, version } = partition;
      if (learnersOf(this.#clusterMap, partition).length > 0) continue; // Copy to one new replica at a time.
      const to = this.#successor(partition, from);
      if (to === NO_MEMBER) continue;
      if (!partition.isr.includes(to) && !dependsOnHungDisk(this.#clusterMap, partition)) {
        const factor = isBelowMin ? BELOW_MIN_COPIES_FACTOR : 1;
        if ((this.#copiesOut.get(primary) ?? 0) >= factor * outMax || (this.#copiesIn.get(to) ?? 0) >= factor * inMax)
          continue;
        this.#countCopy(primary, to);
      }
      // The new member goes last, which makes it the least preferred primary.
      const next = [...target.filter((slot) => slot !== from.slot), to];
      commands.push({ kind: 'retarget', partition: index, version, target: next });
    }
    return commands;
  }

  /**
   * Returns the slot of the best member to take over the replica of `from`, or NO_MEMBER if there is none (H6). In
   * order of priority, it prefers the successor that the operator named, a member with the cluster's store (S27), one
   * that adds a second zone, one that is neither flapping nor set aside, one that already holds the partition, one in a
   * different zone, one that completes an existing member set, and the one with the fewest replicas.
   */
  #successor(partition: MapPartition, from: MapMember): number {
    const { target } = partition;
    const rest = target.filter((slot) => slot !== from.slot);
    const key = `${setKeyOf(target)} ${from.slot}`;
    const known = this.#successors.get(key);
    if (known !== undefined) return known;
    const zones = new Set(rest.map((slot) => memberIn(this.#clusterMap, slot)?.zone ?? ''));
    const holders = electorateOf(partition);
    const addsZone = (slot: number): boolean => addsSecondZone(this.#clusterMap, rest, slot);
    const isBelowMin = hasTooFewInSync(this.#clusterMap, partition);
    // A flapping member is better than rejecting writes, or than having them on one node or in one zone (H3).
    const isAcceptable = (slot: number): boolean => !this.#flapping.includes(slot) || isBelowMin || addsZone(slot);
    const rank = ({ slot, zone }: MapMember): readonly number[] => [
      slot === from.drainTo ? 0 : 1,
      this.#withoutStore.includes(slot) ? 1 : 0,
      addsZone(slot) ? 0 : 1,
      this.#flapping.includes(slot) ? 1 : 0,
      severityOf(this.#clusterMap, slot),
      holders.includes(slot) ? 0 : 1,
      zone !== '' && zones.has(zone) ? 1 : 0,
      this.#sets.has(setKeyOf([...rest, slot])) ? 0 : 1,
      this.#replicaCounts.get(slot) ?? 0,
      slot,
    ];
    const [best] = this.#candidates
      .filter(({ slot }) => !target.includes(slot) && isAcceptable(slot))
      .map((member) => ({ slot: member.slot, rank: rank(member) }))
      .sort((one, other) => compareRanks(one.rank, other.rank));
    if (best === undefined) return NO_MEMBER;
    this.#successors.set(key, best.slot);
    this.#sets.add(setKeyOf([...rest, best.slot]));
    for (const { target: same } of this.#clusterMap.partitions) {
      if (setKeyOf(same) === setKeyOf(target)) add(this.#replicaCounts, best.slot);
    }
    return best.slot;
  }
}

function setKeyOf(target: readonly number[]): string {
  return [...target].sort((one, other) => one - other).join();
}

function add(counts: Map<number, number>, slot: number): void {
  counts.set(slot, (counts.get(slot) ?? 0) + 1);
}
