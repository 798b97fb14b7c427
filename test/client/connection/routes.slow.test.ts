/** R25 in the simulator: a client reaches every node through one address, and returns to direct routes. */
import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import type { ConnectOptions } from '../../../src/client/input/options.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { BALANCER, type Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { clusterSettings } from '../../../src/testing/cluster/swarm.ts';
import { World } from '../../../src/testing/world/world.ts';
import { runScenario } from '../../../tools/simulate/scenario/scenario.ts';
import { DEFAULT_MIX, runOptions } from '../../../tools/simulate/seed-mix.ts';

const NETWORK = { delayMs: 0.5, jitterMs: 0.1, bytesPerMs: 100_000, tears: 0.1 };

async function start(t: ExecutionContext) {
  const world = new World(1, {});
  const chosen = clusterSettings(world.random('cluster'));
  const fixed = {
    nodes: 3,
    partitions: 4,
    replicas: 3,
    memoryBytesMax: 0,
    isUpgraded: false,
    clusterMap: defaultSettings,
  };
  const cluster = new SimCluster(
    world,
    {
      ...chosen,
      ...fixed,
      secret: Uint8Array.of(1, 2, 3),
      network: { ...chosen.network, quality: NETWORK },
    },
    { started: () => undefined, ended: () => undefined, nodeError: (_, event) => t.fail(event) },
  );
  cluster.startAll();
  await world.run(30_000, () => cluster.serving);
  const pass = (ms: number) => world.run(ms, () => false);
  const settle = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => {
      isSettled = true;
    });
    await world.run(120_000, () => isSettled);
    return promise;
  };
  const add = (endpoints: string[], options: ConnectOptions = {}) =>
    cluster.addClient(options, cluster.clients.length, endpoints);
  const observer = cluster.addClient({}).client;
  await pass(3000);
  const { primary, replicas } = await settle(observer.locate('k'));
  const seatAt = (address: string | null | undefined) => cluster.seats[cluster.addresses.indexOf(`${address}`)] as Seat;
  const [first, second] = replicas.slice(1).map(seatAt) as [Seat, Seat];
  return { cluster, observer, add, pass, settle, primary: seatAt(primary), backups: [first, second] as const };
}

/** Returns the node that relays the client's connection to `seat`: null for a direct one, undefined if there is none. */
function relayTo(kv: Client, { address }: Seat): string | null | undefined {
  return kv.dispatcher.links.find(({ endpoint, up }) => endpoint === address && up)?.relayedBy;
}

test('a client that reaches the primary through another node loses no write when it switches to a direct connection', async (t) => {
  const { cluster, add, pass, settle, primary, backups } = await start(t);
  const { client: kv, process } = add([backups[0].address]);
  cluster.network.cut(process.host, primary.host);
  const lock = await settle(kv.lock('k'));
  t.is(relayTo(kv, primary), backups[0].address);

  let count = 0n;
  let isRunning = true;
  const loop = async (): Promise<void> => {
    for (; isRunning; count += 1n) await kv.incr('{k}count', 1, { fence: lock });
  };
  const loops = Promise.all([loop(), loop()]);
  cluster.network.heal(process.host, primary.host);
  await pass(4000);
  isRunning = false;
  await settle(loops);
  t.is(relayTo(kv, primary), null);
  t.is(await settle(kv.get('{k}count')), `${count}`);
  t.true(lock.held);
});

test('with directRouting: false, a client never connects to the addresses that nodes advertise', async (t) => {
  const { add, pass, settle, primary, backups } = await start(t);
  const { client: kv } = add([backups[0].address], { directRouting: false });
  await settle(kv.put('k', 'v'));
  await pass(40_000);
  t.deepEqual(new Set(kv.dispatcher.links.map(({ dialled }) => dialled)), new Set([backups[0].address]));
  t.deepEqual(
    [primary, ...backups].map((seat) => relayTo(kv, seat)),
    [backups[0].address, null, backups[0].address],
  );
  t.deepEqual(
    (await settle(kv.status())).nodes.map(({ state }) => state),
    ['up', 'up', 'up'],
  );
});

for (const earlier of [0, 1, 2]) {
  test(`a client that can connect only through a load balancer eventually gets a connection to the primary (${earlier} other clients connected first)`, async (t) => {
    const { add, pass, settle, primary } = await start(t);
    for (let turn = 0; turn < earlier; turn += 1) await add([BALANCER]).client.close();
    const { client: kv } = add([BALANCER], { directRouting: false });
    const lock = await settle(kv.lock('k'));
    await pass(20_000);
    t.is(relayTo(kv, primary), null);
    t.deepEqual(new Set(kv.dispatcher.links.map(({ dialled }) => dialled)), new Set([BALANCER]));
    t.is(await settle(kv.incr('{k}count', 1, { fence: lock })), 1n);
  });
}

test('a client stops opening extra connections to an address that always reaches the same node', async (t) => {
  const { add, pass, settle, backups } = await start(t);
  const { client: kv } = add([backups[0].address], { directRouting: false });
  await settle(kv.put('k', 'v'));
  await pass(150_000);
  const before = backups[0].node?.connections.nextId() ?? 0;
  await pass(120_000);
  t.is(backups[0].node?.connections.nextId(), before + 1);
});

for (const fault of ['killed', 'frozen'] as const) {
  for (const victim of ['primary', 'first backup', 'second backup'] as const) {
    for (const earlier of [0, 1, 2]) {
      test(`a client that connects through a load balancer retains its lock when the partition's ${victim} is ${fault} (${earlier} other clients connected first)`, async (t) => {
        const { cluster, observer, add, pass, settle, primary, backups } = await start(t);
        // Each earlier connection advances the balancer's rotation, so the client's links get other relays.
        for (let turn = 0; turn < earlier; turn += 1) await add([BALANCER]).client.close();
        const { client: kv } = add([BALANCER], { directRouting: false });
        const lock = await settle(kv.lock('k'));
        await pass(1000);
        const seat = { primary, 'first backup': backups[0], 'second backup': backups[1] }[victim];
        if (fault === 'frozen') seat.process?.pause();
        else cluster.crashNode(seat, false);
        t.is(await settle(kv.incr('{k}count', 1, { fence: lock })), 1n);
        await pass(15_000);
        t.true(lock.held);
        t.is(await settle(observer.tryLock('k')), null);
        t.is(await settle(observer.get('{k}count')), '1');
      });
    }
  }
}

for (const index of [0, 1, 2]) {
  test(`a new client connects through a load balancer within 2 s although node ${index} is frozen`, async (t) => {
    const { cluster, add, pass } = await start(t);
    cluster.seats[index]?.process?.pause();
    const { client: kv } = add([BALANCER], { directRouting: false });
    await pass(1900);
    t.true(kv.dispatcher.router.known);
  });
}

test('when the primary dies, clients open no extra connections to the other nodes', async (t) => {
  const { cluster, add, pass, settle, primary, backups } = await start(t);
  const { client: kv } = add(cluster.addresses);
  await settle(kv.put('k', 'before'));
  const accepted = (): number[] => backups.map(({ node }) => node?.connections.nextId() ?? 0);
  const before = accepted();
  cluster.crashNode(primary, false);
  await settle(kv.put('k', 'after'));
  await pass(20_000);
  t.deepEqual(
    accepted(),
    before.map((id) => id + 1),
  );
});

test('a client does not reconnect just because it has waited a long time for a lock', async (t) => {
  const { cluster, observer, add, pass, settle } = await start(t);
  const held = await settle(observer.lock('k'));
  const { client: kv } = add(cluster.addresses);
  await pass(1000);
  const { connections } = cluster.network.counters;
  const waiting = kv.lock('k');
  await pass(20_000);
  t.is(cluster.network.counters.connections, connections);
  await settle(held.release());
  t.true((await settle(waiting)).held);
});

test('a large write succeeds on a slow network although no reply arrives for seconds', async (t) => {
  const { cluster, add, settle, primary } = await start(t);
  const { client: kv, process } = add(cluster.addresses, { timeoutMs: 100_000, leaseMs: 60_000 });
  await settle(kv.put('k', ''));
  const link = cluster.network.link(process.host, primary.host);
  Object.assign(link.quality, { bytesPerMs: 100 });
  await settle(kv.put('k', 'x'.repeat(600_000)));
  t.is((await settle(kv.get('k')))?.length, 600_000);
});

for (const failure of ['loses power', 'freezes', 'is isolated'])
  test(`a client dials the load balancer again if its only node ${failure} before joining the cluster`, async (t) => {
    const { cluster, add, pass, settle } = await start(t);
    const { seats, addresses, network } = cluster;
    const joining = cluster.addSeat('');
    for (const { host } of seats) {
      network.cut(host, joining.host);
      network.cut(joining.host, host);
    }
    network.balance(BALANCER, () => [joining.address]);
    const { client: kv } = add([BALANCER], { directRouting: false });
    await settle(kv.ping());
    t.deepEqual(kv.dispatcher.router.links, []);
    await pass(500);
    if (failure === 'freezes') joining.process?.pause();
    if (failure === 'loses power') cluster.crashNode(joining, true);
    network.balance(BALANCER, () => addresses);
    await settle(kv.put('k', 'v'));
    t.is(await settle(kv.get('k')), 'v');
  });

for (const seed of [2, 4]) {
  test(`a simulated cluster behind a load balancer stays consistent under random faults (seed ${seed})`, async (t) => {
    t.is((await runScenario({ seed, seconds: 10, nodes: 3, viaBalancer: true })).breach, null);
  });
}

for (const [seed, what] of [
  [31, 'the routing table of a dead node'],
  [47, 'an idle connection that died while a partition had no primary'],
] as const) {
  test(`after the nodes' disks are restored, a client stops using ${what} (seed ${seed})`, async (t) => {
    t.is((await runScenario(runOptions(seed, { ...DEFAULT_MIX, routing: 'balancer' }))).breach, null);
  });
}

test("after the nodes' disks are restored, a client discards the routing table of a node that had joined later", async (t) => {
  t.is((await runScenario(runOptions(100_069_046, DEFAULT_MIX))).breach, null);
});
