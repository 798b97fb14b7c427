/**
 * Decides whether a stored partition that another cluster wrote is known to be that cluster's latest copy
 * (`--store-adopt`, S29). The cluster map of the previous cluster is lost, so the evidence comes from the stores alone.
 *
 * A shared store holds the only copy of each partition. Each local store holds a roster, the list of members that had
 * data, and the local stores are complete once the file of every member in the newest roster is present. Files from
 * before cluster version 5 have no roster, so the times of their last checkpoints (marks) are the only evidence.
 */
import { compareRanks } from '../base/arrays.ts';
import type { ClusterMap, NodeId } from './cluster-map.ts';
import type { CopyReport } from './load-choice.ts';

/** The members that held data of a previous cluster, as a current member found them recorded in its local store. */
export interface ReportedRoster {
  /** The version of the cluster map from which the roster was taken. */
  readonly mapVersion: number;
  /** The member that wrote the roster. */
  readonly node: NodeId;
  readonly members: readonly { readonly id: NodeId; readonly address: string }[];
  /** The cluster's id without the suffix of a forced recovery, and the number of such recoveries. */
  readonly origin: string;
  readonly recoveries: number;
}

/** The state of the previous cluster, combined from the local stores of all members. */
export interface AdoptionEvidence {
  readonly hasRoster: boolean;
  /** Addresses of the previous members whose files no current member has. */
  readonly missingMembers: readonly string[];
  /** True if some partition has no copy in any file. */
  readonly lacksPartitions: boolean;
  /** The latest time at which the previous cluster is known to have stored anything, in Unix milliseconds. */
  readonly lastStoredUnixMs: number;
}

/**
 * Without a roster, a copy counts as current if it was last written at most this long before the newest copy of any
 * partition.
 */
const CURRENT_WITHIN_MS = 2000;
const START_ALL = 'start a node with --store-adopt on every SQLite file of the previous cluster';

/**
 * Combines the members' reports about their stores into the evidence on whether all of the previous cluster's data is
 * present.
 */
export function adoptionEvidence(
  { partitions, store }: ClusterMap,
  rosters: readonly ReportedRoster[],
  reports: readonly CopyReport[],
): AdoptionEvidence {
  const copies = new Set<number>();
  let lastStoredUnixMs = 0;
  for (const { partition, mark, isAdopted } of reports) {
    if (mark !== null) copies.add(partition);
    if (mark !== null && isAdopted) lastStoredUnixMs = Math.max(lastStoredUnixMs, mark.unixMs);
  }
  // Members do not report the partitions that have been loaded already.
  for (const [partition, { source }] of store?.partitions.entries() ?? []) {
    if (source === null) continue;
    copies.add(partition);
    lastStoredUnixMs = Math.max(lastStoredUnixMs, source.untilUnixMs);
  }
  return {
    hasRoster: rosters.length > 0,
    missingMembers: [...Map.groupBy(rosters, ({ origin }) => origin).values()].flatMap(missingMembersOf),
    lacksPartitions: copies.size < partitions.length,
    lastStoredUnixMs,
  };
}

/**
 * Takes the member lists (rosters) found in the files of one previous cluster, and returns the addresses of the members
 * that appear in the newest list but whose own file is missing.
 */
function missingMembersOf(rosters: readonly ReportedRoster[]): string[] {
  const rank = ({ recoveries, mapVersion }: ReportedRoster): number[] => [recoveries, mapVersion];
  const newest = rosters.reduce((one, other) => (compareRanks(rank(other), rank(one)) > 0 ? other : one));
  return newest.members.filter(({ id }) => !rosters.some(({ node }) => node === id)).map(({ address }) => address);
}

/**
 * Returns why a partition must not be loaded from the previous cluster's best local copy yet, and what the operator
 * should do. Returns null if the partition can be loaded.
 *
 * @param markUnixMs the time of that copy's last checkpoint
 * @param isConfirmed true if an operator has run `keyval cluster load`, which confirms that all files are present
 */
export function adoptionBlocker(evidence: AdoptionEvidence, markUnixMs: number, isConfirmed: boolean): string | null {
  const { hasRoster, missingMembers, lacksPartitions, lastStoredUnixMs } = evidence;
  if (missingMembers.length > 0) {
    const problem = `the previous cluster also stored keys on ${missingMembers.join(', ')}, so a newer copy may exist`;
    return `${problem}; ${START_ALL}, or run keyval cluster load --accept-loss to load the copies that are present`;
  }
  if (hasRoster || isConfirmed) return null;
  const behindMs = lastStoredUnixMs - markUnixMs;
  if (!lacksPartitions && behindMs <= CURRENT_WITHIN_MS) return null;
  const sign = lacksPartitions
    ? 'some partitions have no copy in these files'
    : `this copy was last written ${Math.round(behindMs / 1000)} s before the newest copy`;
  return `the adopted files do not list the previous cluster's members and ${sign}, so a newer copy may exist; ${START_ALL}, then run keyval cluster load`;
}

/**
 * Returns the message for a partition that is unavailable because the adopted store has no copy of it, including the
 * fix.
 */
export function missingCopyText({ store }: ClusterMap, { missingMembers }: AdoptionEvidence): string {
  const others = missingMembers.length > 0 ? ` (missing: ${missingMembers.join(', ')})` : '';
  const fix =
    store?.kind === 'local' ? `${START_ALL}${others}` : "check that --store names the previous cluster's database";
  const retry = 'if keyval restore --store was interrupted, repeat it with a new store and new state directories';
  return `the adopted store has no copy of it; ${others === '' ? `${retry}; otherwise ` : ''}${fix}, or run keyval cluster load --accept-loss to start it empty`;
}
