/** The choice of the node that answers a query of the cluster map, in the simulator. */
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { type Setup, scenario } from '../../node/support/stored-cluster.ts';

const LAYOUTS: Readonly<Record<string, Setup>> = {
  'three nodes': {},
  'a round trip of 10 ms': ROUND_TRIP_10_MS,
  'a witness': {
    prepare: ({ seats }) => {
      (seats[2] as Seat).isWitness = true;
    },
  },
};

for (const [layout, setup] of Object.entries(LAYOUTS))
  scenario(
    `members(), partitions() and changeSettings() bypass a node that is cut off from its peers (${layout})`,
    { ...setup, partitions: 4 },
    async (t, c) => {
      const isolated = c.seats[0] as Seat;
      await c.client.put('key', 'value');
      c.cutOff(isolated);
      await c.sleep(5000);
      for (const client of [c.client, c.sim.addClient({}).client]) {
        const { members } = await client.admin().members();
        t.is(members.find(({ address }) => address === isolated.address)?.health, 'down');
        const partitions = await client.admin().partitions();
        t.deepEqual(
          partitions.map(({ inSync }) => inSync.includes(isolated.address)),
          [false, false, false, false],
        );
      }
      await c.client.admin().changeSettings({ replaceAfterMs: 123_000 });
      t.is(c.map.settings.replaceAfterMs, 123_000);
    },
  );

for (const timeoutMs of [100, 60_000])
  scenario(
    `queries return the map of the last node while the others are frozen, with a timeout of ${timeoutMs} ms`,
    {},
    async (t, c) => {
      await c.client.put('key', 'value');
      for (const seat of c.seats.slice(1)) seat.process?.pause();
      await c.sleep(2000);
      const startMs = c.sim.world.nowMs;
      const admin = c.client.admin({ timeoutMs });
      const [{ members }, partitions, location] = await Promise.all([
        admin.members(),
        admin.partitions(),
        c.client.locate('key', { timeoutMs }),
      ]);
      t.deepEqual([members.length, partitions.length, location.stale], [3, 1, true]);
      t.true(c.sim.world.nowMs - startMs < 1000);
    },
  );

scenario('an abort ends a query that has only received an outdated map', {}, async (t, c) => {
  await c.client.put('key', 'value');
  for (const seat of c.seats.slice(1)) seat.process?.pause();
  await c.sleep(2000);
  const controller = new AbortController();
  void c.sleep(100).then(() => controller.abort());
  await t.throwsAsync(c.client.admin({ signal: controller.signal }).members(), { code: 'KV_ABORTED' });
});

scenario('an invalid query fails without waiting for a frozen node', {}, async (t, c) => {
  await c.client.put('key', 'value');
  c.seats[2]?.process?.pause();
  const failure = t.throwsAsync(c.client.admin().partitions({ of: 'unknown:1' }), { code: 'KV_USAGE' });
  t.false(await c.waits(failure));
});
