/**
 * Builds the response to `GET /status` from a survey of the cluster. It shows only the keys and prefixes that the caller
 * may see.
 *
 * A histogram has one count for each upper bound in `boundsMs`, followed by the count above the last bound. The
 * counters exclude status queries, listings, watches, releases and lease renewals.
 */
import { counted } from '../../base/counted.ts';
import { canLoseText, type UpNode } from '../../client/admin/health.ts';
import { quotasOfNodes } from '../../client/admin/quota-use.ts';
import type {
  HealthDocument,
  NodeDocument,
  NodeReport,
  PartitionCounts,
  Severity,
  StatusDocument,
  WarningDocument,
} from '../../documents/status-json.ts';
import type { User } from '../../node/access/user.ts';
import type { ClusterSummary } from '../../protocol/cluster-facts.ts';
import { toSentence } from './cluster-warnings.ts';
import type { Survey, SurveyedMember } from './survey.ts';
import { readableQuotas, warningsOf } from './warnings.ts';

export function statusDocument(survey: Survey, caller?: User): StatusDocument {
  const { clusterName, address, control, summary, members } = survey;
  const warnings = warningsOf(survey, caller);
  const quotas = readableQuotas(quotasOfNodes(members.flatMap(({ facts }) => facts ?? [])), caller);
  return {
    cluster: clusterName,
    servedBy: address,
    mapVersion: summary?.bookVersion ?? 0,
    isMapOutdated: control.leader === '',
    health: healthOf(survey, warnings),
    partitions: summary && partitionCounts(summary, members),
    nodesUp: countNodesUp(members),
    nodes: members.map((member) => nodeDocument(member, summary)).sort(compareAddresses),
    ...(quotas.length > 0 && { quotas }),
    warnings,
  };
}

/** Orders the nodes by address, because the order in which they joined changes with every restart. */
function compareAddresses(one: NodeDocument, other: NodeDocument): number {
  return one.address.localeCompare(other.address, 'en', { numeric: true });
}

/** Returns true if a member is up, or has been admitted and only has yet to learn that. */
function isPresent({ state, facts, incarnation }: SurveyedMember): boolean {
  return state === 'up' || (state === 'joining' && facts?.isJoining === true && facts.incarnation === incarnation);
}

function healthOf({ control, summary, members }: Survey, warnings: readonly WarningDocument[]): HealthDocument {
  const unknown = { canLoseAndStayAvailable: null, canLoseWithoutDataLoss: null };
  if (control.state === 'failed')
    return { level: 'critical', summary: 'This node has failed and must be restarted.', ...unknown };
  if (summary === null) return { level: 'starting', summary: 'This node has not joined a cluster yet.', ...unknown };
  if (warnings.some(({ code }) => code === 'no-majority')) {
    const text = 'This node cannot reach a majority, so its cluster map is outdated and requests may fail.';
    return { level: 'critical', summary: text, ...unknown };
  }
  if (control.state !== 'member')
    return { level: 'starting', summary: 'This node is joining the cluster.', ...unknown };

  const { total, writable } = partitionCounts(summary, members);
  const has = (severity: Severity): boolean => warnings.some((one) => one.severity === severity);
  const isComplete = members.every(isPresent);
  const level =
    writable < total || has('critical') ? 'critical' : !isComplete || has('warning') ? 'degraded' : 'healthy';
  const up = countNodesUp(members);
  const full = warnings.filter(({ code }) => code === 'memory-full').length;
  const nodesText = `${shareText(up, members.length, 'node')} ${members.length === 1 || up === 1 ? 'is' : 'are'} up`;
  const writesText = `${shareText(writable, total, 'partition')} ${writable === 1 ? 'accepts' : 'accept'} writes`;
  const isArenaFull = members.some(
    ({ facts }) => facts?.memory.state === 'full' && facts.memory.arenaShare !== undefined,
  );
  const limit = isArenaFull ? 'the capacity for keys and small values' : '--max-memory';
  const memoryText = full === 0 ? '' : `: ${counted(full, 'node has', 'nodes have')} reached ${limit}`;
  const state = `${nodesText} and ${writesText}${memoryText}.`;
  if (control.leader === '') return { level, summary: `${state} A commander is being elected.`, ...unknown };

  // The cluster map does not include the failures that only this node has noticed so far.
  const unrecorded = members.filter((member) => member.health === 'up' && !isPresent(member)).length;
  const goesOnWithout = Math.max(0, summary.goesOnWithout - unrecorded);
  const canLose = Math.max(0, summary.canLose - unrecorded);
  const tolerance = writable < total ? dataLossText(canLose) : toleranceText(goesOnWithout, canLose, summary, members);
  return {
    level,
    summary: `${state} ${toSentence(tolerance)}`,
    canLoseAndStayAvailable: goesOnWithout,
    canLoseWithoutDataLoss: canLose,
  };
}

/** Describes the fault tolerance of a cluster that already rejects writes, and so cannot be said to stay available. */
function dataLossText(canLose: number): string {
  if (canLose === 0) return 'a node failure could lose keys';
  return `the cluster can lose ${counted(canLose, 'node')} without losing a key`;
}

function toleranceText(
  goesOnWithout: number,
  canLose: number,
  summary: ClusterSummary,
  members: readonly SurveyedMember[],
): string {
  if (goesOnWithout > 0) return `the cluster ${canLoseText({ canLose, goesOnWithout })}`;
  const failure = countNodesUp(members) < members.length ? 'another failure' : 'a node failure';
  const effect = `${failure} could stop writes ${canLose === 0 ? 'and lose keys' : 'but would lose no keys'}`;
  const reason = noToleranceReason(summary, members);
  return reason === null ? effect : `${reason}, so ${effect}`;
}

/** Returns why the cluster tolerates no failure, or null if the number of nodes that are up already explains it. */
function noToleranceReason(
  { partitions, voters, settings, sick = [] }: ClusterSummary,
  members: readonly SurveyedMember[],
): string | null {
  if (countNodesUp(members) < members.length || members.length === 1) return null;
  const joining = members.filter(({ state }) => state === 'joining').length;
  if (joining > 0) return `${counted(joining, 'node is', 'nodes are')} still joining`;
  const aside = sick.filter(({ isAside }) => isAside).length;
  if (aside > 0) return `${counted(aside, 'node is', 'nodes are')} set aside`;
  if (partitions.incomplete > 0)
    return members.some(({ learning }) => learning > 0)
      ? 'replicas are still catching up'
      : `${counted(partitions.incomplete, 'partition lacks', 'partitions lack')} a replica`;
  if (voters.length < 3) return `the cluster has only ${counted(voters.length, 'voter')}`;
  return `writes need ${counted(settings.min, 'in-sync replica')}`;
}

/** Counts the nodes that are up, including those that are running but have not rejoined the cluster yet. */
function countNodesUp(members: readonly SurveyedMember[]): number {
  return members.filter(({ state }) => state === 'up' || state === 'joining').length;
}

function shareText(count: number, total: number, noun: string): string {
  return `${count} of ${counted(total, noun)}`;
}

function partitionCounts(
  { partitions, bookVersion }: ClusterSummary,
  members: readonly SurveyedMember[],
): PartitionCounts {
  const { total, ok, incomplete, belowMin, withoutPrimary, lost } = partitions;
  // A primary that sends heartbeats but is slow to report is assumed to accept writes.
  const hasSlowMember = members.some(({ facts, isReachable }) => facts === null && isReachable);
  const servingOf = ({ facts, isReachable, primaries }: SurveyedMember): number => {
    if (facts === null) return isReachable ? primaries : 0;
    // Its share comes from this node's map, so the others' shares must too if roles have moved since their reports.
    const isOutdated = hasSlowMember && (facts.mapVersion ?? bookVersion) !== bookVersion;
    return Math.max(0, facts.partitions.serving + (isOutdated ? primaries - facts.partitions.primary : 0));
  };
  const serving = members.reduce((sum, member) => sum + servingOf(member), 0);
  const writable = Math.min(serving, ok + incomplete);
  return { total, writable, underReplicated: incomplete, unavailable: belowMin + withoutPrimary, lost };
}

function nodeDocument(member: SurveyedMember, summary: ClusterSummary | null): NodeDocument {
  const { address, zone, role, state, isCommander, isVoter, primaries, replicas, learning, facts } = member;
  const partitions = { primary: primaries, inSync: replicas, catchingUp: learning };
  const sick = summary?.sick?.find((one) => one.address === address && one.isAside);
  const aside = sick ? { reason: sick.reason, roundTripMs: sick.roundTripMs, sinceMs: sick.sinceMs } : null;
  const { roundTripMs = null } = member;
  return {
    address,
    zone,
    role,
    state,
    aside,
    roundTripMs,
    isCommander,
    isVoter,
    partitions,
    report: facts && reportOf(facts),
  };
}

function reportOf(facts: UpNode): NodeReport {
  const { version, incarnation, uptimeMs, memory, store, heldKeys, keys, locks, waiters, clients, counters } = facts;
  return {
    version,
    incarnation,
    uptimeMs,
    memory: {
      usedBytes: memory.usedBytes,
      maxBytes: memory.maxBytes,
      state: memory.state,
      eviction: memory.eviction,
    },
    store: store === undefined ? null : { mode: store.mode, lagMs: store.lagMs, failure: store.failure },
    heldKeys,
    primaries: facts.partitions.primary,
    keys,
    locks,
    waiters,
    clients,
    counters,
  };
}
