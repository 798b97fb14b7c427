/**
 * Records the state of a cluster at the start of a backup or restore, in order to detect data loss at the end.
 * Failovers and restarts are tolerated as long as one replica of each partition stayed up; otherwise the partition may
 * have been reset to empty during the operation.
 */
import type { ClusterAdmin } from '../../client/admin/cluster-admin.ts';
import { KeyvalError } from '../../errors.ts';
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import type { BytesClient } from '../shared/connection.ts';

export interface ClusterState {
  readonly id: string;
  readonly clusterVersion: number;
  readonly members: readonly MemberFacts[];
  /** The partitions, indexed by partition number. */
  readonly partitions: readonly PartitionFacts[];
}

/** The maximum timeout for querying a node's view of the cluster, so that a hung node does not block the command. */
const QUERY_MS = 5000;

export function clusterStateOf(client: BytesClient, options: LoaderOptions): Promise<ClusterState> {
  const attempts = new Attempts({ ...options, timeoutMs: Math.min(options.timeoutMs, QUERY_MS) });
  return attempts.run('reading the cluster map', ({ timeoutMs }) => newestState(client.admin({ timeoutMs })));
}

/** Returns the cluster state from the reachable node that has the newest cluster map. */
async function newestState(admin: ClusterAdmin): Promise<ClusterState> {
  const [newest] = (await admin.views())
    .flatMap((view) =>
      'answer' in view && view.answer.cluster !== null ? { ...view.answer.cluster, endpoint: view.endpoint } : [],
    )
    .sort((one, other) => other.bookVersion - one.bookVersion);
  if (newest === undefined)
    throw new KeyvalError('KV_NO_QUORUM', 'no cluster member responded; run keyval cluster to see why');
  const node = admin.at(newest.endpoint);
  return {
    id: newest.id,
    clusterVersion: newest.clusterVersion ?? 1,
    members: (await node.members()).members,
    partitions: await node.partitions(),
  };
}

/**
 * Checks that every partition has at least one replica that has stayed up since `before` was recorded.
 * @throws KeyvalError KV_RESTARTED otherwise, with `consequence` appended to the message.
 */
export async function checkNoDataLoss(
  client: BytesClient,
  options: LoaderOptions,
  before: ClusterState,
  consequence: string,
): Promise<void> {
  const { members } = await clusterStateOf(client, options);
  const now = new Set(members.map(({ incarnation }) => incarnation));
  const survivors = new Set(
    before.members.filter(({ incarnation }) => now.has(incarnation)).map(({ address }) => address),
  );
  for (const { partition, inSync, eligible } of before.partitions) {
    const holders = [...new Set([...inSync, ...eligible])];
    if (holders.length === 0 || holders.some((address) => survivors.has(address))) continue;
    const text = `every node that held partition ${partition} (${holders.join(', ')}) was restarted or removed during the operation`;
    throw new KeyvalError('KV_RESTARTED', `${text}: ${consequence}`);
  }
}
