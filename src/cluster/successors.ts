/** Picks the members that take over the replicas that healing.ts reassigns, within the limits on copies (H4, H6). */
import { compareRanks } from '../base/arrays.ts';
import type { Capacity, MemoryTracker } from './capacity.ts';
import { type ClusterMap, type MapMember, type MapPartition, NO_MEMBER, scaledLimit } from './cluster-map.ts';
import type { RetargetCommand } from './commands.ts';
import { setKeyOf, type Target } from './copysets.ts';
import {
  dataMembers,
  electorateOf,
  isFlapping,
  isUpDataMember,
  learnersOf,
  memberIn,
  severityOf,
} from './electorate.ts';
import { isSteady, regularsOf, standInsOf } from './stand-ins.ts';
import { addsSecondZone } from './zones.ts';

/**
 * The maximum number of concurrent partition copies that a member sends (`COPIES_OUT_MAX`) and receives
 * (`COPIES_IN_MAX`).
 */
const COPIES_OUT_MAX = 2;
const COPIES_IN_MAX = 4;
/** Multiplies both limits for partitions that reject writes, because even an empty copy takes several round trips. */
const BELOW_MIN_COPIES_FACTOR = 4;

export interface Vacancy {
  /**
   * Why the replica is reassigned. With `stand-in`, the member retains its assignment. With `stuck`, the member has no
   * memory for the replica.
   */
  readonly kind: 'absent' | 'removed' | 'hung-disk' | 'stand-in' | 'stuck';
  readonly index: number;
  readonly partition: MapPartition;
  /** The member whose replica is being reassigned. */
  readonly from: MapMember;
  /** The number of live replicas that hold all committed entries. */
  readonly alive: number;
  readonly isBelowMin: boolean;
}

export class Assignment {
  readonly #clusterMap: ClusterMap;
  readonly #capacity: Capacity;
  readonly #candidates: readonly MapMember[];
  /** The slots of the candidates that are flapping. */
  readonly #flapping: readonly number[];
  /** The slots of the candidates that a rebalance may give replicas to (H35). */
  readonly #steady: readonly number[];
  readonly #withoutStore: readonly number[];
  /** The number of replicas assigned to each member, by slot. */
  readonly #replicaCounts = new Map<number, number>();
  readonly #copiesOut = new Map<number, number>();
  readonly #copiesIn = new Map<number, number>();
  /** The number of partitions of each distinct set of members that host partitions together. */
  readonly #sets = new Map<string, number>();
  /**
   * The successor chosen for each combination of member set and departing member. All partitions of a set get the same
   * successor while it has the memory, so that the set does not split (H24). Any choice is valid until a copy starts.
   */
  readonly #successors = new Map<string, { readonly slot: number; readonly started: number }>();
  /** The number of copies that `give` has started. */
  #started = 0;

  constructor(clusterMap: ClusterMap, unixMs: number, withoutStore: readonly number[], tracker: MemoryTracker) {
    this.#clusterMap = clusterMap;
    this.#capacity = tracker.capacity(clusterMap);
    this.#withoutStore = withoutStore;
    const isCandidate = ({ slot, drainTo }: MapMember): boolean => isUpDataMember(clusterMap, slot) && drainTo === null;
    this.#candidates = dataMembers(clusterMap).filter(isCandidate);
    this.#flapping = this.#candidates.filter((member) => isFlapping(member, unixMs)).map(({ slot }) => slot);
    this.#steady = this.#candidates.filter((member) => isSteady(member, unixMs)).map(({ slot }) => slot);
    for (const partition of clusterMap.partitions) {
      const { target, primary } = partition;
      add(this.#sets, setKeyOf(target));
      for (const slot of target) add(this.#replicaCounts, slot);
      for (const slot of learnersOf(clusterMap, partition)) {
        add(this.#copiesIn, slot);
        // A member that rejects its copies must not hold back those to other members.
        if (!tracker.stuck.includes(slot)) add(this.#copiesOut, primary);
      }
    }
  }

  /**
   * Returns the commands that fill the vacancies, and the vacancies of absent or removed members for which no
   * member has the memory. With `isForced`, it fills those too.
   */
  give(vacancies: readonly Vacancy[], isForced = false): { commands: RetargetCommand[]; withoutMemory: Vacancy[] } {
    const commands: RetargetCommand[] = [];
    const withoutMemory: Vacancy[] = [];
    for (const vacancy of vacancies) {
      const { kind, index, partition } = vacancy;
      if (kind !== 'stuck' && learnersOf(this.#clusterMap, partition).length > 0) continue;
      const to = this.#successor(vacancy);
      if (to === NO_MEMBER) continue;
      if ((kind === 'absent' || kind === 'removed') && !isForced && !this.#capacity.fits(partition, to)) {
        // A partition whose stand-ins make up for the absent members can wait for memory.
        const up = partition.target.filter((slot) => isUpDataMember(this.#clusterMap, slot));
        if (kind === 'removed' || up.length < this.#clusterMap.settings.replicas) withoutMemory.push(vacancy);
      } else if (this.#startCopy(vacancy, to)) {
        const target = targetWith(this.#clusterMap, vacancy, to);
        commands.push({ kind: 'retarget', partition: index, version: partition.version, target });
      }
    }
    return { commands, withoutMemory };
  }

  /** Counts the copy of a partition to a member, and returns true, unless it must wait for other copies (H4). */
  #startCopy({ kind, partition, isBelowMin }: Vacancy, to: number): boolean {
    const limit = (copies: number): number =>
      scaledLimit(this.#clusterMap, copies) * (isBelowMin ? BELOW_MIN_COPIES_FACTOR : 1);
    const isBusy =
      (this.#copiesOut.get(partition.primary) ?? 0) >= limit(COPIES_OUT_MAX) ||
      (this.#copiesIn.get(to) ?? 0) >= limit(COPIES_IN_MAX);
    if (!partition.isr.includes(to)) {
      if (isBusy && kind !== 'hung-disk' && kind !== 'stuck') return false;
      add(this.#copiesOut, partition.primary);
      add(this.#copiesIn, to);
    }
    this.#started += 1;
    this.#capacity.take(partition, to);
    return true;
  }

  /**
   * Returns the slot of the best member to take over the replica, or NO_MEMBER if there is none (H6). In order of
   * priority, it prefers the successor that the operator named, a member with the cluster's store (S27), one that adds
   * a second zone, one that is neither flapping nor set aside, one with the memory, one that already holds the
   * partition, one in a different zone, one that completes an existing member set, and the one with the fewest replicas.
   */
  #successor({ kind, partition, from, isBelowMin }: Vacancy): number {
    const clusterMap = this.#clusterMap;
    const { target, isr } = partition;
    const standIns = kind === 'stand-in' || kind === 'stuck' ? [] : standInsOf(clusterMap, partition);
    const rest = target.filter((slot) => slot !== from.slot && !standIns.includes(slot));
    const holders = electorateOf(partition);
    // A move that is withdrawn leaves its replica where it is, however full that member is.
    const fits = (slot: number): boolean =>
      (kind === 'stuck' && isr.includes(slot)) || this.#capacity.fits(partition, slot);
    const key = [setKeyOf(target), setKeyOf(holders), standIns, from.slot, kind].join(' ');
    const known = this.#successors.get(key);
    if (known?.started === this.#started || (known && known.slot !== NO_MEMBER && fits(known.slot))) return known.slot;
    const zones = new Set(rest.map((slot) => memberIn(clusterMap, slot)?.zone ?? ''));
    const addsZone = (slot: number): boolean => addsSecondZone(clusterMap, rest, slot);
    const isAcceptable = (slot: number): boolean => {
      if (kind === 'stuck' ? !fits(slot) : kind === 'absent' && standIns.includes(slot) && !fits(slot)) return false;
      // An operator waits for a removal, which copies each replica only once.
      if (kind === 'removed' && this.#steady.includes(slot)) return true;
      // A flapping member is better than rejecting writes, or than having them on one node or in one zone (H3).
      return !this.#flapping.includes(slot) || isBelowMin || addsZone(slot) || holders.includes(slot);
    };
    const rank = ({ slot, zone }: MapMember): readonly number[] => [
      slot === from.drainTo && fits(slot) ? 0 : 1,
      this.#withoutStore.includes(slot) ? 1 : 0,
      addsZone(slot) && fits(slot) ? 0 : 1,
      this.#flapping.includes(slot) ? 1 : 0,
      severityOf(clusterMap, slot),
      fits(slot) ? 0 : 1,
      holders.includes(slot) ? 0 : 1,
      fits(slot) ? 0 : -this.#capacity.freeBytes(slot),
      zone !== '' && zones.has(zone) ? 1 : 0,
      this.#sets.has(setKeyOf([...(kind === 'stand-in' ? target : rest), slot])) ? 0 : 1,
      this.#replicaCounts.get(slot) ?? 0,
      slot,
    ];
    const [best] = this.#candidates
      .filter(({ slot }) => (!target.includes(slot) || standIns.includes(slot)) && isAcceptable(slot))
      .map((member) => ({ slot: member.slot, rank: rank(member) }))
      .sort((one, other) => compareRanks(one.rank, other.rank));
    this.#successors.set(key, { slot: best?.slot ?? NO_MEMBER, started: this.#started });
    if (best === undefined) return NO_MEMBER;
    if (known === undefined) add(this.#replicaCounts, best.slot, this.#sets.get(setKeyOf(target)));
    add(this.#sets, setKeyOf([...(kind === 'stand-in' ? target : rest), best.slot]), 0);
    return best.slot;
  }
}

/** Returns the partition's target after `to` has filled the vacancy. A new member is the least preferred primary. */
function targetWith(clusterMap: ClusterMap, { kind, partition, from }: Vacancy, to: number): Target {
  const regulars = regularsOf(clusterMap, partition);
  const isOther = (slot: number): boolean => slot !== from.slot && slot !== to;
  if (kind === 'stand-in') return [...partition.target, to];
  const standIns = standInsOf(clusterMap, partition).filter(isOther);
  if (!regulars.includes(from.slot)) return [...regulars, ...standIns, to];
  // A primary whose replica was to move away stays the primary.
  const others = regulars.filter(isOther);
  return to === partition.primary && kind === 'stuck' ? [to, ...others, ...standIns] : [...others, to, ...standIns];
}

function add<Key>(counts: Map<Key, number>, key: Key, count = 1): void {
  counts.set(key, (counts.get(key) ?? 0) + count);
}
