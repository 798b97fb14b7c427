/** The choice of the node that replies to a query of the cluster map, in the simulator. */
import { impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { type Setup, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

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
      t.true((await c.client.admin().raiseEpochs(5)) > 5);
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

scenario('an invalid query does not wait for a frozen node until its deadline', {}, async (t, c) => {
  await c.client.put('key', 'value');
  c.seats[2]?.process?.pause();
  const failure = t.throwsAsync(c.client.admin().partitions({ of: 'unknown:1' }), { code: 'KV_USAGE' });
  await c.sleep(500);
  t.false(await c.waits(failure));
});

function clientOf(c: StoredCluster, ...seats: Seat[]) {
  return c.sim.addClient(
    {},
    undefined,
    seats.map(({ address }) => address),
  );
}

async function healthOf({ client }: ReturnType<typeof clientOf>, seat: Seat): Promise<string | undefined> {
  return (await client.admin().members()).members.find(({ address }) => address === seat.address)?.health;
}

scenario('a new client bypasses an isolated node that is not a voter', { nodes: 8 }, async (t, c) => {
  await c.sleep(5000);
  const learner = (await c.client.admin().members()).members.find(({ isVoter }) => !isVoter);
  const isolated = c.seats.find(({ address }) => address === learner?.address) as Seat;
  const commander = (): string | undefined => isolated.node?.controlStatus().leader;
  for (let sample = 0; sample < 300; sample += 1) {
    t.not(commander(), '');
    await c.sleep(100);
  }
  const reconnect = c.cutOff(isolated);
  await c.sleep(5000);
  t.is(commander(), '');
  t.is(await healthOf(clientOf(c, isolated), isolated), 'down');
  reconnect();
  await c.until(() => commander() !== '');
});

scenario('a new client queries the members that an isolated endpoint has named', { nodes: 5 }, async (t, c) => {
  const [dead, isolated] = c.seats as [Seat, Seat];
  c.kill([dead]);
  c.cutOff(isolated);
  await c.sleep(8000);
  t.is(await healthOf(clientOf(c, dead, isolated), isolated), 'down');
});

scenario('a distant client has time to log in to the other nodes after an outdated reply', {}, async (t, c) => {
  const isolated = c.seats[0] as Seat;
  c.cutOff(isolated);
  await c.sleep(5000);
  const distant = clientOf(c, isolated);
  const { name } = distant.process;
  const pairs = c.seats.flatMap(({ host }): [string, string][] => [
    [name, host],
    [host, name],
  ]);
  impair(c.sim.network, pairs, { roundTripMs: 300 });
  await distant.client.ping();
  t.is(await healthOf(distant, isolated), 'down');
});

scenario('partitions() accepts the address of a member that an isolated node does not know', {}, async (t, c) => {
  await c.client.put('key', 'value');
  const added = c.sim.addSeat('');
  c.cutOff(c.seats[0] as Seat);
  await c.sleep(15_000);
  await t.notThrowsAsync(c.client.admin().partitions({ of: added.address }));
});

scenario(
  'partitions() rejects the address of a removed member that an isolated node still knows',
  { nodes: 5, partitions: 4, replicas: 2 },
  async (t, c) => {
    const [, isolated, , removed] = c.seats as [Seat, Seat, Seat, Seat];
    const admin = c.client.admin();
    await admin.changeSettings({ replaceAfterMs: 10_000 });
    c.cutOff(isolated);
    await c.sleep(3000);
    await admin.removeMember(removed.address, { force: true });
    await c.sleep(60_000);
    await t.throwsAsync(admin.partitions({ of: removed.address }), { code: 'KV_USAGE', message: /is not a member/ });
  },
);

scenario('locate() waits for a slow member if the first endpoint has not joined the cluster', {}, async (t, c) => {
  const members = [...c.seats];
  const joining = c.sim.addSeat('');
  c.cutOff(joining);
  await c.sleep(1000);
  for (const { process } of members) process?.pause();
  const location = clientOf(c, joining, members[1] as Seat).client.locate('key');
  await c.sleep(700);
  for (const { process } of members) process?.resume();
  t.is((await location).partition, 0);
});

scenario(
  'changeSettings() works as the first call of a client behind a load balancer',
  { viaBalancer: true },
  async (t, c) => {
    await c.sim.addClient({}).client.admin().changeSettings({ replaceAfterMs: 123_000 });
    t.is(c.map.settings.replaceAfterMs, 123_000);
  },
);
