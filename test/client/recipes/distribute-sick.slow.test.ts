/** `distribute` with callbacks that fail or hang, crash loops, many small groups and a function for the items. */
import test from 'ava';
import type { Client, DistributedItems, DistributeOptions, ItemCallback, Ownership } from '../../../src/client.ts';
import { testCluster } from '../../../src/testing/index.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { Fleet, LEASE_MS, NETWORK, range } from './support/fleet.ts';

const MINUTE_MS = 60_000;
const REMOTE = { network: NETWORK, isObserved: false };
const ONE_NODE = { ...REMOTE, nodes: 1, replicas: 1 };
const NO_WAIT = { callbackWaitMs: 0 };
const fail = (): Promise<never> => Promise.reject(new Error('broken'));
const hang = (): Promise<never> => new Promise(() => undefined);
const idle = (): void => undefined;

function join(
  kv: Client,
  items: DistributedItems<number>,
  body: ItemCallback<number> = idle,
  options: DistributeOptions<number> = {},
) {
  const [owned, stop] = [new Map<number, Ownership>(), new AbortController()];
  const [starts, errors]: [number[], unknown[]] = [[], []];
  kv.on('warning', (warning) => errors.push(warning));
  const all = { ...options, signal: stop.signal, onError: (error: unknown) => errors.push(error) };
  const call = kv.distribute('{app}/work', items, all, (item, ownership) => {
    starts.push(item);
    owned.set(item, ownership);
    ownership.signal.addEventListener('abort', () => owned.delete(item));
    return body(item, ownership);
  });
  return { owned, starts, errors, stop, ended: call.catch(({ code }) => code) };
}

for (const count of [12, 1000])
  scenario(
    `with one broken process of three, all ${count} items are served within 15 s, despite a failover`,
    REMOTE,
    async (t, c) => {
      const fleet = new Fleet(t, c);
      let announcements = 0;
      void (async () => {
        for await (const update of c.client.watch({ prefix: '{app}/work/distribute/', values: false }))
          if (update.type === 'changes') announcements += update.events.length;
      })();
      const [first, second] = [fleet.add(range(0, count)), fleet.add(range(0, count))];
      fleet.add(range(0, count), fail);
      await c.sleep(1500);
      const undisturbed = [...first.owned.values(), ...second.owned.values()];
      c.kill([c.primary]);
      await c.sleep(13_500);
      t.is(first.owned.size + second.owned.size, count);
      t.true(Math.abs(first.owned.size - second.owned.size) < 60);
      t.is(await fleet.startsWithin(10_000), 0);
      t.true(undisturbed.every(({ held }) => held));
      t.log(`${announcements} announcements`);
      t.true(announcements > 6 && announcements < 20);
    },
  );

scenario('an item moves after two slow failures', ONE_NODE, async (t, c) => {
  const fleet = new Fleet(t, c);
  fleet.add([1, 2], () => c.sleep(20_000).then(fail));
  fleet.add([1, 2]);
  await c.sleep(45_000);
  t.deepEqual(fleet.shares, [0, 2]);
});

test('an item that fails everywhere backs off, disturbs no other, and settles in any process that recovers', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  let recovered = -1;
  const clients = await Promise.all(range(0, 3).map(() => cluster.client()));
  const members = clients.map((kv, index) =>
    join(kv, range(0, 11), (item) => item === 0 && index !== recovered && fail()),
  );
  const takeStarts = (): number[] => members.flatMap(({ starts }) => starts.splice(0));
  await cluster.advance(0);
  const planned = members.findIndex(({ starts }) => starts.includes(0));
  takeStarts();
  await cluster.advance(10 * MINUTE_MS);
  const starts = takeStarts();
  t.deepEqual(new Set(starts), new Set([0]));
  t.true(starts.length > 20 && starts.length < 250, `${starts.length} starts`);
  recovered = (planned + 1) % 3;
  await cluster.advance(2 * MINUTE_MS);
  t.true(members[recovered]?.owned.has(0));
  t.deepEqual((await clients[0]?.admin().waitedLocks())?.locks, []);
});

test('a broken process retries all items once the healthy one has left', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  let isBroken = true;
  const broken = join(await cluster.client(), range(0, 4), () => isBroken && fail());
  const healthy = join(await cluster.client(), range(0, 4));
  await cluster.advance(10_000);
  t.is(healthy.owned.size, 4);
  healthy.stop.abort();
  await cluster.advance(10_000);
  isBroken = false;
  await cluster.advance(30_000);
  t.is(broken.owned.size, 4);
});

test('a broken process tries only one item again, and regains its share after it has recovered', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  let isBroken = true;
  const healthy = join(await cluster.client(), range(0, 8));
  const broken = join(await cluster.client(), range(0, 8), () => isBroken && fail());
  await cluster.advance(10 * MINUTE_MS);
  t.deepEqual([healthy.owned.size, broken.errors.length], [8, 4 * 3 + 4]);
  isBroken = false;
  await cluster.advance(15 * MINUTE_MS);
  t.deepEqual([healthy.owned.size, broken.owned.size], [4, 4]);
});

scenario('a crash loop costs one share, and newcomers wait only after a crash', ONE_NODE, async (t, c) => {
  const fleet = new Fleet(t, c);
  const [first, second] = [fleet.add(range(0, 24)), fleet.add(range(0, 24))];
  await c.sleep(1000);
  for (const round of range(0, 12)) {
    const worker = fleet.add(range(0, 24));
    await c.sleep(700);
    worker.process.crash(round % 2 === 0);
    fleet.workers.delete(worker);
    await c.sleep(300);
    t.true(first.owned.size + second.owned.size >= 16);
  }
  for (const ms of [LEASE_MS + 1000, 700]) {
    fleet.add(range(0, 24));
    await c.sleep(ms);
    fleet.assertEven(24);
  }
});

for (const [size, gapMs] of [
  [1, 0],
  [1, 2000],
  [2, 2000],
] as const)
  scenario(`30 groups of ${size} spread over three processes that start ${gapMs} ms apart`, ONE_NODE, async (t, c) => {
    const owners = new Map<string, number>();
    for (const index of range(0, 3)) {
      const { client } = c.sim.addClient({});
      for (const group of range(0, 30))
        void client.distribute(`group-${group}`, range(0, size), (_, { key }) => owners.set(key, index));
      await c.sleep(gapMs);
    }
    await c.sleep(1000);
    const loads = range(0, 3).map((index) => [...owners.values()].filter((owner) => owner === index).length);
    t.log(String(loads));
    t.true(owners.size === 30 * size && loads.every((load) => Math.abs(load - 10 * size) <= 5));
    owners.clear();
    await c.sleep(3000);
    t.is(owners.size, 0);
  });

test('advance(0) gives a later process its part of many small groups, also with functions for the items', async (t) => {
  await using cluster = await testCluster();
  const owners: number[] = [];
  for (const index of range(0, 2)) {
    const kv = await cluster.client();
    for (const group of range(0, 16))
      kv.distribute(
        `group-${group}`,
        async () => [group],
        (item) => (owners[item] = index),
      ).catch(idle);
    await cluster.advance(0);
  }
  t.regex(owners.toSorted().join(''), /^0{4,12}1{4,12}$/);
});

test('after stopTimeoutMs, a hung callback is reported and fenced, and its item moves after the lock-delay', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  const kv = await cluster.client();
  const deaf = join(kv, [1], hang, { stopTimeoutMs: 3000, delayMs: 5000 });
  await cluster.advance(MINUTE_MS);
  const fence = deaf.owned.get(1) as Ownership;
  const next = join(await cluster.client(), [1]);
  deaf.stop.abort();
  await cluster.advance(2999);
  t.true(fence.held);
  await cluster.advance(1000);
  t.deepEqual([await deaf.ended, fence.held, next.owned.size], ['KV_ABORTED', false, 0]);
  t.like(deaf.errors, [{ code: 'KV_LOCK_LOST' }, undefined]);
  t.regex(String(deaf.errors), /stopTimeoutMs \(3000\)/);
  await cluster.advance(5000);
  t.is(next.owned.size, 1);
  await t.throwsAsync(kv.put('{app}/late', '', { fence }), { code: 'KV_FENCED' });
  const { now } = cluster;
  await kv.close();
  t.is(cluster.now, now);
});

test('a function for the items is called again after a list, an error and a hang, and does not delay the end', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  const results = [fail, () => [1, 2], hang, () => new Set([2, 3])];
  const signals: AbortSignal[] = [];
  const load = (signal: AbortSignal) => (results[signals.push(signal) - 1] ?? hang)();
  const member = join(await cluster.client({ traceCalls: true }), load, idle, { refreshMs: 5000 });
  await cluster.advance(MINUTE_MS);
  t.deepEqual([[...member.owned.keys()], signals.length], [[1, 2], 3]);
  await cluster.advance(15_000);
  t.deepEqual(
    [[...member.owned.keys()], member.starts],
    [
      [2, 3],
      [1, 2, 3],
    ],
  );
  t.regex(String(member.errors), /returns its items failed: Error: broken.*did not return within 60000 ms/);
  member.stop.abort();
  t.is(await member.ended, 'KV_ABORTED');
  await cluster.advance(5 * MINUTE_MS);
  t.deepEqual(
    signals.map(({ aborted }) => aborted),
    [true, false, true, false, true],
  );
});

for (const size of [2, 4])
  test(`after a crash of one process of ${size}, a rolling deployment keeps half of the items running`, async (t) => {
    await using cluster = await testCluster(NO_WAIT);
    const crashed = await cluster.client();
    join(crashed, range(0, 12));
    const members = await Promise.all(range(1, size).map(async () => join(await cluster.client(), range(0, 12))));
    await cluster.advance(1000);
    await cluster.crash(crashed);
    for (const member of [...members]) {
      member.stop.abort();
      await cluster.advance(0);
      members.push(join(await cluster.client(), range(0, 12)));
      await cluster.advance(1000);
      t.true(members.reduce((sum, { owned }) => sum + owned.size, 0) >= 6);
    }
  });

test('the shares are even again within a minute of a failure from which one process recovered first', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  const { now } = cluster;
  const members = await Promise.all(
    [2000, 15_000, 15_000].map(async (ms) =>
      join(await cluster.client(), range(0, 30), () => cluster.now < now + ms && fail()),
    ),
  );
  await cluster.advance(MINUTE_MS);
  t.deepEqual(
    members.map(({ owned }) => owned.size),
    [10, 10, 10],
  );
});

test('an item stays if its errors follow long runs of different lengths', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  let drop = idle;
  const other = join(await cluster.client(), [1, 2]);
  await cluster.advance(0);
  const member = join(await cluster.client(), [1, 2], () => new Promise((_, reject) => (drop = reject)));
  for (const seconds of [40, 90, 50, 120]) await cluster.advance(1000 * seconds).then(() => drop());
  await cluster.advance(5000);
  t.deepEqual([member.starts.length, other.starts.length], [5, 2]);
});

test('the shares are even within two minutes of a long failure in all processes, although a newcomer starts then', async (t) => {
  await using cluster = await testCluster(NO_WAIT);
  const untilMs = cluster.now + 30 * MINUTE_MS;
  const start = async () => join(await cluster.client(), range(0, 12), () => cluster.now < untilMs && fail());
  const members = [await start(), await start()];
  await cluster.advance(30 * MINUTE_MS);
  members.push(await start());
  await cluster.advance(2 * MINUTE_MS);
  t.deepEqual(
    members.map(({ owned }) => owned.size),
    [4, 4, 4],
  );
});
