/**
 * The commander's policy for loading a partition without a primary from the durable store. It chooses the stored copy
 * to load, or explains why the load is blocked (S14 to S18).
 */

import { compareRanks, largestOf } from '../base/arrays.ts';
import { describeWrongClock } from '../base/downtime.ts';
import { origins } from '../base/origins.ts';
import { compareRevisions, type Revision } from '../base/revision.ts';
import { type AdoptionEvidence, adoptionBlocker, missingCopyText } from './adoption.ts';
import { epochAtClock } from './clock-epochs.ts';
import type { ClusterMap, MapMember, MapPartition } from './cluster-map.ts';
import { dataMembers, electorateOf, lossPolicyOf, memberOf } from './electorate.ts';
import { replaceAfterOf } from './healing.ts';
import {
  choiceText,
  type InEpoch,
  isAdopting,
  type Load,
  type Source,
  type StoredPartition,
  wasStored,
} from './map-store.ts';
import { ALL_STOPPED_MS } from './membership-changes.ts';

/** How long the commander waits for reports from members that may have a newer stored copy (S15). */
export const REPORTS_MS = 30_000;

/** A point in a partition's log, as recorded by a store checkpoint (mark) or a progress file. */
export interface Reached extends Revision {
  readonly position: number;
  readonly logMs: number;
  readonly unixMs: number;
}

/**
 * Reports that a stored copy is from the future or implausibly old according to the member's wall clock, which shows
 * `unixMs` (S18).
 */
export interface ClockDoubt {
  readonly unixMs: number;
  /** The member has read the copy, found keys with a TTL, and rejected the load. */
  readonly isBlocking: boolean;
}

/** A member's report about its stored copy of a partition. */
export interface CopyReport extends InEpoch {
  readonly writerEpoch: number;
  readonly mark: Reached | null;
  /** Set if the copy has lost its latest writes, so that `mark` may be lower than what the member stored (S34). */
  readonly isTruncated?: true;
  /** True if the copy or its database file has failed an integrity check. */
  readonly isDamaged: boolean;
  /** True if the copy was written by another cluster. */
  readonly isAdopted: boolean;
  /**
   * How far the member had applied the partition's log in memory, according to its progress file (S21). `position`
   * refers to the last change to a key.
   */
  readonly progress: Reached | null;
  readonly clockDoubt?: ClockDoubt;
}

export interface Obstacle {
  readonly why: string;
  /** True if waiting will not resolve the problem, so an operator must act. */
  readonly needsOperator: boolean;
}

export interface LoadQuestion {
  readonly clusterMap: ClusterMap;
  readonly partition: number;
  /** The members' reports about their stored copies, by slot. */
  readonly reports: ReadonlyMap<number, CopyReport>;
  /** How long the current commander has observed the partition in its current state, in milliseconds. */
  readonly waitedMs: number;
  readonly unixMs: number;
  readonly adoption: AdoptionEvidence;
  /** The highest epoch that may have been used after the state directory was saved, if it was restored (L2). */
  readonly skippedEpoch?: number;
}

interface Candidate extends CopyReport {
  readonly member: MapMember;
}

export function chooseLoad(question: LoadQuestion): Load | Obstacle {
  const { clusterMap, partition, reports, waitedMs } = question;
  const entry = clusterMap.partitions[partition] as MapPartition;
  const stored = clusterMap.store?.partitions[partition] as StoredPartition;
  const isAsked = stored.askedAt === entry.epoch;
  const acceptsLoss = isAsked && stored.acceptsLoss;
  const early = reasonToWait(question, entry, stored, isAsked);
  if (early !== null) return early;

  const candidates = dataMembers(clusterMap).flatMap((member) => {
    const report = reports.get(member.slot);
    return report === undefined || member.health !== 'up' ? [] : [{ ...report, member }];
  });
  const awaited = awaitedMembers(question, stored, acceptsLoss);
  const [best] = candidates.sort((one, other) =>
    compareRanks(rankOf(one, entry, stored), rankOf(other, entry, stored)),
  );
  if (best === undefined) {
    return {
      why: `no member can read the store yet (${choiceText(clusterMap.store)}); run keyval status for the reason`,
      needsOperator: false,
    };
  }
  if (awaited.length > 0 && waitedMs < REPORTS_MS)
    return { why: `waiting for ${namesOf(awaited)} to report stored copies`, needsOperator: false };

  const unproven = acceptsLoss ? null : adoptionObstacle(question, best, candidates, stored, isAsked);
  if (unproven !== null) return { why: unproven, needsOperator: true };
  const doubt = acceptsLoss ? null : lossRiskOf(best, candidates, awaited, stored, clusterMap);
  if (doubt !== null)
    return { why: `${doubt}${journalNote(candidates)}; ${recoveryAdvice(best, question.unixMs)}`, needsOperator: true };
  if (best.mark !== null && best.clockDoubt?.isBlocking)
    return {
      why: describeWrongClock(best.member.address, best.mark.unixMs, best.clockDoubt.unixMs),
      needsOperator: true,
    };
  // A member that has not read a copy in a shared store yet cannot know whether it is damaged.
  const isSalvaged = best.isDamaged || (acceptsLoss && clusterMap.store?.kind === 'shared');
  const storedEpochs = candidates.map(({ mark, writerEpoch }) => Math.max(writerEpoch, mark?.epoch ?? 0));
  // The cluster map and the stores may all have been restored from backups, so the wall clock also bounds the epoch
  // (L2). A load uses two epochs and serves in the second.
  const usedEpoch = Math.max(epochAtClock(clusterMap, question.unixMs) - 1, question.skippedEpoch ?? 0);
  const aboveEpoch = largestOf(storedEpochs, usedEpoch);
  return {
    partition,
    epoch: entry.epoch,
    slot: best.member.slot,
    aboveEpoch,
    source: sourceOf(best, candidates, stored, isSalvaged),
  };
}

/**
 * Returns why the partition must not be loaded yet, or null. The loss policy may require an operator, and a previous
 * replica may still be serving or may return with all the data (R9, S14).
 */
function reasonToWait(
  { clusterMap, waitedMs }: LoadQuestion,
  entry: MapPartition,
  stored: StoredPartition,
  isAsked: boolean,
): Obstacle | null {
  const policy = lossPolicyOf(clusterMap);
  if (!isAsked && (policy === 'stop' || (policy === 'empty' && !isAdopting(stored))))
    return { why: `on-loss is ${policy}; run keyval cluster load to load the partition`, needsOperator: true };
  const waitMs = entry.lost?.waitMs ?? ALL_STOPPED_MS + (isAsked ? 0 : replaceAfterOf(clusterMap));
  if (waitedMs >= waitMs) return null;
  const holders = namesOf(dataMembers(clusterMap).filter(({ slot }) => electorateOf(entry).includes(slot)));
  const unless = entry.lost === null ? `, unless ${holders} returns first` : '';
  return {
    why: `it will be loaded from the store in ${Math.ceil((waitMs - waitedMs) / 1000)} s${unless}`,
    needsOperator: false,
  };
}

/**
 * Returns the members that have not reported yet and may have a newer copy. With a shared store there are none, because
 * all members see the same copy.
 */
function awaitedMembers(
  { clusterMap, reports }: LoadQuestion,
  { durable }: StoredPartition,
  acceptsLoss: boolean,
): MapMember[] {
  if (clusterMap.store?.kind === 'shared') return [];
  return dataMembers(clusterMap).filter(({ slot, id, health }) => {
    if (health === 'up') return !reports.has(slot);
    return !acceptsLoss && (durable.length === 0 || durable.includes(id));
  });
}

/**
 * Returns the rank of a stored copy; lower is better. It prefers a copy written by this cluster, then an undamaged one,
 * the highest revision, a plausible clock, and the preferred primary.
 */
function rankOf(
  { mark, isDamaged, isAdopted, clockDoubt, member }: Candidate,
  { target }: MapPartition,
  stored: StoredPartition,
): number[] {
  const place = target.indexOf(member.slot);
  return [
    Number(mark === null),
    Number(isAdopted && hasOwnCopies(stored)),
    Number(isDamaged),
    -(mark?.epoch ?? 0),
    -(mark?.operation ?? 0),
    Number(clockDoubt !== undefined),
    place < 0 ? target.length : place,
  ];
}

/**
 * Returns true if this cluster has stored the partition itself, which makes any copies from an adopted cluster
 * obsolete.
 */
function hasOwnCopies({ durable, floor }: StoredPartition): boolean {
  return durable.length > 0 || floor.operation > 0;
}

/**
 * Returns why a store adopted from another cluster may lack the partition's latest state, and what to do. Returns null
 * if there is no sign of that (S29).
 */
function adoptionObstacle(
  { clusterMap, adoption }: LoadQuestion,
  { mark, isAdopted, isDamaged }: Candidate,
  all: readonly Candidate[],
  stored: StoredPartition,
  isAsked: boolean,
): string | null {
  if (hasOwnCopies(stored) || isDamaged) return null;
  if (mark === null) return isAdopting(stored) ? missingCopyText(clusterMap, adoption) : null;
  if (!isAdopted || clusterMap.store?.kind !== 'local') return null;
  const newer = all.find((one) => one.isTruncated || (one.isDamaged && compareRevisions(one.mark ?? mark, mark) > 0));
  if (newer === undefined) return adoptionBlocker(adoption, mark.unixMs, isAsked);
  return `the newest copy, on ${newer.member.address}, is damaged${journalNote(all)}; restore that file, or run keyval cluster load --accept-loss to load an older copy`;
}

/**
 * Returns why the best stored copy may lack writes that the cluster recorded as stored, or null if it is safe to load
 * (S14, S16, S24).
 */
function lossRiskOf(
  best: Candidate,
  all: readonly Candidate[],
  awaited: readonly MapMember[],
  stored: StoredPartition,
  clusterMap: ClusterMap,
): string | null {
  const { mark } = best;
  const { floor, durable } = stored;
  if (mark === null ? all.some(({ isDamaged }) => isDamaged) : best.isDamaged) return 'every copy is damaged';
  if (mark === null && wasStored(stored)) return 'the partition was stored, but no member has a copy';
  if (mark === null) return awaited.length > 0 ? `${namesOf(awaited)} may have a copy` : null;
  if (best.isAdopted) return hasOwnCopies(stored) ? 'the best copy was written by another cluster' : null;
  if (compareRevisions(mark, floor) < 0)
    return hasOwnCopies(stored)
      ? 'the best copy is older than what the cluster has stored'
      : 'the best copy is from before the cluster last ran without this store, or restarted the partition empty';
  const confirming = all.filter(
    ({ member, mark: own, isTruncated }) =>
      durable.includes(member.id) && !isTruncated && own !== null && compareRevisions(mark, own) >= 0,
  );
  const vouches = ({ mark: own }: Candidate): boolean => compareRevisions(own as Reached, floor) >= 0;
  if (durable.length === 0 || confirming.some(vouches)) return null;
  // In `behind` mode, the floor can come from a member outside the durable set, while the set's own stores are failing.
  const intact = confirming.filter(({ isDamaged, isAdopted }) => !isDamaged && !isAdopted);
  if (clusterMap.store?.mode === 'behind' && intact.length === durable.length) return null;
  const names = durable.map((id) => memberOf(clusterMap, id)?.address ?? 'a removed node');
  return `none of the members that stored every write (${names.join(', ')}) is available with its copy`;
}

/** Returns a remark that names the members without an intact journal, or an empty string if there are none (S34). */
function journalNote(all: readonly Candidate[]): string {
  const members = all.flatMap(({ member, isTruncated }) => (isTruncated ? [member] : []));
  return members.length === 0 ? '' : ` (the store's .journal file is missing or damaged on ${namesOf(members)})`;
}

function recoveryAdvice({ mark, member, isDamaged }: Candidate, unixMs: number): string {
  const command = 'restore the correct store, or run keyval cluster load --accept-loss to';
  if (mark === null) return `${command} start the partition empty`;
  if (isDamaged)
    return `${command} load the intact rows of the copy on ${member.address}, which may lack writes of any age`;
  const ageSeconds = Math.max(0, Math.round((unixMs - mark.unixMs) / 1000));
  return `${command} load the copy on ${member.address}, which was last written ${ageSeconds} s ago`;
}

function sourceOf(
  { mark }: Candidate,
  all: readonly Candidate[],
  { floor, forks }: StoredPartition,
  isSalvaged: boolean,
): Source | null {
  if (mark === null) return null;
  const later = all.flatMap(({ progress }) =>
    progress !== null && compareRevisions(progress, mark) >= 0 ? [progress] : [],
  );
  const [furthest = mark] = later.sort((one, other) => compareRevisions(other, one) || other.unixMs - one.unixMs);
  // Log positions restart with each load, and the loaded state has position 1.
  const isBeforeFork = forks.some(({ firstEpoch }) => mark.epoch < firstEpoch && firstEpoch <= furthest.epoch);
  const missing = Math.max(
    compareRevisions(mark, floor) < 0 && floor.operation > 0 ? 1 : 0,
    furthest.position - (isBeforeFork ? origins.logPosition + 1 : mark.position),
  );
  return {
    epoch: mark.epoch,
    operation: mark.operation,
    // Ignore the log time recorded for an earlier epoch, because that primary's clock may have been ahead of the copy's
    // (R23).
    logMs: Math.max(mark.logMs, floor.epoch < mark.epoch ? 0 : floor.logMs, furthest.logMs),
    untilUnixMs: missing > 0 || isBeforeFork ? mark.unixMs : Math.max(mark.unixMs, furthest.unixMs),
    missing,
    isSalvaged,
  };
}

function namesOf(members: readonly MapMember[]): string {
  return members.map(({ address }) => address).join(', ');
}
