/** Simulated clusters return to a balanced placement after ordinary incidents, and say so in their status (H33 to H35). */
import type { ExecutionContext } from 'ava';
import type { UpNode } from '../../src/client/admin/health.ts';
import { clusterWarnings } from '../../src/http/status/cluster-warnings.ts';
import { clusterSummary } from '../../src/node/admin/cluster-facts.ts';
import { metricsText } from '../../src/node/admin/metrics-text.ts';
import { nodeStatus } from '../../src/node/admin/status.ts';
import type { Node } from '../../src/node/node.ts';
import { defaultSettings } from '../../src/node/settings.ts';
import type { Seat } from '../../src/testing/cluster/sim-cluster.ts';
import { ROUND_TRIP_10_MS } from '../node/support/conditions.ts';
import { LOCAL_BEHIND, SHARED_THROUGH, type StoredCluster, scenario } from '../node/support/stored-cluster.ts';

const LIMIT = 2 ** 22;
const VALUE = 'x'.repeat(4000);
const LIMITED = { memoryBytesMax: LIMIT, partitions: 16, clusterMap: defaultSettings } as const;
const TWO_ZONES = { ...LIMITED, nodes: 5, witness: 4, zones: ['a', 'a', 'b', 'b', 'c'] } as const;

const running = (c: StoredCluster): Node[] =>
  c.seats.flatMap(({ node, process }) => (node !== null && process?.state === 'running' ? [node] : []));
const fullest = (c: StoredCluster): number =>
  Math.max(...running(c).map(({ context: { memory } }) => memory.usedBytes / memory.limits.writes));
const sentBytes = (c: StoredCluster): number =>
  c.seats.reduce((sum, { node }) => sum + (node?.dataPlane.catchUp.sentBytes ?? 0), 0);
const targetsOf = (c: StoredCluster): (readonly number[])[] => c.map.partitions.map(({ target }) => target);
const heldBy = (c: StoredCluster, { node }: Seat): number =>
  c.map.partitions.filter(({ isr }) => isr.includes(node?.context.members.self ?? -1)).length;
const lacksReplicas = (c: StoredCluster): boolean => c.map.partitions.some(({ isr }) => isr.length < 2);
const hasEvicted = (c: StoredCluster): boolean => c.seats.some(({ node }) => node?.dataPlane.evictor.evictedKeys);

/**
 * Turns eviction on, and lets urgent snapshots use `reserve` times the limit. That factor is 1.25 in production, but
 * much more for a small limit.
 */
async function makeCache(c: StoredCluster, reserve = 1.25): Promise<void> {
  for (const { limits } of running(c).map(({ context }) => context.memory))
    Object.assign(limits, { emergency: reserve * limits.writes });
  await c.client.admin().changeSettings({ eviction: 'lru' });
}

/** Writes keys with a TTL until the fullest node uses `share` of its limit, and returns their number. */
async function fill(c: StoredCluster, share: number): Promise<number> {
  let keys = 0;
  for (; fullest(c) < share; await c.sleep(100))
    for (let batch = 0; batch < 8; batch += 1) await c.client.put(`key ${keys++}`, VALUE, { ttlMs: 3_600_000 });
  return keys;
}

async function countKeys(c: StoredCluster): Promise<number> {
  return Object.values(await c.content()).filter((value) => value === VALUE).length;
}

/** Holds locks and writes to all partitions. The result checks that none of that has failed. */
async function startLoad(t: ExecutionContext, c: StoredCluster): Promise<() => void> {
  const { client } = c.sim.addClient({ timeoutMs: 20_000 });
  const locks = await Promise.all(Array.from({ length: 48 }, (_, index) => client.lock(`lock ${index}`)));
  const errors: string[] = [];
  void (async (): Promise<void> => {
    for (let turn = 0; ; turn += 1, await c.sleep(100))
      client.put(`probe ${turn % 64}`, 'x').catch(({ code }) => errors.push(code));
  })();
  return () => t.deepEqual([errors, locks.filter(({ held }) => !held).length], [[], 0]);
}

async function pause(c: StoredCluster, seats: readonly Seat[], ms: number): Promise<void> {
  for (const { process } of seats) process?.pause();
  await c.sleep(ms);
  for (const { process } of seats) process?.resume();
}

function warningsOf(c: StoredCluster): Record<string, string> {
  const nodes = running(c).map((node) => ({ ...nodeStatus(node), endpoint: node.address, state: 'up' }) as UpNode);
  const summary = clusterSummary(c.map, (running(c)[0] as Node).controlStatus());
  const found = clusterWarnings({ summary, nodes, unixMs: 0 });
  return Object.fromEntries(found.map(({ code, message, action }) => [code, `${message} ${action}`]));
}

for (const [condition, setup, eviction] of [
  ['', {}, 'none'],
  [' in a cache', {}, 'lru'],
  [' with a 10 ms round trip', { ...ROUND_TRIP_10_MS, store: LOCAL_BEHIND }, 'ttl'],
  [' with write-through', { store: SHARED_THROUGH }, 'none'],
] as const)
  scenario(
    `H33: the outage of one of two zones at 80 % usage${condition} costs no key, lock or write, and changes no assignment`,
    { ...TWO_ZONES, ...setup },
    async (t, c) => {
      await c.client.admin().changeSettings({ eviction });
      const keys = await fill(c, 0.8);
      const [targets, checkLoad] = [targetsOf(c), await startLoad(t, c)];
      await pause(c, c.seats.slice(2, 4), 15_000);
      t.true(fullest(c) > 1, 'the stand-ins use the reserve');
      await c.sleep(15_000);
      checkLoad();
      t.deepEqual(targetsOf(c), targets);
      t.true(fullest(c) < 0.85);
      t.is(await countKeys(c), keys);
    },
  );

scenario('H33: a cache evicts no key for a stand-in that does not fit', { ...LIMITED, replicas: 2 }, async (t, c) => {
  await c.client.admin().changeSettings({ eviction: 'lru' });
  const keys = await fill(c, 0.86);
  const away = c.seats.slice(1, 2);
  const outage = pause(c, away, 8000);
  await c.until(() => running(c).some((node) => node.dataPlane.catchUp.receiver.partitionsWithoutMemory.size > 0));
  t.regex(warningsOf(c)['memory-lacking'] ?? '', /Restart the nodes that are down/);
  await outage;
  await c.sleep(10_000);
  t.is(await countKeys(c), keys);
});

scenario(
  'H33: a stand-in that does not fit leaves its node ready, and is not reported once the flapping member is in sync',
  { ...LIMITED, replicas: 2 },
  async (t, c) => {
    await c.client.admin().changeSettings({ eviction: 'lru' });
    await fill(c, 0.86);
    const rejecting = (): Node[] =>
      running(c).filter((node) => node.dataPlane.catchUp.receiver.partitionsWithoutMemory.size > 0);
    for (let round = 0; round < 4; round += 1, await c.sleep(2000)) {
      const outage = pause(c, c.seats.slice(1, 2), 4000);
      await c.sleep(3900);
      t.not(rejecting().length, 0);
      for (const node of rejecting()) t.notRegex(node.obstacles().join(), /fit into/);
      await outage;
    }
    await c.sleep(15_000);
    t.not(rejecting().length, 0, 'the stand-ins stay assigned until the member is steady');
    t.true(c.sim.serving);
    t.is(warningsOf(c)['memory-lacking'], undefined);
    for (const node of rejecting()) t.regex(metricsText(node), /^keyval_partitions_without_memory 0$/m);
  },
);

// In the last case, no partition accepts the writes that evict keys until a copy has used the reserve of a small limit.
for (const [partitions, reserve] of [
  [32, 1.25],
  [16, 1.25],
  [8, 1.25],
  [2, 2],
] as const)
  scenario(
    `H6: a full cache with two replicas of ${partitions} partitions evicts keys to accept writes during a long zone outage`,
    { ...TWO_ZONES, replicas: 2, partitions },
    async (t, c) => {
      await makeCache(c, reserve);
      const keys = await fill(c, 0.86);
      c.kill(c.seats.slice(2, 4));
      await c.sleep(9000);
      t.true(lacksReplicas(c));
      t.false(hasEvicted(c));
      await c.sleep(16_000);
      t.false(lacksReplicas(c));
      await Promise.all(Array.from({ length: 64 }, (_, index) => c.client.put(`probe ${index}`, 'x')));
      const remaining = await countKeys(c);
      t.true(remaining > keys * 0.55, `${remaining} of ${keys} keys remain`);
    },
  );

scenario(
  'H6: a cache with one large partition evicts only the keys that a long zone outage requires',
  { ...TWO_ZONES, replicas: 2 },
  async (t, c) => {
    await makeCache(c);
    for (let key = 0; fullest(c) < 0.45; key += 1, await c.sleep(10))
      await c.client.put(`{large} ${key}`, VALUE, { ttlMs: 3_600_000 });
    await fill(c, 0.86);
    c.kill(c.seats.slice(2, 4));
    await c.sleep(25_000);
    t.false(lacksReplicas(c));
    t.true(fullest(c) > 1.15, `the fullest node uses ${fullest(c)} of its limit`);
  },
);

scenario(
  'H6: a cache evicts keys for its stand-ins once the short outages of a zone have added up to replace-after',
  { ...TWO_ZONES, replicas: 2, memoryBytesMax: 4 * LIMIT },
  async (t, c) => {
    await makeCache(c);
    await fill(c, 0.86);
    const lacking: boolean[] = [];
    for (let outages = 0; outages < 17; outages += 1, await c.sleep(2000)) {
      await pause(c, c.seats.slice(2, 4), 8000);
      lacking.push(lacksReplicas(c));
      if (outages === 5) t.false(hasEvicted(c));
    }
    t.deepEqual([lacking[0], lacking.at(-1)], [true, false]);
  },
);

scenario(
  'H6: a cache evicts no key in a short outage of a node that had a long one before',
  { ...LIMITED, replicas: 2 },
  async (t, c) => {
    await makeCache(c);
    await pause(c, c.seats.slice(1, 2), 90_000);
    await c.sleep(120_000);
    const keys = await fill(c, 0.86);
    await pause(c, c.seats.slice(1, 2), 4000);
    await c.sleep(10_000);
    t.is(await countKeys(c), keys);
  },
);

scenario(
  'H6: a cache evicts no key in a short restart of a node that failed often a quarter of an hour ago',
  { ...LIMITED, replicas: 2 },
  async (t, c) => {
    const seat = c.seats.find(({ node }) => !node?.context.control.isCommander) as Seat;
    const restart = async (downMs: number): Promise<void> => {
      await c.stop([seat]);
      await c.sleep(downMs);
      await c.start([seat]);
    };
    for (let round = 0; round < 6; round += 1, await c.sleep(5000)) await pause(c, [seat], 1500);
    await c.sleep(700_000);
    await restart(90_000);
    await c.sleep(120_000);
    await makeCache(c);
    const keys = await fill(c, 0.86);
    await restart(4000);
    await c.sleep(10_000);
    t.is(c.map.members.find((member) => member?.address === seat.address)?.failuresMs.length, 6);
    t.is(await countKeys(c), keys);
  },
);

scenario(
  'H6: a full cache evicts no key when a node returns with an empty disk after 4 s',
  { ...LIMITED, replicas: 2, partitions: 32, memoryBytesMax: 2 * LIMIT },
  async (t, c) => {
    await makeCache(c);
    await fill(c, 0.87);
    await c.sleep(2000);
    const keys = await countKeys(c);
    const seat = c.seats[0] as Seat;
    c.kill([seat]);
    seat.disk.wipe();
    await c.sleep(4000);
    await c.start([seat]);
    await c.sleep(20_000);
    t.false(lacksReplicas(c));
    t.is(await countKeys(c), keys);
  },
);

for (const offsetMs of [-60_000, 60_000])
  scenario(
    `H6: a cache starts to evict for its stand-ins after 10 s although its clocks differ by ${offsetMs} ms from the commander's`,
    { ...TWO_ZONES, replicas: 2 },
    async (t, c) => {
      await makeCache(c);
      await fill(c, 0.86);
      for (const { node, machine } of c.seats) if (!node?.context.control.isCommander) machine.jump(offsetMs);
      const commander = c.seats.find(({ node }) => node?.context.control.isCommander);
      c.kill(c.seats.filter(({ zone }) => zone === (commander?.zone === 'b' ? 'a' : 'b')));
      await c.sleep(9000);
      t.false(hasEvicted(c));
      await c.sleep(16_000);
      t.false(lacksReplicas(c));
    },
  );

scenario(
  'H3: a removal gives replicas to a flapping member once it has been up for a minute',
  LIMITED,
  async (t, c) => {
    c.sim.addSeat('');
    await c.sleep(10_000);
    const [removed, flapping] = c.seats.filter(({ node }) => !node?.context.control.isCommander) as [Seat, Seat];
    for (let round = 0; round < 3; round += 1, await c.sleep(2000)) await pause(c, [flapping], 900);
    const isMember = (): boolean => c.map.members.some((member) => member?.address === removed.address);
    await c.client.admin().removeMember(removed.address);
    await c.sleep(30_000);
    t.true(isMember());
    await c.sleep(50_000);
    t.false(isMember());
  },
);

for (const nodes of [3, 4, 7])
  scenario(
    `H33: with two replicas on ${nodes} nodes at 70 % usage, a permanent failure costs no lock and no write`,
    { ...LIMITED, nodes, replicas: 2, partitions: 32 },
    async (t, c) => {
      await fill(c, 0.7);
      const checkLoad = await startLoad(t, c);
      c.kill(c.seats.slice(1, 2));
      await c.sleep(5000);
      t.regex(warningsOf(c).rebalancing ?? '', /a temporary replica/);
      await c.sleep(90_000);
      checkLoad();
    },
  );

scenario(
  'H33: short outages of a nearly full cluster with two replicas reject no write',
  { ...LIMITED, replicas: 2 },
  async (t, c) => {
    await fill(c, 0.89);
    const checkLoad = await startLoad(t, c);
    for (let round = 0; round < 3; round += 1, await c.sleep(10_000)) await pause(c, c.seats.slice(1, 2), 3000);
    checkLoad();
  },
);

scenario(
  'H33: a cache loses no key when a new node replaces one that has failed',
  { ...LIMITED, replicas: 2 },
  async (t, c) => {
    await c.client.admin().changeSettings({ eviction: 'lru' });
    const keys = await fill(c, 0.66);
    const dead = c.seats[1] as Seat;
    c.kill([dead]);
    await c.sleep(5000);
    const added = c.sim.addSeat('');
    await c.until(() => added.node?.isServing === true);
    await c.client.admin().removeMember(dead.address, { to: added.address });
    await c.sleep(30_000);
    t.is(await countKeys(c), keys);
  },
);

scenario(
  'H33: the check of the memory for more replicas does not take stand-ins for replicas',
  { ...LIMITED, nodes: 4, replicas: 2 },
  async (t, c) => {
    await fill(c, 0.75);
    c.kill(c.seats.slice(1, 2));
    await c.sleep(5000);
    await t.throwsAsync(c.client.admin().changeSettings({ replicas: 3 }), { code: 'KV_OUT_OF_MEMORY' });
  },
);

for (const eviction of ['none', 'lru'] as const)
  for (const nodes of [5, 6])
    scenario(
      `H35: ${nodes} nodes with eviction=${eviction} are even again after a long outage and a change of commander, without a failed write or an eviction`,
      { ...LIMITED, nodes, partitions: 64 },
      async (t, c) => {
        await c.client.admin().changeSettings({ eviction, replaceAfterMs: 5000 });
        const keys = await fill(c, 0.66);
        const checkLoad = await startLoad(t, c);
        const away = c.seats[1] as Seat;
        c.kill([away]);
        await c.sleep(40_000);
        t.true(c.map.partitions.every(({ isr }) => isr.length === 3));
        c.boot([away]);
        await c.until(() => c.map.members.every((member) => member?.health === 'up'));
        running(c)
          .find((node) => node.context.control.isCommander)
          ?.context.control.transferLeadership();
        await c.sleep(20_000);
        for (const seat of c.seats) t.true(Math.abs(heldBy(c, seat) - 192 / nodes) < 2);
        checkLoad();
        t.is(await countKeys(c), keys);
        t.deepEqual(Object.keys(warningsOf(c)), ['no-store']);
      },
    );

for (const [replicas, downMs, upMs] of [
  [2, 3000, 10_000],
  [3, 8000, 20_000],
] as const)
  scenario(
    `H35: the copying to other nodes ends although a node keeps crashing, with ${replicas} replicas`,
    { ...LIMITED, nodes: 5, replicas },
    async (t, c) => {
      await c.client.admin().changeSettings({ replaceAfterMs: replicas === 2 ? 60_000 : 5000 });
      await fill(c, 0.3);
      const installed = (): number =>
        c.seats.slice(0, 4).reduce((sum, { node }) => sum + (node?.dataPlane.catchUp.receiver.installed ?? 0), 0);
      const flap = async (times: number): Promise<number> => {
        const before = installed();
        for (let round = 0; round < times; round += 1, await c.sleep(upMs)) {
          c.kill(c.seats.slice(4));
          await c.sleep(downMs);
          c.boot();
        }
        return installed() - before;
      };
      t.true((await flap(4)) > 0);
      t.is(await flap(6), 0);
      await c.sleep(120_000);
      t.true(Math.abs(heldBy(c, c.seats[4] as Seat) - (16 * replicas) / 5) < 2);
      t.true(targetsOf(c).every(({ length }) => length === replicas));
    },
  );

for (const eviction of ['none', 'lru'] as const)
  scenario(
    `H34: with eviction=${eviction}, a small new node takes what fits, and its share after its limit is raised`,
    LIMITED,
    async (t, c) => {
      await c.client.admin().changeSettings({ eviction });
      const keys = await fill(c, 0.8);
      const checkLoad = await startLoad(t, c);
      const added = c.sim.addSeat('');
      c.kill([added]);
      added.memoryBytesMax = LIMIT / 3;
      c.boot([added]);
      await c.sleep(40_000);
      t.true(added.node?.isServing && heldBy(c, added) >= 4 && heldBy(c, added) <= 6, `${heldBy(c, added)}`);
      t.regex(warningsOf(c).unbalanced ?? '', /memory of n4:\d+\. Restart n4:\d+ with a higher `--max-memory`/);
      added.memoryBytesMax = LIMIT;
      await c.roll(null, [added]);
      await c.sleep(10_000);
      t.is(heldBy(c, added), 12);
      checkLoad();
      t.is(await countKeys(c), keys);
    },
  );

scenario('H34: a move that a receiver rejects is withdrawn, and is not repeated', LIMITED, async (t, c) => {
  // One partition has most of the data, so the average size misleads the commander.
  for (let key = 0; fullest(c) < 0.6; key += 1) await c.client.put(`{large} ${key}`, VALUE);
  const added = c.sim.addSeat('');
  c.kill([added]);
  added.memoryBytesMax = LIMIT / 2;
  c.boot([added]);
  await c.until(() => (added.node?.dataPlane.catchUp.receiver.partitionsWithoutMemory.size ?? 0) > 0);
  t.regex(warningsOf(c).rebalancing ?? '', /The cluster is rebalancing/);
  await c.sleep(30_000);
  t.true(added.node?.isServing);
  const before = sentBytes(c);
  await c.sleep(300_000);
  t.is(sentBytes(c), before);
});

scenario(
  'H35: the status and a metric report a zone whose only node is too small',
  { ...LIMITED, zones: ['a', 'a', 'a'] },
  async (t, c) => {
    await fill(c, 0.8);
    const added = c.sim.addSeat('b');
    c.kill([added]);
    added.memoryBytesMax = LIMIT / 2;
    c.boot([added]);
    await c.sleep(60_000);
    t.regex(warningsOf(c)['zone-missing'] ?? '', /^\d+ partitions span fewer zones .* the memory of n4/);
    t.regex(metricsText(added.node as Node), /^keyval_cluster_partitions_missing_zone [1-9]/m);
    await t.notThrowsAsync(c.client.put('more', VALUE));
  },
);

scenario(
  'H35: the status advises to restart the failed node, not to delete keys, if its replicas fill another',
  { ...LIMITED, nodes: 4 },
  async (t, c) => {
    await c.client.admin().changeSettings({ replaceAfterMs: 2000 });
    await fill(c, 0.68);
    c.kill(c.seats.slice(3));
    await c.sleep(20_000);
    t.regex(warningsOf(c)['memory-high'] ?? '', /Restart or repair those nodes/);
    t.notRegex(Object.values(warningsOf(c)).join(), /delete keys/i);
    await c.start();
    await c.sleep(10_000);
    await fill(c, 0.87);
    t.regex(warningsOf(c)['memory-high'] ?? '', /Delete keys/);
  },
);

scenario(
  'H9: a cache evicts nothing while it replaces outdated replicas',
  { ...LIMITED, partitions: 4 },
  async (t, c) => {
    await c.client.admin().changeSettings({ eviction: 'lru' });
    const keys = await fill(c, 0.84);
    const [stale] = c.backups;
    const heal = c.cutOff(stale);
    await c.sleep(40_000);
    for (let key = 0; key < 32; key += 1) await c.client.put(`small ${key}`, 'x');
    await c.sleep(2000);
    heal();
    await c.until(() => heldBy(c, stale) === 4);
    t.true((stale.node?.dataPlane.catchUp.receiver.installed ?? 0) > 0);
    t.is(await countKeys(c), keys);
  },
);

scenario('H14: a new node can replace the only node', { nodes: 1, partitions: 4 }, async (t, c) => {
  await c.client.put('key', VALUE);
  const [old, added] = [c.seats[0] as Seat, c.sim.addSeat('')];
  await c.until(() => heldBy(c, added) === 4);
  await c.client.admin().removeMember(old.address, { to: added.address });
  await c.until(() => added.node?.controlStatus().voters.join() === added.address);
  c.sim.removeSeat(old);
  await c.sleep(40_000);
  await t.notThrowsAsync(c.client.put('other', 'x'));
  t.is(await countKeys(c), 1);
});
