// Raising the epochs of a simulated cluster, as a restore does.
import { LOCAL_THROUGH, SHARED_BEHIND, scenario } from '../support/stored-cluster.ts';

scenario(
  'S26: after `raiseEpochs(n)`, every new revision has an epoch (its high 32 bits) greater than n, even after a restart',
  { stores: [LOCAL_THROUGH, SHARED_BEHIND], partitions: 4 },
  async (t, c) => {
    await c.client.put('a', '1');
    const lock = await c.client.lock('job');
    await c.sleep(60_000);
    const clockSeconds = Math.floor(c.primary.machine.unixMs / 1000);
    const byClock = await c.client.admin().raiseEpochs(7);
    t.true(byClock > clockSeconds - 2, 'the simulated clocks differ by less than two seconds');
    t.is(Number((await c.client.put('b', '1')) >> 32n), byClock);
    const epoch = await c.client.admin().raiseEpochs(byClock + 1000);
    t.is(epoch, byClock + 1001);
    t.is(Number((await c.client.put('c', '1')) >> 32n), epoch);
    await c.sleep(20_000);
    t.is(await c.sim.addClient().client.tryLock('job'), null);
    await lock.release();
    await c.stored();
    await c.killAndStart();
    t.deepEqual(await c.content(), { a: '1', b: '1', c: '1' });
    t.true(Number((await c.client.put('d', '1')) >> 32n) > epoch);
  },
);

scenario(
  'S26: `raiseEpochs()` rejects an epoch (a term number in Unix seconds) more than a day in the future',
  {},
  async (t, c) => {
    const before = c.map.partitions[0]?.epoch as number;
    for (const above of [before + 2 * 86_400, 2 ** 32 - 1, 2 ** 40])
      await t.throwsAsync(c.client.admin().raiseEpochs(above), { code: 'KV_USAGE', message: /more than a day ahead/ });
    t.is(c.map.partitions[0]?.epoch, before);
  },
);
