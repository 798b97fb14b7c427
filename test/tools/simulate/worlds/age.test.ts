/** The ageing of simulated clusters, and how nodes and clients behave at the limits that it reaches. */
import test, { type ExecutionContext } from 'ava';
import { origins } from '../../../../src/base/origins.ts';
import type { Client } from '../../../../src/client/client.ts';
import { FAILURES_PER_CANCEL } from '../../../../src/client/requests/endings.ts';
import { clockProblem } from '../../../../src/cluster/clock-epochs.ts';
import { defaultSettings } from '../../../../src/node/settings.ts';
import { OPERATIONS_PER_EPOCH_MAX } from '../../../../src/replication/primary.ts';
import { SimCluster } from '../../../../src/testing/cluster/sim-cluster.ts';
import { clusterSettings } from '../../../../src/testing/cluster/swarm.ts';
import { World, type WorldOptions } from '../../../../src/testing/world/world.ts';
import { drawAge, withOrigins } from '../../../../tools/simulate/worlds/age.ts';
import { Draws } from '../../../../tools/simulate/worlds/draws.ts';

/** Starts two nodes with one partition. */
async function start(t: ExecutionContext, clocks: WorldOptions = {}): Promise<SimCluster> {
  const world = new World(1, clocks);
  const fixed = { nodes: 2, partitions: 1, replicas: 2, clusterMap: defaultSettings, isCareful: false, expect: 0 };
  const cluster = new SimCluster(
    world,
    { ...clusterSettings(world.random('cluster')), ...fixed },
    { started: () => undefined, ended: () => undefined, nodeError: (_, event) => t.fail(event) },
  );
  cluster.startAll();
  t.true(await world.run(30_000, () => cluster.serving));
  return cluster;
}

async function settle<T>({ world }: SimCluster, promise: Promise<T>): Promise<T> {
  let isSettled = false;
  void Promise.allSettled([promise]).then(() => {
    isSettled = true;
  });
  if (!(await world.run(30_000, () => isSettled))) throw new Error(world.breach?.text ?? 'the call did not settle');
  return promise;
}

test('a world starts its counters and clocks below the limits that it draws', (t) => {
  const fixed = { 'age-margin': '4', 'age-log-position': '2^32', 'age-sequence': 'young', 'age-date': '2^31s' };
  t.like(drawAge(new Draws(1, fixed)), {
    origins: { logPosition: 2 ** 32 - 40, sequence: undefined },
    clocks: { startUnixMs: Date.parse('2038-01-19T03:14:00Z') },
  });
});

test('simulations that start together do not see the origins of each other, even if one throws', async (t) => {
  const read = (): Promise<number[]> => new World(1).run(1).then(() => [origins.flow, origins.loan]);
  const failing = t.throwsAsync(withOrigins({ flow: 9 }, () => Promise.reject(new Error('failed'))));
  const seen = await Promise.all([withOrigins({ flow: 7 }, read), read(), withOrigins({ loan: 8 }, read)]);
  await failing;
  t.is(seen.join(' '), '7,0 0,0 0,8');
});

for (const sequence of [2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1]) {
  test(`L7: a lock that was requested with sequence number ${sequence} emits wanted`, (t) =>
    withOrigins({ sequence: sequence | 0 }, async () => {
      const cluster = await start(t);
      const held = await settle(cluster, cluster.addClient().client.lock('l'));
      t.is(held.grant.sequence >>> 0, sequence);
      held.on('wanted', () => void held.release());
      t.true((await settle(cluster, cluster.addClient().client.lock('l', { waitMs: 2000 }))).held);
    }));
}

test('a partition whose operation numbers are used up continues in the next epoch', (t) =>
  withOrigins({ usedOperations: OPERATIONS_PER_EPOCH_MAX - 8 }, async () => {
    const cluster = await start(t);
    const { client } = cluster.addClient();
    const puts = Array.from({ length: 20 }, (_, key) => client.put(`${key}`, 'v'));
    const revisions = await settle(cluster, Promise.all(puts));
    t.is(new Set(revisions.map((revision) => revision >> 32n)).size, 2);
  }));

test('R12: nodes renew their leases and measure their links after 2^48 microseconds of uptime', async (t) => {
  const cluster = await start(t, { uptimeMs: 2 ** 48 / 1000 - 1000 });
  await cluster.world.run(4000);
  const links = cluster.seats.flatMap(({ node }) =>
    node?.context.peers.map(({ lease, roundTrips }) => ({
      hasLease: lease.untilMs > node.context.nowMs,
      isMeasured: roundTrips.sampledAtMs > node.context.nowMs - 500 && roundTrips.typicalMs < 100,
    })),
  );
  t.deepEqual(links, new Array(2).fill({ hasLease: true, isMeasured: true }));
});

/** Makes an idle session continue at `sequence`, by restarting the numbers of its attachment at that origin. */
function skipTo({ dispatcher }: Client, sequence: number): void {
  const attachment = dispatcher.session.at(0);
  const { epoch, operation, leaseUntilMs } = attachment;
  const previous = origins.sequence;
  origins.sequence = sequence | 0;
  attachment.epoch = 0;
  attachment.attachedAt(epoch, operation, leaseUntilMs);
  origins.sequence = previous;
}

test('L5: a client can abort a wait that has outlived 2^31 of its writes, and continue to write', async (t) => {
  const cluster = await start(t);
  const [holder, waiter] = [cluster.addClient().client, cluster.addClient().client];
  const held = await settle(cluster, holder.lock('l'));
  const aborter = new AbortController();
  const wait = waiter.lock('l', { waitMs: 60_000, signal: aborter.signal });
  await cluster.world.run(500);
  for (const step of [1, 2, 3]) {
    skipTo(waiter, step * 2 ** 30);
    await settle(cluster, waiter.incr('count'));
  }
  aborter.abort();
  await t.throwsAsync(wait, { code: 'KV_ABORTED' });
  await cluster.world.run(500);
  t.is(await settle(cluster, waiter.incr('count')), 4n);
  await settle(cluster, held.release({ confirm: true }));
  t.true((await settle(cluster, holder.lock('l', { waitMs: 0 }))).held);
});

/** Advances a session, also on the node, until `sequence` is next. That must be between 3 × 2^30 and 2^32. */
async function ageTo(cluster: SimCluster, client: Client, sequence: number): Promise<void> {
  for (const next of [2 ** 30, 2 ** 31, sequence - 2 ** 30, sequence - 1]) {
    skipTo(client, next);
    await settle(cluster, client.put('filler', ''));
  }
}

test('R22: a client can write after more than 2^31 errors in a row', async (t) => {
  const cluster = await start(t);
  const { client } = cluster.addClient();
  await settle(cluster, client.incr('count'));
  const followers = cluster.seats.flatMap(({ node }) => node?.dataPlane.followers ?? []);
  for (const one of followers) one.hasMemory = () => false;
  for (const step of [1, 2, 3]) {
    skipTo(client, step * 2 ** 30);
    client.dispatcher.session.at(0).failures = FAILURES_PER_CANCEL - 1;
    await t.throwsAsync(settle(cluster, client.put('k', 'v')), { code: 'KV_OUT_OF_MEMORY' });
    await cluster.world.run(500);
  }
  for (const one of followers) one.hasMemory = () => true;
  t.is(await settle(cluster, client.incr('count')), 2n);
});

test('L5: aborted requests do not end a lock or a wait that is 2^32 writes older', async (t) => {
  const cluster = await start(t);
  const [client, other] = [cluster.addClient().client, cluster.addClient().client];
  const busy = await settle(cluster, other.lock('busy'));
  await settle(cluster, client.lock('old'));
  const wait = client.lock('busy', { waitMs: 60_000 });
  await cluster.world.run(500);
  await ageTo(cluster, client, 2 ** 32 - 1);
  const aborter = new AbortController();
  const aborted = [1, 2, 3].map(() => t.throwsAsync(client.lock('busy', { signal: aborter.signal })));
  await cluster.world.run(500);
  const sequences = client.dispatcher.requests.flatMap(({ queued, sequence }) => (queued ? [sequence] : []));
  aborter.abort();
  await Promise.all([...aborted, cluster.world.run(500)]);
  await t.throwsAsync(settle(cluster, other.lock('old', { waitMs: 0 })), { code: 'KV_LOCK_BUSY' });
  t.deepEqual(sequences.sort(), [-1, 2, 3, 4]);
  await settle(cluster, busy.release());
  t.true((await settle(cluster, wait)).held);
});

test('L5: a client skips both sequence numbers of an upgraded lock that is 2^32 writes old', async (t) => {
  const cluster = await start(t);
  const { client } = cluster.addClient();
  const old = await settle(cluster, client.lock('old', { mode: 'read' }));
  await settle(cluster, old.convert('exclusive'));
  await ageTo(cluster, client, 2 ** 32 - 1);
  await settle(cluster, client.put('filler', ''));
  t.is((await settle(cluster, client.lock('new'))).grant.sequence, 3);
});

/** Starts a wait, and ages its session until the wait's sequence number is `distance` ahead of the next one. */
async function startVeryOldWait(t: ExecutionContext, distance: number) {
  const cluster = await start(t);
  const [holder, waiter] = [cluster.addClient().client, cluster.addClient().client];
  const held = await settle(cluster, holder.lock('l'));
  await settle(cluster, waiter.put('filler', ''));
  skipTo(waiter, 1 + distance);
  const aborter = new AbortController();
  const wait = waiter.lock('l', { waitMs: 60_000, signal: aborter.signal });
  await cluster.world.run(500);
  await ageTo(cluster, waiter, 2 ** 32);
  return { cluster, holder, waiter, held, wait, aborter };
}

for (const distance of [1, 5, 4096, 6000]) {
  test(`L5: a wait that is resent ${distance} writes before it is 2^32 writes old is granted only once`, async (t) => {
    const { cluster, holder, waiter, held, wait } = await startVeryOldWait(t, distance);
    for (const link of waiter.dispatcher.links) link.reset();
    await cluster.world.run(1000);
    await settle(cluster, held.release());
    await settle(cluster, (await settle(cluster, wait)).release({ confirm: true }));
    t.true((await settle(cluster, holder.lock('l', { waitMs: 0 }))).held);
  });

  test(`L5: a client can abort a wait ${distance} writes before it is 2^32 writes old, and continue to write`, async (t) => {
    const { cluster, holder, waiter, held, wait, aborter } = await startVeryOldWait(t, distance);
    aborter.abort();
    await t.throwsAsync(wait, { code: 'KV_ABORTED' });
    await cluster.world.run(500);
    for (let count = 1n; count < 9n; count += 1n) t.is(await settle(cluster, waiter.incr('count')), count);
    await settle(cluster, held.release({ confirm: true }));
    t.true((await settle(cluster, holder.lock('l', { waitMs: 0 }))).held);
  });
}

test('R22: a client acknowledges a wait only once, even if it is queued again 2^31 writes later', async (t) => {
  const cluster = await start(t);
  const [holder, waiter] = [cluster.addClient().client, cluster.addClient().client];
  const held = await settle(cluster, holder.lock('l'));
  const wait = waiter.lock('l', { waitMs: 60_000 });
  await cluster.world.run(500);
  await ageTo(cluster, waiter, 3.5 * 2 ** 30);
  for (const link of waiter.dispatcher.links) link.reset();
  await cluster.world.run(1000);
  await settle(cluster, held.release());
  t.true((await settle(cluster, wait)).held);
  // A second acknowledgement would make the watermark pass the next write with the wait's number.
  const attachment = waiter.dispatcher.session.at(0);
  attachment.lowestUnacknowledged = 0;
  attachment.acknowledge(0);
  t.is(attachment.lowestUnacknowledged, 1);
});

test('L2: a cluster that has run for over ten years still trusts its clock', async (t) => {
  const cluster = await start(t);
  for (const days of [3600, 100]) {
    for (const { machine } of cluster.seats) machine.jump(days * 86_400_000);
    await cluster.world.run(7000);
  }
  for (const { node, machine } of cluster.seats)
    t.is(clockProblem(node?.clusterMap ?? { partitions: [] }, machine.unixMs), null);
});
