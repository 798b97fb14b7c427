/** Watches on a simulated cluster whose primaries die, move or are cut off (C8, C12, C13). */
import { nodeOf, synced } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const prefix = 'app/';
const KEYS = Array.from({ length: 8 }, (_, index) => `app/${index}`);

/** Increments all keys in rounds. The returned function stops that, and resolves to the number of rounds. */
function keepWriting(c: StoredCluster): () => Promise<number> {
  const { client } = c.sim.addClient({ timeoutMs: 20_000 });
  let isOn = true;
  const writing = (async (): Promise<number> => {
    let rounds = 0;
    for (; isOn; rounds += 1) {
      await Promise.all(KEYS.map((incr) => client.atomic([{ incr }])));
      await c.sleep(100);
    }
    return rounds;
  })();
  return () => {
    isOn = false;
    return writing;
  };
}

function primaryCount(c: StoredCluster): number {
  return new Set(c.map.partitions.map(({ primary }) => primary)).size;
}

const FAULTS: Readonly<Record<string, { statuses: string[]; cause(c: StoredCluster): Promise<void> }>> = {
  'the death of a primary': {
    statuses: ['stale', 'synced'],
    cause: (c) => {
      c.kill([c.primary]);
      return c.sleep(5000);
    },
  },
  'a rolling restart': { statuses: [], cause: (c) => c.roll(null) },
};

for (const [name, { statuses, cause }] of Object.entries(FAULTS)) {
  for (const primaries of ['together', 'spread'] as const) {
    scenario(
      `C8: a watch delivers every change exactly once despite ${name} (primaries=${primaries})`,
      { partitions: 8 },
      async (t, c) => {
        await c.client.admin().changeSettings({ primaries });
        await c.until(() => primaryCount(c) === (primaries === 'spread' ? 3 : 1));
        await c.served();
        const registration = await c.sim.addClient().client.register('app/service', 'up');
        registration.on('lost', (error) => t.fail(error.message));
        const watch = await synced(c, { prefix });
        const mirror = await c.sim.addClient().client.mirror(prefix);
        const stop = keepWriting(c);
        await c.sleep(500);
        const epoch = c.map.partitions[0]?.epoch;
        await cause(c);
        t.not(c.map.partitions[0]?.epoch, epoch);
        const rounds = await stop();
        await c.sleep(500);
        const lines = watch.take();
        t.deepEqual(
          lines.filter((line) => !line.startsWith('write')),
          statuses,
        );
        t.is(lines.length, rounds * KEYS.length + statuses.length);
        for (const key of KEYS) {
          const expected = Array.from({ length: rounds }, (_, round) => `write ${key}=${round + 1}`);
          t.deepEqual(
            lines.filter((line) => line.includes(key)),
            expected,
          );
        }
        t.deepEqual(Object.fromEntries(mirror), await c.content());
        t.deepEqual([mirror.get('app/service'), mirror.stale], ['up', false]);
      },
    );
  }
}

scenario(
  'C13: a watcher reports `stale` and misses no change when it is cut off together with the old primary',
  {},
  async (t, c) => {
    const { network, world } = c.sim;
    const { client, process } = c.sim.addClient();
    const watch = await synced(c, { prefix }, client);
    const { primary, backups } = c;
    const heal = c.cutOff(primary);
    for (const { host } of backups) network.cut(process.host, host);
    const cutAtMs = world.nowMs;
    const writer = c.sim.addClient(
      { timeoutMs: 20_000 },
      undefined,
      backups.map(({ address }) => address),
    );
    network.cut(writer.process.host, primary.host);
    const writing = writer.client.put('app/a', '1').then(() => writer.client.delete('app/a'));
    t.deepEqual(await watch.through('stale'), ['stale']);
    t.true(world.nowMs - cutAtMs < 5000);
    await writing;
    await c.sleep(5000);
    t.not(c.primary.host, primary.host);
    t.is((await client.ping(primary.address)).length, 1);
    t.deepEqual(watch.take(), []);
    heal();
    for (const { host } of backups) network.heal(process.host, host);
    t.deepEqual(await watch.through('synced'), ['write app/a=1', 'delete app/a', 'synced']);
  },
);

scenario('C13: a watcher reports `stale` within five seconds when all its packets are dropped', {}, async (t, c) => {
  const { network, world } = c.sim;
  const { client, process } = c.sim.addClient();
  const watch = await synced(c, { prefix }, client);
  const set = (state: 'cut' | 'heal'): void => {
    for (const { host } of c.seats) {
      network[state](process.host, host);
      network[state](host, process.host);
    }
  };
  set('cut');
  const cutAtMs = world.nowMs;
  await c.client.put('app/a', '1');
  t.deepEqual(await watch.through('stale'), ['stale']);
  t.true(world.nowMs - cutAtMs < 5000);
  set('heal');
  t.deepEqual(await watch.through('synced'), ['write app/a=1', 'synced']);
});

scenario(
  "C13: with strict reads, `sync()` on a client's local copy of a key prefix (`mirror()`) waits until the primary has confirmed its leadership",
  {},
  async (t, c) => {
    const strict = await c.sim.addClient({ reads: 'strict' }).client.mirror(prefix);
    const leased = await c.client.mirror(prefix);
    await c.client.put('app/a', '1');
    const { strictReads } = nodeOf(c.primary).dataPlane;
    const { rounds } = strictReads;
    const heal = c.cutOff(c.primary);
    const syncing = strict.sync().then(() => 'synced');
    await leased.sync();
    t.is(await Promise.race([syncing, c.sleep(100)]), undefined);
    heal();
    await syncing;
    t.true(strictReads.rounds > rounds);
    t.is(strict.get('app/a'), '1');
  },
);
