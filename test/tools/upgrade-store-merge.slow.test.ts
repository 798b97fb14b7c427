/** Upgrades a stopped cluster of release 0.2.0, and sets `store-merge=size`. Uses the first free ports from 29860. */
import { join } from 'node:path';
import { PATIENT, read } from '../../tools/chaos/durability/crashes.ts';
import { keyOf, STOP_GRACE_MS, untilStored } from '../../tools/chaos/durability/filling.ts';
import { freeAddresses } from '../../tools/cluster/addresses.ts';
import { nodeEntry, runKeyval } from '../../tools/cluster/checkout.ts';
import { ProcessCluster } from '../../tools/cluster/cluster.ts';
import { TestStore } from '../../tools/cluster/store.ts';
import { until } from '../../tools/until.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';

const KEYS = Array.from({ length: 200 }, (_, index) => keyOf(index));
const WAIT = { timeoutMs: 60_000, intervalMs: 100 };

needs('git-history')(
  'store-merge=size can be set after an upgrade, and its unmerged log survives a kill, a stop and a backup',
  async (t) => {
    t.timeout(300_000);
    await using old = await released('e92ebe0');
    await using store = await TestStore.prepare({ store: 'sqlite', mode: 'behind' });
    await using cluster = await ProcessCluster.start({
      addresses: await freeAddresses(3, 29_860),
      args: ['--partitions', '4'],
      ownArgs: store.argsOf,
      hasState: true,
      entry: nodeEntry(old.root),
    });
    await using oldClient = await (await library(old)).connect(cluster.endpoints, PATIENT);
    await Promise.all(KEYS.map((key) => oldClient.put(key, 'old')));
    await oldClient.close();
    await cluster.stop(STOP_GRACE_MS);
    await cluster.start({ entry: nodeEntry(), args: ['--store-merge', 'size'] });
    await using kv = await cluster.connect(PATIENT);
    t.like(
      cluster.logged('option ignored').find(({ option }) => option === '--store-merge'),
      { given: 'size', kept: '30s' },
    );
    await kv.admin().changeSettings({ storeMergeMs: 'size' });
    await until(
      async () =>
        (await kv.admin().views()).every((view) => 'answer' in view && view.answer.cluster?.settings.mergesBySize),
      WAIT,
    );

    const expected = new Map(KEYS.map((key, index) => [key, index % 5 === 0 ? null : 'new']));
    await Promise.all([...expected].map(([key, value]) => (value === null ? kv.delete(key) : kv.put(key, value))));
    await untilStored(kv);
    await kv.close();
    await cluster.kill();
    await cluster.start();
    await using afterKill = await cluster.connect(PATIENT);
    t.deepEqual(Object.fromEntries(await read(afterKill, KEYS)), Object.fromEntries(expected));
    await afterKill.put(keyOf(1), 'last');
    expected.set(keyOf(1), 'last');
    await afterKill.close();
    await cluster.stop(STOP_GRACE_MS);
    t.true(store.hasChangeLog(cluster));

    const file = join(cluster.folder, 'keys.kvb');
    await runKeyval(
      ['backup', ...cluster.nodes.flatMap(({ directory }) => ['--store', store.urlOf(directory)]), file],
      [],
    );
    const target = await readyNode(t);
    await runKeyval(['restore', file], [target.address]);
    await using restored = await target.client({ timeoutMs: WAIT.timeoutMs });
    t.deepEqual(Object.fromEntries(await read(restored, KEYS)), Object.fromEntries(expected));

    await cluster.start();
    await using afterStop = await cluster.connect(PATIENT);
    t.deepEqual(Object.fromEntries(await read(afterStop, KEYS)), Object.fromEntries(expected));
    // SQL readers get current tables back without a further write.
    await afterStop.admin().changeSettings({ storeMergeMs: 0 });
    await until(() => !store.hasChangeLog(cluster), { ...WAIT, goal: 'the logs are merged' });
    await untilStored(afterStop);
    const lines = [...expected].flatMap(([key, value]) => (value === null ? [] : `${key}|${value}`));
    for (const rows of await store.rows(cluster)) t.deepEqual(rows.sort(), lines);
    t.deepEqual(cluster.complaints, []);
  },
);
