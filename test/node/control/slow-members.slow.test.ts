/** Raft with slow disks, hung disks and long links. All times are simulated. */
import test from 'ava';
import type { SimNode } from './support/sim-node.ts';
import { World } from './support/world.ts';

const ADDRESSES = ['a:1', 'b:1', 'c:1', 'd:1', 'e:1'];
const HUNG_MS = 1e9;
const SEEDS = [1, 2, 3];

function settle(world: World): SimNode {
  world.until('settled', () => world.isSettled, 60_000);
  world.run(500);
  return world.commander as SimNode;
}

/** Proposes an entry that does not change the map, and runs until every running node has applied it. */
function commitEntry(world: World, withinMs: number): void {
  const { plane } = world.commander as SimNode;
  const before = plane?.status.lastIndex ?? 0;
  plane?.propose({ kind: 'up', slot: 0, incarnation: '00'.repeat(8), nowMs: world.unixMs });
  world.until('applied', () => world.up.every((node) => (node.plane?.status.applied ?? 0) > before), withinMs);
}

function awaitSuccessor(world: World, previous: SimNode, withinMs: number): void {
  world.until('a new commander', () => world.commander !== null && world.commander !== previous, withinMs);
}

function termOf(world: World): number {
  return world.commander?.plane?.status.term ?? Number.NaN;
}

const CONDITIONS = [
  { name: 'every sync takes 2 s', syncMs: 2000, diskMaxMs: 3, lateMs: 0, failoverMs: 8000 },
  { name: 'syncs take 1 to 2 s', syncMs: 1000, diskMaxMs: 1000, lateMs: 0, failoverMs: 8000 },
  { name: 'every round trip takes 500 ms', syncMs: 0, diskMaxMs: 3, lateMs: 500, failoverMs: 2500 },
  { name: 'disks and links are slow', syncMs: 0, diskMaxMs: 1000, lateMs: 500, failoverMs: 6000 },
];

for (const size of [3, 5]) {
  const addresses = ADDRESSES.slice(0, size);

  for (const { name, diskMaxMs, failoverMs, ...slowness } of CONDITIONS) {
    test(`${size} nodes bootstrap, retain their leader, fail over and admit a node if ${name}`, (t) => {
      for (const seed of SEEDS) {
        const world = World.of(addresses, seed, { diskMaxMs });
        for (const node of world.up) Object.assign(node, slowness);
        const first = settle(world);
        const term = termOf(world);
        for (let entry = 0; entry < 5; entry += 1) commitEntry(world, 5000);
        t.is(termOf(world), term);
        world.run(2000);
        first.crash();
        awaitSuccessor(world, first, failoverMs);
        Object.assign(world.add('f:1', { founders: [] }), slowness);
        settle(world);
        t.is(termOf(world), term + 1);
      }
    });
  }

  test(`a leader of ${size} whose disk hangs still commits, transfers leadership and follows its successor`, (t) => {
    const world = World.of(addresses);
    const hung = settle(world);
    const term = termOf(world);
    hung.syncMs = HUNG_MS;
    commitEntry(world, 20);
    awaitSuccessor(world, hung, 1300);
    for (let entry = 0; entry < 20; entry += 1) commitEntry(world, 300);
    t.is(termOf(world), term + 1);
  });
}

test('a follower whose disk hangs applies entries, and neither delays an election nor receives leadership', (t) => {
  const world = World.of(ADDRESSES);
  const first = settle(world);
  const hung = world.up.find((node) => node !== first) as SimNode;
  hung.syncMs = HUNG_MS;
  commitEntry(world, 20);
  first.crash();
  awaitSuccessor(world, first, 850);
  const second = settle(world);
  second.plane?.transferLeadership();
  awaitSuccessor(world, second, 50);
  commitEntry(world, 300);
  t.not(world.commander, hung);
});

test('a leader that is 1,000 ms away transfers leadership while an entry is in flight', (t) => {
  const world = World.of(ADDRESSES.slice(0, 3));
  const late = settle(world);
  for (; late.lateMs < 1000; late.lateMs += 250) world.run(1000);
  world.run(2000);
  t.is(world.commander, late);
  late.plane?.propose({ kind: 'up', slot: 0, incarnation: '00'.repeat(8), nowMs: world.unixMs });
  world.run(1);
  late.plane?.transferLeadership();
  awaitSuccessor(world, late, 2100);
});

test('two nodes that are 1,000 ms apart elect a leader in one term after the third crashes', (t) => {
  for (const index of [0, 1]) {
    const world = World.of(ADDRESSES.slice(0, 3));
    const first = settle(world);
    const term = termOf(world);
    (world.up.filter((node) => node !== first)[index] as SimNode).lateMs = 1000;
    world.run(3000);
    first.crash();
    awaitSuccessor(world, first, 4000);
    commitEntry(world, 1600);
    t.is(termOf(world), term + 1);
  }
});

for (const end of ['crashes', 'transfers leadership']) {
  test(`a member that is set aside does not succeed a leader that ${end}`, (t) => {
    const world = World.of(ADDRESSES.slice(0, 3));
    const first = settle(world);
    const [senior, junior] = world.up.filter((node) => node !== first) as [SimNode, SimNode];
    const member = { slot: ADDRESSES.indexOf(senior.address), incarnation: senior.incarnation };
    const sickness = { reason: 'disk', isAside: true, roundTripMs: 0, nowMs: world.unixMs } as const;
    first.plane?.propose({ kind: 'sickness', ...member, ...sickness });
    world.run(200);
    if (end === 'crashes') first.crash();
    else first.plane?.transferLeadership();
    awaitSuccessor(world, first, 750);
    t.is(world.commander?.address, junior.address);
  });
}
