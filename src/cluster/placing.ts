/**
 * Regroups the replicas on the members that are available, and does so by itself when a copy stalls.
 *
 * The commander computes the placement, because in the reducer every improvement would need a new cluster version (H18,
 * H23). rebalancing.ts decides when it does.
 */
import { haveSameItems } from '../base/arrays.ts';
import { COPY_STALLED_MS } from './capacity.ts';
import type { ClusterMap, MapMember, MapPartition } from './cluster-map.ts';
import type { PlaceCommand, RetargetCommand } from './commands.ts';
import { dataMembers, learnersOf } from './electorate.ts';
import { placeInGroups } from './group-placement.ts';
import { isRemoving } from './removals.ts';
import { regularsOf, standInsOf } from './stand-ins.ts';

/**
 * Returns the assignment changes that spread the partitions evenly over the remaining members. A partition that has all
 * its replicas is not moved to a member in `withoutStore` (S27). Stand-ins stay while their partitions need them.
 * @param without the slots of further members that lose their assignments
 */
export function balancedTargets(
  clusterMap: ClusterMap,
  withoutStore: readonly number[],
  { tolerance, without = [] }: { readonly tolerance?: number; readonly without?: readonly number[] } = {},
): PlaceCommand['targets'] {
  const { partitions } = clusterMap;
  const members = clusterMap.members.map((member) =>
    member !== null && isAssignable(clusterMap, member) && !without.includes(member.slot) ? member : null,
  );
  const neededStandIns = (partition: MapPartition): readonly number[] => {
    const regulars = regularsOf(clusterMap, partition);
    const isNeeded = regulars.every((slot) => members[slot]) && regulars.some((slot) => !partition.isr.includes(slot));
    return isNeeded ? standInsOf(clusterMap, partition).filter((slot) => members[slot]) : [];
  };
  const standIns = partitions.map(neededStandIns);
  const wanted = placeInGroups(
    { ...clusterMap, members },
    partitions.map(({ target }, id) => target.filter((slot) => members[slot] && !standIns[id]?.includes(slot))),
    tolerance,
  );
  return partitions.flatMap(({ version, target: present }, partition) => {
    const target = [...new Set([...(wanted[partition] ?? []), ...(standIns[partition] ?? [])])];
    const addsStoreless = target.some((slot) => withoutStore.includes(slot) && !present.includes(slot));
    if (addsStoreless && present.length === target.length) return [];
    return target.join() === present.join() ? [] : [{ partition, version, target }];
  });
}

export function retargetsOf(changes: PlaceCommand['targets']): RetargetCommand[] {
  return changes.map((change) => ({ kind: 'retarget', ...change }));
}

/**
 * Returns true if the member should be assigned replicas. This excludes members that are being removed, and members
 * that are down and have already been replaced (healing.ts).
 */
export function isAssignable({ partitions }: ClusterMap, member: MapMember): boolean {
  if (member.drainTo !== null) return false;
  return member.health !== 'down' || partitions.some(({ target }) => target.includes(member.slot));
}

/** Returns true if a replica is catching up on a member other than those in `stuck`. */
export function isCopying(clusterMap: ClusterMap, stuck: readonly number[]): boolean {
  return clusterMap.partitions.some(
    (partition) => partition.lost === null && learnersOf(clusterMap, partition).some((slot) => !stuck.includes(slot)),
  );
}

/** Measures for how long the assignments and the in-sync sets have been unchanged. */
export class ReplicaChanges {
  #partitions: ClusterMap['partitions'] = [];
  #changedAtMs = 0;

  quietMs({ partitions }: ClusterMap, nowMs: number): number {
    if (!haveSameReplicas(partitions, this.#partitions)) this.restart(nowMs);
    this.#partitions = partitions;
    return nowMs - this.#changedAtMs;
  }

  restart(nowMs: number): void {
    this.#changedAtMs = nowMs;
  }
}

/**
 * The time without progress after which a copy to a full member has stalled. It is longer than `COPY_STALLED_MS`, because a
 * rebalance undoes the operator's moves.
 */
export const FULL_STALLED_MS = 60_000;
/** The tolerance for the rebalance. Members may differ from an even share only by rounding. */
export const ROUNDING = 1;

/**
 * Rebalances the partitions if a member lacks the memory for replicas above its even share (H10). That happens to a
 * successor, which takes the partitions of the departing member in addition to its own, and within the tolerance of the
 * normal placement.
 */
export class StalledCopies {
  readonly #changes = new ReplicaChanges();
  #overloaded: { readonly clusterMap: ClusterMap; readonly slots: readonly number[] } | null = null;

  /**
   * Returns the commands that rebalance the partitions if a copy has stalled. Call it regularly while no replica can
   * be reassigned.
   * @param full the slots of the members that have reached their memory limit
   * @param hasVacancies true if further replicas wait for the running copies, which may just be slow
   */
  commands(
    clusterMap: ClusterMap,
    nowMs: number,
    withoutStore: readonly number[],
    full: readonly number[],
    hasVacancies: boolean,
  ): RetargetCommand[] {
    const hasRemoval = isRemoving(clusterMap);
    if (this.#changes.quietMs(clusterMap, nowMs) < (hasRemoval ? COPY_STALLED_MS : FULL_STALLED_MS)) return [];
    const isFinishingRemoval = hasRemoval && !hasVacancies;
    if (!isFinishingRemoval && full.length === 0) return [];
    if (this.#overloaded?.clusterMap !== clusterMap)
      this.#overloaded = { clusterMap, slots: overloadedLearners(clusterMap) };
    if (!this.#overloaded.slots.some((slot) => isFinishingRemoval || full.includes(slot))) return [];
    this.#changes.restart(nowMs);
    return retargetsOf(balancedTargets(clusterMap, withoutStore, { tolerance: ROUNDING }));
  }
}

/** Compares the assignments and in-sync sets. A cluster with a store gets a new list of partitions with every floor. */
function haveSameReplicas(one: ClusterMap['partitions'], other: ClusterMap['partitions']): boolean {
  if (one === other) return true;
  return one.every(({ target, isr }, id) => {
    const known = other[id];
    return known !== undefined && haveSameItems(target, known.target) && haveSameItems(isr, known.isr);
  });
}

/** Returns the members that are still catching up on a partition, and are assigned more than an even share. */
export function overloadedLearners(clusterMap: ClusterMap): number[] {
  const assigned = clusterMap.partitions.flatMap(({ target }) => target);
  const share = Math.ceil(assigned.length / dataMembers(clusterMap).filter(({ drainTo }) => drainTo === null).length);
  const learners = new Set(clusterMap.partitions.flatMap((partition) => learnersOf(clusterMap, partition)));
  return [...learners].filter((learner) => assigned.filter((slot) => slot === learner).length > share);
}
