/**
 * The membership changes that the healing benchmark performs under load: moving the cluster to other machines, and
 * permanently killing a member.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type Client, KeyvalError } from '../../../src/index.ts';
import { untilKeptBy, untilMember, untilRemoved } from '../../chaos/members.ts';
import type { ProcessCluster } from '../../cluster/cluster.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import type { PhasedLoad } from './phased-load.ts';

/** This delay lets the failover finish before re-replication starts. */
export const REPLACE_AFTER_MS = 3000;
const JOIN_MS_MAX = 60_000;
const STEP_MS_MAX = 300_000;

export interface Stage {
  readonly cluster: ProcessCluster;
  /** The addresses for nodes that join later. */
  readonly spares: string[];
  /** The client that sends the admin requests. */
  readonly client: Client;
  readonly load: PhasedLoad;
}

/** Grows the cluster from three members to five and shrinks it to three again, replacing all initial members. */
export async function move(stage: Stage): Promise<void> {
  const [first, second, third] = stage.cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  await grow(stage);
  await grow(stage);
  await shrink(stage, first);
  await grow(stage);
  await shrink(stage, second);
  await shrink(stage, third);
}

/** Kills a member permanently, and waits until the others have rebuilt its replicas. */
export async function lose(stage: Stage): Promise<void> {
  const { cluster, load } = stage;
  await load.phase('killed, waited for', () =>
    Promise.all([cluster.lose(cluster.nodes[0] as ClusterNode), delay(REPLACE_AFTER_MS)]),
  );
  await load.phase('copying', () => inPlace(stage));
}

async function grow(stage: Stage): Promise<void> {
  const { cluster, spares, client, load } = stage;
  const node = cluster.add(spares.shift() as string);
  await must(untilMember(client, node.address, JOIN_MS_MAX));
  await load.phase(`joined: ${cluster.nodes.length} members`, () => inPlace(stage));
}

async function shrink(stage: Stage, node: ClusterNode): Promise<void> {
  const { cluster, client, load } = stage;
  await load.phase(`removed: ${cluster.nodes.length - 1} members`, async () => {
    await must(untilRemoved(client, node.address, false, STEP_MS_MAX));
    await node.stop();
    await cluster.lose(node);
    await inPlace(stage);
  });
}

function inPlace({ cluster, client }: Stage): Promise<void> {
  return must(untilKeptBy(client, cluster.endpoints, STEP_MS_MAX));
}

async function must(wait: Promise<string | null>): Promise<void> {
  const obstacle = await wait;
  if (obstacle !== null) throw new KeyvalError('KV_DEADLINE', `the change of members does not end: ${obstacle}`);
}
