/**
 * The membership changes that the healing benchmark performs under load: moving the cluster to other machines, and
 * permanently killing a member.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, KeyvalError } from '../../../src/index.ts';
import type { NodeHosts } from '../../chaos/hosts.ts';
import { untilKeptBy, untilMember, untilRemoved } from '../../chaos/members.ts';
import type { ChaosNode, ChaosNodes } from '../../cluster/cluster.ts';
import type { PhasedLoad } from './phased-load.ts';

/** Long enough that the failover is over before the copying begins. */
export const REPLACE_AFTER_MS = 3000;
const JOIN_MS_MAX = 60_000;
const STEP_MS_MAX = 300_000;

export interface Stage {
  readonly nodes: ChaosNodes;
  /** For machines that join. */
  readonly spares: NodeHosts[];
  /** The operator's. */
  readonly client: Client;
  readonly load: PhasedLoad;
}

/** Three members become five, and three again, none of them one of the first. */
export async function move(stage: Stage): Promise<void> {
  const [first, second, third] = stage.nodes.all as [ChaosNode, ChaosNode, ChaosNode];
  await grow(stage);
  await grow(stage);
  await shrink(stage, first);
  await grow(stage);
  await shrink(stage, second);
  await shrink(stage, third);
}

/** A member is killed for good, and the others make its copies anew. */
export async function lose(stage: Stage): Promise<void> {
  const { nodes, load } = stage;
  await load.phase('killed, waited for', () =>
    Promise.all([nodes.lose(nodes.all[0] as ChaosNode), delay(REPLACE_AFTER_MS)]),
  );
  await load.phase('copying', () => inPlace(stage));
}

async function grow(stage: Stage): Promise<void> {
  const { nodes, spares, client, load } = stage;
  const node = await nodes.add(spares.shift() as NodeHosts);
  await must(untilMember(client, node.name, JOIN_MS_MAX));
  await load.phase(`joined: ${nodes.all.length} members`, () => inPlace(stage));
}

async function shrink(stage: Stage, node: ChaosNode): Promise<void> {
  const { nodes, client, load } = stage;
  await load.phase(`removed: ${nodes.all.length - 1} members`, async () => {
    await must(untilRemoved(client, node.name, false, STEP_MS_MAX));
    await node.stop();
    await nodes.lose(node);
    await inPlace(stage);
  });
}

function inPlace({ nodes, client }: Stage): Promise<void> {
  const names = nodes.all.map(({ name }) => name);
  return must(untilKeptBy(client, names, STEP_MS_MAX));
}

async function must(wait: Promise<string | null>): Promise<void> {
  const obstacle = await wait;
  if (obstacle !== null) throw new KeyvalError('KV_DEADLINE', `the change of members does not end: ${obstacle}`);
}
