/**
 * Reassigns the replicas of members that have been down for too long, that an operator is removing, or that have no
 * memory for them.
 *
 * Only the assignments (`target`) change. In-sync sets and epochs follow their own rules, so a wrong decision causes
 * unnecessary copying but no data loss (H1). The replaced replica is retained until the new one is in sync (H5). The
 * delay before a replica is reassigned depends on the situation (H2):
 *
 *     1 s                  the partition has fewer than `min` replicas in sync, and gets a stand-in (stand-ins.ts)
 *     replace-after        the normal case
 *     10 × replace-after   a zone or a third of the members failed together, which usually means a network outage
 *     no delay             an operator is removing the member, or write-through storage now depends on a hung disk
 *
 * A replica is reassigned only when copying can start, so a member that returns after a minute still has most of its
 * assignments. The partitions with the fewest live replicas go first (H4).
 */

import { Absences, type Absentee } from './absence.ts';
import { MemoryTracker } from './capacity.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import type { PlaceCommand, RetargetCommand } from './commands.ts';
import {
  dataMembers,
  electorateOf,
  hasTooFewInSync,
  isUpDataMember,
  learnersOf,
  memberIn,
  minOf,
} from './electorate.ts';
import { balancedTargets, isCopying, ROUNDING, retargetsOf, StalledCopies } from './placing.ts';
import { isRemoving } from './removals.ts';
import { dropStandIns, regularsOf, standInsOf } from './stand-ins.ts';
import { Assignment, type Vacancy } from './successors.ts';

/** The default for `replace-after`, the time that a member may be down before its replicas are reassigned. */
export const REPLACE_AFTER_MS = 60_000;
/**
 * The fraction of `replace-after` that passes before an absent member is replaced as a Raft voter, and before a cache
 * evicts keys for a stand-in.
 */
export const URGENT_FRACTION: number = 1 / 6;
/** The delay for partitions whose writes are blocked. The copy must finish before the leases of locks expire. */
const STAND_IN_MS = 1000;
/** `replace-after` is multiplied by this factor for members that failed together. */
const GROUP_FAILURE_FACTOR = 10;
const GROUP_FAILURE_WINDOW_MS = 10_000;
/** The interval at which vacancies that could not be filled are tried again while the cluster map is unchanged. */
const RETRY_MS = 1000;

export class Healing {
  readonly #absences = new Absences();
  readonly #stalledCopies = new StalledCopies();
  readonly #tracker: MemoryTracker;
  #regrouped: { readonly clusterMap: ClusterMap; readonly changes: PlaceCommand['targets'] } | null = null;
  /** The latest attempt to fill vacancies, if it has had no result. */
  #unfilled: { readonly clusterMap: ClusterMap; readonly count: number; readonly untilMs: number } | null = null;

  constructor(tracker: MemoryTracker = new MemoryTracker()) {
    this.#tracker = tracker;
  }

  commands(
    clusterMap: ClusterMap,
    nowMs: number,
    unixMs: number,
    withoutStore: readonly number[] = [],
    full: readonly number[] = [],
  ): RetargetCommand[] {
    const absentees = this.#absences.update(clusterMap, nowMs, unixMs);
    // After `replicas` was lowered, the pending placement chooses the replicas that remain.
    const drops = clusterMap.unplacedSince === 0 ? dropStandIns(clusterMap, unixMs, full) : [];
    if (drops.length > 0) return drops;
    const { stuck } = this.#tracker;
    const mayReassign = absentees.length + stuck.length > 0 || isRemoving(clusterMap);
    const vacancies = mayReassign ? vacanciesOf(clusterMap, absentees, this.#tracker) : [];
    const last = this.#unfilled;
    const isRepeated = last?.clusterMap === clusterMap && last.count === vacancies.length && nowMs < last.untilMs;
    const commands =
      vacancies.length === 0 || isRepeated ? [] : this.#fill(clusterMap, vacancies, unixMs, withoutStore);
    if (!isRepeated)
      this.#unfilled = commands.length > 0 ? null : { clusterMap, count: vacancies.length, untilMs: nowMs + RETRY_MS };
    if (commands.length > 0 || absentees.length > 0) return commands;
    const isRemovalWaiting = vacancies.some(({ kind }) => kind === 'removed');
    return this.#stalledCopies.commands(clusterMap, nowMs, withoutStore, full, isRemovalWaiting);
  }

  /**
   * Assigns the vacancies to members that have the memory. If none has, the remaining members regroup, provided that
   * the data then fits. Otherwise the vacancies are assigned anyway, and the receivers take what they can (H6).
   */
  #fill(
    clusterMap: ClusterMap,
    vacancies: readonly Vacancy[],
    unixMs: number,
    withoutStore: readonly number[],
  ): RetargetCommand[] {
    const assignment = new Assignment(clusterMap, unixMs, withoutStore, this.#tracker);
    const { commands, withoutMemory } = assignment.give(vacancies);
    if (commands.length > 0 || withoutMemory.length === 0) return commands;
    if (this.#regrouped?.clusterMap !== clusterMap) {
      const without = [...new Set(withoutMemory.map(({ from }) => from.slot))];
      this.#regrouped = {
        clusterMap,
        changes: balancedTargets(clusterMap, withoutStore, { without, tolerance: ROUNDING }),
      };
    }
    const { changes } = this.#regrouped;
    if (!this.#tracker.capacity(clusterMap).fitsAll(changes)) return assignment.give(withoutMemory, true).commands;
    return isCopying(clusterMap, this.#tracker.stuck) ? [] : retargetsOf(changes);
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
 * Returns true if the partitions that the member blocks are due for a stand-in. The time under earlier commanders
 * counts, because every pause of a remaining voter causes an election.
 */
function needsStandIn(absentee: Absentee, clusterMap: ClusterMap): boolean {
  const { member, absentMs } = absentee;
  return isAwayFor(absentee, clusterMap, URGENT_FRACTION) || absentMs - member.absentMs >= STAND_IN_MS;
}

/** Returns the replicas to reassign, at most one per partition, starting with the partitions that are most at risk. */
function vacanciesOf(clusterMap: ClusterMap, absentees: readonly Absentee[], tracker: MemoryTracker): Vacancy[] {
  const isTogether = detectGroupFailure(clusterMap, absentees);
  const slotsOf = (test: (one: Absentee) => boolean): number[] =>
    absentees.filter(test).map(({ member }) => member.slot);
  const away = slotsOf(() => true);
  const blocking = slotsOf((one) => needsStandIn(one, clusterMap));
  const overdue = slotsOf((one) => isAwayFor(one, clusterMap, isTogether(one.member.slot) ? GROUP_FAILURE_FACTOR : 1));
  const isUp = (slot: number): boolean => isUpDataMember(clusterMap, slot);
  const isRemoved = (slot: number): boolean => memberIn(clusterMap, slot)?.drainTo != null;
  const vacancyIn = (partition: MapPartition): readonly [Vacancy['kind'], number | undefined] => {
    const learners = learnersOf(clusterMap, partition);
    // A partition is copied to one new replica at a time.
    if (learners.length > 0) {
      const stuck = learners.find((slot) => tracker.stuck.includes(slot) && partition.target.includes(slot));
      return stuck === undefined ? ['removed', partition.target.find(isRemoved)] : ['stuck', stuck];
    }
    const regulars = regularsOf(clusterMap, partition);
    const absent = regulars.filter((slot) => away.includes(slot));
    if (absent.length > 0 && dependsOnHungDisk(clusterMap, partition)) return ['hung-disk', absent[0]];
    if (absent.some(isRemoved)) return ['removed', absent.find(isRemoved)];
    const blockers = hasTooFewInSync(clusterMap, partition) ? absent.filter((slot) => blocking.includes(slot)) : [];
    if (blockers.length > standInsOf(clusterMap, partition).filter(isUp).length) return ['stand-in', blockers[0]];
    // Members that are down are replaced before members that are only being removed.
    const lost = absent.find((slot) => overdue.includes(slot));
    return lost === undefined ? ['removed', regulars.find(isRemoved)] : ['absent', lost];
  };
  const vacancies: Vacancy[] = [];
  for (const [index, partition] of clusterMap.partitions.entries()) {
    const [kind, slot = NO_MEMBER] = vacancyIn(partition);
    const from = memberIn(clusterMap, slot);
    // A partition without a primary has no source to copy from, so it waits for its members or for an operator (R9).
    if (from === null || partition.lost !== null || partition.primary === NO_MEMBER) continue;
    const alive = electorateOf(partition).filter(isUp).length;
    vacancies.push({ kind, index, partition, from, alive, isBelowMin: hasTooFewInSync(clusterMap, partition) });
  }
  const rank = ({ alive, from }: Vacancy): number => alive + (away.includes(from.slot) ? 0 : NO_MEMBER);
  return vacancies.sort((one, other) => rank(one) - rank(other) || one.index - other.index);
}

/** Returns true if the partition's writes wait for a member that is set aside because it cannot store them (S12). */
function dependsOnHungDisk(clusterMap: ClusterMap, partition: MapPartition): boolean {
  if (clusterMap.store?.kind !== 'local' || clusterMap.store.mode !== 'through') return false;
  const up = partition.target.filter((slot) => isUpDataMember(clusterMap, slot));
  const working = up.filter((slot) => memberIn(clusterMap, slot)?.aside?.reason !== 'disk');
  return working.length < Math.min(up.length, minOf(clusterMap, partition));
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
