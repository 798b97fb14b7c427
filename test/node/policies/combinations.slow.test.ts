/** Tests quotas and histories together, with the most policies, a witness and a slow primary. */
import type { ExecutionContext } from 'ava';
import { hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import { cacheWith, flood, keysOf, MIB } from '../eviction/support.ts';
import { replicaVerdicts } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';
import { fillQuota, highestUse, OVER_QUOTA, savedValues } from './support.ts';

const CACHE = { ...cacheWith('lru'), memoryBytesMax: 8 * MIB };

/** Floods one quota and edits a key of another while `incident` runs, and checks that both policies have held. */
async function expectPoliciesToHold(
  t: ExecutionContext,
  c: StoredCluster,
  incident: () => Promise<void>,
): Promise<void> {
  const kv = c.client;
  await kv.admin().setPolicy('cache/', { quotaBytes: MIB });
  await kv.admin().setPolicy('config/', { quotaBytes: MIB, history: 3 });
  const others = await flood(c, MIB / 2, { prefix: 'other/' });
  let [isOver, count] = [false, 0n];
  const load = (async (): Promise<void> => {
    for (; !isOver || count < 40n; await c.sleep(100)) {
      await flood(c, MIB / 4, { prefix: `cache/${count}/` });
      count = await kv.incr('config/k');
    }
  })();
  await incident();
  isOver = true;
  await load;
  await c.sleep(1000);
  t.is((await keysOf(c, 'other/')).length, others);
  t.true(highestUse(c, 'cache/') > 0.7 && highestUse(c, 'cache/') <= 0.9, `the use is ${highestUse(c, 'cache/')}`);
  t.deepEqual(
    await savedValues(kv, 'config/k'),
    [5n, 4n, 3n, 2n, 1n].map((back) => `${count - back}`),
  );
  t.deepEqual(await replicaVerdicts(c), ['same']);
}

scenario(
  'policies hold on two data nodes and a witness, while the primary restarts',
  { ...CACHE, witness: 2 },
  (t, c) =>
    expectPoliciesToHold(t, c, async () => {
      await c.sleep(500);
      c.kill([c.primary]);
      await c.sleep(3000);
      await c.start();
    }),
);

scenario('policies hold while a slow primary is set aside and returns', CACHE, (t, c) =>
  expectPoliciesToHold(t, c, async () => {
    await c.sleep(4000);
    const mend = impair(c.sim.network, hostPairsOf(c.sim, c.primary.host), { roundTripMs: 100 });
    await c.until(() => c.map.members.some((member) => member?.aside));
    mend();
    await c.until(() => c.map.partitions.every(({ isr }) => isr.length === 3));
  }),
);

scenario('each of 64 policies applies to its own prefix, and a further one is rejected', {}, async (t, c) => {
  const admin = c.client.admin();
  for (let at = 0; at < 64; at += 1) await admin.setPolicy(`{t}${at}/`, { quotaBytes: MIB, history: 1 });
  await t.throwsAsync(admin.setPolicy('more/', { history: 1 }), { code: 'KV_USAGE', message: /at most 64/ });
  const puts = Array.from({ length: 64 }, (_, at) => ({ put: `{t}${at}/k`, value: 'v'.repeat(1000) }));
  await c.client.atomic(puts);
  await fillQuota(c, '{t}9/');
  await t.throwsAsync(c.client.atomic(puts), OVER_QUOTA);
  await c.client.atomic(puts.toSpliced(9, 1));
  t.deepEqual(await savedValues(c.client, '{t}63/k'), [null, 'v'.repeat(1000)]);
  t.deepEqual(await savedValues(c.client, '{t}9/k'), [null]);
});
