// Tests kill -9. Killing one node only delays clients, and killing all nodes never loses data silently.

import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import type { ClusterStatus } from '../../src/index.ts';
import type { ProcessCluster } from '../../tools/cluster/cluster.ts';
import { poll } from '../../tools/until.ts';
import { getk } from '../helpers/bodies.ts';
import { servingCluster, untilLogged } from '../helpers/process-cluster.ts';
import { describe, RawClient } from '../helpers/raw-client.ts';
import { codeIn } from '../helpers/raw-session.ts';
import { Counting, primariesOf, replicasOf, spreadPrimaries, statusWith } from './support/counting.ts';

const PORT = 26_200;
const ALL = [0, 1, 2];

test.serial(
  'R4, R14: killing and restarting each of three nodes in turn causes no errors and loses no writes',
  async (t) => {
    const cluster = await servingCluster(t, PORT, { hasState: true, args: ['--partitions', '32'] });
    const kv = await cluster.connect({ timeoutMs: 5000 });
    t.teardown(() => kv.close());
    await spreadPrimaries(kv, cluster.endpoints);
    const counting = new Counting(kv);
    await counting.goOn();
    for (const victim of ALL) {
      await cluster.node(victim).kill();
      await counting.goOn();
      if (victim === 2) rmSync(cluster.node(victim).directory, { recursive: true });
      await cluster.node(victim).start();
      await counting.goOn();
      t.deepEqual(counting.complaints, [], `node ${victim + 1} killed`);
    }
    const spread = (status: ClusterStatus): boolean =>
      primariesOf(status, cluster.endpoints).every((count) => count > 3);
    t.not(await statusWith(kv, spread), null, 'primaries move back');
    const { held, acknowledged } = await counting.stop();
    t.deepEqual(counting.complaints, []);
    t.deepEqual(held, acknowledged);
    t.deepEqual(await replicasOf(kv), ['same 3']);
  },
);

/** Kills all nodes, and starts them again without waiting for anything. */
async function restartAll(cluster: ProcessCluster): Promise<void> {
  await cluster.kill();
  cluster.launch();
}

/** Polls a node with GETK until it reports the partition as lost, and returns that error. */
async function lossTold(address: string, key: string): Promise<string> {
  for (let tries = 0; tries < 400; tries += 1) {
    const raw = await RawClient.login(address).catch(() => null);
    const reply = (await raw?.request('GETK', 1, getk(key)).catch(() => null)) ?? null;
    raw?.destroy();
    if (reply !== null && /is lost/.test(describe(reply))) return `${codeIn(reply)} ${describe(reply)}`;
    await sleep(20);
  }
  return 'the node never reported the loss';
}

test.serial(
  'R9: a cluster without a store rejects requests for its lost data after all nodes are killed and restarted',
  async (t) => {
    const cluster = await servingCluster(t, PORT + 1, {
      hasState: true,
      args: ['--partitions', '8', '--store', 'none'],
    });
    const kv = await cluster.connect();
    t.teardown(() => kv.close());
    await kv.put('key', 'value');
    await restartAll(cluster);
    const { keepers } = await untilLogged(cluster, 'partitions lost');
    t.true((keepers as string[]).every((keeper) => cluster.endpoints.includes(keeper)));
    const refusal = await lossTold(cluster.endpoints[1] as string, 'key');
    t.regex(
      refusal,
      /^KV_NO_QUORUM .*partition \d is lost because all of its in-sync replicas are gone \(127\.0\.0\.\d:\d+.*on-loss=empty/,
    );
    // A call fails with KV_UNREACHABLE until the client has reconnected, and whenever all nodes stall at its deadline.
    const put = () => kv.put('key', 'other', { timeoutMs: 1000 }).catch(({ code }) => code);
    t.is(await poll(put, (outcome) => outcome !== 'KV_UNREACHABLE'), 'KV_NO_QUORUM');
    t.deepEqual(cluster.logged('cluster founded'), []);
    t.deepEqual(cluster.logged('lost partitions begin anew, empty'), []);
  },
);

test.serial('R9, L2: with --on-loss empty, revisions keep increasing after a restart loses all data', async (t) => {
  const cluster = await servingCluster(t, PORT + 2, {
    hasState: true,
    args: ['--partitions', '8', '--on-loss', 'empty'],
  });
  const before = await cluster.connect();
  t.teardown(() => before.close());
  const revision = await before.put('key', 'value');
  await restartAll(cluster);
  await untilLogged(cluster, 'lost partitions begin anew, empty');
  t.deepEqual(cluster.logged('cluster founded'), []);
  const after = await cluster.connect({ timeoutMs: 20_000 });
  t.teardown(() => after.close());
  t.is(await after.get('key'), null);
  t.true((await after.put('key', 'other')) > revision);
});

test.serial(
  'L2: restarted nodes without state directories form a new cluster with higher fencing tokens',
  async (t) => {
    const cluster = await servingCluster(t, PORT + 3, { args: ['--partitions', '8'] });
    const before = await cluster.connect();
    t.teardown(() => before.close());
    const held = await before.lock('job');
    const { clusterId } = await untilLogged(cluster, 'cluster founded');
    await restartAll(cluster);
    // The test waits for the bootstrap first, because a client waits only 5 s for a node and startup can take longer.
    const founded = await untilLogged(cluster, 'cluster founded');
    t.not(founded.clusterId, clusterId);
    const after = await cluster.connect({ timeoutMs: 20_000 });
    t.teardown(() => after.close());
    const lock = await after.lock('job');
    t.true(lock.token > held.token, `${lock.token} is not above ${held.token}`);
  },
);
