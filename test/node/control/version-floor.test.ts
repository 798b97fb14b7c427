/** H38 between control planes: a map below the oldest protocol version is raised, unless that would harm a running node. */
import test from 'ava';
import { markHold } from '../../../src/base/version-hold.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { defaultSettings } from '../../../src/node/settings.ts';
import { noCommonVersionText, oldPeerText } from '../../../src/protocol/error-texts.ts';
import { PROTOCOL_VERSION_OLDEST } from '../../../src/protocol/limits.ts';
import type { SimNode } from './support/sim-node.ts';
import { World } from './support/world.ts';

const ADDRESSES = ['a:1', 'b:1', 'c:1'];
const TOO_OLD = new KeyvalError(
  'KV_VERSION',
  'the caller supports protocol versions 9 to 9, but this node supports 1 to 8',
);

const versionOf = ({ plane }: SimNode) => plane?.clusterMap?.settings.clusterVersion;
const nodesOf = (world: World) => [...world.nodes.values()] as [SimNode, SimNode, SimNode];

/** Returns three stopped nodes whose state directories have a cluster map of `protocolVersion`. */
function stoppedAt(protocolVersion: number): World {
  const world = new World();
  const own = { ...defaultSettings.own, protocolVersion };
  for (const address of ADDRESSES) world.add(address, { founders: ADDRESSES, own });
  world.until('the bootstrap', () => world.up.every(({ clusterId }) => clusterId !== ''));
  for (const node of nodesOf(world)) {
    if (versionOf(node) !== protocolVersion) throw new Error(`the map has version ${versionOf(node)}`);
    node.crash();
    node.options = { founders: ADDRESSES };
  }
  return world;
}

/** Connects `node` to a process at `address` that was started with a hold. */
function linkToHolder(node: SimNode, address: string, hold: number): void {
  const incarnation = new Uint8Array(8);
  markHold(incarnation, hold);
  node.plane?.linked(address, { nodeId: 77, clusterId: node.clusterId, incarnation, protocolVersion: 9 });
}

for (const version of [1, 2, 3, 4, 5, 6, 7, 8])
  test(`a stopped cluster of version ${version} raises its version before any node joins`, (t) => {
    const world = stoppedAt(version);
    for (const node of nodesOf(world)) node.start();
    world.until('all have joined', () => world.isSettled);
    for (const node of nodesOf(world)) {
      const joined = node.clusterMaps.filter(({ members }) =>
        members.some((one) => one?.incarnation === node.incarnation),
      );
      t.deepEqual(new Set(joined.map(({ settings }) => settings.clusterVersion)), new Set([PROTOCOL_VERSION_OLDEST]));
    }
  });

test('the leader changes nothing until it has dialled a missing member, and then raises the version', (t) => {
  const world = stoppedAt(8);
  const [a, b, c] = nodesOf(world);
  a.start();
  b.start();
  world.run(10_000);
  t.deepEqual([a.plane?.clusterMap?.version, a.plane?.isMember, world.commander], [1, false, null]);
  for (const node of [a, b]) node.plane?.dialFailed(c.address, null);
  world.until('two have joined', () => world.isSettled);
  t.is(versionOf(a), PROTOCOL_VERSION_OLDEST);
  c.start();
  world.until('the third has joined', () => world.isSettled);
  t.is(versionOf(c), PROTOCOL_VERSION_OLDEST);
});

test('the version does not rise while a running member rejects the login without revealing its version', (t) => {
  const world = stoppedAt(8);
  const [a, b, c] = nodesOf(world);
  for (const node of [a, b]) {
    node.start();
    node.plane?.dialFailed(c.address, null);
    node.plane?.dialFailed(c.address, new KeyvalError('KV_TLS', 'the node does not use TLS'));
  }
  world.run(10_000);
  t.deepEqual([a, b].map(versionOf), [8, 8]);
});

test("a follower's failed dial does not raise the version while the map lists that member as up", (t) => {
  const world = stoppedAt(8);
  const [a, b, c] = nodesOf(world);
  a.start();
  b.start();
  world.run(5000);
  world.up.find(({ plane }) => !plane?.isLeader)?.plane?.dialFailed(c.address, null);
  world.run(5000);
  t.deepEqual([a, b].map(versionOf), [8, 8]);
});

test('a node exits when a member rejects its dial for being too new, and its map keeps its version', (t) => {
  const world = stoppedAt(8);
  const [a, b, c] = nodesOf(world);
  a.start();
  b.start();
  world.run(5000);
  for (const node of [a, b]) {
    node.plane?.dialFailed('removed:1', TOO_OLD);
    t.is(node.failure, null);
    node.plane?.dialFailed(c.address, TOO_OLD);
    t.like(node.failure, { code: 'KV_VERSION' });
    t.regex(`${node.failure?.message}`, /^c:1 runs keyval 0\.4\.0 or older.*to 0\.5\.0 first.*stop all nodes/);
    t.is(node.clusterMaps.at(-1)?.settings.clusterVersion, 8);
  }
});

for (const hasState of [true, false])
  test(`a node ${hasState ? 'with an old' : 'without a'} map exits beside a member that holds version 8, but not 9`, (t) => {
    const [a] = nodesOf(stoppedAt(8));
    if (!hasState) a.wipe();
    a.start();
    linkToHolder(a, 'b:1', 9);
    t.is(a.failure, null);
    linkToHolder(a, 'c:1', 8);
    t.like(a.failure, { code: 'KV_VERSION' });
    t.regex(`${a.failure?.message}`, /^c:1 runs with a hold of version 8.*without KEYVAL_HOLD_VERSION/);
  });

test('a node without a map waits when a cluster of a newer version rejects it', (t) => {
  const a = new World().add('a:1', { founders: ADDRESSES });
  a.plane?.dialFailed('b:1', new KeyvalError('KV_VERSION', oldPeerText('a:1', 9, 10)));
  a.plane?.dialFailed('c:1', new KeyvalError('KV_VERSION', noCommonVersionText(1, 8, true)));
  t.is(a.failure, null);
});

test('a node whose log has the raise starts beside an old node and an old hold, although its snapshot is old', (t) => {
  const world = stoppedAt(8);
  const [a] = nodesOf(world);
  for (const node of nodesOf(world)) node.start();
  world.until('all have joined', () => world.isSettled);
  a.restart();
  t.is(a.clusterMaps[0]?.settings.clusterVersion, 8);
  linkToHolder(a, 'c:1', 8);
  a.plane?.dialFailed('b:1', TOO_OLD);
  world.until('it has joined again', () => world.isSettled);
  t.is(a.failure, null);
});
