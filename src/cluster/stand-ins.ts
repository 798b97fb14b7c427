/**
 * A *stand-in* is a temporary replica of a partition whose writes an absent member blocks (H33). The commander appends
 * it to the partition's target, after the regular replicas. The absent member retains its assignment, so the placement
 * is the same as before once that member has returned and the stand-in is dropped.
 */
import type { ClusterMap, MapMember, MapPartition } from './cluster-map.ts';
import type { RetargetCommand } from './commands.ts';
import { isFlapping, learnersOf, memberIn, minOf, recentFailures } from './electorate.ts';

type Settings = Pick<ClusterMap, 'settings'>;

/** How long a flapping member must be up before replicas are given to it or dropped in its favor. */
export const SETTLING_MS = 60_000;
/** From this number of recent failures, a member must also be up for twice the average time between them. */
const CHRONIC_FAILURES = 6;

/** Returns the slots that are assigned to the partition, without its stand-ins. */
export function regularsOf({ settings }: Settings, { target }: MapPartition): readonly number[] {
  return target.length > settings.replicas ? target.slice(0, settings.replicas) : target;
}

export function standInsOf({ settings }: Settings, { target }: MapPartition): readonly number[] {
  return target.slice(settings.replicas);
}

export function isStandIn({ settings }: Settings, { target }: MapPartition, slot: number): boolean {
  return target.indexOf(slot) >= settings.replicas;
}

/** Returns true if the member failed many times shortly before its current outage. Older failures stay in its list. */
export function failsChronically({ failuresMs, healthSinceMs }: MapMember): boolean {
  return recentFailures(failuresMs, healthSinceMs).length >= CHRONIC_FAILURES;
}

/** Returns true if the member is up, and has been so for long enough that it is not expected to fail again soon. */
export function isSteady(member: MapMember | null, unixMs: number): boolean {
  if (member?.health !== 'up') return false;
  if (!isFlapping(member, unixMs)) return true;
  const { failuresMs, healthSinceMs } = member;
  const spanMs = Math.abs((failuresMs.at(-1) as number) - (failuresMs[0] as number));
  const intervalMs = failuresMs.length < CHRONIC_FAILURES ? 0 : spanMs / (failuresMs.length - 1);
  return Math.abs(unixMs - healthSinceMs) >= Math.max(SETTLING_MS, 2 * intervalMs);
}

/**
 * Returns the commands that drop the stand-ins that are no longer needed. One that is in sync stays until all regular
 * replicas are. An unfinished one gives way as soon as enough of them are up, because their copies compete with it.
 * Flapping members do not count until they are steady, unless the stand-in's member is in `full` and rejects writes.
 * Members that are set aside count only while they are in sync, or healing would assign the stand-in again immediately.
 */
export function dropStandIns(clusterMap: ClusterMap, unixMs: number, full: readonly number[]): RetargetCommand[] {
  const commands: RetargetCommand[] = [];
  for (const [index, partition] of clusterMap.partitions.entries()) {
    const { target, isr, version } = partition;
    if (target.length <= clusterMap.settings.replicas) continue;
    const regulars = regularsOf(clusterMap, partition);
    const steady = regulars.filter((slot) => isSteady(memberIn(clusterMap, slot), unixMs));
    const isComplete = regulars.every((slot) => isr.includes(slot));
    const learners = learnersOf(clusterMap, partition);
    const reliable = steady.filter((slot) => isr.includes(slot) || learners.includes(slot));
    const isNeeded = (slot: number): boolean =>
      memberIn(clusterMap, slot)?.drainTo === null &&
      !(isComplete && (steady.length === regulars.length || full.includes(slot))) &&
      (isr.includes(slot) || reliable.length < minOf(clusterMap, partition));
    const next = [...regulars, ...standInsOf(clusterMap, partition).filter(isNeeded)];
    if (next.length < target.length) commands.push({ kind: 'retarget', partition: index, version, target: next });
  }
  return commands;
}
