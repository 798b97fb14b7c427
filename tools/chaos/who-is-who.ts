/**
 * Queries the nodes for the current commander (the Raft leader) and the primary of each partition, and checks whether
 * the cluster has fully recovered.
 */
import type { Client, ClusterView } from '../../src/index.ts';
import type { StatusAnswer } from '../../src/protocol/cluster-facts.ts';

/** The timeout is short, because a paused node never replies. */
const ANSWER_MS_MAX = 1000;

export interface WhoIsWho {
  /** The address of each partition's primary, or null if it has none. */
  readonly primaries: readonly (string | null)[];
  /** The address of the Raft leader (the commander), or null if no node knows of one. */
  readonly commander: string | null;
  /** The ID that the cluster received when it was bootstrapped, or null if no node is a member of a cluster. */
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

/** Returns the address of the Raft leader (the commander), as reported by the node with the highest term. */
function commanderIn(answers: readonly StatusAnswer[]): string | null {
  const named = answers.filter(({ node }) => node.commander !== '');
  const [latest] = named.toSorted((one, other) => other.node.term - one.node.term);
  return latest?.node.commander ?? null;
}

/** Returns why the cluster is unhealthy, or null if all `nodes` are up, agree on the Raft leader and are in sync. */
export function findBlocker(views: readonly ClusterView[], nodes: number): string | null {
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
    const { ok, total, incomplete, belowMin, withoutPrimary, lost } = partitions;
    const states = `${incomplete} incomplete, ${belowMin} below min, ${withoutPrimary} without primary, ${lost} lost`;
    const aside = cluster.sick?.find(({ isAside }) => isAside);
    if (ok !== total && aside) return `${aside.address} is set aside (${aside.reason}): ${states}`;
    if (ok !== total) return `${node.address}: of ${total} partitions ${states}`;
  }
  return answers.length === nodes ? null : `${answers.length} members are known`;
}

/** Returns the partitions whose primary is `address`. */
export function partitionsOf({ primaries }: WhoIsWho, address: string): number[] {
  return [...primaries.keys()].filter((partition) => primaries[partition] === address);
}
