/**
 * L4: tests with real processes that a lock holder with a blocked event loop keeps its lock, even if the primary dies.
 */

import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../src/index.ts';
import { connect } from '../helpers/connect.ts';
import { HolderProcess } from '../helpers/holder-process.ts';
import { clusterFor, servingCluster } from '../helpers/process-cluster.ts';

const PORT = 28_700;
const LARGE_BUDGET_MS = 60_000;
const holding = { leaseMs: 5000, hangBudgetMs: LARGE_BUDGET_MS, timeoutMs: 20_000, connectTimeoutMs: 20_000 };
/** How long the holder blocks its event loop. This is longer than any lease that it was granted. */
const BLOCK_MS = 9000;

async function watcher(t: ExecutionContext, addresses: readonly string[]): Promise<Client> {
  const other = await connect(addresses);
  t.teardown(() => other.close());
  return other;
}

async function isKept(t: ExecutionContext, holder: HolderProcess, other: Client): Promise<void> {
  const { key, token } = await holder.tells('granted');
  t.true(await holder.keepsFrom(other, key), 'no other client acquired the lock');
  t.deepEqual(await holder.tells('back'), { event: 'back', wrote: 'ok', held: true, aborted: false });
  await holder.exit;
  await using next = await other.lock(key);
  t.true(next.token > BigInt(token));
}

test.serial("a client keeps its lock if the primary is killed while the client's event loop is blocked", async (t) => {
  const cluster = await servingCluster(t, PORT);
  const { endpoints: addresses } = cluster;
  const other = await watcher(t, addresses);
  const options = { endpoints: addresses, key: 'k', connect: holding, blockMs: BLOCK_MS, waits: true };
  const holder = new HolderProcess(t, options);
  const { partition } = await holder.tells('granted');
  const partitions = await other.admin().partitions();
  await holder.tells('blocking');
  await cluster.node(addresses.indexOf(partitions[partition]?.primary as string)).kill();
  await isKept(t, holder, other);
});

test.serial(
  'a process that embeds a node keeps a lock granted by another node while its event loop is blocked',
  async (t) => {
    const addresses = [1, 2, 3].map((host) => `127.0.0.${host}:${PORT + 1}`);
    const cluster = clusterFor(t, { addresses });
    // The last node is the primary of all partitions under the default `primaries: 'together'`.
    const options = {
      endpoints: addresses,
      key: 'k',
      connect: holding,
      blockMs: BLOCK_MS,
      waits: true,
      embedded: true,
    };
    const holder = new HolderProcess(t, options);
    await Promise.all([cluster.node(1).start(), cluster.node(2).start()]);
    await isKept(t, holder, await watcher(t, addresses.slice(1)));
  },
);
