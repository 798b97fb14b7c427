/** A client with default timeouts in a simulated cluster in which every link has a round trip of 500 ms. */
import type { Transaction } from '../../src/client/transactions/transaction.ts';
import { flap, hostPairsOf, impair } from '../../src/testing/cluster/lasting-faults.ts';
import { gossiping } from '../gossip/node/support/gossiping-cluster.ts';
import { synced } from '../node/support/coordination.ts';
import { type Setup, scenario } from '../node/support/stored-cluster.ts';

const quality = { delayMs: 245, jitterMs: 5, bytesPerMs: 100_000, tears: 0 };
const FAR: Setup = {
  partitions: 4,
  secret: new Uint8Array(32).fill(7),
  network: { quality, roomBytes: 2 ** 22, giveUpMs: 900_000 },
};

scenario('R28: a new client that knows only a backup does not fail fast on long links', FAR, async (t, c) => {
  const { client } = c.sim.addClient({ failFast: true }, 0, [c.backups[0].address]);
  await c.until(() => client.dispatcher.router.known);
  await t.notThrowsAsync(Promise.all([client.put('a', '1'), client.get('b'), client.lock('c')]));
});

scenario('every kind of call succeeds on long links', FAR, async (t, c) => {
  const { client } = c.sim.addClient();
  await c.until(() => client.dispatcher.router.known);
  const lock = await client.lock('held');
  const calls: Record<string, () => Promise<unknown>> = {
    put: () => client.put('key', '1'),
    large: () => client.put('large', 'x'.repeat(300_000)),
    strict: () => client.get('key', { reads: 'strict' }),
    cached: () => client.get('key', { reads: 'cached' }),
    stale: () => client.get('key', { reads: 'stale' }),
    transaction: () =>
      client.transaction(async (tx) => tx.put('{t}a', `${await tx.get('{t}a')}${await tx.get('{t}b')}`)),
    scan: () => Array.fromAsync(client.scan()),
    watch: async () => (await synced(c, { prefix: 'k' }, client)).close(),
    semaphore: () => client.semaphore('permits', 2).withPermit(() => undefined),
    election: () => client.lead('leader', { value: 'me', waitMs: 100 }, () => undefined),
    admin: () => client.admin().members(),
    check: () => Array.fromAsync(client.check()),
    release: () => lock.release(),
  };
  const failures: string[] = [];
  for (const [name, call] of Object.entries(calls)) {
    t.false(lock.signal.aborted);
    await call().catch((error) => failures.push(`${name}: ${error.message}`));
  }
  t.deepEqual(failures, []);
});

scenario('close() on long links waits for a retransmission of the end of its session', FAR, async (t, c) => {
  const { client, process } = c.sim.addClient();
  await c.until(() => client.dispatcher.router.known);
  await client.lock('held');
  flap(c.sim.network, hostPairsOf(c.sim, process.host), 1200, 60_000);
  await client.close();
  for (const { host } of c.seats) c.sim.network.cut(process.host, host);
  t.not(await c.client.tryLock('held'), null);
});

gossiping('kv.vine waits for a node for as long as the extended default timeout', FAR, async (t, c) => {
  const { client, process } = c.sim.addClient();
  await c.until(() => client.dispatcher.router.known);
  await client.vine.set('k', 1).get('k');
  flap(c.sim.network, hostPairsOf(c.sim, process.host), 6500, 60_000);
  t.is(await client.vine.get('k'), 1);
});

scenario('C40: contended transactions take turns after the links of the clients have become long', {}, async (t, c) => {
  const clients = [1, 2, 3, 4].map(() => c.sim.addClient());
  await Promise.all(clients.map(({ client }) => client.get('n')));
  for (const { process } of clients) impair(c.sim.network, hostPairsOf(c.sim, process.host), { roundTripMs: 400 });
  let runs = 0;
  const increment = async (tx: Transaction): Promise<void> => {
    runs += 1;
    tx.put('n', `${Number(await tx.get('n')) + 1}`);
  };
  await Promise.all(
    clients.map(async ({ client }) => {
      for (let round = 0; round < 15; round += 1) await client.transaction(increment);
    }),
  );
  t.is(await c.client.get('n'), '60');
  t.true(runs <= 3 * 60, `${runs} runs`);
});
