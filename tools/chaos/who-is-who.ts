/**
 * Queries the nodes for the current commander (the Raft leader) and the primary of each partition, and checks whether
 * the cluster has fully recovered.
 */
import type { Client, ClusterView } from '../../src/index.ts';
import type { StatusAnswer } from '../../src/protocol/cluster-facts.ts';

/** A node that is paused says nothing. */
const ANSWER_MS_MAX = 1000;

export interface WhoIsWho {
  /** By partition: the address of its primary; null: none. */
  readonly primaries: readonly (string | null)[];
  /** The address of the commander; null: none known. */
  readonly commander: string | null;
  /** Tells one bootstrap from another; null: no node knows a cluster. */
  readonly identity: string | null;
}

export async function whoIsWho(client: Client): Promise<WhoIsWho> {
  const answers = answersIn(await viewsOf(client));
  const cluster = answers.find((answer) => answer.cluster !== null)?.cluster;
  const { router } = client.dispatcher;
  return {
    primaries: Array.from({ length: router.partitions }, (_, partition) => router.linkOf(partition)?.endpoint ?? null),
    commander: commanderIn(answers),
    identity: cluster ? `${cluster.id} of ${cluster.foundedAtMs}` : null,
  };
}

export function viewsOf(client: Client): Promise<ClusterView[]> {
  return client.admin({ timeoutMs: ANSWER_MS_MAX }).views();
}

function answersIn(views: readonly ClusterView[]): StatusAnswer[] {
  return views.flatMap((view) => ('answer' in view ? [view.answer] : []));
}

/** Of the highest term that any node has heard of. */
function commanderIn(answers: readonly StatusAnswer[]): string | null {
  const named = answers.filter(({ node }) => node.commander !== '');
  const [latest] = named.toSorted((one, other) => other.node.term - one.node.term);
  return latest?.node.commander ?? null;
}

/** Why it is not so that all `nodes` are there, agree, and hold all that they should; null: it is so. */
export function obstacleIn(views: readonly ClusterView[], nodes: number): string | null {
  const silent = views.find((view) => 'error' in view);
  if (silent !== undefined) return `${silent.endpoint}: ${silent.error.message}`;
  const answers = answersIn(views);
  const commander = commanderIn(answers);
  if (commander === null) return 'there is no commander';
  for (const { node, cluster } of answers) {
    if (cluster === null || node.state !== 'member') return `${node.address} is ${node.state}: ${node.waitsFor}`;
    if (node.commander !== commander) return `${node.address} follows ${node.commander || 'nobody'}, not ${commander}`;
    const { members, partitions } = cluster;
    if (members.up !== nodes) return `${node.address} knows of ${members.up} members that are up`;
    if (partitions.ok !== partitions.total) return `${node.address}: ${partitionsText(partitions)}`;
  }
  return answers.length === nodes ? null : `${answers.length} members are known`;
}

type PartitionCounts = NonNullable<StatusAnswer['cluster']>['partitions'];

function partitionsText({ total, incomplete, belowMin, withoutPrimary, lost }: PartitionCounts): string {
  const states = `${incomplete} incomplete, ${belowMin} below min, ${withoutPrimary} without primary, ${lost} lost`;
  return `of ${total} partitions ${states}`;
}

/** Partitions whose primary is `address`. */
export function partitionsOf({ primaries }: WhoIsWho, address: string): number[] {
  return [...primaries.keys()].filter((partition) => primaries[partition] === address);
}
