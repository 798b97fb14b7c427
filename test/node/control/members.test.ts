/** Cluster members: restarts, joins, invalid state directories, and replication of the Raft log. */

import test from 'ava';
import type { Command } from '../../../src/cluster/commands.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import { RSNP } from '../../../src/protocol/opcode.ts';
import { defaultRaftSettings } from '../../../src/raft/settings.ts';
import type { SimNode } from './support/sim-node.ts';
import { textOf, World } from './support/world.ts';

const ABC = ['a:1', 'b:1', 'c:1'];

function settled(world: World, forMs = 20_000): void {
  world.until('settled', () => world.isSettled && world.up.length === world.nodes.size, forMs);
}

function founded(addresses: readonly string[] = ABC, seed = 1): World {
  const world = World.of(addresses, seed);
  settled(world);
  return world;
}

function commanderOf(world: World): SimNode {
  const { commander } = world;
  if (commander === null) throw new Error('nobody leads');
  return commander;
}

function others(world: World): SimNode[] {
  return [...world.nodes.values()].filter((node) => node !== commanderOf(world));
}

/** A command that changes nothing but versions. */
function touch(node: SimNode, partition = 0): Command {
  return { kind: 'touch', partition, version: node.plane?.clusterMap?.partitions[partition]?.version ?? 0 };
}

function namedIn(world: World, node: SimNode): boolean {
  const members = commanderOf(world).plane?.clusterMap?.members ?? [];
  return members.some((member) => member?.incarnation === node.incarnation);
}

test('R3: a restarted node rejoins with the same node ID and is recorded as a new process', (t) => {
  const world = founded();
  const [node] = others(world) as [SimNode];
  const former = node.incarnation;
  const { nodeId } = node.facts;
  node.restart();
  t.is(node.plane?.status.state, 'joining');
  settled(world);
  t.not(node.incarnation, former);
  t.is(node.facts.nodeId, nodeId);
  t.true(namedIn(world, node));
  t.is(world.clusters.length, 1);
});

test('the cluster configuration survives a restart of all nodes', (t) => {
  const world = founded();
  const [cluster] = world.clusters;
  const version = commanderOf(world).plane?.clusterMap?.version ?? 0;
  for (const node of world.nodes.values()) node.crash();
  for (const node of world.nodes.values()) node.start();
  settled(world);
  t.deepEqual(world.clusters, [cluster]);
  t.true((commanderOf(world).plane?.clusterMap?.version ?? 0) > version);
});

test('a member that was down receives the configuration changes that it missed', (t) => {
  const world = founded();
  const [node] = others(world) as [SimNode];
  node.crash();
  for (let round = 0; round < 5; round += 1) {
    commanderOf(world).plane?.propose(touch(commanderOf(world)));
    world.run(50);
  }
  node.start();
  settled(world);
  t.is(textOf(node.plane?.clusterMap ?? null), textOf(commanderOf(world).plane?.clusterMap ?? null));
});

test('a node is notified of each change of the cluster configuration once, in order', (t) => {
  const world = founded();
  const node = commanderOf(world);
  node.plane?.propose(touch(node));
  world.run(100);
  const versions = node.clusterMaps.map(({ version }) => version);
  t.is(versions[0], 1);
  t.deepEqual(
    versions,
    versions.map((_, place) => place + 1),
  );
  t.true(versions.length > 1);
});

test('a Raft proposal from any member reaches the leader', (t) => {
  const world = founded();
  for (const node of others(world)) {
    const version = node.plane?.clusterMap?.version ?? 0;
    node.plane?.propose(touch(node));
    world.until('applied', () => (node.plane?.clusterMap?.version ?? 0) > version, 200);
  }
  t.pass();
});

test('a Raft proposal is dropped while there is no leader', (t) => {
  const world = founded();
  const [one, other] = others(world) as [SimNode, SimNode];
  commanderOf(world).crash();
  other.crash();
  world.run(2000);
  t.is(one.plane?.commanderAddress, null);
  const stranger = {
    id: 77,
    incarnation: '07'.repeat(8),
    address: 'x:1',
    zone: '',
    role: 'data',
    protocolVersion: PROTOCOL_VERSION,
  } as const;
  one.plane?.propose({ kind: 'join', ...stranger, nowMs: world.unixMs });
  for (const node of world.nodes.values()) if (node.plane === null) node.start();
  settled(world);
  t.false(one.plane?.clusterMap?.members.some((member) => member?.id === 77));
});

test('a new node joins a three-node cluster as a Raft learner', (t) => {
  const world = founded();
  const node = world.add('d:1', { founders: [...ABC, 'd:1'] });
  settled(world);
  t.is(world.clusters.length, 1);
  t.deepEqual(node.plane?.status.learners, ['d:1']);
  t.deepEqual(node.plane?.status.voters, ABC);
});

test('the second node of a cluster becomes a voter only when a third one joins', (t) => {
  const world = founded(['a:1']);
  world.add('b:1', { founders: ['a:1', 'b:1'] });
  settled(world);
  world.run(5000);
  t.deepEqual(commanderOf(world).plane?.status.voters, ['a:1']);
  world.add('c:1', { founders: ABC });
  settled(world);
  world.until('three voters', () => commanderOf(world).plane?.status.voters.length === 3);
  t.deepEqual(commanderOf(world).plane?.status.learners, []);
});

test('a node that cannot reach the leader sends its join request through another member', (t) => {
  const world = founded();
  const leader = commanderOf(world).address;
  const node = world.add('d:1', { founders: [...ABC, 'd:1'] });
  world.cut('d:1', leader);
  world.until('in the cluster map', () => namedIn(world, node));
  t.is(node.clusterId, '');
  world.heal();
  settled(world);
  t.is(world.clusters.length, 1);
});

test('a joining node stores the cluster ID only after it has been admitted', (t) => {
  const world = founded();
  for (const node of others(world)) node.crash();
  // The cluster now has no quorum.
  const node = world.add('d:1', { founders: [...ABC, 'd:1'] });
  world.run(3000);
  t.is(node.clusterId, '');
  t.regex(node.plane?.status.waitsFor ?? '', /^the commander of cluster [0-9a-f]{16} to admit this node/);
  node.restart({ founders: ['d:1'] });
  t.is(node.clusterId, '');
});

test('a node with a wiped directory gets a new ID and replaces the member at its address', (t) => {
  const world = founded();
  const [node] = others(world) as [SimNode];
  const { nodeId } = node.facts;
  node.wipe();
  node.start();
  settled(world);
  t.not(node.facts.nodeId, nodeId);
  t.is(world.clusters.length, 1);
  const isOut = (): boolean => {
    const { voters = [], learners = [] } = commanderOf(world).plane?.status ?? {};
    return voters.length === 3 && learners.length === 0;
  };
  world.until('the former node is out of the log, the new one votes', isOut);
  t.deepEqual([...(commanderOf(world).plane?.status.voters ?? [])].sort(), ABC);
});

test('a cluster of nodes without state directories survives repeated rolling restarts', (t) => {
  const world = new World(5);
  for (const address of ABC) world.add(address, { founders: ABC, isVolatile: true, settings: { isNew: true } });
  settled(world);
  const [cluster] = world.clusters;
  for (const address of [...ABC, ...ABC]) {
    world.node(address).restart();
    settled(world);
    // Until then, the vote belongs to the previous incarnation, which will never return.
    const votes = (node: SimNode): boolean => [...(node.plane?.status.voters ?? [])].sort().join() === ABC.join();
    world.until('it votes in place of its former incarnation', () => world.up.every(votes));
  }
  t.deepEqual(world.clusters, [cluster]);
});

test('a node rejects the state directory of another cluster', (t) => {
  const world = founded(['a:1']);
  const node = world.node('a:1');
  t.throws(() => node.restart({ settings: { clusterName: 'other' } }), {
    code: 'KV_WRONG_CLUSTER',
    message: /\/data\/a:1 belongs to cluster 'test', but this node was started for 'other'; specify another directory/,
  });
});

test('a node rejects a state directory with a wrong checksum', (t) => {
  const world = founded(['a:1']);
  const node = world.node('a:1');
  node.crash();
  const identity = node.disk.files.get('identity') as Uint8Array;
  identity[10] = (identity[10] ?? 0) ^ 1;
  t.throws(() => node.start(), { message: /identity is damaged at offset 0: its checksum is wrong/ });
});

test('a disk write error stops the node with KV_STATE, and another node becomes leader', (t) => {
  const world = founded();
  const node = commanderOf(world);
  node.disk.failNext = new Error('no space left');
  node.plane?.propose(touch(node));
  world.until('failed', () => node.failure !== null, 2000);
  t.is(node.failure?.code, 'KV_STATE');
  t.regex(
    node.failure?.message ?? '',
    /\/data\/.* could not be written: no space left; check that the disk is healthy and has free space/,
  );
  world.until('another leads', () => world.commander !== null && world.commander !== node, 2000);
});

test("a node stops with KV_STATE if it starts on a copy of a running node's state directory", (t) => {
  const world = founded();
  const [node] = others(world) as [SimNode];
  node.crash();
  const copy = world.add('d:1', { founders: [...ABC, 'd:1'] });
  copy.crash();
  copy.disk.files.clear();
  for (const [name, bytes] of node.disk.files) copy.disk.files.set(name, bytes.slice());
  node.start();
  world.until('the first is back', () => node.plane?.status.state === 'member');
  copy.start();
  world.until('the copy has ended', () => copy.failure !== null);
  t.is(copy.failure?.code, 'KV_STATE');
  t.is(node.failure, null);
});

test('members of two different clusters ignore each other and log an error', (t) => {
  const world = new World();
  world.add('a:1', { founders: ['a:1'] });
  world.cuts.add('a:1 b:1');
  world.add('b:1', { founders: ['b:1'] });
  world.until('two clusters', () => world.clusters.length === 2);
  world.heal();
  world.run(3000);
  for (const node of world.up) {
    t.is(node.plane?.commanderAddress, node.address);
    t.is(node.plane?.status.term, 2);
    t.true(node.lines.some((line) => /error peer of another cluster/.test(line)));
  }
});

test('a member that is behind the compacted Raft log receives the cluster configuration as a snapshot', (t) => {
  const world = founded();
  const [node] = others(world) as [SimNode];
  node.crash();
  const leader = commanderOf(world);
  const rounds = defaultRaftSettings.compactEntries + 600;
  for (let round = 0; round < rounds; round += 1) {
    // The command changes nothing, but takes a log entry.
    leader.plane?.propose({ kind: 'lease-bounds', changes: [] });
    if (round % 500 === 499) world.run(50);
  }
  world.run(200);
  t.true((leader.plane?.status.applied ?? 0) >= rounds);
  t.true((leader.plane?.status.logBytes ?? 0) < rounds * 64);
  let snapshots = 0;
  node.onFrame = (opcode): void => {
    if (opcode === RSNP) snapshots += 1;
  };
  node.start();
  settled(world);
  t.is(snapshots, 1);
  t.is(textOf(node.plane?.clusterMap ?? null), textOf(leader.plane?.clusterMap ?? null));
});

/** An operator removes the node as lost. */
function drop(world: World, { address, incarnation }: SimNode): void {
  world.run(3000);
  const { plane } = commanderOf(world);
  const slot = plane?.clusterMap?.members.findIndex((member) => member?.address === address) ?? -1;
  plane?.propose({ kind: 'drop', slot, incarnation, nowMs: world.unixMs, mayLose: false });
  world.run(3000);
}

test('H12: a node that was removed while down can rejoin only with an empty state directory', (t) => {
  const world = founded();
  const [node] = others(world) as [SimNode];
  node.crash();
  drop(world, node);
  node.start();
  world.until('refused', () => node.failure !== null);
  t.is(node.failure?.code, 'KV_STATE');
  t.regex(node.failure?.message ?? '', /has removed this node .* move its state directory \/data\/.* away/);
  node.wipe();
  node.start();
  settled(world);
  t.true(namedIn(world, node));
});

test('H12: a node that was removed while disconnected learns of its removal when it reconnects', (t) => {
  const world = founded();
  const [node] = others(world) as [SimNode];
  for (const address of ABC) if (address !== node.address) world.cut(address, node.address);
  drop(world, node);
  t.true(node.plane?.isMember);
  world.heal();
  world.until('told', () => node.plane?.isMember === false);
  commanderOf(world).plane?.propose(touch(commanderOf(world)));
  world.run(2000);
  t.regex(node.plane?.status.waitsFor ?? '', /an operator has removed this node/);
  t.deepEqual(node.plane?.clusterMap, commanderOf(world).plane?.clusterMap);
  t.regex(node.plane?.obstacleToRecovery() ?? '', /has removed this node/);
});

test('a proposal with an out-of-range value crashes no member', (t) => {
  const world = founded();
  commanderOf(world).plane?.propose({
    kind: 'settings',
    min: null,
    onLoss: null,
    primaries: null,
    replaceAfterMs: 2 ** 40,
  });
  world.run(1000);
  t.is(world.up.length, 3);
});
