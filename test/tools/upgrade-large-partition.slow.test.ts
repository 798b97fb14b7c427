/** Upgrades node processes that cannot hold two copies of their largest partition. Ports from 25340. */
import { setTimeout as delay } from 'node:timers/promises';
import { memoriesOf } from '../../tools/chaos/full-cluster/eviction.ts';
import { freeAddresses } from '../../tools/cluster/addresses.ts';
import { nodeEntry } from '../../tools/cluster/checkout.ts';
import { ProcessCluster } from '../../tools/cluster/cluster.ts';
import { until } from '../../tools/until.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';

const LIMIT_BYTES = 16 * 1024 * 1024;
const VALUE_BYTES = 8100;
const KEYS = Math.ceil((0.8 * LIMIT_BYTES) / VALUE_BYTES);
/** A released primary counts the log behind a snapshot against its limit, so faster writes could fill it. */
const PAUSE_MS = 200;
const WAIT_MS = 120_000;

needs('git-history')('a rolling upgrade loses no write while one partition holds 80 % of the memory', async (t) => {
  t.timeout(600_000);
  await using version = await released();
  await using cluster = await ProcessCluster.start({
    addresses: await freeAddresses(3, 25_340),
    entry: nodeEntry(version.root),
    args: ['--max-memory', `${LIMIT_BYTES}`],
    hasState: true,
    isNew: false,
  });
  const options = { timeoutMs: WAIT_MS, connectTimeoutMs: WAIT_MS, leaseMs: 60_000 };
  await using kv = await cluster.connect(options);
  await using old = await (await library(version)).connect([...cluster.endpoints], options);
  const expected = new Map<string, string>();
  let written = 0;
  const write = async (): Promise<void> => {
    written += 1;
    const [key, value] = [`{shop}/${written % KEYS}`, `${written}`.padEnd(VALUE_BYTES)];
    await (written % 2 === 0 ? kv : old).put(key, value);
    expected.set(key, value);
  };
  while (written < KEYS) await Promise.all(Array.from({ length: 16 }, write));
  const lock = await old.lock('{shop}/lock');

  let isUpgrading = true;
  const isInSync = async (): Promise<boolean> =>
    (await kv.admin().partitions()).every(({ inSync }) => inSync.length === 3);
  const upgrade = async (): Promise<void> => {
    for (const node of cluster.nodes) {
      await node.stop(WAIT_MS);
      await node.start({ entry: nodeEntry() }, WAIT_MS);
      await until(isInSync, { goal: `${node.address} is in sync`, timeoutMs: WAIT_MS, intervalMs: 100 });
    }
    isUpgrading = false;
  };
  const overwrite = async (): Promise<void> => {
    while (isUpgrading) await Promise.all([write(), delay(PAUSE_MS)]);
  };
  await Promise.all([upgrade(), overwrite()]);

  for await (const { key, value } of kv.scan()) if (expected.get(key) === value) expected.delete(key);
  t.deepEqual([...expected.keys()], []);
  for (const { usedBytes } of await memoriesOf(kv)) t.true(usedBytes >= 0.8 * LIMIT_BYTES, `${usedBytes} bytes`);
  await t.notThrowsAsync(lock.put('still held'));
});
