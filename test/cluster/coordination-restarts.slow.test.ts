/** Transactions, watches and registrations across a restart of all nodes of a simulated cluster (C11, C21, C22). */
import { defaultSettings } from '../../src/node/settings.ts';
import { handOver, rebuild, stateOf, synced } from '../node/support/coordination.ts';
import { EVERY_STORE, LOCAL_BEHIND, type StoredCluster, scenario } from '../node/support/stored-cluster.ts';

const LEASE_MS = 30_000;
const LONG_LEASES = { clusterMap: { ...defaultSettings, maxLeaseMs: LEASE_MS } };

scenario(
  'a transaction is never partially applied after a full cluster restart',
  { stores: EVERY_STORE },
  async (t, c) => {
    const { client, process } = c.sim.addClient();
    await client.register('app/ephemeral', '1');
    const watch = await synced(c, { prefix: 'app/' });
    let acknowledged = 0n;
    for (let round = 0; round < 30; round += 1) {
      acknowledged = (await client.atomic([{ incr: 'app/a' }, { incr: 'app/b' }])).sum as bigint;
      await c.sleep(70);
    }
    void client.atomic([{ incr: 'app/a' }, { incr: 'app/b' }]);
    await c.sleep(1);
    c.kill();
    process.crash(false);
    await watch.through('stale');
    await c.start();
    const content = await c.content();
    const count = content['app/a'] as string;
    t.deepEqual(content, { 'app/a': count, 'app/b': count });
    t.true(BigInt(count) >= (c.sim.settings.store?.mode === 'through' ? acknowledged : 1n));
    t.deepEqual(await watch.through('synced'), [
      'reset data-loss',
      `list app/a=${count}`,
      `list app/b=${count}`,
      'synced',
    ]);
  },
);

/** The events that happen during the grace period. Each but the first makes a primary compute the wait again. */
const EVENTS: Readonly<Record<string, (c: StoredCluster) => Promise<unknown>>> = {
  'nothing else happens': async () => undefined,
  'the primary fails over': (c) => rebuild(c, c.primary),
  'a replica that was rebuilt from a snapshot takes over': async (c) => {
    const [backup] = c.backups;
    await rebuild(c, backup);
    await handOver(c, backup);
  },
  'the primary fails over after an operator revokes the registration': async (c) => {
    await c.client.admin().breakLock('svc/a');
    await rebuild(c, c.primary);
  },
};

for (const [index, [name, happen]] of Object.entries(EVENTS).entries()) {
  const withStores = { ...LONG_LEASES, stores: index === 0 ? EVERY_STORE : [LOCAL_BEHIND] };
  const empty = {
    clusterMap: { ...LONG_LEASES.clusterMap, onLoss: 'empty', own: { ...defaultSettings.own, onLoss: 'empty' } },
  } as const;
  for (const setup of [withStores, empty]) {
    scenario(
      `C22: after a full cluster restart, a service can register itself while ordinary locks are still blocked until old leases expire (${name})`,
      setup,
      async (t, c) => {
        const { world } = c.sim;
        const { client } = c.sim.addClient({ leaseMs: LEASE_MS });
        const registration = await client.register('svc/a', '1');
        let restorations = 0;
        registration.on('restored', () => {
          restorations += 1;
        });
        await client.lock('ordinary');
        await c.sleep(1000);
        const killedAtMs = world.nowMs;
        await c.killAndStart();
        const granted = c.sim
          .addClient({ timeoutMs: 100_000 })
          .client.lock('ordinary')
          .then(() => world.nowMs);
        await c.until(() => restorations === 1);
        t.is(await c.client.get('svc/a'), '1');
        t.true(world.nowMs - killedAtMs < LEASE_MS / 3);
        const { epoch } = c.map.partitions[0] ?? {};
        await happen(c);
        t.is(c.map.partitions[0]?.epoch === epoch, index === 0);
        await c.sim.addClient().client.register('svc/b', '2');
        t.true(stateOf(c.primary).lockEntries.hasOnlyEarlyLocks);
        t.true(world.nowMs - killedAtMs < LEASE_MS * 0.75);
        t.true((await granted) - killedAtMs >= LEASE_MS);
        t.deepEqual(await c.content(), { 'svc/a': '1', 'svc/b': '2' });
      },
    );
  }
}
