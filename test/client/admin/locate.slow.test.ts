/** `locate`, `check`, `status`, expiring waits and the commander in WLCM while nodes fail, in the simulator. */
import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { type Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { clusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { World } from '../../../src/testing/world/world.ts';

interface Scene {
  readonly cluster: SimCluster;
  readonly kv: Client;
  /** Runs the simulation until the promise settles. */
  settle<T>(promise: Promise<T>): Promise<T>;
  pass(ms: number): Promise<unknown>;
  seatAt(address: string | null | undefined): Seat;
}

async function start(t: ExecutionContext, nodes: number): Promise<Scene> {
  const world = new World(1, {});
  const fixed = { nodes, partitions: 8, replicas: 3, clusterMap: defaultSettings };
  const cluster = new SimCluster(
    world,
    { ...clusterSettings(world.random('cluster')), ...fixed },
    { started: () => undefined, ended: () => undefined, nodeError: (_, event) => t.fail(event) },
  );
  cluster.startAll();
  await world.run(30_000, () => cluster.serving);
  const kv = cluster.addClient({}).client;
  const pass = (ms: number): Promise<unknown> => world.run(ms, () => false);
  const settle = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => {
      isSettled = true;
    });
    await world.run(60_000, () => isSettled);
    return promise;
  };
  await pass(3000);
  const seatAt = (address: string | null | undefined): Seat =>
    cluster.seats[cluster.addresses.indexOf(`${address}`)] as Seat;
  return { cluster, kv, settle, pass, seatAt };
}

async function verdictsOf(kv: Client): Promise<string[]> {
  const verdicts: string[] = [];
  for await (const { verdict } of kv.check()) verdicts.push(verdict);
  return verdicts;
}

test('locate() returns the nodes that store a key, in agreement with status()', async (t) => {
  const { kv, settle, pass } = await start(t, 5);
  await settle(kv.put('123456789', 'v'));
  await pass(1000);
  const location = await settle(kv.locate('123456789'));
  // CRC16 of this key is 0x31c3, and each of the 8 partitions has 2,048 slots.
  t.like(location, { partition: 6, state: 'ok', primary: location.replicas[0], outOfSync: [] });
  const nodes = (await settle(kv.status())).nodes.filter((node) => node.state === 'up');
  const holders = nodes.filter(({ heldKeys }) => heldKeys === 1).map(({ address }) => address);
  t.is(holders.length, 3);
  t.deepEqual(holders.sort(), [...location.replicas].sort());
  t.deepEqual(
    nodes.filter(({ keys }) => keys > 0).map(({ address }) => address),
    [location.primary],
  );
  for (const key of ['a{123456789}b', Uint8Array.from([0xff, ...Buffer.from('{123456789}')])])
    t.deepEqual(await settle(kv.locate(key)), location);
  await t.throwsAsync(kv.locate(''), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(kv.locate('k', { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
});

for (const index of [0, 1, 2]) {
  for (const fault of ['frozen', 'killed']) {
    test(`locate() keeps returning a key's partition during a failover while node ${index} is ${fault}`, async (t) => {
      const { cluster, kv, settle, pass } = await start(t, 3);
      const [seat, address] = [cluster.seats[index] as Seat, cluster.addresses[index] as string];
      const before = await settle(kv.locate('k'));
      if (fault === 'frozen') seat.process?.pause();
      else cluster.crashNode(seat, false);
      for (let round = 0; round < 25; round += 1) {
        t.is((await settle(kv.locate('k'))).partition, before.partition);
        await pass(200);
      }
      const { primary, replicas, outOfSync } = await settle(kv.locate('k'));
      t.deepEqual([...replicas].sort(), cluster.addresses.filter((one) => one !== address).sort());
      t.deepEqual([primary, outOfSync], [replicas[0], [address]]);
    });
  }
}

test("the check that compares the data of a partition's replicas reports 'unknown' if one replica is on a crashed node", async (t) => {
  const { cluster, kv, settle, pass, seatAt } = await start(t, 5);
  await settle(Promise.all(Array.from({ length: 40 }, (_, index) => kv.put(`k${index}`, 'v'))));
  const partitions = await settle(kv.admin().partitions());
  const lost = partitions[0]?.inSync[1] as string;
  const expected = partitions.map(({ inSync }) => (inSync.includes(lost) ? 'unknown' : 'same'));
  t.true(expected.includes('same'));
  await settle(kv.admin().changeSettings({ replaceAfterMs: 20_000 }));
  cluster.crashNode(seatAt(lost), false);
  await pass(5000);
  t.deepEqual(await settle(verdictsOf(kv)), expected);
  await pass(40_000);
  t.deepEqual(await settle(verdictsOf(kv)), Array(8).fill('same'));

  // This replica is still in sync according to the cluster map when the check starts.
  seatAt((await settle(kv.admin().partitions()))[0]?.inSync[1]).process?.pause();
  t.is((await settle(verdictsOf(kv)))[0], 'unknown');
});

test('every node names the current Raft leader in its login reply', async (t) => {
  const { cluster, kv, settle, pass, seatAt } = await start(t, 3);
  const commander = async (): Promise<string | undefined> =>
    (await settle(kv.admin().members())).members.find(({ isCommander }) => isCommander)?.address;
  const named = async (): Promise<unknown[]> => {
    const { client } = cluster.addClient({});
    await pass(1000);
    await settle(client.status());
    return client.dispatcher.links.filter(({ up }) => up).map(({ commanderAtLogin }) => commanderAtLogin);
  };
  const first = await commander();
  t.deepEqual(await named(), [first, first, first]);
  cluster.crashNode(seatAt(first), false);
  await pass(5000);
  const second = await commander();
  t.not(second, first);
  t.deepEqual(await named(), [second, second]);
  cluster.crashNode(seatAt(second), false);
  await pass(5000);
  t.deepEqual(await named(), ['']);
});

test('locate() marks its result as stale when a majority of the nodes is down', async (t) => {
  const { cluster, kv, settle, pass, seatAt } = await start(t, 3);
  await settle(kv.put('k', 'v'));
  const before = await settle(kv.locate('k'));
  t.is(before.stale, undefined);
  for (const address of before.replicas.slice(1)) cluster.crashNode(seatAt(address), false);
  await pass(10_000);
  t.like(await settle(kv.locate('k')), { primary: before.primary, stale: true });
  const survivors = (await settle(kv.status())).nodes.filter((node) => node.state === 'up');
  t.deepEqual(
    survivors.map(({ partitions }) => partitions.serving),
    [0],
  );
  await t.throwsAsync(settle(kv.put('k', 'w')));
});

test('when lock() has waited waitMs for a held lock, it fails with KV_LOCK_BUSY, even if the request timeout (timeoutMs) is much shorter', async (t) => {
  const { kv, settle, pass } = await start(t, 3);
  await settle(kv.lock('k'));
  for (let round = 0; round < 10; round += 1) {
    await t.throwsAsync(settle(kv.lock('k', { waitMs: 300, timeoutMs: 60 })), { code: 'KV_LOCK_BUSY' });
    await pass(17);
  }
});
