/**
 * A cluster as a backup or a restore finds it at its start. Both go on through failovers and restarts, as long as every partition
 * has a holder that lived through them: otherwise it may have begun anew, empty, halfway through the work.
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
  /** By number. */
  readonly partitions: readonly PartitionFacts[];
}

/** A node that hangs is not waited for longer. */
const LOOK_MS = 5000;

export function clusterStateOf(client: BytesClient, options: LoaderOptions): Promise<ClusterState> {
  const attempts = new Attempts({ ...options, timeoutMs: Math.min(options.timeoutMs, LOOK_MS) });
  return attempts.run('reading the cluster map', ({ timeoutMs }) => newestState(client.admin({ timeoutMs })));
}

/** Of the node with the newest cluster map among those that answer. */
async function newestState(admin: ClusterAdmin): Promise<ClusterState> {
  const [newest] = (await admin.views())
    .flatMap((view) =>
      'answer' in view && view.answer.cluster !== null ? { ...view.answer.cluster, endpoint: view.endpoint } : [],
    )
    .sort((one, other) => other.bookVersion - one.bookVersion);
  if (newest === undefined) throw new KeyvalError('KV_NO_QUORUM', 'no member answers; keyval cluster says why');
  const node = admin.at(newest.endpoint);
  return {
    id: newest.id,
    clusterVersion: newest.clusterVersion ?? 1,
    members: (await node.members()).members,
    partitions: await node.partitions(),
  };
}

/** @throws KeyvalError KV_RESTARTED, with `consequence` */
export async function mustHaveLasted(
  client: BytesClient,
  options: LoaderOptions,
  before: ClusterState,
  consequence: string,
): Promise<void> {
  const { members } = await clusterStateOf(client, options);
  const now = new Set(members.map(({ incarnation }) => incarnation));
  const lasted = new Set(
    before.members.filter(({ incarnation }) => now.has(incarnation)).map(({ address }) => address),
  );
  for (const { partition, inSync, eligible } of before.partitions) {
    const holders = [...new Set([...inSync, ...eligible])];
    if (holders.length === 0 || holders.some((address) => lasted.has(address))) continue;
    const text = `every node that held partition ${partition} (${holders.join(', ')}) was restarted or removed meanwhile`;
    throw new KeyvalError('KV_RESTARTED', `${text}: ${consequence}`);
  }
}
