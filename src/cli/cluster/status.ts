/** `keyval cluster status`: is there a cluster, who commands it, what is amiss, and what it can stand. */
import { largestOf } from '../../base/arrays.ts';
import type { ClusterView } from '../../client/admin/cluster-admin.ts';
import type { ClusterStatus } from '../../client/admin/cluster-status.ts';
import { ExitCode } from '../../errors.ts';
import type { ClusterSummary, StatusAnswer } from '../../protocol/cluster-facts.ts';
import { printResults } from '../shared/output.ts';
import { fittedTable } from '../shared/table.ts';
import type { Action } from './action.ts';
import { countPartitions, obstacleText, upNodes } from './serving.ts';
import { counted, momentText, nonZero, orDash } from './text.ts';

export const statusAction: Action = {
  name: 'status',
  synopsis: 'status',
  summary:
    'who commands, how many members and partitions are well, how many nodes can be lost; exit code 5 when not all partitions take writes',
  options: [],
  takesOperand: false,
  async run({ client, format }) {
    const [views, found] = await Promise.all([client.admin().views(), client.status()]);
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
    const isWritable = cluster !== null && takesWrites(cluster) && partitions.serving === partitions.total;
    return commander !== '' && isWritable ? ExitCode.ok : ExitCode.noQuorum;
  },
};

function documentOf(view: ClusterView): Record<string, unknown> {
  if ('answer' in view) return { endpoint: view.endpoint, ...view.answer.node };
  return { endpoint: view.endpoint, error: { code: view.error.code, message: view.error.message } };
}

/** Of the node that knows most: one with a commander before one without, then the newest cluster map. Null: none answers. */
export function bestView(views: readonly ClusterView[]): StatusAnswer | null {
  const answers = views.flatMap((view) => ('answer' in view ? [view.answer] : []));
  const rank = ({ node }: StatusAnswer): number =>
    node.bookVersion + (node.commander === '' ? 0 : Number.MAX_SAFE_INTEGER / 2);
  return answers.reduce<StatusAnswer | null>(
    (best, one) => (best === null || rank(one) > rank(best) ? one : best),
    null,
  );
}

function takesWrites({ partitions }: ClusterSummary): boolean {
  return partitions.belowMin + partitions.withoutPrimary + partitions.lost === 0;
}

export const NO_COMMANDER = 'no commander: a majority of the voters is not there';

/** `can lose 1 node and go on, 2 without losing a key` */
export function canLoseText({ canLose, goesOnWithout }: Pick<ClusterSummary, 'canLose' | 'goesOnWithout'>): string {
  return `can lose ${counted(goesOnWithout, 'node')} and go on, ${canLose} without losing a key`;
}

/** `found` adds what the cluster map does not record: primaries that reject writes, for example because they are full. */
export function statusText(views: readonly ClusterView[], found: ClusterStatus | null = null): string {
  const best = bestView(views);
  const serving = found === null ? null : countPartitions(found).serving;
  const { ok = 0, incomplete = 0 } = best?.cluster?.partitions ?? {};
  const isBlocked = found !== null && serving !== null && serving < ok + incomplete;
  const paragraphs = [
    headline(best, isBlocked ? serving : null),
    fittedTable([HEADINGS, ...views.map(rowOf)], YIELDING),
    upgradeText(views),
    problemsText(views),
    isBlocked
      ? upNodes(found)
          .flatMap((node) => obstacleText(node) ?? [])
          .join('\n')
      : '',
  ];
  return paragraphs.filter((paragraph) => paragraph !== '').join('\n\n');
}

/** `serving` is the number of partitions that take writes, if that is fewer than the cluster map suggests. */
function headline(best: StatusAnswer | null, serving: number | null): string {
  if (best === null) return 'no node answers';
  const { node, cluster } = best;
  if (cluster === null)
    return `no cluster yet: ${node.address} is ${node.state}${node.waitsFor === '' ? '' : `, waits for ${node.waitsFor}`}`;
  const { members, partitions, settings, voters } = cluster;
  const others = nonZero([
    [members.down, 'down'],
    [members.leaving, 'leaving'],
    [members.witnesses, members.witnesses === 1 ? 'witness' : 'witnesses'],
  ]);
  const amiss = nonZero([
    [partitions.incomplete, 'short of copies'],
    [partitions.belowMin, 'below min'],
    [partitions.withoutPrimary, 'without primary'],
    [partitions.lost, 'lost'],
  ]);
  const healthy =
    serving === null ? `${partitions.ok} ok` : `${serving} take writes; ${partitions.ok} fully replicated`;
  const lines = [
    `cluster ${cluster.name} (${cluster.id}), founded ${momentText(cluster.foundedAtMs)}, cluster map version ${cluster.bookVersion}`,
    node.commander === '' ? LEADERLESS : `commander ${node.commander}`,
    `voters ${voters.join(', ')}`,
    `${counted(members.total, 'member')}: ${members.up} up${others === '' ? '' : `, ${others}`}`,
    `${counted(partitions.total, 'partition')}: ${healthy}${amiss === '' ? '' : `, ${amiss}`} (${settings.replicas} copies, min ${settings.min})`,
  ];
  if (partitions.copying) lines.push(`${counted(partitions.copying, 'copy', 'copies')} being made`);
  if (settings.ttlDowntime === 'pause') lines.push('TTLs are paused while the cluster is down (ttl-downtime=pause)');
  if (node.commander !== '') lines.push(canLoseText(cluster));
  for (const zone of cluster.criticalZones ?? [])
    lines.push(`zone ${zone} must not be lost: the other voters are no majority; a witness in a third zone mends that`);
  return lines.join('\n');
}

/** During an upgrade: who is still older than the others. */
function upgradeText(views: readonly ClusterView[]): string {
  const cluster = bestView(views)?.cluster;
  const clusterVersion = cluster?.clusterVersion ?? 1;
  const nodes = views.flatMap((view) => ('answer' in view ? [view.answer.node] : []));
  const newest = largestOf(
    nodes.map(({ protocolVersion = 1 }) => protocolVersion),
    1,
  );
  if (newest <= clusterVersion) return '';
  const older = nodes.filter(({ protocolVersion = 1 }) => protocolVersion < newest).map(({ address }) => address);
  const whom =
    older.length === 0
      ? 'every member has been heard'
      : `${older.join(', ')} ${older.length === 1 ? 'is' : 'are'} upgraded`;
  const text = `an upgrade is under way: the cluster speaks protocol version ${clusterVersion} until ${whom}, then ${newest}`;
  if (!cluster?.members.down) return text;
  const end =
    cluster.partitions.withoutPrimary > 0
      ? 'as long as it holds the last copy of a partition'
      : 'as long as replace-after, then left out';
  return `${text}\na member that is down is waited for ${end}`;
}

/** What the cluster map says was decided while there was a commander: it names nobody down who has gone since. */
const LEADERLESS = `${NO_COMMANDER}. Start them again; if they are lost for good: keyval cluster recover\nas it was when there was one:`;

const HEADINGS = ['NODE', 'STATE', 'RAFT', 'TERM', 'LOG', 'MAP', 'COMMANDER', 'DIRECTORY'];
/** What goes first where a terminal is narrow. */
const YIELDING = ['DIRECTORY', 'LOG', 'TERM', 'MAP'];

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
      if ('error' in view) return [`${view.endpoint} does not answer: ${view.error.code}: ${view.error.message}`];
      const { waitsFor, state } = view.answer.node;
      return waitsFor === '' ? [] : [`${view.endpoint} is ${state}: it waits for ${waitsFor}`];
    })
    .join('\n');
}
