/**
 * Makes the placement converge (H35). The commander regularly compares the assignments with a balanced placement, so
 * the result depends neither on the events that led to them nor on which commander saw those events.
 *
 * There are two ways to rebalance. Regrouping (group-placement.ts) retains few copysets, but may move replicas among
 * all members. Single moves (imbalance.ts) copy the least, and respect each member's free memory.
 */
import type { Capacity, MemoryTracker } from './capacity.ts';
import type { ClusterMap, MapMember } from './cluster-map.ts';
import type { Command, PlaceCommand } from './commands.ts';
import { setKeyOf, type Target } from './copysets.ts';
import { dataMembers } from './electorate.ts';
import type { Observation } from './failure-detector.ts';
import { choosePrimaries } from './group-placement.ts';
import { type Imbalance, imbalanceOf, isAtRest, moveReplicas, regularTargets } from './imbalance.ts';
import { balancedTargets, isAssignable, isCopying, ReplicaChanges, retargetsOf } from './placing.ts';
import { isRemoving } from './removals.ts';
import { isSteady, regularsOf, standInsOf } from './stand-ins.ts';
import { zonesIn } from './zones.ts';

type Changes = PlaceCommand['targets'];

/** How long the replicas must be unchanged before a rebalance, so that the members' reports reflect them. */
const QUIET_MS = 3000;
/** The interval at which the placement is examined again for free memory. It grows while nothing changes. */
const RECHECK_MS = { min: 500, max: 10_000 } as const;

/** Why the placement is not balanced although nothing moves. */
export interface Obstacle extends Imbalance {
  /** With `members`, the members in `slots` are down or unreliable. With `memory`, they have none to spare. */
  readonly reason: 'members' | 'memory';
  readonly slots: readonly number[];
}

export class Rebalancing {
  /** The result of the latest comparison, or null if it found a balanced placement or something to move. */
  obstacle: Obstacle | null = null;
  readonly #changes = new ReplicaChanges();
  /** The result of `basisOf` while no placement was pending, or null if this commander has not seen that. */
  #basis: string | null = null;
  #clusterMap: ClusterMap | null = null;
  #placement: PlaceCommand[] = [];
  #checkedMembers: ClusterMap['members'] = [];
  #checkAtMs = 0;
  #balanced: ClusterMap | null = null;

  commands(clusterMap: ClusterMap, observation: Observation, tracker: MemoryTracker): Command[] {
    const since = clusterMap.unplacedSince;
    const quietMs = this.#changes.quietMs(clusterMap, observation.nowMs);
    if (clusterMap !== this.#clusterMap) {
      this.#clusterMap = clusterMap;
      if (since === 0) this.#basis = basisOf(clusterMap);
      // The reducer also requests a placement when a member returns, which the comparison below covers.
      const isNeeded = since !== 0 && this.#basis !== basisOf(clusterMap);
      const targets = isNeeded ? placeAll(clusterMap, observation, tracker.capacity(clusterMap)) : [];
      this.#placement = since === 0 ? [] : [{ kind: 'place', since, targets }];
    }
    if (since === 0) return this.#compare(clusterMap, observation, tracker, quietMs);
    this.obstacle = null;
    return this.#placement;
  }

  /** Compares the assignments with a balanced placement if that is due, and returns the moves towards one. */
  #compare(clusterMap: ClusterMap, observation: Observation, tracker: MemoryTracker, quietMs: number): Command[] {
    const { nowMs } = observation;
    const isAnyFull = observation.memory?.some((member) => member?.freeBytes === 0) === true;
    if (clusterMap === this.#balanced && !isAnyFull) return [];
    if (quietMs === 0) this.#checkAtMs = Math.min(this.#checkAtMs, nowMs + RECHECK_MS.min);
    if (nowMs < this.#checkAtMs && clusterMap.members === this.#checkedMembers) return [];
    this.#checkAtMs = nowMs + Math.min(RECHECK_MS.max, Math.max(RECHECK_MS.min, quietMs / 4));
    this.#checkedMembers = clusterMap.members;
    this.obstacle = null;
    if (isRemoving(clusterMap)) return [];
    if (lacksAssignments(clusterMap)) return retargetsOf(balancedTargets(clusterMap, observation.withoutStore ?? []));
    if (quietMs < QUIET_MS || isCopying(clusterMap, tracker.stuck)) return [];
    const imbalance = imbalanceOf(clusterMap);
    if (imbalance === null) {
      this.#balanced = clusterMap;
      if (!isAnyFull) return [];
      // With few partitions, the one replica more that a balanced placement tolerates can fill a member.
      const moved = moveReplicas(clusterMap, receiversOf(clusterMap, observation), tracker.capacity(clusterMap));
      return retargetsOf(changesTo(clusterMap, moved));
    }
    const changes = rebalance(clusterMap, imbalance, observation, tracker);
    if (changes.length === 0) this.obstacle = obstacleOf(clusterMap, imbalance, observation);
    return retargetsOf(changes);
  }
}

/** Returns a text that changes whenever an operator or a joining node gives the placement different inputs. */
function basisOf(clusterMap: ClusterMap): string {
  const { replicas, primaries } = clusterMap.settings;
  const members = dataMembers(clusterMap).map(({ id, zone, drainTo }) => [id, zone, drainTo]);
  return JSON.stringify([replicas, primaries, members]);
}

/** Returns true if a partition is assigned to fewer members than it could be. */
function lacksAssignments(clusterMap: ClusterMap): boolean {
  const { members, partitions, settings } = clusterMap;
  const short = partitions.filter(({ target }) => target.length < settings.replicas);
  if (short.length === 0) return false;
  const assignable = members.filter((member) => member?.role === 'data' && isAssignable(clusterMap, member)).length;
  return short.some(({ target }) => target.length < assignable);
}

/** Returns the members that a rebalance may give replicas to. */
function receiversOf(
  clusterMap: ClusterMap,
  { unixMs, withoutStore = [] }: Pick<Observation, 'unixMs' | 'withoutStore'>,
): MapMember[] {
  return dataMembers(clusterMap).filter((member) => isSteady(member, unixMs) && !withoutStore.includes(member.slot));
}

/** Returns a new placement, including its primaries, after a change of the members or the settings (H23). */
function placeAll(clusterMap: ClusterMap, observation: Observation, capacity: Capacity): Changes {
  const regrouped = balancedTargets(clusterMap, observation.withoutStore ?? []);
  const isOptional =
    !isRemoving(clusterMap) &&
    !lacksAssignments(clusterMap) &&
    clusterMap.partitions.every((partition) => isAtRest(clusterMap, partition));
  if (!isOptional || capacity.fitsAll(regrouped)) return regrouped;
  const moved = moveReplicas(clusterMap, receiversOf(clusterMap, observation), capacity);
  return changesTo(clusterMap, choosePrimaries(clusterMap, moved, regularTargets(clusterMap)));
}

function rebalance(
  clusterMap: ClusterMap,
  { missingZones, under, over }: Imbalance,
  observation: Observation,
  tracker: MemoryTracker,
): Changes {
  const members = dataMembers(clusterMap);
  const receivers = receiversOf(clusterMap, observation);
  const capacity = tracker.capacity(clusterMap);
  // The others share the replicas of an absent member unevenly. That matters only if one of them runs out of memory.
  const isDue =
    missingZones > 0 ||
    receivers.some(({ slot }) => under.includes(slot)) ||
    over.some((slot) => capacity.isShort(slot));
  if (!isDue) return [];
  const current = regularTargets(clusterMap);
  let targets = moveReplicas(clusterMap, receivers, tracker.capacity(clusterMap));
  const isHealthy =
    unhealthyOf(clusterMap, observation).length === 0 &&
    clusterMap.partitions.every((partition) => isAtRest(clusterMap, partition));
  const isGood = imbalanceOf(clusterMap, targets) === null && new Set(targets.map(setKeyOf)).size <= members.length;
  if (!isGood && isHealthy) {
    const changes = balancedTargets(clusterMap, []);
    const regrouped = [...current];
    for (const { partition, target } of changes) regrouped[partition] = target;
    if (capacity.fitsAll(changes) && imbalanceOf(clusterMap, regrouped) === null) targets = regrouped;
  }
  // A member that starts again without replicas gets primaries too, like a new one.
  const assigned = new Set(current.flat());
  if (isHealthy && targets.some((target) => target.some((slot) => !assigned.has(slot))))
    return changesTo(clusterMap, choosePrimaries(clusterMap, targets, current));
  return changesTo(
    clusterMap,
    targets.map((target, id) => inOrderOf(current[id] as Target, target)),
  );
}

function obstacleOf(clusterMap: ClusterMap, imbalance: Imbalance, observation: Observation): Obstacle {
  const slots = unhealthyOf(clusterMap, observation);
  if (slots.length > 0) return { ...imbalance, reason: 'members', slots };
  const { under } = imbalance;
  return { ...imbalance, reason: 'memory', slots: under.length > 0 ? under : membersOfMissingZones(clusterMap) };
}

/** Returns the slots of the members that are set aside, or that a rebalance may not give replicas to. */
function unhealthyOf(clusterMap: ClusterMap, observation: Observation): number[] {
  const healthy = receiversOf(clusterMap, observation).filter(({ aside }) => aside === undefined);
  return dataMembers(clusterMap).flatMap((member) => (healthy.includes(member) ? [] : [member.slot]));
}

/** Returns the slots of the members that could give a partition a further zone. */
function membersOfMissingZones(clusterMap: ClusterMap): number[] {
  const crowded = regularTargets(clusterMap).filter((target) => zonesIn(clusterMap, target) < target.length);
  const addsZone = (slot: number): boolean =>
    crowded.some((target) => zonesIn(clusterMap, [...target, slot]) > zonesIn(clusterMap, target));
  return dataMembers(clusterMap).flatMap(({ slot }) => (addsZone(slot) ? [slot] : []));
}

/** Returns `target` with the members that remain in their previous order, which retains an operator's primary. */
function inOrderOf(previous: Target, target: Target): Target {
  return [...previous.filter((slot) => target.includes(slot)), ...target.filter((slot) => !previous.includes(slot))];
}

function changesTo(clusterMap: ClusterMap, targets: readonly Target[]): Changes {
  return clusterMap.partitions.flatMap((entry, partition) => {
    const regulars = targets[partition] as Target;
    if (regulars.join() === regularsOf(clusterMap, entry).join()) return [];
    return [{ partition, version: entry.version, target: [...regulars, ...standInsOf(clusterMap, entry)] }];
  });
}
