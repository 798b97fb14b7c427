/** Transactions with 10,000 keys or 4 MiB of values, on a simulated cluster with a round trip of 10 ms. */
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { commitBulk } from '../../../tools/simulate/worlds/bulk-transactions.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { nodeOf, replicaVerdicts } from '../../node/support/coordination.ts';
import { LOCAL_THROUGH, scenario } from '../../node/support/stored-cluster.ts';

const MIB = 1024 * 1024;
const KEYS = Array.from({ length: 10_000 }, (_, index) => `k${index}`.padEnd(128, '.'));
const puts = (count: number, bytes: number) => KEYS.slice(0, count).map((put) => ({ put, value: put.padEnd(bytes) }));
const internalClient = (sim: SimCluster) => sim.addClient({ timeoutMs: 60_000, isInternal: true }).client;
const WRITE = [...KEYS.map((check) => ({ check, revision: 0n })), ...puts(KEYS.length, 420)];
const DELETE = KEYS.flatMap((key) => [{ check: key, exists: true }, { delete: key }]);

scenario(
  'a bulk write commits once during a failover, and survives a restart',
  { ...ROUND_TRIP_10_MS, store: LOCAL_THROUGH },
  async (t, c) => {
    await c.client.put('runs', '0');
    const written = commitBulk(internalClient(c.sim), [...WRITE, { incr: 'runs' }]);
    await c.until(() => Number(nodeOf(c.primary).context.primaries[0]?.log.usedBytes) > 4 * MIB);
    c.kill([c.primary]);
    await written;
    await c.start();
    t.deepEqual(await replicaVerdicts(c), ['same']);
    await c.killAndStart();
    const content = await c.content();
    t.true(KEYS.every((key) => content[key] === key.padEnd(420)));
    await commitBulk(internalClient(c.sim), DELETE);
    await c.killAndStart();
    t.deepEqual(await c.content(), { runs: '1' });
  },
);

scenario('a backup that missed a bulk write catches up', ROUND_TRIP_10_MS, async (t, c) => {
  const heal = c.cutOff(c.backups[0]);
  await commitBulk(internalClient(c.sim), puts(200, 20 * 1024));
  heal();
  await c.until(() => c.map.partitions[0]?.isr.length === 3);
  t.deepEqual(await replicaVerdicts(c), ['same']);
});

for (const viaBalancer of [false, true])
  scenario(
    `concurrent bulk writes ${viaBalancer ? 'through relays' : 'to the primary'} cost no lock and no member`,
    { ...ROUND_TRIP_10_MS, viaBalancer },
    async (t, c) => {
      const write = (_: unknown, index: number): Promise<void> => {
        const client = internalClient(c.sim);
        return client.lock(`lock${index}`, async (fence) => {
          await commitBulk(client, [...puts(4, MIB), { incr: 'runs' }], { fence });
          t.false(fence.signal.aborted);
        });
      };
      await Promise.all(Array.from({ length: 8 }, write));
      t.is(await c.client.get('runs'), '8');
      t.deepEqual(
        ['member down', 'member set aside', 'connection dropped'].flatMap((event) => c.logged(event)),
        [],
      );
    },
  );

scenario(
  'a full node rejects a bulk write without effect, and accepts a bulk deletion',
  { ...ROUND_TRIP_10_MS, memoryBytesMax: 32 * MIB },
  async (t, c) => {
    await commitBulk(internalClient(c.sim), WRITE);
    const fill = async (): Promise<void> => {
      for (let index = 0; index < 1000; index += 1) await c.client.put(`fill${index}`, 'x'.repeat(60_000));
    };
    await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
    await t.throwsAsync(commitBulk(internalClient(c.sim), [{ incr: 'runs' }, ...puts(4, MIB)]), {
      code: 'KV_OUT_OF_MEMORY',
    });
    await commitBulk(internalClient(c.sim), DELETE);
    t.deepEqual(await Array.fromAsync(c.client.scan({ prefix: 'k' })), []);
    t.is(await c.client.get('runs'), null);
  },
);

scenario('a watcher receives a bulk write and a bulk deletion as one update each', ROUND_TRIP_10_MS, async (t, c) => {
  const updates = c.sim.addClient().client.watch({ prefix: 'k' })[Symbol.asyncIterator]();
  while ((await updates.next()).value?.type !== 'synced');
  for (const operations of [WRITE, DELETE]) {
    await commitBulk(internalClient(c.sim), operations);
    const { value } = await updates.next();
    t.is(value?.type === 'changes' && value.events.length, KEYS.length);
  }
});

scenario('a subscriber receives all messages of a transaction that publishes 6 MiB', ROUND_TRIP_10_MS, async (t, c) => {
  const messages = (await c.sim.addClient().client.subscribe({ channel: 'news' }))[Symbol.asyncIterator]();
  const sent = puts(6, MIB).map(({ value }) => ({ publish: 'news', value }));
  await commitBulk(internalClient(c.sim), sent);
  for (const { value } of sent) t.like((await messages.next()).value, { value });
});
