/** Sick members in combination with other features, on simulated clusters. */

import { membersText } from '../../src/cli/cluster/members.ts';
import { bestView } from '../../src/cli/cluster/status.ts';
import { statusText } from '../../src/cli/commands/status.ts';
import { memberAt } from '../../src/cluster/electorate.ts';
import { serveProbe } from '../../src/http/status/routes.ts';
import type { HttpExchange } from '../../src/io/http/http-exchange.ts';
import { metricsText } from '../../src/node/admin/metrics-text.ts';
import type { Node } from '../../src/node/node.ts';
import { delaySyncs, flap, freeze, hostPairsOf, impair } from '../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../src/testing/cluster/sim-cluster.ts';
import { commanderOf } from '../../tools/simulate/scenario/wholeness.ts';
import { transferLeadership } from '../../tools/simulate/sick/sick-run.ts';
import { setAside } from '../node/support/conditions.ts';
import { storedAt } from '../node/support/old-directories.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, type StoredCluster, scenario, THROUGH } from '../node/support/stored-cluster.ts';

const memberOf = (cluster: StoredCluster, seat: Seat) => memberAt(cluster.map, seat.address);
const isInSync = (cluster: StoredCluster, seat: Seat) =>
  cluster.map.partitions.some(({ isr }) => isr.includes(memberOf(cluster, seat)?.slot ?? -1));

function delay({ sim }: StoredCluster, seat: Seat, roundTripMs: number) {
  return impair(sim.network, hostPairsOf(sim, seat.host), { roundTripMs });
}

async function makeCommander(cluster: StoredCluster, seat: Seat) {
  while (commanderOf(cluster.sim) !== seat) {
    transferLeadership(commanderOf(cluster.sim) as Seat, seat);
    await cluster.sleep(1000);
  }
}

/** Returns the simulated time until `work` settles. */
async function timeOf({ sim }: StoredCluster, work: Promise<unknown>) {
  const fromMs = sim.world.nowMs;
  await work;
  return sim.world.nowMs - fromMs;
}

/** Writes every 10 ms until `work` settles. Rejects if a write fails. */
async function writeDuring(cluster: StoredCluster, work: Promise<unknown>) {
  const { client } = cluster.sim.addClient();
  const writes: Promise<unknown>[] = [];
  const done = work.then(() => true);
  while (!(await Promise.race([done, cluster.sleep(10)]))) writes.push(client.put(`k${writes.length % 100}`, 'v'));
  await Promise.all(writes);
}

const statusOf = async ({ client }: StoredCluster) =>
  statusText(await client.status(), bestView(await client.admin().views()), 500);

scenario(
  'the log, the status and the metrics name a sick node, its reason and its round trip',
  {},
  async (t, cluster) => {
    const sick = cluster.primary;
    await setAside(cluster, sick, 150);
    t.like(cluster.logged('member set aside')[0], { address: sick.address, reason: 'latency' });
    const text = await statusOf(cluster);
    t.regex(text, new RegExp(`^${sick.address} is set aside \\(latency, round trip 1\\d\\d ms\\)`, 'm'));
    t.regex(text, /can lose 1 node and stay available/);
    t.notRegex(text, /writes wait for it/);
    t.regex(membersText((await cluster.client.admin().members()).members), new RegExp(`${sick.address} .* set-aside`));
    const series = `sick_member_round_trip_seconds{member="${sick.address}",reason="latency",action="set-aside"} 0.1`;
    t.true(metricsText(cluster.primary.node as Node).includes(series));
    await cluster.client.admin().changeSettings({ min: 3 });
    await cluster.sleep(2000);
    t.regex(await statusOf(cluster), /can lose 0 nodes and stay available.*writes wait for it/s);
    await cluster.stop([sick]);
    await cluster.sleep(2000);
    t.notRegex(await statusOf(cluster), /is set aside/);
    await cluster.start([sick]);
    t.like(cluster.logged('member returned')[0], { address: sick.address });
  },
);

scenario(
  'a primary that is set aside for pauses becomes ready and serves local reads',
  { partitions: 32, store: LOCAL_BEHIND },
  async (t, cluster) => {
    const sick = cluster.primary;
    await cluster.client.admin().changeSettings({ slowNodes: 'ignore' });
    await cluster.client.put('k', 'v');
    const thaw = freeze(cluster.sim.world, sick, 1200, 6200);
    await cluster.sleep(14_000);
    thaw();
    await cluster.sleep(2000);
    t.is(memberOf(cluster, sick)?.aside?.reason, 'flapping');
    t.notRegex(await statusOf(cluster), /rejects some writes/);
    t.true(cluster.map.partitions.every((_, id) => sick.node?.dataPlane.staleReads.readable(id)));
  },
);

/** Returns the status code and the body of a node's response to `/readyz`. */
function readyz({ node }: Seat, search = ''): string {
  let response = '';
  const respond = (status: number, body: Uint8Array) => {
    response = `${status} ${Buffer.from(body)}`;
  };
  const exchange = { method: 'GET', connection: {}, responseHeaders: [], reserve: () => undefined, respond };
  serveProbe(exchange as unknown as HttpExchange, '/readyz', search, node as Node);
  return response;
}

scenario('/readyz?healthy fails on a node that is set aside while a healthy node is up', {}, async (t, cluster) => {
  const [sick, other] = cluster.backups;
  const heal = await setAside(cluster, sick, 150);
  await cluster.sleep(1000);
  for (const search of ['healthy', 'Healthy=True', 'verbose&healthy=1'])
    t.regex(readyz(sick, search), /^503 .*this node is set aside \(latency, round trip 1\d\d ms\)/);
  for (const search of ['', 'healthy=false', 'verbose=%']) t.regex(readyz(sick, search), /^200 /);
  t.regex(readyz(other, 'healthy'), /^200 /);
  heal();
  await cluster.until(() => isInSync(cluster, sick));
  await cluster.sleep(1000);
  t.regex(readyz(sick, 'healthy'), /^200 /);
});

scenario('/readyz?healthy stays 200 on a node that takes over as primary, unlike /readyz', {}, async (t, cluster) => {
  const { backups, primary } = cluster;
  const codes = { plain: new Set<string>(), healthy: new Set<string>() };
  cluster.kill([primary]);
  for (let ms = 0; ms < 2000; ms += 1) {
    for (const seat of backups) {
      codes.plain.add(readyz(seat).slice(0, 3));
      codes.healthy.add(readyz(seat, 'healthy').slice(0, 3));
    }
    await cluster.sleep(1);
  }
  t.deepEqual(codes, { plain: new Set(['200', '503']), healthy: new Set(['200']) });
});

scenario('the status counts on a node with lapsing leases, until no commander can be elected', {}, async (t, c) => {
  const [sick] = c.backups;
  await setAside(c, sick, 1000);
  await c.until(() => memberOf(c, sick)?.aside?.reason === 'leases');
  t.regex(await statusOf(c), /can lose 1 node and stay available/);
  c.kill(c.seats.filter((seat) => seat !== sick));
  await c.sleep(3000);
  t.notRegex(await statusOf(c), /^commander /m);
});

scenario('H30: a node returns after 10 s of health, and after 20 s if it has relapsed', {}, async (t, cluster) => {
  const sick = cluster.primary;
  for (const probationMs of [10_000, 20_000]) {
    (await setAside(cluster, sick, 60))();
    const tookMs = await timeOf(
      cluster,
      cluster.until(() => isInSync(cluster, sick)),
    );
    t.true(Math.abs(tookMs / probationMs - 1) < 0.2, `${tookMs} ms`);
    await cluster.until(() => cluster.primary === sick);
  }
});

scenario('an upgraded cluster only warns about latency until slow-nodes is set', storedAt(6), async (t, cluster) => {
  const [far] = cluster.backups;
  delay(cluster, far, 100);
  await cluster.sleep(10_000);
  t.is(memberOf(cluster, far)?.warning?.reason, 'latency');
  t.true(isInSync(cluster, far));
  await cluster.client.admin().changeSettings({ slowNodes: 'set-aside' });
  await cluster.sleep(2000);
  t.false(isInSync(cluster, far));
});

scenario('R19: with slow-nodes=ignore, a distant replica rejoins under steady writes', {}, async (t, cluster) => {
  const [far] = cluster.backups;
  await setAside(cluster, far);
  const change = cluster.sleep(500).then(() => cluster.client.admin().changeSettings({ slowNodes: 'ignore' }));
  await writeDuring(
    cluster,
    change.then(() => cluster.sleep(2000)).then(() => t.true(isInSync(cluster, far))),
  );
  t.like(memberOf(cluster, far), { aside: undefined, warning: undefined });
});

scenario('slow-nodes=ignore does not excuse lapsing leases', {}, async (t, cluster) => {
  await cluster.client.admin().changeSettings({ slowNodes: 'ignore' });
  const [sick] = cluster.backups;
  await setAside(cluster, sick, 900);
  t.is(memberOf(cluster, sick)?.aside?.reason, 'leases');
});

scenario('a backup is set aside if only its link to the primary flaps', {}, async (t, cluster) => {
  const { primary, sim } = cluster;
  const sick = cluster.backups.find(({ node }) => !node?.context.control.isCommander) as Seat;
  flap(sim.network, [[primary.host, sick.host]], 1000, 5000);
  await writeDuring(cluster, cluster.sleep(14_900));
  t.is(cluster.map.members.filter((member) => member?.aside).length, 1);
  for (let at = 0; at < 200; at += 1) {
    t.true((await timeOf(cluster, cluster.client.put('k', 'v'))) < 100);
    await cluster.sleep(100);
  }
});

scenario(
  'a rolling restart fails no write while a node is set aside',
  { stores: THROUGH, partitions: 4 },
  async (t, cluster) => {
    const [sick] = cluster.backups;
    await setAside(cluster, sick);
    await t.notThrowsAsync(writeDuring(cluster, cluster.roll(sick.store.choice)));
  },
);

scenario(
  'all keys return from the store after a restart with a node set aside',
  { stores: THROUGH },
  async (t, cluster) => {
    await setAside(cluster, cluster.primary);
    await cluster.client.put('k', 'v');
    await cluster.killAndStart();
    t.deepEqual(await cluster.content(), { k: 'v' });
  },
);

for (const isSickRemoved of [true, false])
  scenario(
    `the removal of ${isSickRemoved ? 'the sick' : 'another'} node completes while a node is set aside`,
    { nodes: 4, partitions: 8 },
    async (t, cluster) => {
      const [sick] = cluster.backups;
      await setAside(cluster, sick);
      const removed = isSickRemoved ? sick : cluster.primary;
      await cluster.client.admin().removeMember(removed.address);
      await t.notThrowsAsync(
        writeDuring(
          cluster,
          cluster.until(() => memberOf(cluster, removed) === null),
        ),
      );
    },
  );

scenario(
  'H29: a slow node stays in sync while the store of another node fails',
  { store: LOCAL_THROUGH },
  async (t, cluster) => {
    const [slow, failing] = cluster.backups;
    await setAside(cluster, slow);
    const repair = cluster.suffer('down', [failing]);
    await cluster.client.put('k', 'v');
    await writeDuring(cluster, cluster.sleep(5000));
    t.true(cluster.isDurable(slow));
    repair();
    await cluster.until(() => !isInSync(cluster, slow));
  },
);

scenario(
  'H29: a slow node rejoins when the disk of the primary hangs',
  { store: LOCAL_THROUGH },
  async (t, cluster) => {
    const {
      primary,
      backups: [slow],
    } = cluster;
    await setAside(cluster, slow);
    delaySyncs([primary], Number.POSITIVE_INFINITY);
    t.true((await timeOf(cluster, cluster.client.put('k', 'v'))) < 5000);
    await cluster.until(() => !isInSync(cluster, primary));
    t.true(isInSync(cluster, slow));
  },
);

scenario(
  'H2: a dead node is replaced immediately if through writes depend on a hung disk',
  { store: LOCAL_THROUGH, nodes: 5, partitions: 64 },
  async (t, cluster) => {
    const [hung, dead] = cluster.backups;
    const putAll = () => Promise.all(Array.from({ length: 300 }, (_, at) => cluster.client.put(`k${at}`, 'v')));
    delaySyncs([hung], Number.POSITIVE_INFINITY);
    await putAll();
    await cluster.until(() => !isInSync(cluster, hung));
    cluster.kill([dead]);
    const gapMs = await timeOf(cluster, putAll());
    t.true(gapMs < 3000, `${gapMs} ms`);
  },
);

scenario('R10: reads, watches, exports, locks and expiry work without a read lease', {}, async (t, cluster) => {
  await cluster.client.admin().changeSettings({ min: 3 });
  delay(cluster, cluster.backups[0], 1000);
  await cluster.sleep(15_000);
  const { client } = cluster;
  t.false(cluster.primary.node?.context.primaries[0]?.lease.holds);
  const lock = await client.lock('job');
  await client.put('k', 'v');
  await client.put('brief', 'v', { ttlMs: 15_000 });
  const mirror = await client.mirror('');
  t.is(mirror.get('brief'), 'v');
  await cluster.sleep(30_000);
  t.deepEqual([...mirror.keys()], ['k']);
  t.is(await client.get('k'), 'v');
  t.deepEqual(await cluster.content(), { k: 'v' });
  t.is((await Array.fromAsync(client.export())).length, 1);
  t.true(lock.held);
  const next = client.lock('job');
  await new Promise((resolve) => lock.on('wanted', resolve));
  await lock.release();
  t.true((await next).token > lock.token);
});

scenario('through writes stop waiting for a slow disk within 5 s', { store: LOCAL_THROUGH }, async (t, cluster) => {
  const slow = cluster.primary;
  delaySyncs([slow], 300);
  for (const forMs of [5000, 12_000]) {
    await writeDuring(cluster, cluster.sleep(forMs));
    t.is(memberOf(cluster, slow)?.aside?.reason, 'latency');
    t.true((await timeOf(cluster, cluster.client.put('k', 'v'))) < 100);
  }
  t.deepEqual(cluster.logged('member returned'), []);
});

scenario(
  'H29: a lagging member needs no snapshot when it is set aside or the next primary fails',
  {},
  async (t, cluster) => {
    const sick = cluster.primary;
    await writeDuring(
      cluster,
      setAside(cluster, sick, 400).then(() => cluster.sleep(3000)),
    );
    const { primary, sim } = cluster;
    sim.network.cut(primary.host, sick.host);
    for (let at = 0; at < 100; at += 1) await cluster.client.put('k', `${at}`);
    sim.crashNode(primary, true);
    await cluster.client.put('after', 'v');
    t.true(isInSync(cluster, sick));
    t.is(sick.node?.dataPlane.catchUp.receiver.installed, 0);
  },
);

scenario('C40: contended transactions take turns if every round trip is 500 ms', {}, async (t, cluster) => {
  const { sim } = cluster;
  const clients = [1, 2, 3, 4].map(() => sim.addClient().client);
  impair(sim.network, hostPairsOf(sim), { roundTripMs: 500 });
  await cluster.sleep(8000);
  await Promise.all(
    clients.map(async (client) => {
      for (let round = 0; round < 15; round += 1)
        await client.transaction(async (tx) => tx.put('n', `${Number(await tx.get('n')) + 1}`));
    }),
  );
  t.is(await cluster.client.get('n'), '60');
});

function retarget(cluster: StoredCluster, seats: readonly Seat[]) {
  const target = seats.map((seat) => memberOf(cluster, seat)?.slot ?? -1);
  const version = cluster.map.partitions[0]?.version ?? 0;
  cluster.primary.node?.propose({ kind: 'retarget', partition: 0, version, target });
}

scenario(
  'a primary that is moving away stays while only a sick successor is in sync',
  { nodes: 5, replicas: 2 },
  async (t, cluster) => {
    const {
      primary,
      backups: [sick],
    } = cluster;
    const dead = cluster.seats.findLast((seat) => seat !== primary && seat !== sick) as Seat;
    delay(cluster, sick, 100);
    await cluster.sleep(6000);
    const epoch = cluster.map.partitions[0]?.epoch;
    retarget(cluster, [sick, dead]);
    cluster.kill([dead]);
    await cluster.sleep(15_000);
    t.false(cluster.map.partitions[0]?.target.includes(memberOf(cluster, primary)?.slot ?? -1));
    t.is(cluster.map.partitions[0]?.epoch, epoch);
  },
);

scenario('a partition moves even if its only assigned member is set aside', { replicas: 1 }, async (t, cluster) => {
  const sick = cluster.seats.findLast((seat) => seat !== cluster.primary) as Seat;
  delay(cluster, sick, 900);
  await cluster.until(() => memberOf(cluster, sick)?.aside?.reason === 'leases');
  retarget(cluster, [sick]);
  await cluster.sleep(20_000);
  t.deepEqual(cluster.map.partitions[0]?.isr, [memberOf(cluster, sick)?.slot]);
});

scenario('H30: a slow disk in an idle cluster returns only when it syncs quickly again', {}, async (t, cluster) => {
  const sick = cluster.primary;
  const repair = delaySyncs([sick], 2000);
  await cluster.client.admin().changeSettings({ slowNodes: 'warn' });
  await cluster.sleep(45_000);
  t.is(memberOf(cluster, sick)?.aside?.reason, 'disk');
  t.deepEqual(cluster.logged('member returned'), []);
  repair();
  await cluster.sleep(15_000);
  t.true(isInSync(cluster, sick));
});

scenario(
  'C42: a guard protects a transaction from other writers if every round trip is 400 ms',
  {},
  async (t, cluster) => {
    const { sim, client } = cluster;
    const other = sim.addClient().client;
    impair(sim.network, hostPairsOf(sim), { roundTripMs: 400 });
    await cluster.sleep(8000);
    const done = client.transaction(async (tx) => tx.put('n', `${Number(await tx.get('n')) + 1000}`)).then(() => true);
    const writes: Promise<unknown>[] = [];
    while (!(await Promise.race([done, cluster.sleep(50)]))) writes.push(other.incr('n'));
    await Promise.all(writes);
    t.is(Number(await client.get('n')), 1000 + writes.length);
  },
);

scenario(
  'R18: a primary whose other links stall does not remove a backup for a short silence',
  { nodes: 5 },
  async (t, cluster) => {
    const { primary, sim } = cluster;
    const silent = cluster.backups.find(({ node }) => !node?.context.control.isCommander) as Seat;
    const other = cluster.backups.find((seat) => seat !== silent) as Seat;
    await makeCommander(cluster, other);
    await cluster.sleep(4000);
    const version = cluster.map.partitions[0]?.version;
    flap(sim.network, [[primary.host, other.host]], 300, 60_000);
    flap(sim.network, [[primary.host, silent.host]], 1000, 60_000);
    await writeDuring(cluster, cluster.sleep(3000));
    t.is(cluster.map.partitions[0]?.version, version);
  },
);

scenario(
  'reads leave a deposed primary that reaches its backups but not the commander',
  { nodes: 5 },
  async (t, cluster) => {
    const { primary, backups, sim } = cluster;
    const commander = cluster.seats.find((seat) => seat !== primary && !backups.includes(seat)) as Seat;
    await makeCommander(cluster, commander);
    const { client } = sim.addClient({}, 0, [primary.address]);
    await cluster.sleep(1000);
    const lock = await client.lock('job');
    flap(sim.network, [[primary.host, commander.host]], 60_000, 120_000);
    for (let read = 0; read < 150; read += 1) {
      const tookMs = await timeOf(cluster, client.get('k'));
      t.true(tookMs < 2000, `${tookMs} ms`);
      await cluster.sleep(100);
    }
    t.not(cluster.primary.host, primary.host);
    t.true(lock.held);
  },
);

scenario('H30: latency that was ignored does not lengthen a later probation', {}, async (t, cluster) => {
  const [far] = cluster.backups;
  (await setAside(cluster, far, 60))();
  await cluster.until(() => isInSync(cluster, far));
  await cluster.client.admin().changeSettings({ slowNodes: 'ignore' });
  const heal = delay(cluster, far, 60);
  await cluster.sleep(5000);
  await cluster.client.admin().changeSettings({ slowNodes: 'set-aside' });
  await cluster.until(() => !isInSync(cluster, far));
  heal();
  await cluster.sleep(24_000);
  t.true(isInSync(cluster, far));
});

scenario(
  'a full cluster sets a node aside, retains its locks and survives a second failure',
  { memoryBytesMax: 8 * 2 ** 20 },
  async (t, cluster) => {
    const { client, primary: sick } = cluster;
    const lock = await client.lock('job');
    let keys = 0;
    await t.throwsAsync(
      async () => {
        for (; ; keys += 1) await client.put(`k${keys}`, 'v'.repeat(10_000));
      },
      { code: 'KV_OUT_OF_MEMORY' },
    );
    await setAside(cluster, sick);
    for (let at = 0; at < keys / 2; at += 1) await client.delete(`k${at}`);
    // The log that the backups retain for the sick node must not fill them again.
    await cluster.sleep(1000);
    for (let at = 0; at < 1500; at += 1) await client.put('k', 'v'.repeat(10_000));
    cluster.kill([cluster.primary]);
    await client.put('after', 'v');
    t.is(Object.keys(await cluster.content()).length, Math.floor(keys / 2) + 2);
    t.true(lock.held);
  },
);

scenario(
  'H27: no node is set aside if all of them lack CPU time, even if the primary lacks the most',
  {},
  async (t, cluster) => {
    const { primary, backups, sim } = cluster;
    await cluster.sleep(4000);
    for (const seat of backups) freeze(sim.world, seat, 200, 2500);
    freeze(sim.world, primary, 300, 700);
    await cluster.sleep(20_000);
    t.deepEqual(cluster.logged('member set aside'), []);
  },
);

for (const roundTripMs of [100, 1000])
  scenario(`R13: stale reads avoid a node that is ${roundTripMs} ms late`, {}, async (t, cluster) => {
    await cluster.client.put('k', 'v');
    await setAside(cluster, cluster.backups[0], roundTripMs);
    let slowReads = 0;
    for (let read = 0; read < 300; read += 1)
      if ((await timeOf(cluster, cluster.client.get('k', { reads: 'stale' }))) > 50) slowReads += 1;
    t.is(slowReads, 2, 'the first read finds the delay, and the second confirms it');
  });

for (const roundTripMs of [100, 1000])
  scenario(`R13: 200 concurrent callers' stale reads avoid a node that is ${roundTripMs} ms late`, {}, async (t, c) => {
    await c.client.put('k', 'v');
    await setAside(c, c.backups[0], roundTripMs);
    const countSlowReads = async (): Promise<number> => {
      const reads = Array.from({ length: 200 }, () => timeOf(c, c.client.get('k', { reads: 'stale' })));
      return (await Promise.all(reads)).filter((tookMs) => tookMs > 50).length;
    };
    t.true((await countSlowReads()) > 0, 'the client has not measured the node yet');
    const slowReads: number[] = [];
    for (let second = 0; second < 12; second += 1)
      slowReads.push((await Promise.all([countSlowReads(), c.sleep(1000)]))[0]);
    t.is(
      slowReads.reduce((sum, count) => sum + count),
      3,
      `one read every 5 s measures the node: ${slowReads}`,
    );
  });

for (const [lost, roundTripMs] of [
  ['commander', 0],
  ['backup', 0],
  ['backup', 350],
] as const) {
  scenario(
    `nodes that pause twice a second detect the death of the ${lost}, with a round trip of ${roundTripMs} ms`,
    {},
    async (t, cluster) => {
      const { sim } = cluster;
      await makeCommander(cluster, cluster.primary);
      const dead = sim.seats.find((seat) => (seat === commanderOf(sim)) === (lost === 'commander')) as Seat;
      impair(sim.network, hostPairsOf(sim), { roundTripMs });
      await cluster.sleep(3000);
      sim.crashNode(dead, true);
      for (const seat of sim.seats) freeze(sim.world, seat, 250, 500);
      await cluster.sleep(6000);
      t.is(memberOf(cluster, dead)?.health, 'down');
      await t.notThrowsAsync(cluster.client.put('a', 'written', { timeoutMs: 20_000 }));
    },
  );
}

scenario('a commander commits a proposal that arrived during its short pause', {}, async (t, cluster) => {
  const commander = commanderOf(cluster.sim) as Seat;
  const follower = cluster.seats.find((seat) => seat !== commander) as Seat;
  commander.process?.pause();
  follower.node?.propose({ kind: 'settings', min: null, onLoss: null, primaries: null, replaceAfterMs: 77_000 });
  await cluster.sleep(300);
  commander.process?.resume(true);
  await cluster.sleep(500);
  t.is(cluster.map.settings.replaceAfterMs, 77_000);
});
