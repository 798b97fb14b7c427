/**
 * `keyval cluster status` shows the commander (Raft leader), the health of members and partitions, and how many node
 * failures the cluster tolerates.
 */

import { counted } from '../../base/counted.ts';
import { evictsKeys } from '../../base/eviction-policy.ts';
import type { ClusterView } from '../../client/admin/cluster-admin.ts';
import type { ClusterStatus } from '../../client/admin/cluster-status.ts';
import {
  acceptsWrites,
  canLoseText,
  countPartitions,
  NO_COMMANDER,
  obstacleText,
  upNodes,
} from '../../client/admin/health.ts';
import { ExitCode } from '../../errors.ts';
import type { StatusAnswer } from '../../protocol/cluster-facts.ts';
import type { Action } from '../shared/action-command.ts';
import { printResults } from '../shared/output.ts';
import { noteSeparateClusters } from '../shared/separate-clusters.ts';
import { fittedTable, joinParagraphs, reportWidth, wrapLines } from '../shared/table.ts';
import { nonZero, orDash, timestampText } from './text.ts';
import { warningsText } from './warnings-text.ts';

export const statusAction: Action = {
  name: 'status',
  acceptsAnyCluster: true,
  synopsis: 'status',
  summary:
    'show the commander (Raft leader), the health of members and partitions, and how many node failures the cluster tolerates. The exit code is 5 if some partitions do not accept writes',
  async run({ client, format }) {
    const [views, found] = await Promise.all([client.admin().views(), client.status(), noteSeparateClusters(client)]);
    const partitions = countPartitions(found);
    const best = bestView(views);
    const cluster = best?.cluster ?? null;
    const commander = best?.node.commander ?? '';
    const nodes = views.map(documentOf);
    await printResults(format, {
      document: { commander, cluster, nodes, partitions },
      lines: nodes,
      text: statusText(views, found),
    });
    const isWritable = cluster !== null && acceptsWrites(cluster) && partitions.serving === partitions.total;
    return commander !== '' && isWritable ? ExitCode.ok : ExitCode.noQuorum;
  },
};

function documentOf(view: ClusterView): Record<string, unknown> {
  if ('answer' in view) return { endpoint: view.endpoint, ...view.answer.node };
  return { endpoint: view.endpoint, error: { code: view.error.code, message: view.error.message } };
}

/**
 * Returns the most up-to-date of the nodes' status replies, or null if no node replied. Nodes that have a commander
 * (Raft leader) are preferred, and among them the node with the newest cluster map.
 */
export function bestView(views: readonly ClusterView[]): StatusAnswer | null {
  const answers = views.flatMap((view) => ('answer' in view ? [view.answer] : []));
  const rank = ({ node }: StatusAnswer): number =>
    node.bookVersion + (node.commander === '' ? 0 : Number.MAX_SAFE_INTEGER / 2);
  return answers.sort((one, other) => rank(other) - rank(one))[0] ?? null;
}

/**
 * Formats the output of `keyval cluster status`. `found` adds information that the cluster map lacks: the nodes'
 * warnings, and primaries that reject writes.
 */
export function statusText(views: readonly ClusterView[], found: ClusterStatus | null = null): string {
  const best = bestView(views);
  const serving = found === null ? null : countPartitions(found).serving;
  const { ok = 0, incomplete = 0 } = best?.cluster?.partitions ?? {};
  const isBlocked = found !== null && serving !== null && serving < ok + incomplete;
  const nodes = found === null ? [] : upNodes(found);
  const versions = views.flatMap((view) => ('answer' in view ? [view.answer.node] : []));
  const obstacles = isBlocked ? nodes.flatMap((node) => obstacleText(node, nodes) ?? []) : [];
  return joinParagraphs([
    headline(best, isBlocked ? serving : null),
    fittedTable([HEADINGS, ...views.map(rowOf)], OPTIONAL_COLUMNS),
    problemsText(views),
    obstacles.join('\n'),
    wrapLines(warningsText({ summary: best?.cluster ?? null, nodes, versions }), reportWidth()),
  ]);
}

/**
 * Formats the summary above the node table. `serving` is the number of partitions that accept writes if that is fewer
 * than the cluster map suggests, and null otherwise.
 */
function headline(best: StatusAnswer | null, serving: number | null): string {
  if (best === null) return 'no node replies';
  const { node, cluster } = best;
  if (cluster === null)
    return `no cluster yet: ${node.address} is ${node.state}${node.waitsFor === '' ? '' : `, waits for ${node.waitsFor}`}`;
  const { members, partitions, settings, voters } = cluster;
  const others = nonZero([
    [members.down, 'down'],
    [members.leaving, 'leaving'],
    [members.witnesses, members.witnesses === 1 ? 'witness' : 'witnesses'],
  ]);
  const unhealthy = nonZero([
    [partitions.incomplete, 'under-replicated'],
    [partitions.belowMin, 'below min'],
    [partitions.withoutPrimary, 'without primary'],
    [partitions.lost, 'lost'],
  ]);
  const healthy =
    serving === null ? `${partitions.ok} ok` : `${serving} accept writes; ${partitions.ok} fully replicated`;
  const lines = [
    `cluster ${cluster.name} (${cluster.id}), created ${timestampText(cluster.foundedAtMs)}, cluster map version ${cluster.bookVersion}`,
    node.commander === '' ? NO_COMMANDER_ADVICE : `commander ${node.commander}`,
    `voters ${voters.join(', ')}`,
    `${counted(members.total, 'member')}: ${members.up} up${others === '' ? '' : `, ${others}`}`,
    `${counted(partitions.total, 'partition')}: ${healthy}${unhealthy === '' ? '' : `, ${unhealthy}`} (${counted(settings.replicas, 'replica')}, min ${settings.min})`,
  ];
  if (partitions.copying) lines.push(`${counted(partitions.copying, 'replica')} catching up`);
  if (settings.ttlDowntime === 'pause') lines.push('TTLs are paused while the cluster is down (ttl-downtime=pause)');
  if (evictsKeys(settings.eviction))
    lines.push(`Keys with a TTL are evicted near the memory limit (eviction=${settings.eviction})`);
  if (node.commander !== '') lines.push(canLoseText(cluster));
  return lines.join('\n');
}

/**
 * The warning for a cluster without a commander (Raft leader). Only a commander updates the cluster map, so nodes that
 * failed since then are still shown as up.
 */
const NO_COMMANDER_ADVICE = `${NO_COMMANDER}. Restart them, or run keyval cluster recover if they are permanently lost\nlast known state:`;

const HEADINGS = ['NODE', 'STATE', 'RAFT', 'TERM', 'LOG', 'MAP', 'COMMANDER', 'DIRECTORY'];
/** The columns to drop, in this order, if the terminal is too narrow. */
const OPTIONAL_COLUMNS = ['DIRECTORY', 'LOG', 'TERM', 'MAP'];

function rowOf(view: ClusterView): string[] {
  if ('error' in view) return [view.endpoint, 'silent', ...HEADINGS.slice(2).map(() => '-')];
  const { state, role, term, lastIndex, bookVersion, commander, directory } = view.answer.node;
  return [
    view.endpoint,
    state,
    role,
    `${term}`,
    `${lastIndex}`,
    `${bookVersion}`,
    orDash(commander),
    orDash(directory),
  ];
}

function problemsText(views: readonly ClusterView[]): string {
  return views
    .flatMap((view) => {
      if ('error' in view) return [`${view.endpoint} does not reply: ${view.error.code}: ${view.error.message}`];
      const { waitsFor, state } = view.answer.node;
      return waitsFor === '' ? [] : [`${view.endpoint} is ${state}: it waits for ${waitsFor}`];
    })
    .join('\n');
}
