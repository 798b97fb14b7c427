/** A real node under heavy load, whose SQLite store has a change log (S38). */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { NodeOptions } from '../../src/index.ts';
import { runLoops, startLoops } from '../../tools/load.ts';
import { until } from '../../tools/until.ts';
import { readyNode } from '../helpers/node.ts';
import { formatOf, keysInTables, sqliteSiteOf } from '../io/store/support/sqlite-site.ts';

const KEYS = 8000;

/** Starts a node, and overwrites its keys until `load.stop()`. Resolves when the store has a log. */
async function busyNode(t: ExecutionContext, storeMode: 'behind' | 'through') {
  t.timeout(180_000);
  const site = sqliteSiteOf(t);
  const options: NodeOptions = { data: join(site.folder, 'state'), store: site.url, storeMode, partitions: 4 };
  const node = await readyNode(t, options);
  const kv = await node.client({ timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  await runLoops({ loops: 500, count: KEYS }, (index) => kv.put(`k${index}`, 'first'));
  const load = startLoops(500, (index) => kv.put(`k${index % KEYS}`, `${index}`));
  // While the load is barely heavy, the store may remove its log again between two batches. A larger log lasts.
  const largeLog = `SELECT 1 FROM (SELECT sum(length(rows)) AS bytes FROM keyval_log) WHERE bytes > ${25 * KEYS}`;
  await until(async () => (await site.sql(largeLog).catch(() => [])).length > 0, { timeoutMs: 120_000 });
  t.is(await formatOf(site), '3');
  return { site, options, node, kv, load };
}

for (const mode of ['behind', 'through'] as const)
  test.serial(
    `a node in ${mode} mode repairs a damaged change log from memory, and removes the log when the load ends`,
    async (t) => {
      const { site, node, kv, load } = await busyNode(t, mode);
      await until(async () => (await site.sql('DELETE FROM keyval_log WHERE partition = 1 RETURNING id')).length > 0);
      await load.stop();
      await until(async () => (await formatOf(site)) !== '3', { timeoutMs: 120_000, intervalMs: 100 });
      const expected = await Array.fromAsync(kv.scan(), ({ key, value }) => `${key}=${value}`);
      await node.close();
      t.is((await site.sql("SELECT key || '=' || value FROM keyval_keys")).sort().join(), expected.sort().join());
    },
  );

for (const mode of ['behind', 'through'] as const)
  for (const damage of ['DELETE FROM keyval_log', 'DROP TABLE keyval_log'])
    test.serial(`a node in ${mode} mode that stops right after ${damage} rewrites its store from memory`, async (t) => {
      const { site, node, kv, load } = await busyNode(t, mode);
      await until(async () => (await site.sql('SELECT DISTINCT partition FROM keyval_log')).length === 4);
      await load.stop();
      await site.sql(damage);
      const expected = await Array.fromAsync(kv.scan(), ({ key, value }) => `${key}=${value}`);
      await node.close();
      t.is(node.closeError, null);
      t.is(await formatOf(site), '1');
      t.is((await site.sql("SELECT key || '=' || value FROM keyval_keys")).sort().join(), expected.sort().join());
    });

test.serial(
  'a node in behind mode loads a copy that VACUUM INTO made under load, and its stop leaves complete tables',
  async (t) => {
    const { site, options, node, kv, load } = await busyNode(t, 'behind');
    await kv.put('marker', 'logged');
    await until(
      async () =>
        (
          await site.sql(
            "SELECT 1 FROM keyval_log WHERE instr(rows, CAST('marker' AS blob)) UNION SELECT 1 FROM keyval_keys WHERE key = CAST('marker' AS blob)",
          )
        ).length > 0,
    );
    await site.sql(`VACUUM INTO '${site.path}.copy'`);
    await load.stop();
    await node.close();
    t.deepEqual([await formatOf(site), (await keysInTables(site)).length], ['1', KEYS + 1]);
    copyFileSync(`${site.path}.copy`, site.path);
    t.is(await formatOf(site), '3');
    await using restarted = await readyNode(t, options);
    await using client = await restarted.client({ timeoutMs: 60_000 });
    t.is(await client.get('marker'), 'logged');
  },
);

test.serial(
  'a node that merges by size retains its log across restarts, and merges it when the setting changes',
  async (t) => {
    t.timeout(180_000);
    const site = sqliteSiteOf(t);
    const options: NodeOptions = {
      data: join(site.folder, 'state'),
      store: site.url,
      storeMode: 'through',
      partitions: 1,
    };
    const start = async () => {
      const node = await readyNode(t, { ...options, storeMerge: 'size' });
      const kv = await node.client({ timeoutMs: 60_000 });
      t.teardown(() => kv.close());
      return { node, kv };
    };
    const first = await start();
    for (const key of ['first', 'logged']) await first.kv.put(key, 'value');
    await first.node.close();
    const second = await start();
    t.is(await second.kv.get('logged'), 'value');
    await second.node.close();
    t.deepEqual([await formatOf(site), (await keysInTables(site)).includes('logged')], ['3', false]);
    await (await start()).kv.admin().changeSettings({ storeMergeMs: 0 });
    await until(async () => (await formatOf(site)) !== '3', { timeoutMs: 120_000, intervalMs: 100 });
    t.deepEqual(await keysInTables(site), ['first', 'logged']);
  },
);
