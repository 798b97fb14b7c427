/** `keyval status` shows the state and statistics that each node reports about itself. */
import { counted } from '../../base/counted.ts';
import { bytesText } from '../../base/quantities.ts';
import type { ClusterAdmin } from '../../client/admin/cluster-admin.ts';
import type { ClusterStatus, NodeFacts, NodeStatus } from '../../client/admin/cluster-status.ts';
import { type HotRow, hotGroups } from '../../client/admin/cluster-status.ts';
import {
  canLoseText,
  countPartitions,
  NO_COMMANDER,
  obstacleText,
  type UpNode,
  upNodes,
} from '../../client/admin/health.ts';
import { quotasOfNodes } from '../../client/admin/quota-use.ts';
import { clusterText, type SurveyResult, separateClustersText } from '../../client/connection/endpoint-survey.ts';
import { ExitCode } from '../../errors.ts';
import type { StatusAnswer } from '../../protocol/cluster-facts.ts';
import type { ReadProgress, SpreadMs } from '../../protocol/node-facts.ts';
import { checkSchedules, type ScheduleCheck, schedulesText } from '../cluster/schedule-check.ts';
import { bestView } from '../cluster/status.ts';
import { warningsText } from '../cluster/warnings-text.ts';
import { quotaTable } from '../policy/quota-table.ts';
import type { Command } from '../shared/command.ts';
import { flag } from '../shared/command-line.ts';
import { openClient } from '../shared/connection.ts';
import { type Document, printResults } from '../shared/output.ts';
import { note } from '../shared/streams.ts';
import { durationText, joinParagraphs, reportWidth, shortened, splitTable, wrapLines } from '../shared/table.ts';

export const status: Command = {
  name: 'status',
  operands: [],
  summary: 'show the state, keys, locks and memory use of every node',
  details:
    'The exit code is 0 if every partition accepts writes, and 5 otherwise. KEYS counts the keys in all replicas that a node holds. AS PRIMARY, locks and sessions count only the partitions of which it is the primary. PRIMARY OF and BACKUP OF count partitions. Failed, overdue and paused schedules are named, and so are nearly full quotas and separate clusters behind the endpoints, but none of these changes the exit code.',
  options: { hot: flag('show the hot keys instead, with their read rates and where they are cached') },
  examples: [
    ['keyval status', 'show one row per node'],
    ['keyval status --output json', 'print everything that the nodes report'],
    ['keyval status --hot', 'show the most frequently read keys'],
  ],
  async run({ values, format }) {
    await using client = await openClient(values, { acceptsAnyCluster: true });
    const { survey } = client.dispatcher;
    const probed = survey.probe({ isAwaited: true });
    const [found, views] = await Promise.all([client.status(), client.admin().views(), probed]);
    const endpoints = survey.result();
    const best = bestView(views);
    const partitions = countPartitions(found);
    const acceptsWrites = partitions.serving === partitions.total;
    const keptIn = upNodes(found).some(({ store }) => (store?.mode ?? 'off') !== 'off') ? 'store' : 'memory';
    const document = { cluster: found.cluster, ...faultToleranceFields(best), nodes: found.nodes, partitions, keptIn };
    if (values.flag('hot')) {
      const hot = hotGroups(found).flat();
      const width = reportWidth();
      const problems = found.nodes.flatMap((node) => problemOf(node, found) ?? []);
      const text = wrapLines([hotText(hot, width), ...problems, ...endpointLines(endpoints, found)].join('\n'), width);
      await printResults(format, { document: { cluster: found.cluster, hot }, lines: hot, text });
    } else {
      const schedules = await checkSchedules(client, acceptsWrites, values.durationMs('timeout'));
      const witnesses = best?.cluster?.members.witnesses ? await witnessesOf(client.admin()) : [];
      const text = statusText(found, best, reportWidth(), schedules, endpoints, witnesses);
      const details = { schedules, ...endpointFields(endpoints) };
      await printResults(format, { document: { ...document, ...details }, lines: found.nodes, text });
    }
    const separateClusters = separateClustersText(endpoints);
    if (format !== 'table' && separateClusters !== null) note(separateClusters);
    return acceptsWrites ? ExitCode.ok : ExitCode.noQuorum;
  },
};

/**
 * Returns the JSON fields for the commander (Raft leader), any sick members and the number of node failures that the
 * cluster tolerates. A field is null if no node reports it.
 */
function faultToleranceFields(best: StatusAnswer | null): Document {
  const { canLose = null, goesOnWithout = null, sick } = best?.cluster ?? {};
  return { commander: best?.node.commander || null, canLose, goesOnWithout, ...(sick && { sick }) };
}

/** Returns the addresses of the witnesses, or none if the members cannot be listed, which must not fail the status. */
async function witnessesOf(admin: ClusterAdmin): Promise<string[]> {
  const list = await admin.members().catch(() => null);
  return list?.members.filter(({ role }) => role === 'witness').map(({ address }) => address) ?? [];
}

function endpointFields({ clusters, unidentified }: SurveyResult): Document {
  const unidentifiedEndpoints = unidentified.map(({ endpoint, error }) => ({
    endpoint,
    error: error && { code: error.code, message: error.message },
  }));
  return { clusters, unidentifiedEndpoints };
}

/** Returns the lines about separate clusters, and about the endpoints that the table of nodes does not cover. */
function endpointLines(result: SurveyResult, { nodes }: ClusterStatus): string[] {
  const hasRow = (address: string): boolean => nodes.some(({ endpoint }) => endpoint === address);
  const unidentified = result.unidentified
    .filter(({ endpoint }) => !hasRow(endpoint))
    .map(({ endpoint, error }) =>
      error === null
        ? `the endpoint ${endpoint} belongs to no cluster yet`
        : `the endpoint ${endpoint} could not be checked: ${error.code}: ${error.message}`,
    );
  const separateClusters = separateClustersText(result);
  if (separateClusters !== null) return [separateClusters, ...unidentified];
  // The table omits the only cluster if a node that has none replied first.
  const omitted = result.clusters.filter(({ members, endpoints }) => ![...members, ...endpoints].some(hasRow));
  return [...omitted.map((cluster) => `the table omits a cluster: ${clusterText(cluster)}`), ...unidentified];
}

function faultToleranceText(best: StatusAnswer | null): string {
  if (best === null) return '';
  const { node, cluster } = best;
  if (cluster === null)
    return `\nno cluster yet${node.waitsFor === '' ? '' : `: ${node.address} waits for ${node.waitsFor}`}`;
  if (node.commander === '') return `\n${NO_COMMANDER}; see keyval cluster status`;
  const tolerance = cluster.members.total === 1 ? 'add two nodes for high availability' : canLoseText(cluster);
  return `\ncommander ${node.commander}; ${tolerance}`;
}

/** Explains why the other nodes are the primary of nothing, which would otherwise look like a failure. */
function layoutText(up: readonly UpNode[], best: StatusAnswer | null): string {
  const hasOnePrimary = up.length > 1 && up.some(({ partitions }) => partitions.primary === partitions.total);
  const isIntended = hasOnePrimary && best?.cluster?.settings.primaries === 'together';
  return isIntended ? 'one node is the primary of all partitions, as the setting primaries=together intends' : '';
}

/** Formats the output of `keyval status` in lines of at most `width` characters. */
export function statusText(
  found: ClusterStatus,
  best: StatusAnswer | null = null,
  width: number = reportWidth(),
  schedules: ScheduleCheck | null = null,
  endpoints: SurveyResult | null = null,
  witnesses: readonly string[] = [],
): string {
  const { total, serving } = countPartitions(found);
  const up = upNodes(found);
  const count = counted(found.nodes.length, 'node');
  const first = `cluster ${found.cluster}: ${count}, ${up.length} up; ${serving} of ${counted(total, 'partition accepts', 'partitions accept')} writes`;
  const headline = `${first}${faultToleranceText(best)}`;
  const problems = found.nodes.map((node) => problemOf(node, found)).filter((line) => line !== null);
  const nodes = splitTable([HEADINGS, ...found.nodes.map((node) => rowOf(node, witnesses))], width);
  const paragraphs = [
    headline,
    endpoints === null ? '' : endpointLines(endpoints, found).join('\n'),
    nodes,
    layoutText(up, best),
    quotaTable(quotasOfNodes(up), width),
    up.flatMap(workersOf).join('\n'),
    up.flatMap(gossipOf).join('\n'),
    problems.join('\n'),
    schedules === null || best?.cluster === null ? '' : schedulesText(schedules),
    up.flatMap(storeOf).join('\n'),
    warningsText({ summary: best?.cluster ?? null, nodes: up }),
  ];
  return wrapLines(joinParagraphs(paragraphs), width);
}

const HEADINGS = [
  'NODE',
  'STATE',
  'KEYS',
  'AS PRIMARY',
  'LOCKS',
  'WAITERS',
  'SESSIONS',
  'CLIENTS',
  'CONNECTIONS',
  'MEMORY',
  'PRIMARY OF',
  'BACKUP OF',
  'UPTIME',
  'VERSION',
];

function rowOf(node: NodeStatus, witnesses: readonly string[]): string[] {
  if (node.state === 'down') return [node.endpoint, 'down', ...HEADINGS.slice(2).map(() => '-')];
  const { primary, backup, serving } = node.partitions;
  return [
    node.endpoint,
    witnesses.includes(node.address) ? 'up (witness)' : 'up',
    ...[node.heldKeys, node.keys, node.locks, node.waiters, node.sessions, node.clients, node.connections].map(String),
    memoryText(node),
    serving === primary ? `${primary}` : `${primary} (${serving} serving)`,
    `${backup}`,
    durationText(node.uptimeMs),
    node.version,
  ];
}

function memoryText({ memory }: NodeFacts): string {
  const used = bytesText(memory.usedBytes);
  return memory.maxBytes === 0 ? used : `${used} of ${bytesText(memory.maxBytes)}`;
}

/**
 * Returns a line with the statistics of a node's bulk tasks, or no line if none has needed a worker thread. Tasks that ran on the main
 * thread are counted but not timed.
 */
function workersOf({ endpoint, workers }: UpNode): string[] {
  const { threadsMax, tasks, failed, refused, inline, queued, queueMs, runMs } = workers;
  const parts = [
    tasks > 0 && `${counted(tasks, 'bulk task')} on up to ${counted(threadsMax, 'worker thread')}`,
    tasks > 0 && `waited ${spreadText(queueMs)}; ran ${spreadText(runMs)}`,
    tasks > 0 && inline > 0 && `${counted(inline, 'bulk task')} on the main thread`,
    queued > 0 && `${counted(queued, 'bulk task')} queued`,
    failed > 0 && `${counted(failed, 'bulk task')} failed`,
    refused > 0 && `${counted(refused, 'bulk task')} rejected`,
  ].filter((part) => part !== false);
  return parts.length === 0 ? [] : [`${endpoint}: ${parts.join('; ')}`];
}

/** Returns a line with the gossip statistics of a node, or no line if the node holds no gossip keys. */
function gossipOf({ endpoint, gossip }: UpNode): string[] {
  if (gossip === undefined || gossip.keys === 0) return [];
  const { members, keys, bytes, udp } = gossip;
  return [`${endpoint}: gossip${udp ? '' : ' without UDP'}; members: ${members}; keys: ${keys}, ${bytesText(bytes)}`];
}

function storeOf({ endpoint, store }: UpNode): string[] {
  if (store === undefined) return [];
  const { name, mode, lagMs, backupLagMs, loading, reading, refusedRows, refusedKeys } = store;
  const parts = [
    `${endpoint}: store ${name}`,
    mode === 'off' ? ', not in use' : `, write-${mode}, lag ${lagMs} ms`,
    backupLagMs > 0 ? ` (${backupLagMs} ms for its non-primary replicas)` : '',
    reading === undefined ? '' : `; ${readingText(reading)}`,
    loading > 0 ? `; ${counted(loading, 'partition')} to load` : '',
    refusedRows > 0 ? `; rows rejected: ${refusedRows} (${refusedKeys.join(', ')})` : '',
  ];
  return [parts.join('')];
}

function readingText({ keysRead, keys, partitionsRead, partitions }: ReadProgress): string {
  return `reading: ${keysRead} of ${counted(keys, 'key')}, ${partitionsRead} of ${counted(partitions, 'partition')}`;
}

function spreadText({ p50, p99, max }: SpreadMs): string {
  return `${p50.toFixed(1)} ms (p99 ${p99.toFixed(1)}, max ${max.toFixed(1)})`;
}

/** Returns why a node is down or rejects writes, or null if the node is healthy. */
function problemOf(node: NodeStatus, found: ClusterStatus): string | null {
  if (node.state === 'down') return `${node.endpoint} is down: ${node.error.code}: ${node.error.message}`;
  return obstacleText(node, upNodes(found));
}

/** Formats the hot (most frequently read) keys of all nodes for `--hot`. */
function hotText(rows: readonly HotRow[], width: number): string {
  if (rows.length === 0) return 'No hot keys: no key was read more than --hot-reads times in the last second.';
  const cells = rows.map(({ key, node, role, readsPerSecond, nodes, clients }) => [
    shortened(key),
    node,
    role,
    `${readsPerSecond}`,
    ...[nodes, clients].map((count) => (role === 'primary' ? `${count}` : '-')),
  ]);
  return splitTable([['KEY', 'NODE', 'ROLE', 'READS/S', 'NODE COPIES', 'NEAR CACHES'], ...cells], width);
}
