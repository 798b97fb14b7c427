// kill −9: of any one node nothing is noticed but a pause; of all of them nothing is passed over in silence.
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import type { ClusterStatus } from '../../src/index.ts';
import { getk } from '../helpers/bodies.ts';
import { keepingCluster, type ProcessCluster, servingCluster } from '../helpers/process-cluster.ts';
import { describe, RawClient } from '../helpers/raw-client.ts';
import { codeIn } from '../helpers/raw-session.ts';
import { Counting, primariesOf, replicasOf, spreadPrimaries, statusWith } from './support/counting.ts';

const PORT = 26_200;
const ALL = [0, 1, 2];

test.serial(
  'R4, R14: each of three nodes killed, with its directory and without: no error, nothing lost',
  async (t) => {
    const cluster = await keepingCluster(t, PORT, '--partitions', '32');
    const kv = await cluster.client({ timeoutMs: 5000 });
    t.teardown(() => kv.close());
    await spreadPrimaries(kv, cluster.addresses);
    const counting = new Counting(kv);
    await counting.goOn();
    for (const victim of ALL) {
      await cluster.kill(victim);
      await counting.goOn();
      if (victim === 2) rmSync(cluster.directory(victim), { recursive: true });
      t.is((await cluster.start(victim)).type, 'ready', 'it is in sync again');
      await counting.goOn();
      t.deepEqual(counting.complaints, [], `node ${victim + 1} killed`);
    }
    const spread = (status: ClusterStatus): boolean =>
      primariesOf(status, cluster.addresses).every((count) => count > 3);
    t.not(await statusWith(kv, spread), null, 'primaries move back');
    const { held, acknowledged } = await counting.stop();
    t.deepEqual(counting.complaints, []);
    t.deepEqual(held, acknowledged);
    t.deepEqual(await replicasOf(kv), ['same 3']);
  },
);

/** Kills all nodes, and starts them again without waiting for anything. */
async function restartAll(cluster: ProcessCluster): Promise<void> {
  await Promise.all(ALL.map((index) => cluster.kill(index)));
  for (const index of ALL) cluster.launch(index);
}

/** What a node answers to a plain GETK, once it says more than that somebody is away. */
async function lossTold(address: string, key: string): Promise<string> {
  for (let tries = 0; tries < 400; tries += 1) {
    const raw = await RawClient.login(address).catch(() => null);
    const reply = (await raw?.request('GETK', 1, getk(key)).catch(() => null)) ?? null;
    raw?.destroy();
    if (reply !== null && /is lost/.test(describe(reply))) return `${codeIn(reply)} ${describe(reply)}`;
    await sleep(20);
  }
  return 'the loss was never told';
}

test.serial(
  'R9: all nodes killed: the cluster is the same, and what it has lost stays lost until somebody acts',
  async (t) => {
    const cluster = await keepingCluster(t, PORT + 1, '--partitions', '8');
    const kv = await cluster.client();
    t.teardown(() => kv.close());
    await kv.put('key', 'value');
    await restartAll(cluster);
    const { keepers } = await cluster.logged('partitions lost');
    t.true((keepers as string[]).every((keeper) => cluster.addresses.includes(keeper)));
    const refusal = await lossTold(cluster.addresses[1] as string, 'key');
    t.regex(
      refusal,
      /^KV_NO_QUORUM .*partition \d is lost because all of its replicas are gone \(127\.0\.0\.\d:\d+.*on-loss=empty/,
    );
    await t.throwsAsync(kv.put('key', 'other', { timeoutMs: 1000 }), { code: 'KV_NO_QUORUM' });
    t.deepEqual(cluster.lines('cluster founded'), []);
    t.deepEqual(cluster.lines('lost partitions begin anew, empty'), []);
  },
);

test.serial('R9, L2: with --on-loss empty it begins anew, says so, and revisions grow', async (t) => {
  const cluster = await keepingCluster(t, PORT + 2, '--partitions', '8', '--on-loss', 'empty');
  const before = await cluster.client();
  t.teardown(() => before.close());
  const revision = await before.put('key', 'value');
  await restartAll(cluster);
  await cluster.logged('lost partitions begin anew, empty');
  t.deepEqual(cluster.lines('cluster founded'), []);
  const after = await cluster.client({ timeoutMs: 20_000 });
  t.teardown(() => after.close());
  t.is(await after.get('key'), null);
  t.true((await after.put('key', 'other')) > revision);
});

test.serial('L2: nodes without directories begin a new cluster, whose tokens are greater', async (t) => {
  const cluster = await servingCluster(t, PORT + 3, { args: ['--partitions', '8'] });
  const before = await cluster.client();
  t.teardown(() => before.close());
  const held = await before.lock('job');
  const { clusterId } = await cluster.logged('cluster founded');
  await restartAll(cluster);
  // How long processes take to start is not what is asked here: a client waits 5 s for the first node.
  const founded = await cluster.logged('cluster founded');
  t.not(founded.clusterId, clusterId);
  const after = await cluster.client({ timeoutMs: 20_000 });
  t.teardown(() => after.close());
  const lock = await after.lock('job');
  t.true(lock.token > held.token, `${lock.token} is not above ${held.token}`);
});
