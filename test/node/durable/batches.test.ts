/** The batches that a node passes to its store for one write. */

import { statusText } from '../../../src/cli/commands/status.ts';
import { decodeMap, encodeMap } from '../../../src/cluster/cluster-map-codec.ts';
import type { Batch, Store } from '../../../src/durable/store-port.ts';
import type { Node } from '../../../src/node/node.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

/** Writes a key, and returns the first batch that the primary starts afterwards. */
async function batchOfPut(c: StoredCluster): Promise<Batch> {
  await c.client.put('a', 'attaches the session');
  await c.stored();
  const store = (c.primary.node as Node).context.ports.store as Store;
  const write = store.write.bind(store);
  const batches: Batch[] = [];
  store.write = (batch) => {
    batches.push(batch);
    return write(batch);
  };
  await c.client.put('a', '1');
  await c.until(() => batches.length > 0);
  return batches[0] as Batch;
}

scenario(
  'S34: a node may persist a write by appending to a journal file in write-through mode, but not in write-behind mode',
  { stores: [LOCAL_BEHIND, LOCAL_THROUGH] },
  async (t, c) => {
    t.is((await batchOfPut(c)).mayJournal, c.map.store?.mode === 'through');
  },
);

scenario(
  'in write-through mode, a put sends only the changed partition to the store',
  { stores: [LOCAL_THROUGH], partitions: 8 },
  async (t, c) => {
    t.deepEqual(
      (await batchOfPut(c)).parts.map(({ isWhole }) => isWhole),
      [false],
    );
  },
);

scenario(
  'S38: a new cluster lets its stores defer merges, and store-merge changes that without affecting other settings',
  { stores: [LOCAL_BEHIND, LOCAL_THROUGH] },
  async (t, c) => {
    t.is((await batchOfPut(c)).deferMs, 30_000);
    for (const storeMergeMs of [999, 300_001])
      await t.throwsAsync(c.client.admin().changeSettings({ storeMergeMs }), { code: 'KV_USAGE' });
    for (const storeMergeMs of [0, 'size', 300_000] as const) {
      await c.client.admin().changeSettings({ storeMergeMs });
      await c.client.admin().changeSettings({ eviction: 'ttl' });
      t.is((await batchOfPut(c)).deferMs, storeMergeMs === 'size' ? Number.POSITIVE_INFINITY : storeMergeMs);
      t.true(c.map.settings.countsDowntime);
      t.deepEqual(decodeMap(encodeMap(c.map))?.settings, c.map.settings);
    }
  },
);

scenario(
  'S10: with store-merge=size, lightly loaded partitions share batches, and no change waits longer for one',
  { stores: [LOCAL_BEHIND], partitions: 32 },
  async (t, c) => {
    await c.client.admin().changeSettings({ storeMergeMs: 'size' });
    const before = c.facts().batches;
    const untilMs = c.sim.world.nowMs + 8000;
    for (let index = 0; c.sim.world.nowMs < untilMs; index += 1) {
      await c.client.put(`key${index}`, '1');
      await c.sleep(20);
      const { lagMs, backupLagMs } = c.facts();
      t.true(lagMs <= 520 && backupLagMs <= 5120, `the lags are ${lagMs} and ${backupLagMs} ms`);
    }
    const batches = c.facts().batches - before;
    t.true(batches <= 22, `${batches} batches`);
  },
);

scenario(
  'keyval status recommends store-merge=size for excess writes until it is set',
  { store: LOCAL_BEHIND },
  async (t, c) => {
    const text = async (): Promise<string> => statusText(await c.client.status(), null, 1000);
    t.notRegex(await text(), /store-merge/);
    const store = (c.primary.node as Node).context.ports.store as Store;
    Object.assign(store, { meter: { excess: { bytesPerSecond: 2e6, factor: 60 } } });
    t.regex(await text(), /60 times .* 173 GB a day\.\n.*`keyval cluster settings store-merge=size`.*SQL/);
    await c.client.admin().changeSettings({ storeMergeMs: 'size' });
    await c.sleep(1000);
    t.notRegex(await text(), /store-merge/);
  },
);
