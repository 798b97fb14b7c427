/** Derives the warnings of `GET /status` from a survey of the cluster. Each says what is wrong and what to do. */

import { counted } from '../../base/counted.ts';
import {
  acceptsWrites,
  criticalZoneText,
  EXCESS_WRITES_FIX,
  excessWritesText,
  fileLimitText,
  lowDiskText,
  type MemoryProblem,
  memoryProblems,
  NO_STORE_WARNING,
  obstacleText,
  optionProblems,
  redisProblems,
  STUCK_LOCK_FIX,
  sickProblems,
  stuckLockText,
  type UpNode,
  upgradeLines,
} from '../../client/admin/health.ts';
import {
  type Severity,
  WARNING_SEVERITIES,
  type WarningCode,
  type WarningDocument,
} from '../../documents/status-json.ts';
import type { User } from '../../node/access/user.ts';
import type { ClusterSummary } from '../../protocol/cluster-facts.ts';
import { parseObstacle } from '../../protocol/error-texts.ts';
import type { Survey, SurveyedMember } from './survey.ts';

/** A store whose oldest unwritten change is older than this is reported as lagging. */
const STORE_LAG_MS = 10_000;
const SEVERITY_ORDER: readonly Severity[] = ['critical', 'warning', 'info'];

const FREE_MEMORY =
  'Delete keys, add a node, or restart the nodes one at a time with a higher `--max-memory`. For a cache, give the keys a TTL and run `keyval cluster settings eviction=lru`.';
const MEMORY_ACTIONS: Readonly<Record<MemoryProblem['code'], string>> = {
  'memory-high': FREE_MEMORY,
  'memory-full': FREE_MEMORY,
  'memory-lacking': FREE_MEMORY,
  'memory-blocks-upgrade': 'Delete keys until the node uses less than 90 % of its limit, then continue the upgrade.',
  'memory-rejections': 'If the number keeps growing, delete keys or raise `--max-memory`.',
};

/** Returns the warnings, the most severe first. */
export function warningsOf(survey: Survey, caller?: User): WarningDocument[] {
  const { summary, members } = survey;
  const found = [
    ...membershipWarnings(survey),
    ...members.flatMap((member) => lockWarnings(member, caller)),
    ...members.flatMap((member) => nodeWarnings(member, survey)),
    ...(summary === null ? [] : sickProblems(summary)).map(({ address, isAside, text, fix }) =>
      warning(isAside ? 'node-set-aside' : 'node-late', address, `${text}.`, toSentence(fix)),
    ),
    ...optionProblems(members.flatMap(({ facts }) => facts ?? [])).map(({ node, text, fix }) =>
      warning('option-mismatch', node, `The option ${text}.`, toSentence(fix)),
    ),
    ...(summary === null ? [] : partitionWarnings(summary)),
    ...(summary === null ? [] : setupWarnings(summary, members)),
  ];
  return SEVERITY_ORDER.flatMap((severity) => found.filter((one) => one.severity === severity));
}

function warning(code: WarningCode, node: string | null, message: string, action: string): WarningDocument {
  return { code, severity: WARNING_SEVERITIES[code], node, message, action };
}

export function toSentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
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

function partitionWarnings(summary: ClusterSummary): WarningDocument[] {
  const { lost, withoutPrimary, belowMin, incomplete, copying = 0 } = summary.partitions;
  const have = (count: number): string => counted(count, 'partition has', 'partitions have');
  const found: WarningDocument[] = [];
  const add = (code: WarningCode, message: string, action: string): void =>
    void found.push(warning(code, null, message, action));
  if (lost > 0)
    add(
      'partitions-lost',
      `${have(lost)} lost all replicas.`,
      'Run `keyval cluster partitions --lost` to see where they were hosted. With a store, run `keyval cluster load`. Without one, `keyval cluster settings on-loss=empty` restarts them without their keys, and you can then restore a backup.',
    );
  if (withoutPrimary > 0)
    add(
      'partitions-unavailable',
      `${have(withoutPrimary)} no primary.`,
      'Restart the nodes that are down. If all nodes are up, `keyval status` shows what the partitions wait for.',
    );
  if (belowMin > 0)
    add(
      'partitions-unavailable',
      `${have(belowMin)} too few in-sync replicas to accept writes (the minimum is ${summary.settings.min}).`,
      'Restart the nodes that are down, or accept fewer replicas with `keyval cluster settings min=N`.',
    );
  if (incomplete > 0)
    add(
      'under-replicated',
      `${have(incomplete)} fewer in-sync replicas than configured.`,
      copying > 0
        ? `Wait for ${counted(copying, 'replica')} to catch up before you stop another node.`
        : summary.members.down === 0 && summary.sick !== undefined
          ? 'Repair or replace the nodes that are set aside.'
          : 'Restart or replace the nodes that are down, and stop no other node until then.',
    );
  return found;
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
  return [
    ...writeWarnings(facts, survey),
    ...memoryProblems(facts).map(({ code, text }) => warning(code, address, `${text}.`, MEMORY_ACTIONS[code])),
    ...storeWarnings(facts),
    ...certificateWarnings(facts, survey.unixMs),
    ...diskWarnings(facts),
    ...fileLimitWarnings(facts),
    ...redisWarnings(facts),
  ];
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

function storeWarnings(facts: UpNode): WarningDocument[] {
  const { endpoint, store } = facts;
  if (store === undefined) return [];
  const found: WarningDocument[] = [];
  const add = (code: WarningCode, message: string, action: string): void =>
    void found.push(warning(code, endpoint, message, action));
  if (store.failure !== null)
    add(
      'store-failing',
      `${endpoint} cannot use its store: ${store.failure}.`,
      'Repair the database or its disk. Do not stop all nodes until the store has caught up.',
    );
  else if (store.mode === 'off')
    add(
      'store-unused',
      `${endpoint} does not write to a durable store, although one is configured.`,
      'Give every data node the same store options.',
    );
  else if (store.lagMs > STORE_LAG_MS)
    add(
      'store-lag',
      `The store of ${endpoint} is ${Math.floor(store.lagMs / 1000)} s behind.`,
      "Check the database's load and disk, or write less. The newer changes exist only in memory.",
    );
  if (store.refusedRows > 0)
    add(
      'store-rejects-rows',
      `The database of ${endpoint} rejects ${counted(store.refusedRows, 'key')}, which only the nodes' memory holds.`,
      'Run `keyval status` to list the keys, then overwrite or delete them.',
    );
  const excess = excessWritesText(facts);
  if (excess !== null) add('store-excess-writes', toSentence(excess), toSentence(EXCESS_WRITES_FIX));
  return found;
}

function certificateWarnings({ endpoint, certificate }: UpNode, unixMs: number): WarningDocument[] {
  if (!certificate?.expiresSoon) return [];
  const { expiresAtMs } = certificate;
  const message = `The TLS certificate of ${endpoint} ${expiresAtMs > unixMs ? 'expires' : 'expired'} at ${new Date(expiresAtMs).toISOString()}.`;
  const action = 'Replace the certificate and key files. The node loads them without a restart.';
  return [warning('certificate-expiring', endpoint, message, action)];
}

function diskWarnings(facts: UpNode): WarningDocument[] {
  const text = lowDiskText(facts);
  const action = "Free some space, or enlarge the disk or the quota. Do not delete the node's own files.";
  return text === null ? [] : [warning('disk-low', facts.endpoint, `${text}.`, action)];
}

function fileLimitWarnings(facts: UpNode): WarningDocument[] {
  const text = fileLimitText(facts);
  const action = 'Raise `ulimit -n` above twice `--max-connections`, or lower that option, and restart the node.';
  return text === null ? [] : [warning('file-limit-low', facts.endpoint, toSentence(text), action)];
}

/** All callers share a survey, so the names that `caller` may not see are removed here. */
function lockWarnings({ address, facts }: SurveyedMember, caller?: User): WarningDocument[] {
  return (facts?.stuckLocks ?? []).map((lock) => {
    const { heldMs, waitedMs, key64 = '' } = lock;
    const visible = caller?.maySeeLocks(Buffer.from(key64, 'base64')) ? lock : { heldMs, waitedMs };
    return warning('lock-stuck', address, toSentence(stuckLockText(visible)), toSentence(STUCK_LOCK_FIX));
  });
}

function redisWarnings(facts: UpNode): WarningDocument[] {
  return redisProblems(facts).map(({ code, text, fix }) => warning(code, facts.endpoint, `${text}.`, toSentence(fix)));
}

function setupWarnings(summary: ClusterSummary, members: readonly SurveyedMember[]): WarningDocument[] {
  const found = (summary.criticalZones ?? []).map((zone) =>
    warning('critical-zone', null, toSentence(criticalZoneText(zone)), 'Add a witness in a third zone.'),
  );
  const reports = members.flatMap(({ facts }) => facts ?? []);
  const versions = reports.map(({ endpoint, protocol }) => ({ address: endpoint, protocolVersion: protocol }));
  const upgrade = upgradeLines(summary, versions).map(toSentence).join(' ');
  if (upgrade !== '') {
    const action = 'Upgrade the remaining nodes one at a time, and wait for all replicas to be in sync after each.';
    found.push(warning('upgrade-in-progress', null, upgrade, action));
  }
  const dataReports = members.flatMap(({ role, facts }) => (role === 'witness' ? [] : (facts ?? [])));
  if (dataReports.length > 0 && dataReports.every(({ store }) => store === undefined))
    found.push(
      warning('no-store', null, NO_STORE_WARNING, 'If the keys must survive that, start the nodes with `--store`.'),
    );
  return found;
}
