/**
 * Forced recovery of a cluster that has lost its voters permanently: when it is allowed, what it produces, and that the
 * previous cluster never overrides it.
 */
import test from 'ava';
import { grantorWaitMs } from '../../../src/base/clock-drift.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import type { Command } from '../../../src/cluster/commands.ts';
import { ALL_STOPPED_MS } from '../../../src/cluster/membership-changes.ts';
import { checkClusters } from '../../../src/node/connection/peer-hello.ts';
import { NO_COMMANDER_MS } from '../../../src/node/context.ts';
import { nextClusterId } from '../../../src/node/control/forced-recovery.ts';
import { haveSameOrigin } from '../../../src/protocol/cluster-id.ts';
import type { SimNode } from './support/sim-node.ts';
import { textOf, World } from './support/world.ts';

const ABC = ['a:1', 'b:1', 'c:1'];

function settled(world: World): void {
  world.until('settled', () => world.isSettled && world.up.length === world.nodes.size);
}

function founded(seed = 1, addresses: readonly string[] = ABC): World {
  const world = World.of(addresses, seed);
  settled(world);
  return world;
}

function recover(world: World, node: SimNode): string | null | undefined {
  return node.plane?.recover(() => world.breakLinks(node));
}

/** Crashes the nodes in `lost`, waits until recovery is allowed, and returns the survivor. */
function bereft(world: World, lost: readonly string[] = ['a:1', 'b:1'], forMs = ALL_STOPPED_MS + 1000): SimNode {
  for (const address of lost) world.node(address).crash();
  world.run(forMs);
  return world.up[0] as SimNode;
}

function leads(node: SimNode): boolean {
  return node.plane?.isCommander === true;
}

function mapAt(node: SimNode): ClusterMap {
  const clusterMap = node.plane?.clusterMap ?? null;
  if (clusterMap === null) throw new Error(`${node.address} has no cluster map`);
  return clusterMap;
}

function touch(node: SimNode): Command {
  return { kind: 'touch', partition: 0, version: mapAt(node).partitions[0]?.version ?? 0 };
}

test('R9: forced recovery makes the last of three nodes the only voter, under a new cluster ID', (t) => {
  const world = founded();
  const [former = ''] = world.clusters;
  const node = bereft(world);
  const before = mapAt(node);
  t.is(recover(world, node), null);
  world.until('it leads', () => leads(node));
  t.deepEqual(node.plane?.status.voters, [node.address]);
  t.not(node.clusterId, former);
  t.true(haveSameOrigin(node.clusterId, former));
  t.is(mapAt(node).settings.clusterId, node.clusterId);
  t.true(mapAt(node).version > before.version);
  const warned = node.lines.filter((line) => line.startsWith('warn') && line.includes('recover'));
  t.is(warned.length, 2, warned.join('\n'));
});

test('R9: forced recovery delays new locks until the leases from before the recovery have expired', (t) => {
  const world = founded();
  const node = bereft(world);
  const before = mapAt(node);
  const unixMs = world.unixMs;
  recover(world, node);
  world.until('it leads', () => leads(node));
  const [first] = node.clusterMaps.filter(({ settings }) => settings.clusterId !== before.settings.clusterId);
  const up = first?.members.filter((member) => member?.health === 'up').map((member) => member?.address);
  t.deepEqual(up, [node.address], 'the first recovered map has no other member up');
  for (const [index, partition] of (first as ClusterMap).partitions.entries()) {
    const former = before.partitions[index];
    t.true(partition.epoch > (former?.epoch ?? 0));
    t.true(partition.epoch >= Math.floor(unixMs / 1000));
    t.is(partition.locksFromMs, unixMs + before.settings.maxLeaseMs);
    const self = mapAt(node).members.findIndex((member) => member?.address === node.address);
    t.true(former?.isr.includes(self));
    t.deepEqual(partition.isr, [self], 'it held everything, and goes on with it');
    t.is(partition.primary, self);
  }
});

test('R9: forced recovery is rejected while other members are connected or could still be serving', (t) => {
  const world = founded();
  const node = world.node('c:1');
  const { clusterId } = node;
  t.regex(recover(world, node) ?? '', /^a:1, b:1 are still connected; permanently stop all other members/);
  world.node('a:1').crash();
  world.run(ALL_STOPPED_MS * 2);
  t.regex(recover(world, node) ?? '', /^b:1 is still connected/);
  world.node('b:1').crash();
  world.run(2000);
  t.regex(recover(world, node) ?? '', /may still be serving.*try again in 30 s$/);
  t.is(node.clusterId, clusterId);
  world.run(31_000);
  t.is(recover(world, node), null);
});

test('R9: the delay before a forced recovery exceeds the time for which an isolated node can still serve requests', (t) => {
  const noticedLateMs = 1000;
  t.true(grantorWaitMs(NO_COMMANDER_MS + noticedLateMs) < ALL_STOPPED_MS);
});

test('R9: a restarted node rejects forced recovery for about 30 seconds, however long it was down', (t) => {
  const world = founded();
  for (const address of ABC) world.node(address).crash();
  world.run(600_000);
  const node = world.node('b:1');
  node.start();
  world.run(20_000);
  t.regex(recover(world, node) ?? '', /try again in 12 s$/);
  world.run(13_000);
  t.is(recover(world, node), null);
  world.until('it leads, in its new incarnation', () => leads(node) && node.plane?.status.state === 'member');
  t.deepEqual(node.plane?.status.voters, ['b:1']);
});

test('forced recovery is rejected on a node without a state directory or a cluster configuration', (t) => {
  const world = new World();
  const volatile = world.add('v:1', { founders: ['v:1'], isVolatile: true, settings: { isNew: true } });
  world.until('it leads', () => leads(volatile));
  t.regex(recover(world, volatile) ?? '', /has no state directory/);
  const empty = world.add('x:1', { founders: ['x:1', 'y:1'] });
  world.cuts.add('v:1 x:1');
  t.is(recover(world, empty), 'this node has no cluster map yet');
});

test('forced recovery applies the uncommitted entries in the Raft log of the surviving node', (t) => {
  const world = founded();
  const commander = world.commander as SimNode;
  for (const node of world.nodes.values()) {
    if (node !== commander) world.cut(commander.address, node.address);
  }
  commander.plane?.propose(touch(commander));
  world.run(50); // The entry is now in this node's log only.
  const { commit = 0, lastIndex = 0 } = commander.plane?.status ?? {};
  t.true(lastIndex > commit);
  const before = mapAt(commander).partitions[0]?.version ?? 0;
  const lost = ABC.filter((address) => address !== commander.address);
  bereft(world, lost);
  recover(world, commander);
  world.until('it leads', () => leads(commander));
  const versions = commander.clusterMaps.map(({ partitions }) => partitions[0]?.version ?? 0);
  t.true((versions.at(-1) ?? 0) > before + 1, 'the touch and the forced recovery both moved it on');
});

test('empty nodes can join a cluster after its forced recovery and become Raft voters', (t) => {
  const world = founded();
  const node = bereft(world);
  recover(world, node);
  world.until('it leads', () => leads(node));
  for (const address of ['a:1', 'b:1']) {
    world.node(address).wipe();
    world.node(address).start();
  }
  settled(world);
  t.deepEqual(world.clusters, [node.clusterId]);
  world.until('three vote', () => node.plane?.status.voters.length === 3);
  const { version } = mapAt(node);
  node.plane?.propose(touch(node));
  world.until('a majority of the new ones commits', () => world.up.every((one) => mapAt(one).version > version));
  node.crash();
  world.until('another one leads', () => world.commander !== null);
  t.pass();
});

for (const seed of [1, 2, 3, 4, 5]) {
  test(`seed ${seed}: nodes that return after a forced recovery cannot override it, even as a majority`, (t) => {
    const world = founded(seed);
    const [former = ''] = world.clusters;
    const lost = seed % 2 === 0 ? ['a:1', 'b:1'] : ['b:1', 'c:1'];
    const node = bereft(world, lost);
    recover(world, node);
    world.until('it leads', () => leads(node));
    const recovered = node.clusterId;
    for (const address of lost) world.node(address).start();
    world.run(20_000);
    t.is(node.clusterId, recovered);
    t.true(leads(node), 'no term of the others ends its own');
    t.deepEqual(node.plane?.status.voters, [node.address]);
    t.deepEqual(
      mapAt(node).members.flatMap((member) => (member?.health === 'up' ? [member.address] : [])),
      [node.address],
    );
    for (const address of lost) {
      t.is(world.node(address).clusterId, former);
      t.is(mapAt(world.node(address)).settings.clusterId, former, 'nothing of the new history reached them');
    }
  });
}

test('a crash during forced recovery leaves either the old or the recovered state intact', (t) => {
  const outcomes = new Set<string>();
  for (let seed = 1; seed <= 24; seed += 1) {
    const world = founded(seed);
    const [former = ''] = world.clusters;
    const node = bereft(world);
    const before = textOf(mapAt(node));
    t.is(recover(world, node), null);
    world.run((seed % 8) / 2);
    const wasDurable = node.clusterId !== former;
    node.restart();
    world.run(3000);
    t.is(node.failure, null);
    const isRecovered = node.clusterId !== former;
    outcomes.add(isRecovered ? 'reformed' : 'former');
    t.is(mapAt(node).settings.clusterId, node.clusterId);
    t.is(leads(node), isRecovered);
    t.true(isRecovered || !wasDurable, 'what was durable stays');
    t.true(isRecovered || textOf(mapAt(node)) === before);
  }
  t.deepEqual([...outcomes].sort(), ['former', 'reformed']);
});

test('the cluster ID that a forced recovery assigns survives a restart', (t) => {
  const world = founded();
  const node = bereft(world);
  recover(world, node);
  world.until('it leads', () => leads(node));
  const first = node.clusterId;
  node.restart();
  t.is(node.clusterId, first);
  world.until('it leads again', () => leads(node) && node.plane?.status.state === 'member');
  world.run(ALL_STOPPED_MS);
  // A real request would be rejected earlier, because this node is the commander. The test calls recover() directly.
  world.run(100);
  t.regex(recover(world, node) ?? '', /try again in 32 s/);
});

test('each forced recovery appends a higher counter and a random suffix to the original cluster ID', (t) => {
  let next = 0;
  const random = { u32: () => 0, fill: (target: Uint8Array) => void target.fill(next++) };
  const first = nextClusterId('0e0f', random);
  t.is(first, '0e0f~1-00000000');
  t.is(nextClusterId(first, random), '0e0f~2-01010101');
  t.not(nextClusterId('0e0f', random), first);
  t.true(haveSameOrigin(first, '0e0f'));
  t.false(haveSameOrigin('0e0f', '0e10'));
});

test('a node that missed a forced recovery is rejected and told to move its state directory away', (t) => {
  const error = t.throws(() => checkClusters('a:1', '0e0f', '0e0f~1-00000000'), { code: 'KV_WRONG_CLUSTER' });
  t.regex(
    error.message,
    /cluster was recovered by force.*a:1 belongs to 0e0f, but this node belongs to 0e0f~1-00000000.*move the state directory/,
  );
  t.throws(() => checkClusters('a:1', '0e0f', '0e10'), { message: /clusters cannot be merged/ });
  t.notThrows(() => checkClusters('a:1', '0e0f~1-00000000', '0e0f~1-00000000'));
});
