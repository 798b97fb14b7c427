/** H36 in the simulator: `--hold-version` keeps the cluster version from rising. */
import { VERSION_6, VERSION_7, VERSION_8, VERSION_9 } from '../../../src/base/versions.ts';
import type { UpNode } from '../../../src/client/admin/health.ts';
import { clusterWarnings } from '../../../src/http/status/cluster-warnings.ts';
import { clusterSummary } from '../../../src/node/admin/cluster-facts.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import type { Node } from '../../../src/node/node.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import type { Build } from '../../../src/testing/cluster/builds.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { commanderOf } from '../../../tools/simulate/scenario/wholeness.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const CURRENT: Build = { protocolVersion: PROTOCOL_VERSION };
const FROM_8 = { isUpgraded: true, upgradedFrom: VERSION_8 };
/** This is longer than an upgrade waits for a member that is down. */
const LONG_MS = 150_000;

const heldAt = (holdVersion: number): Build => ({ ...CURRENT, holdVersion });
const versionOf = (c: StoredCluster): number => c.map.settings.clusterVersion;
const seatsOf = (c: StoredCluster) => c.seats as [Seat, Seat, Seat];

async function restart(c: StoredCluster, seats: readonly Seat[], build: Build): Promise<void> {
  for (const seat of seats) {
    await c.stop([seat]);
    seat.build = build;
    await c.start([seat]);
  }
  await c.sleep(3000);
}

function warningsOf(c: StoredCluster): string[] {
  const node = commanderOf(c.sim)?.node as Node;
  const versions = c.seats.map(({ address, protocolVersion }) => ({ address, protocolVersion }));
  const summary = clusterSummary(c.map, node.controlStatus());
  return clusterWarnings({ summary, nodes: [], versions, unixMs: 0 }).map(({ code, message }) => `${code}: ${message}`);
}

scenario('the hold of one member binds commanders that have never been connected to it', FROM_8, async (t, c) => {
  const [holder, ...others] = seatsOf(c);
  await restart(c, [holder], heldAt(VERSION_8));
  t.deepEqual(warningsOf(c), [
    'version-held: The cluster version is 8, and --hold-version 8 on n1:7001 keeps it from rising above 8.',
    'upgrade-in-progress: An upgrade is in progress: the earlier release still runs on n2:7001, n3:7001.',
  ]);
  await c.client.admin().changeSettings({ min: 1 });
  await c.stop([holder]);
  await restart(c, others, CURRENT);
  await c.sleep(LONG_MS);
  t.is(versionOf(c), VERSION_8);
  await c.start([holder]);
  t.is(warningsOf(c).length, 1);
  await restart(c, [holder], CURRENT);
  t.is(versionOf(c), PROTOCOL_VERSION);
  t.deepEqual(warningsOf(c), []);
  t.like(c.logged('cluster version raised')[0], { from: VERSION_8, to: PROTOCOL_VERSION });
});

scenario(
  'the status finds the holds although a node of an earlier release supplies the summary',
  FROM_8,
  async (t, c) => {
    await restart(c, [seatsOf(c)[0]], heldAt(VERSION_8));
    const running = c.seats.map(({ node }) => node as Node);
    const nodes = running.map((node) => ({ ...nodeStatus(node), endpoint: node.address, state: 'up' }) as UpNode);
    const { holds: _, ...summary } = clusterSummary(c.map, (running[0] as Node).controlStatus());
    const found = clusterWarnings({ summary, nodes, unixMs: 0 }).find(({ code }) => code === 'version-held');
    t.regex(`${found?.action}`, /^You can still return to a release with protocol version 8\./);
  },
);

scenario('removing a member that is down ends its hold', { ...FROM_8, nodes: 4 }, async (t, c) => {
  const [holder, ...others] = seatsOf(c);
  await restart(c, [holder], heldAt(VERSION_8));
  await restart(c, others, CURRENT);
  c.kill([holder]);
  await c.sleep(LONG_MS);
  t.is(versionOf(c), VERSION_8);
  await c.client.admin().removeMember(holder.address, { isLost: true });
  await c.sleep(3000);
  t.is(versionOf(c), PROTOCOL_VERSION);
});

for (const expect of [0, 3])
  for (const index of [0, 2]) {
    const prepare = (c: StoredCluster): void => {
      (c.seats[index] as Seat).build = heldAt(VERSION_8);
    };
    scenario(
      `the hold of node ${index + 1} limits a bootstrap with --expect ${expect}`,
      { expect, prepare },
      async (t, c) => {
        await c.sleep(5000);
        t.is(versionOf(c), VERSION_8);
        await restart(c, c.seats, { protocolVersion: VERSION_8 });
        t.true(c.sim.serving);
      },
    );
  }

scenario('a single node holds its version', { ...FROM_8, nodes: 1, store: LOCAL_THROUGH }, async (t, c) => {
  await c.client.put('k', 'v');
  const versions = [];
  for (const build of [heldAt(VERSION_8), { protocolVersion: VERSION_8 }, CURRENT]) {
    await restart(c, c.seats, build);
    versions.push(versionOf(c));
    t.is(await c.client.get('k'), 'v');
  }
  t.deepEqual(versions, [VERSION_8, VERSION_8, PROTOCOL_VERSION]);
});

scenario('the version rises as far as the lowest hold', { isUpgraded: true, upgradedFrom: VERSION_6 }, async (t, c) => {
  const [first, ...others] = seatsOf(c);
  await restart(c, [first], heldAt(VERSION_7));
  await restart(c, others, heldAt(VERSION_8));
  t.is(versionOf(c), VERSION_7);
});

for (const index of [0, 2])
  scenario(
    `the hold of node ${index + 1} binds a commander whose release does not know holds`,
    { isUpgraded: true, upgradedFrom: VERSION_7 },
    async (t, c) => {
      const holder = c.seats[index] as Seat;
      await restart(c, [holder], heldAt(VERSION_7));
      const others = c.seats.filter((seat) => seat !== holder);
      await restart(c, others, { protocolVersion: VERSION_8 });
      holder.node?.context.control.transferLeadership();
      await c.sleep(10_000);
      t.is(commanderOf(c.sim)?.protocolVersion, VERSION_8);
      t.is(versionOf(c), VERSION_7);
    },
  );

for (const version of [VERSION_8, VERSION_9])
  for (const isWiped of [false, true])
    scenario(
      `a hold below version ${version} only warns on a node ${isWiped ? 'without' : 'with'} its state`,
      { isUpgraded: true, upgradedFrom: version },
      async (t, c) => {
        const holder = seatsOf(c)[2];
        await c.stop([holder]);
        if (isWiped) holder.disk.wipe();
        holder.build = heldAt(VERSION_6);
        await c.start([holder]);
        t.is(versionOf(c), version);
        t.like(await c.untilLogged('hold is below the cluster version'), { given: VERSION_6 });
        t.regex(warningsOf(c).join(), /hold-too-low: .* --hold-version 6 on n3:7001 cannot lower it/);
        t.true(holder.node?.context.peers.every(({ protocolVersion }) => protocolVersion >= version));
        t.deepEqual(
          c.sim.world.trace.lines.filter((line) => /n3\.2.* (error|fatal): /.test(line)),
          [],
        );
      },
    );

scenario(
  'a feature that a hold blocks names it',
  { isUpgraded: true, upgradedFrom: 4, hold: 'bootstrap' },
  async (t, c) => {
    const blocked = {
      code: 'KV_VERSION',
      message: /--hold-version on n1:7001, n2:7001, n3:7001 holds the cluster version/,
    };
    await t.throwsAsync(c.client.atomic([{ put: 'k', value: 'v' }]), blocked);
    await t.throwsAsync(c.client.admin().changeSettings({ slowNodes: 'warn' }), blocked);
  },
);

scenario('a node that is rolled back after the rise exits with KV_VERSION', { ...FROM_8, nodes: 1 }, async (t, c) => {
  await restart(c, c.seats, CURRENT);
  await c.stop();
  seatsOf(c)[0].build = { protocolVersion: VERSION_8 };
  c.boot();
  t.like(await c.untilLogged('this node cannot go on'), { code: 'KV_VERSION' });
});

scenario('the commander writes no upgrade entry that would be rejected', FROM_8, async (t, c) => {
  const node = commanderOf(c.sim)?.node as Node;
  const { lastIndex } = node.controlStatus();
  node.propose({ kind: 'upgrade', clusterVersion: VERSION_9, members: [], min: 0, onLoss: 'auto' });
  await c.sleep(100);
  t.is(node.controlStatus().lastIndex, lastIndex);
});

scenario(
  "H34: nodes with a hold of 6 still receive the sizes of each other's partitions",
  { isUpgraded: true, upgradedFrom: VERSION_6 },
  async (t, c) => {
    await restart(c, c.seats, heldAt(VERSION_6));
    t.is(versionOf(c), VERSION_6);
    for (const { node } of c.seats)
      for (const slot of [0, 1, 2]) t.truthy(node?.dataPlane.leases.health.of(slot)?.sizes, `the report of ${slot}`);
  },
);
