/** Builds the response to `GET /status` from a survey of the cluster. It copies no field that can contain a key. */
import { counted } from '../../base/counted.ts';
import { canLoseText, type UpNode } from '../../client/admin/health.ts';
import type {
  HealthDocument,
  NodeDocument,
  NodeReport,
  PartitionCounts,
  Severity,
  StatusDocument,
  WarningDocument,
} from '../../json/documents/status-json.ts';
import type { ClusterSummary } from '../../protocol/cluster-facts.ts';
import type { Survey, SurveyedMember } from './survey.ts';
import { warningsOf } from './warnings.ts';

export function statusDocument(survey: Survey): StatusDocument {
  const { clusterName, address, control, summary, members } = survey;
  const warnings = warningsOf(survey);
  return {
    cluster: clusterName,
    servedBy: address,
    mapVersion: summary?.bookVersion ?? 0,
    isMapOutdated: control.leader === '',
    health: healthOf(survey, warnings),
    partitions: summary && partitionCounts(summary, members),
    nodes: members.map(nodeDocument),
    warnings,
  };
}

function healthOf({ control, summary, members }: Survey, warnings: readonly WarningDocument[]): HealthDocument {
  const unknown = { canLoseAndStayAvailable: null, canLoseWithoutDataLoss: null };
  if (control.state === 'failed')
    return { level: 'critical', summary: 'This node has failed and must be restarted.', ...unknown };
  if (summary === null) return { level: 'starting', summary: 'This node has not joined a cluster yet.', ...unknown };
  if (warnings.some(({ code }) => code === 'no-majority')) {
    const text = 'This node has lost its majority, so its cluster map is outdated and requests may fail.';
    return { level: 'critical', summary: text, ...unknown };
  }
  if (control.state !== 'member')
    return { level: 'starting', summary: 'This node is joining the cluster.', ...unknown };

  const { total, writable } = partitionCounts(summary, members);
  const has = (severity: Severity): boolean => warnings.some((one) => one.severity === severity);
  const up = members.filter(({ state }) => state === 'up').length;
  const level =
    writable < total || has('critical') ? 'critical' : up < members.length || has('warning') ? 'degraded' : 'healthy';
  const facts = `${shareText(up, members.length, 'node')} ${members.length === 1 || up === 1 ? 'is' : 'are'} up and ${shareText(writable, total, 'partition')} ${writable === 1 ? 'accepts' : 'accept'} writes`;
  if (control.leader === '') return { level, summary: `${facts}; a commander is being elected.`, ...unknown };

  // The cluster map does not include the failures that only this node has noticed so far.
  const unrecorded = members.filter(({ health, state }) => health === 'up' && state !== 'up').length;
  const goesOnWithout = Math.max(0, summary.goesOnWithout - unrecorded);
  const canLose = Math.max(0, summary.canLose - unrecorded);
  return {
    level,
    summary: `${facts}; the cluster ${toleranceText(goesOnWithout, canLose, up < members.length)}.`,
    canLoseAndStayAvailable: goesOnWithout,
    canLoseWithoutDataLoss: canLose,
  };
}

function toleranceText(goesOnWithout: number, canLose: number, hasLostNodes: boolean): string {
  if (goesOnWithout > 0) return canLoseText({ canLose, goesOnWithout });
  const text = `cannot lose ${hasLostNodes ? 'another' : 'a'} node and stay available`;
  return canLose === 0 ? text : `${text}, but can lose ${canLose} without losing a key`;
}

function shareText(count: number, total: number, noun: string): string {
  return `${count} of ${counted(total, noun)}`;
}

function partitionCounts({ partitions }: ClusterSummary, members: readonly SurveyedMember[]): PartitionCounts {
  const { total, ok, incomplete, belowMin, withoutPrimary, lost } = partitions;
  // A primary that sends heartbeats but is slow to report is assumed to accept writes.
  const serving = members.reduce(
    (sum, { facts, isReachable, primaries }) => sum + (facts?.partitions.serving ?? (isReachable ? primaries : 0)),
    0,
  );
  const writable = Math.min(serving, ok + incomplete);
  return { total, writable, underReplicated: incomplete, unavailable: belowMin + withoutPrimary, lost };
}

function nodeDocument(member: SurveyedMember): NodeDocument {
  const { address, zone, role, state, isCommander, isVoter, primaries, replicas, learning, facts } = member;
  const partitions = { primary: primaries, inSync: replicas, catchingUp: learning };
  return { address, zone, role, state, isCommander, isVoter, partitions, report: facts && reportOf(facts) };
}

function reportOf(facts: UpNode): NodeReport {
  const {
    version,
    incarnation,
    uptimeMs,
    memory,
    store,
    keys,
    locks,
    waiters,
    clients = null,
    counters = null,
  } = facts;
  return {
    version,
    incarnation,
    uptimeMs,
    memory: { usedBytes: memory.usedBytes, maxBytes: memory.maxBytes, state: memory.state ?? null },
    store: store === undefined ? null : { mode: store.mode, lagMs: store.lagMs, failure: store.failure },
    keys,
    locks,
    waiters,
    clients,
    counters,
  };
}
