/** A cluster is bootstrapped exactly once, even if nodes crash between any two steps. */
import test from 'ava';
import { FNDA, FNDC, FNDQ } from '../../../src/protocol/opcode.ts';
import type { SimNode } from './support/sim-node.ts';
import { World } from './support/world.ts';

const ABC = ['a:1', 'b:1', 'c:1'];

function settled(world: World, forMs = 20_000): void {
  world.until('settled', () => world.isSettled && world.up.length === world.nodes.size, forMs);
}

function waitsFor(node: SimNode): string {
  return node.plane?.status.waitsFor ?? '';
}

test('a single node bootstraps a cluster immediately', (t) => {
  const world = World.of(['a:1']);
  settled(world, 1500);
  t.is(world.node('a:1').plane?.clusterMap?.version, 1);
});

test('nodes with the same peer list bootstrap one cluster, and all become voters', (t) => {
  const world = World.of(ABC);
  settled(world, 3000);
  t.is(world.clusters.length, 1);
  t.deepEqual(world.commander?.plane?.status.voters, ABC);
  t.deepEqual(
    world.node('b:1').clusterMaps[0]?.members.map((member) => member?.address),
    ABC,
  );
});

test('a cluster of nine initial members gets seven Raft voters, including its witness (vote-only node)', (t) => {
  const addresses = Array.from({ length: 9 }, (_, place) => `n${place}:1`);
  const world = new World();
  for (const address of addresses) {
    world.add(address, { founders: addresses, role: address === 'n8:1' ? 'witness' : 'data' });
  }
  settled(world, 3000);
  t.deepEqual(world.commander?.plane?.status.voters, ['n0:1', 'n1:1', 'n2:1', 'n3:1', 'n4:1', 'n5:1', 'n8:1']);
  t.deepEqual(world.commander?.plane?.status.learners, ['n6:1', 'n7:1']);
});

/** Crashes the victims at event number `at` of a bootstrap. Returns the world and all cluster IDs that were seen. */
function foundWithCrash(
  victims: readonly string[],
  at: number,
  isVolatile: boolean,
): { world: World; seen: Set<string> } {
  const world = new World(7);
  const seen = new Set<string>();
  const settings = isVolatile ? { isNew: true } : {};
  for (const address of ABC) world.add(address, { founders: ABC, isVolatile, settings });
  world.beforeEvent = (): void => {
    for (const cluster of world.clusters) seen.add(cluster);
    if (world.events !== at) return;
    for (const victim of victims) world.node(victim).crash();
    for (const victim of victims) world.after(50 + world.random.below(300), () => world.node(victim).start());
  };
  world.until(
    `${victims} crash at event ${at}`,
    () => world.events > at && world.isSettled && world.up.length === ABC.length,
  );
  return { world, seen };
}

/** Counts the events until all nodes belong to the cluster. */
function eventsOfBootstrap(): number {
  const world = World.of(ABC, 7);
  world.until('founded', () => ABC.every((address) => world.node(address).clusterId !== ''));
  return world.events + 3;
}

for (const victims of [['a:1'], ['b:1'], ABC]) {
  test(`exactly one cluster is bootstrapped, whichever step is interrupted by a crash and restart of ${victims}`, (t) => {
    const events = eventsOfBootstrap();
    t.true(events > 30);
    for (let at = 1; at <= events; at += 1) {
      const { world, seen } = foundWithCrash(victims, at, false);
      t.is(seen.size, 1, `event ${at}`);
      t.deepEqual(world.clusters, [...seen], `event ${at}`);
    }
  });
}

test('exactly one cluster forms if a node without a state directory restarts at any step of the bootstrap', (t) => {
  const events = eventsOfBootstrap();
  for (let at = 1; at <= events; at += 2)
    t.is(foundWithCrash(['a:1'], at, true).world.clusters.length, 1, `event ${at}`);
});

for (const [name, opcode] of [
  ['FNDQ', FNDQ],
  ['FNDA', FNDA],
  ['FNDC', FNDC],
] as const) {
  test(`bootstrap completes although a dropped connection loses a ${name} frame`, (t) => {
    const world = World.of(ABC, 3);
    let left = 2;
    for (const node of world.nodes.values()) {
      node.onFrame = (received, from): void => {
        if (received !== opcode || left === 0) return;
        left -= 1;
        // Breaking the link also loses the frame that is being received.
        world.breakLink(world.linkOf(node.address, from));
      };
    }
    settled(world);
    t.is(left, 0);
    t.is(world.clusters.length, 1);
  });
}

test('nodes with different peer lists do not bootstrap, and log the mismatch', (t) => {
  const world = new World();
  world.add('a:1', { founders: ABC });
  world.add('b:1', { founders: ABC });
  world.add('c:1', { founders: ['a:1', 'c:1'] });
  world.run(5000);
  t.deepEqual(world.clusters, []);
  t.regex(waitsFor(world.node('a:1')), /c:1 \(its --peers list is a:1,c:1, but the list of a:1 is a:1,b:1,c:1\)/);
  t.true(world.node('a:1').lines.some((line) => /warn waiting .*its --peers list is a:1,c:1/.test(line)));
  t.true(world.node('c:1').lines.some((line) => /warn bootstrap refused/.test(line)));
  world.node('c:1').restart({ founders: ABC });
  settled(world);
  t.is(world.clusters.length, 1);
});

test('nodes with different options do not bootstrap, and report which option differs', (t) => {
  const world = new World();
  world.add('a:1', { founders: ['a:1', 'b:1'], settings: { partitions: 8 } });
  world.add('b:1', { founders: ['a:1', 'b:1'] });
  world.run(3000);
  t.deepEqual(world.clusters, []);
  t.regex(
    waitsFor(world.node('a:1')),
    /b:1 \(it was started with different options: --partitions is 8 on the other node but 4 on this node\)/,
  );
  // The proposer has promised its set only to itself, so it may still propose another one.
  world.node('a:1').restart({ founders: ['a:1', 'b:1'] });
  settled(world);
  t.is(world.node('b:1').plane?.clusterMap?.settings.partitions, 4);
});

test('a node that waits to bootstrap names the missing peer', (t) => {
  const world = new World();
  world.add('a:1', { founders: ABC });
  world.add('b:1', { founders: ABC });
  world.run(3000);
  t.regex(waitsFor(world.node('b:1')), /^c:1 to connect, because all nodes in --peers/);
  t.deepEqual(world.clusters, []);
  world.add('c:1', { founders: ABC });
  settled(world);
});

test('a node that has accepted one bootstrap proposal does not form a different cluster after a restart', (t) => {
  const world = new World();
  world.add('a:1', { founders: ABC });
  world.add('b:1', { founders: ABC });
  world.add('c:1', { founders: ABC });
  const b = world.node('b:1');
  // b makes its promise, and then a crashes before it can bootstrap.
  b.onFrame = (opcode): void => {
    if (opcode === FNDQ) world.after(20, () => world.node('a:1').crash());
  };
  world.node('c:1').onFrame = (opcode): void => {
    if (opcode === FNDQ) world.node('c:1').crash();
  };
  world.run(1000);
  b.restart({ founders: ['b:1', 'c:1'] });
  world.node('c:1').restart({ founders: ['b:1', 'c:1'] });
  world.run(5000);
  t.deepEqual(world.clusters, []);
  t.regex(waitsFor(b), /a:1, with which this node agreed to bootstrap .* move its state directory away/);
});

test('a node without a state directory bootstraps a cluster only if it is started with the --new flag', (t) => {
  const world = new World();
  world.add('a:1', { founders: ['a:1'], isVolatile: true });
  world.run(3000);
  t.deepEqual(world.clusters, []);
  t.regex(waitsFor(world.node('a:1')), /without a state directory \(--data\) bootstraps a cluster only with --new/);
  world.node('a:1').restart({ founders: ['a:1'], isVolatile: true, settings: { isNew: true } });
  settled(world);
  t.is(world.node('a:1').plane?.clusterMap?.partitions[0]?.locksFromMs, 0);
});

test('a witness (vote-only node) does not bootstrap a cluster on its own', (t) => {
  const world = new World();
  world.add('a:1', { founders: ['a:1'], role: 'witness' });
  world.run(3000);
  t.deepEqual(world.clusters, []);
  t.regex(waitsFor(world.node('a:1')), /without --witness/);
});

/** a has proposed a bootstrap to b and c. Only b has promised, and c bootstraps a cluster of its own. */
function withBoundPromise(isWiped: boolean): World {
  const world = World.of(ABC);
  const [a, b, c] = ABC.map((address) => world.node(address)) as [SimNode, SimNode, SimNode];
  c.onFrame = (opcode): void => {
    if (opcode !== FNDQ || a.plane === null) return;
    if (isWiped) c.wipe();
    else c.crash();
  };
  world.run(1000);
  a.crash();
  for (const other of [a, b]) world.cut('c:1', other.address);
  c.onFrame = null;
  c.restart({ founders: ['c:1'] });
  world.until('c has a cluster of its own', () => c.clusterId !== '');
  world.heal();
  return world;
}

test('a bootstrap is abandoned when one of its nodes is already in another cluster', (t) => {
  const world = withBoundPromise(false);
  const { clusterId } = world.node('c:1');
  world.until('b has joined', () => world.node('b:1').clusterId !== '');
  world.node('a:1').start();
  settled(world);
  t.deepEqual(world.clusters, [clusterId]);
});

test('a node that has accepted a bootstrap proposal joins no other cluster while the proposer is unreachable', (t) => {
  const world = withBoundPromise(true);
  const b = world.node('b:1');
  world.run(5000);
  t.is(b.clusterId, '');
  t.regex(waitsFor(b), /a:1, because this node agreed to bootstrap cluster [0-9a-f]{16} with it and cannot join/);
  world.node('a:1').start();
  settled(world);
  t.deepEqual(world.clusters, [world.node('c:1').clusterId]);
});
