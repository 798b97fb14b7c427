/**
 * Checks that current nodes can open state directories written by a released version, however the old nodes were
 * stopped. The cluster's identity, members and epochs must carry over. The nodes use a secret, so that authentication
 * between old and new nodes is tested too.
 */

import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Client, connect, type MembersAnswer } from '../../src/index.ts';
import { type Check, expectNone } from '../chaos/check.ts';
import { retryUntil } from '../chaos/retry.ts';
import type { Say } from '../chaos/scene.ts';
import { loopbackAddresses } from '../cluster/addresses.ts';
import { nodeEntry } from '../cluster/checkout.ts';
import { ProcessCluster } from '../cluster/cluster.ts';
import type { Version } from './versions.ts';

const KEY = 'epochs go on';
/** The lease is short, because a restarted cluster waits for earlier leases to expire. */
const LEASE_MS = 1000;
const ARGS: readonly string[] = ['--partitions', '16', '--on-loss', 'empty', '--max-lease', `${LEASE_MS}ms`];
const RECOVERY_MS_MAX = 60_000;
const AGAIN_MS = 200;

const SECRET = 'the secret of this cluster';

/** The procedures for upgrading a running cluster from the released version to the current one, by name. */
const ways = {
  'kill -9 of all': async (cluster: ProcessCluster): Promise<void> => {
    await cluster.kill();
    cluster.launch({ entry: nodeEntry() });
  },
  'a restart of one after the other, with a secret': async (cluster: ProcessCluster): Promise<void> => {
    for (const node of cluster.nodes) {
      await node.signal('SIGTERM');
      node.launch({ entry: nodeEntry() });
      await node.untilReady();
    }
  },
  'an orderly stop of all': async (cluster: ProcessCluster): Promise<void> => {
    await cluster.stop();
    cluster.launch({ entry: nodeEntry() });
  },
} as const;
export type Way = keyof typeof ways;

export interface DirectoriesOptions {
  readonly folder: string;
  readonly port: number;
  /** The upgrade procedures to test. The default is all of them. */
  readonly only?: readonly Way[];
  readonly say: Say;
}

/** The properties of a cluster that must survive a restart of all its nodes. */
interface Identity {
  readonly id: string;
  readonly members: string;
  readonly revision: bigint;
  readonly token: bigint;
}

export async function openDirectories(released: Version, options: DirectoriesOptions): Promise<Check[]> {
  const { folder, port, say, only = Object.keys(ways) as Way[] } = options;
  await mkdir(folder, { recursive: true });
  const secretFile = join(folder, 'secret');
  await writeFile(secretFile, SECRET);
  const args = [...ARGS, '--secret-file', secretFile];
  const checks: Check[] = [];
  for (const [index, way] of only.entries()) {
    say(`directories after ${way}`);
    await using cluster = await ProcessCluster.start({
      addresses: loopbackAddresses(3, port + index, 21),
      folder: join(folder, `${index}`),
      args,
      hasState: true,
      watchesMemory: true,
      entry: nodeEntry(released.root),
    });
    checks.push(expectNone(`directories open after ${way}`, await changesBy(way, cluster)));
  }
  return checks;
}

/** Upgrades the cluster, and lists the nodes that failed and the parts of the cluster's identity that changed. */
async function changesBy(way: Way, cluster: ProcessCluster): Promise<string[]> {
  const { endpoints } = cluster;
  const before = await identityOf(endpoints, true);
  await ways[way](cluster);
  const blockers = await Promise.all(cluster.nodes.map((node) => node.untilReady()));
  const late = blockers.filter((blocker) => blocker !== null);
  const changes = late.length > 0 ? late : differences(before, await identityOf(endpoints, false));
  return [...changes, ...cluster.complaints];
}

/**
 * Reads the cluster properties that must survive a restart. If `moves` is true, it first moves one partition's primary
 * to another node, so that the cluster map differs from its initial state.
 */
async function identityOf(endpoints: readonly string[], moves: boolean): Promise<Identity> {
  const options = { connectTimeoutMs: RECOVERY_MS_MAX, leaseMs: LEASE_MS, secret: SECRET };
  await using client = await connect(endpoints, options);
  const admin = client.admin({ timeoutMs: RECOVERY_MS_MAX });
  if (moves) await admin.transfer(0);
  const [view] = await admin.views();
  if (view === undefined || 'error' in view) throw view?.error ?? new Error('no node answers');
  const { revision, token } = await written(client);
  return { id: `${view.answer.cluster?.id}`, members: membersIn(await admin.members()), revision, token };
}

async function written(client: Client): Promise<Pick<Identity, 'revision' | 'token'>> {
  const untilMs = performance.now() + RECOVERY_MS_MAX;
  const revision = await retryUntil(() => client.put(KEY, 'written'), untilMs, AGAIN_MS);
  const lock = await retryUntil(() => client.lock(KEY), untilMs, AGAIN_MS);
  await lock?.release({ confirm: true });
  return { revision: revision ?? 0n, token: lock?.token ?? 0n };
}

function membersIn({ members }: MembersAnswer): string {
  const facts = members.map(({ slot, address, isVoter }) => `${slot} ${address} ${isVoter}`);
  return facts.sort().join(', ');
}

function differences(before: Identity, after: Identity): string[] {
  return [
    ...(before.id === after.id ? [] : [`cluster ${before.id} became ${after.id}`]),
    ...(before.members === after.members ? [] : [`members ${before.members} became ${after.members}`]),
    ...(before.revision < after.revision ? [] : [`revision ${after.revision} came behind ${before.revision}`]),
    ...(before.token < after.token ? [] : [`token ${after.token} came behind ${before.token}`]),
  ];
}
