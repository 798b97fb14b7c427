/**
 * Checks the stored copy that the commander chose to load against what the members recorded at their last shutdown
 * (S32, S33). A load must not skip newer writes in a rescue file, which a node writes when it cannot reach its store at
 * shutdown. A load is reported as complete only if that can be proven.
 */
import { compareRevisions, type Revision } from '../base/revision.ts';
import type { MapMember, MapPartition, NodeId } from './cluster-map.ts';
import { dataMembers } from './electorate.ts';
import { type LoadQuestion, type Obstacle, REPORTS_MS, type Reached } from './load-choice.ts';
import type { Load, StoredPartition } from './map-store.ts';

/** The end of a replica's log when its node stopped. */
export interface LogEnd extends Revision {
  readonly firstEpoch: number;
  /** The position of the last write that may have been acknowledged. */
  readonly lastChange: number;
}

/** What a member recorded about a partition during earlier graceful shutdowns. */
export interface StopReport {
  readonly partition: number;
  /**
   * The end of the log that the member's previous incarnation held. Null if it had no replica or did not shut down
   * gracefully.
   */
  readonly held: LogEnd | null;
  /**
   * The newest state in the member's rescue files, which hold writes that could not be stored at shutdown. Null if
   * there is none.
   */
  readonly rescued: LogEnd | null;
  /** Why the member cannot load `rescued`. Null if it can, or if it does not know yet. */
  readonly problem: string | null;
}

/** One member's shutdown reports, by partition. */
export type StopReports = ReadonlyMap<number, StopReport>;

/**
 * Returns `load`, marked as complete if no acknowledged write is missing from it, or the reason to postpone it.
 * @param stops the current reports, by slot
 * @param earlier the last report of each node, even if it has expired or the node has stopped
 */
export function checkLoad(
  load: Load,
  question: LoadQuestion,
  stops: ReadonlyMap<number, StopReports>,
  earlier: ReadonlyMap<NodeId, StopReports>,
): Load | Obstacle {
  const { clusterMap, partition, reports, waitedMs } = question;
  const entry = clusterMap.partitions[partition] as MapPartition;
  const stored = clusterMap.store?.partitions[partition] as StoredPartition;
  const acceptsLoss = stored.askedAt === entry.epoch && stored.acceptsLoss;
  const members = dataMembers(clusterMap).filter(({ health }) => health === 'up');
  const silent = members.find(({ slot }) => !stops.has(slot));
  if (silent !== undefined && waitedMs < REPORTS_MS)
    return { why: `waiting for ${silent.address} to report its rescue files`, needsOperator: false };

  const reportOf = ({ slot }: Pick<MapMember, 'slot'>): StopReport | undefined => stops.get(slot)?.get(partition);
  const { mark = null, isDamaged = false, isAdopted = false } = reports.get(load.slot) ?? {};
  const isFromRescue = Boolean(reportOf(load)?.rescued);
  const lacks = (end: LogEnd | null | undefined): boolean => Boolean(end && !contains(mark, end, isFromRescue));
  const newer = acceptsLoss ? undefined : members.find((member) => lacks(reportOf(member)?.rescued));
  const problemOf = (member: MapMember): string | null =>
    reportOf(member)?.problem ??
    (reports.get(member.slot)?.isDamaged ? 'the stored copy that the file is based on is damaged' : null);
  if (newer !== undefined) return rescueBlocker(newer, problemOf(newer));
  const absent = dataMembers(clusterMap).find(({ id }) => lacks(earlier.get(id)?.get(partition)?.rescued));
  if (absent !== undefined && !acceptsLoss) return rescueBlocker(absent, 'it has stopped or is unreachable');
  if (load.source === null || isDamaged) return load;

  // The last up-to-date replica held every committed entry, so its record is an upper bound on the acknowledged writes.
  const keeper = members.find(({ address }) => entry.lost?.keepers.includes(address));
  const held = keeper && reportOf(keeper)?.held;
  if (held?.firstEpoch === entry.firstEpoch && !lacks(held))
    return { ...load, source: { ...load.source, missing: 0, isComplete: true } };
  const isSynced = clusterMap.store?.mode === 'through' && !acceptsLoss && !isAdopted && load.source.missing === 0;
  return isSynced ? { ...load, source: { ...load.source, isComplete: true } } : load;
}

/**
 * Returns true if the stored state at checkpoint `mark` contains every write up to `end`. An older checkpoint qualifies
 * if no key changed after it. That test compares log positions, so it is not valid for a rescued state from an earlier
 * epoch, whose last entries may have been overwritten.
 */
function contains(mark: Reached | null, end: LogEnd, isFromRescue: boolean): boolean {
  if (mark === null) return false;
  if (compareRevisions(mark, end) >= 0) return true;
  return mark.epoch >= (isFromRescue ? end.epoch : end.firstEpoch) && mark.position >= end.lastChange;
}

function rescueBlocker({ address }: MapMember, problem: string | null): Obstacle {
  const override = 'keyval cluster load --accept-loss loads the partition without these writes';
  if (problem === null) {
    const why = `waiting for ${address} to read its store and its rescue file, which has newer writes; ${override}`;
    return { why, needsOperator: false };
  }
  const fix = 'start a node that has a usable rescue file, or restart this one with an intact copy of the file';
  return {
    why: `${address} saved newer writes in a rescue file, but ${problem}; ${fix}; ${override}`,
    needsOperator: true,
  };
}
