/** `--expect N`: nodes that know only the cluster size bootstrap exactly one cluster, despite failures. */
import test from 'ava';
import { World } from './support/world.ts';

const ADDRESSES = ['a:1', 'b:1', 'c:1', 'd:1', 'e:1', 'f:1', 'g:1'];

interface Outcome {
  readonly clusters: ReadonlySet<string>;
  readonly crashes: number;
  /** Nodes whose directory was lost before there was a cluster. */
  readonly wiped: number;
}

/**
 * Starts fewer than 2 × `expect` nodes in two separated groups, and injects crashes, broken links and wiped
 * directories.
 */
function runApart(seed: number): Outcome {
  const world = new World(seed, {
    delayMaxMs: [1, 20, 80][seed % 3] as number,
    diskMaxMs: [0, 10, 60][seed % 2] as number,
  });
  const { random } = world;
  const expect = 2 + random.below(3);
  const count = expect + random.below(expect);
  const addresses = ADDRESSES.slice(0, count);
  let spare = 2 * expect - 1 - count;
  let crashes = 0;
  let wiped = 0;
  const clusters = new Set<string>();
  world.beforeEvent = (): void => {
    for (const cluster of world.clusters) clusters.add(cluster);
  };
  const border = random.below(count + 1);
  const isApart = (one: number, other: number): boolean => one < border !== other < border;
  addresses.forEach((address, place) => {
    world.after(random.below(1500), () => {
      for (let other = 0; other < count; other += 1) {
        if (isApart(place, other)) world.cuts.add([address, addresses[other] as string].sort().join(' '));
      }
      world.add(address, { founders: [], expect });
    });
  });
  const trouble = (): void => {
    const node = world.nodes.get(addresses[random.below(count)] as string);
    const other = world.nodes.get(addresses[random.below(count)] as string);
    if (node === undefined || other === undefined) return;
    const chosen = random.below(10);
    if (chosen < 5) {
      crashes += 1;
      node.crash();
      if (spare > 0 && clusters.size === 0 && random.below(3) === 0) {
        spare -= 1;
        wiped += 1;
        node.disk.files.clear();
      }
      world.after(random.below(900), () => node.restart());
    } else if (node !== other) {
      if (chosen < 8) world.breakLink(world.linkOf(node.address, other.address));
      else world.cut(node.address, other.address);
    }
  };
  for (let at = 0; at < 25; at += 1) world.after(random.below(6000), trouble);
  world.run(3000);
  if (random.below(2) === 0) world.heal();
  world.run(4000);
  world.heal();
  for (const address of addresses) if (world.node(address).plane === null) world.node(address).restart();
  // Like any cluster, one that has lost the majority of its initial members waits for an operator.
  if (2 * wiped >= expect) world.run(20_000);
  else world.until(`seed ${seed}: everybody agrees`, () => world.isSettled && world.up.length === count, 60_000);
  return { clusters, crashes, wiped };
}

test('H17: two groups of nodes never bootstrap two clusters, despite a network partition and crashes', (t) => {
  let crashes = 0;
  let wiped = 0;
  for (let seed = 1; seed <= 60; seed += 1) {
    const outcome = runApart(seed);
    t.true(outcome.clusters.size <= 1, `seed ${seed}`);
    crashes += outcome.crashes;
    wiped += outcome.wiped;
  }
  t.true(crashes > 300 && wiped > 5, `${crashes} crashes, ${wiped} wiped`);
});

function worldOf(expect: number, count: number): World {
  const world = new World(1);
  for (const address of ADDRESSES.slice(0, count)) world.add(address, { founders: [], expect });
  return world;
}

function waitsFor(world: World, address: string): string {
  return world.node(address).plane?.status.waitsFor ?? '';
}

test('nodes wait and report how many are missing while fewer than --expect are running', (t) => {
  const world = worldOf(3, 2);
  world.run(5000);
  t.deepEqual(world.clusters, []);
  t.is(waitsFor(world, 'a:1'), '1 more node with --expect 3, besides b:1');
  world.add('c:1', { founders: [], expect: 3 });
  world.until('there is a cluster', () => world.isSettled);
  t.is(world.clusters.length, 1);
});

test('H17: nodes do not bootstrap a cluster when twice as many as --expect are running', (t) => {
  const world = worldOf(3, 6);
  world.run(5000);
  t.deepEqual(world.clusters, []);
  t.is(
    waitsFor(world, 'a:1'),
    'fewer nodes, or a higher --expect: 6 nodes with --expect 3 could bootstrap two separate clusters; start all with --expect 4, or start at most 5 of them until the cluster exists',
  );
  world.node('f:1').crash();
  world.until('five found one', () => world.isSettled);
  t.is(world.clusters.length, 1);
});

test('H17: the remaining nodes bootstrap a cluster if one node crashes at any step of the bootstrap', (t) => {
  const events = eventsUntilFounded();
  for (let at = 1; at < events; at += 3) {
    const world = worldOf(3, 4);
    let left = at;
    world.beforeEvent = (): void => {
      left -= 1;
      if (left === 0) world.node('a:1').crash();
    };
    world.until(
      `the others found one without a:1, lost at event ${at}`,
      () => world.isSettled && world.up.length === 3,
    );
    t.is(world.clusters.length, 1);
  }
});

function eventsUntilFounded(): number {
  const world = worldOf(3, 4);
  world.until('all have founded', () => world.up.every(({ clusterId }) => clusterId !== ''));
  return world.events;
}

test('nodes with a different --expect or --replicas report the mismatch', (t) => {
  const world = worldOf(2, 1);
  world.add('b:1', { founders: [], expect: 3 });
  world.run(1000);
  t.is(waitsFor(world, 'a:1'), 'all nodes to use the same --expect: b:1 was started with --expect 3, this node with 2');
  world.node('b:1').restart({ founders: [], expect: 2, settings: { replicas: 2 } });
  world.run(1000);
  t.is(
    waitsFor(world, 'a:1'),
    'b:1 to be started with the same options: --replicas is 2 on the other node but 3 on this node',
  );
});

test('nodes with --expect join an existing cluster instead of bootstrapping another', (t) => {
  const world = World.of(['a:1', 'b:1']);
  world.until('there is a cluster', () => world.isSettled);
  for (const address of ['c:1', 'd:1', 'e:1']) world.add(address, { founders: [], expect: 2 });
  world.until('all are members', () => world.isSettled && world.up.length === 5);
  t.is(world.clusters.length, 1);
});
