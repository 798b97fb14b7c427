/** H36 in the simulator: `--hold-version` keeps the cluster version from rising. */

import type { UpNode } from '../../../src/client/admin/health.ts';
import { blockingHolds } from '../../../src/cluster/upgrade.ts';
import { clusterWarnings } from '../../../src/http/status/cluster-warnings.ts';
import { clusterSummary } from '../../../src/node/admin/cluster-facts.ts';
import { nodeStatus } from '../../../src/node/admin/status.ts';
import type { Node } from '../../../src/node/node.ts';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from '../../../src/protocol/limits.ts';
import { type Build, CURRENT_BUILD, HELD_BUILD, PREVIOUS_BUILD } from '../../../src/testing/cluster/builds.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { commanderOf } from '../../../tools/simulate/scenario/wholeness.ts';
import { storedAt } from '../support/old-directories.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const UPGRADED = { isUpgraded: true };
/** This is longer than an upgrade waits for a member that is down. */
const LONG_MS = 150_000;

const heldAt = (holdVersion: number): Build => ({ ...CURRENT_BUILD, holdVersion });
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

scenario('the hold of one member binds commanders that have never been connected to it', UPGRADED, async (t, c) => {
  const [holder, ...others] = seatsOf(c);
  await restart(c, [holder], HELD_BUILD);
  t.deepEqual(warningsOf(c), [
    'version-held: The cluster version is 9, and --hold-version 9 on n1:7001 keeps it from rising above 9.',
    'upgrade-in-progress: An upgrade is in progress: the earlier release still runs on n2:7001, n3:7001.',
  ]);
  await c.client.admin().changeSettings({ min: 1 });
  await c.stop([holder]);
  await restart(c, others, CURRENT_BUILD);
  await c.sleep(LONG_MS);
  t.is(versionOf(c), PROTOCOL_VERSION_OLDEST);
  await c.start([holder]);
  await c.client.admin().changeSettings({ min: 2 });
  t.is(warningsOf(c).length, 1);
  await restart(c, [holder], CURRENT_BUILD);
  t.is(versionOf(c), PROTOCOL_VERSION);
  t.deepEqual(warningsOf(c), []);
  t.like(c.logged('cluster version raised')[0], { from: PROTOCOL_VERSION_OLDEST, to: PROTOCOL_VERSION });
});

scenario('the status says that a held upgrade can be rolled back', UPGRADED, async (t, c) => {
  await restart(c, [seatsOf(c)[0]], HELD_BUILD);
  const running = c.seats.map(({ node }) => node as Node);
  const nodes = running.map((node) => ({ ...nodeStatus(node), endpoint: node.address, state: 'up' }) as UpNode);
  const summary = clusterSummary(c.map, (running[0] as Node).controlStatus());
  const found = clusterWarnings({ summary, nodes, unixMs: 0 }).find(({ code }) => code === 'version-held');
  t.regex(`${found?.action}`, /^You can still return to a release with protocol version 9\./);
});

scenario('removing a member that is down ends its hold', { ...UPGRADED, nodes: 4 }, async (t, c) => {
  const [holder, ...others] = seatsOf(c);
  await restart(c, [holder], HELD_BUILD);
  await restart(c, others, CURRENT_BUILD);
  c.kill([holder]);
  await c.sleep(LONG_MS);
  t.is(versionOf(c), PROTOCOL_VERSION_OLDEST);
  await c.client.admin().removeMember(holder.address, { isLost: true });
  await c.sleep(3000);
  t.is(versionOf(c), PROTOCOL_VERSION);
});

for (const expect of [0, 3])
  for (const index of [0, 2]) {
    const prepare = (c: StoredCluster): void => {
      for (const seat of c.seats) seat.build = seat.index === index ? HELD_BUILD : CURRENT_BUILD;
    };
    scenario(
      `the hold of node ${index + 1} limits a bootstrap with --expect ${expect}`,
      { expect, prepare },
      async (t, c) => {
        await c.sleep(5000);
        t.is(versionOf(c), PROTOCOL_VERSION_OLDEST);
        await restart(c, c.seats, PREVIOUS_BUILD);
        t.true(c.sim.serving);
      },
    );
  }

scenario('a single node holds its version', { ...UPGRADED, nodes: 1, store: LOCAL_THROUGH }, async (t, c) => {
  await c.client.put('k', 'v');
  const versions = [];
  for (const build of [HELD_BUILD, PREVIOUS_BUILD, CURRENT_BUILD]) {
    await restart(c, c.seats, build);
    versions.push(versionOf(c));
    t.is(await c.client.get('k'), 'v');
  }
  t.deepEqual(versions, [PROTOCOL_VERSION_OLDEST, PROTOCOL_VERSION_OLDEST, PROTOCOL_VERSION]);
});

scenario('the version rises as far as the lowest hold', UPGRADED, async (t, c) => {
  const [first, ...others] = seatsOf(c);
  const protocolVersion = PROTOCOL_VERSION + 2;
  await restart(c, [first], { protocolVersion, holdVersion: PROTOCOL_VERSION });
  await restart(c, others, { protocolVersion, holdVersion: PROTOCOL_VERSION + 1 });
  t.is(versionOf(c), PROTOCOL_VERSION);
});

for (const isWiped of [false, true])
  scenario(
    `a hold below the cluster version only warns on a node ${isWiped ? 'without' : 'with'} its state`,
    UPGRADED,
    async (t, c) => {
      await restart(c, c.seats, CURRENT_BUILD);
      const holder = seatsOf(c)[2];
      await c.stop([holder]);
      if (isWiped) holder.disk.wipe();
      holder.build = HELD_BUILD;
      await c.start([holder]);
      t.is(versionOf(c), PROTOCOL_VERSION);
      t.like(await c.untilLogged('hold is below the cluster version'), { given: PROTOCOL_VERSION_OLDEST });
      t.regex(warningsOf(c).join(), /hold-too-low: .* --hold-version 9 on n3:7001 cannot lower it/);
      t.deepEqual(
        c.sim.world.trace.lines.filter((line) => /n3\.3.* (error|fatal): /.test(line)),
        [],
      );
    },
  );

scenario(
  'H38: a hold of an unsupported version acts as a hold of the oldest supported one, with a warning',
  {
    ...storedAt(8),
    prepare: (c) => {
      storedAt(8).prepare?.(c);
      for (const seat of c.seats) seat.build = heldAt(8);
    },
  },
  async (t, c) => {
    await c.sleep(LONG_MS);
    t.is(versionOf(c), PROTOCOL_VERSION_OLDEST);
    t.like(await c.untilLogged('hold is below the cluster version'), { given: 8 });
    t.regex(warningsOf(c).join(), /^version-held: .* --hold-version 9 on n1:7001, n2:7001, n3:7001 /);
  },
);

scenario(
  'the advice for a feature that a hold blocks names the members',
  { ...UPGRADED, hold: 'bootstrap' },
  async (t, c) => {
    t.regex(
      blockingHolds(c.map, PROTOCOL_VERSION),
      /--hold-version on n1:7001, n2:7001, n3:7001 holds the cluster version/,
    );
    t.is(blockingHolds(c.map, PROTOCOL_VERSION_OLDEST), '');
  },
);

scenario('a node that is rolled back after the rise exits with KV_VERSION', { ...UPGRADED, nodes: 1 }, async (t, c) => {
  await restart(c, c.seats, CURRENT_BUILD);
  await c.stop();
  seatsOf(c)[0].build = PREVIOUS_BUILD;
  c.boot();
  t.like(await c.untilLogged('this node cannot go on'), { code: 'KV_VERSION' });
});

scenario('the commander writes no upgrade entry that would be rejected', UPGRADED, async (t, c) => {
  const node = commanderOf(c.sim)?.node as Node;
  const { lastIndex } = node.controlStatus();
  node.propose({ kind: 'upgrade', clusterVersion: PROTOCOL_VERSION, members: [], min: 0, onLoss: 'auto' });
  await c.sleep(100);
  t.is(node.controlStatus().lastIndex, lastIndex);
});
