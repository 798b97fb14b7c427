/**
 * Derives the warnings of `GET /status` from a survey. To the cluster's warnings, it adds the problems with reaching
 * members and writing to them, as the serving node sees them.
 */

import { counted } from '../../base/counted.ts';
import { acceptsWrites, obstacleText, type UpNode } from '../../client/admin/health.ts';
import type { WarningDocument } from '../../documents/status-json.ts';
import type { User } from '../../node/access/user.ts';
import { parseObstacle } from '../../protocol/error-texts.ts';
import { clusterWarnings, FREE_MEMORY, sortBySeverity, warning } from './cluster-warnings.ts';
import type { Survey, SurveyedMember } from './survey.ts';

/** Returns the warnings, the most severe first. */
export function warningsOf(survey: Survey, caller?: User): WarningDocument[] {
  const { summary, members, unixMs } = survey;
  const nodes = members.flatMap(({ facts }) => (facts === null ? [] : hideNames(facts, caller)));
  const witnesses = members.filter(({ role }) => role === 'witness').map(({ address }) => address);
  return sortBySeverity([
    ...membershipWarnings(survey),
    ...members.flatMap((member) => nodeWarnings(member, survey)),
    ...clusterWarnings({ summary, nodes, witnesses, unixMs }),
  ]);
}

/** Removes the locks' and keys' names and the quotas that `caller` may not see. The survey has them all, because callers share it. */
function hideNames(facts: UpNode, caller?: User): UpNode {
  const stuckLocks = (facts.stuckLocks ?? []).map((lock) => {
    const { heldMs, waitedMs, key64 = '' } = lock;
    return caller?.maySeeLocks(Buffer.from(key64, 'base64')) ? lock : { heldMs, waitedMs };
  });
  const nearlyFullCollections = (facts.nearlyFullCollections ?? []).map((one) =>
    caller?.may('read', Buffer.from(one.key64 ?? '', 'base64')) ? one : { bytes: one.bytes },
  );
  return { ...facts, stuckLocks, nearlyFullCollections, quotas: readableQuotas(facts.quotas ?? [], caller) };
}

export function readableQuotas<T extends { readonly prefix: string }>(quotas: readonly T[], caller?: User): T[] {
  return quotas.filter(({ prefix }) => caller?.may('read', Buffer.from(prefix)));
}

function membershipWarnings({ address, control, summary, members }: Survey): WarningDocument[] {
  const found: WarningDocument[] = [];
  if (summary === null || control.state !== 'member') {
    const reason = control.waitsFor === '' ? '' : `: it waits for ${control.waitsFor}`;
    const isReturning = members.some((member) => member.address === address);
    const pending = isReturning ? 'has restarted and has not rejoined its cluster yet' : 'has not joined a cluster yet';
    const problem = control.state === 'failed' ? 'has failed' : `${pending}${reason}`;
    const action =
      isReturning && control.state !== 'failed'
        ? "It rejoins automatically when it reaches a majority of the voters. If it does not, read the node's log."
        : "Read the node's log. Check that the other nodes are running and that `--peers` or `--join` names them.";
    found.push(warning('not-joined', address, `${address} ${problem}.`, action));
  }
  if (summary === null || control.leader !== '') return found;
  const voters = summary.voters.length;
  const reached = members.filter(({ isVoter, isReachable }) => isVoter && isReachable).length;
  if (2 * reached > voters) {
    const action =
      'Failover resumes when the election ends. If it lasts more than a few seconds, check the network between the voters.';
    return [...found, warning('no-commander', null, 'The voters are electing a commander (Raft leader).', action)];
  }
  const message = `${address} reaches ${reached} of ${counted(voters, 'voter')} and has no commander (Raft leader). Its cluster map is outdated, and no failover is possible.`;
  const action =
    'Restart the missing nodes or repair the network. Only if they are permanently lost, run `keyval cluster recover`.';
  return [...found, warning('no-majority', null, message, action)];
}

function nodeWarnings({ address, state, facts }: SurveyedMember, survey: Survey): WarningDocument[] {
  if (state === 'down' || state === 'unreachable') {
    const message = state === 'down' ? `${address} is down.` : `${address} is unreachable from ${survey.address}.`;
    const restart = 'Check its process and network, and restart it.';
    const canRemove = state === 'down' && survey.control.leader !== '';
    const action = canRemove
      ? `${restart} If it is permanently lost, run \`keyval cluster remove ${address} --lost\`.`
      : restart;
    return [warning('node-down', address, message, action)];
  }
  if (facts === null) {
    const action = 'Its figures are missing from the totals. If this persists, check its CPU load and its log.';
    return state === 'up'
      ? [warning('node-slow', address, `${address} did not report its status in time.`, action)]
      : [];
  }
  return writeWarnings(facts, survey);
}

/** Reports a primary that rejects writes, unless the cluster map, the missing commander or a full node explains that. */
function writeWarnings(facts: UpNode, { summary, control, members }: Survey): WarningDocument[] {
  const { endpoint, partitions, obstacle } = facts;
  if (partitions.serving >= partitions.primary || control.leader === '' || !(summary && acceptsWrites(summary)))
    return [];
  const reason = parseObstacle(obstacle);
  // A node names memory only if it has no other reason. The full replica normally has its own warning.
  if (reason?.kind === 'full-replica') {
    const message = `${obstacleText({ endpoint, obstacle: reason.problem })}.`;
    const isReported = members.some((member) => member.facts?.memory.state === 'full');
    return isReported ? [] : [warning('memory-full', endpoint, message, FREE_MEMORY)];
  }
  const message = `${obstacleText(facts) ?? `${endpoint} rejects some writes`}.`;
  const action =
    "This is normal for a moment during a failover. If it persists, resolve the other warnings and read the node's log.";
  return [warning('writes-rejected', endpoint, message, action)];
}
