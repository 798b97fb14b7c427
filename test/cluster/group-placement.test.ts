import test from 'ava';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import { copysetsOf } from '../../src/cluster/copysets.ts';
import { placingOf } from '../../src/cluster/placing.ts';
import { defaultPartitionCount } from '../../src/node/settings.ts';
import fc from '../helpers/fast-check.ts';
import { after, down, founderOf, join, mapOf, placed, remove, restart, retarget, up } from './support/cluster-maps.ts';

/** Members 1 to `count`, placed as nobody has asked otherwise. */
function founded(count: number, options: Parameters<typeof mapOf>[1] = {}): ClusterMap {
  return mapOf(count, { partitions: defaultPartitionCount(count), ...options });
}

function targetsOf({ partitions }: ClusterMap): (readonly number[])[] {
  return partitions.map(({ target }) => target);
}

function setsOf(clusterMap: ClusterMap): Set<string> {
  return new Set(targetsOf(clusterMap).map((target) => target.toSorted((a, b) => a - b).join()));
}

function countsOf(slots: readonly number[], clusterMap: ClusterMap): number[] {
  const counts = clusterMap.members.map(() => 0);
  for (const slot of slots) counts[slot] = (counts[slot] as number) + 1;
  return counts.filter((_, slot) => clusterMap.members[slot] !== null);
}

/** Copies that are to be made: places of members that did not have the partition. */
function copied(before: ClusterMap, clusterMap: ClusterMap): number {
  const target = (index: number): readonly number[] => before.partitions[index]?.target ?? [];
  return targetsOf(clusterMap).flatMap((now, index) => now.filter((slot) => !target(index).includes(slot))).length;
}

const sizes = fc.integer({ min: 1, max: 40 });

test('H24: at most as many sets as members, each member in its share of the partitions', (t) => {
  fc.assert(
    fc.property(
      sizes,
      fc.integer({ min: 1, max: 7 }),
      fc.constantFrom('together', 'spread'),
      (count, replicas, primaries) => {
        const clusterMap = founded(count, { replicas, primaries });
        const copies = Math.min(count, replicas);
        t.true(setsOf(clusterMap).size <= count);
        t.true(targetsOf(clusterMap).every((target) => new Set(target).size === copies));
        const share = (clusterMap.partitions.length * copies) / count;
        for (const places of countsOf(targetsOf(clusterMap).flat(), clusterMap)) t.true(Math.abs(places - share) < 2);
        t.deepEqual(placingOf({ ...clusterMap, unplacedSince: 1 })[0]?.targets, [], 'placed anew it stays as it is');
      },
    ),
  );
});

test('H24: a member replicates with few others, however many there are', (t) => {
  for (const count of [3, 6, 7, 8, 9, 50]) {
    const sets = copysetsOf([...Array(count).keys()], 3, 1024);
    const others = (slot: number): number =>
      new Set(sets.flatMap(({ members }) => (members.includes(slot) ? members : []))).size - 1;
    t.true(Math.max(...Array.from({ length: count }, (_, slot) => others(slot))) <= 4, `${count} members`);
  }
});

test('H23: what the first cluster map of version 3 says is fixed: every founder makes the same one', (t) => {
  const targets = (count: number): string =>
    targetsOf(mapOf(count, { partitions: 8 }))
      .map((one) => one.join(''))
      .join(' ');
  t.is(targets(1), '0 0 0 0 0 0 0 0');
  t.is(targets(3), '210 210 210 210 210 210 210 210');
  t.is(targets(5), '210 231 231 432 430 430 410 410');
  t.is(targets(6), '420 420 420 420 531 531 531 531');
});

test('together: one primary for each group; spread: as many partitions for each member', (t) => {
  const primariesOf = (count: number, primaries: 'together' | 'spread'): number[] => {
    const clusterMap = founded(count, { primaries });
    return countsOf(
      targetsOf(clusterMap).map(([first]) => first as number),
      clusterMap,
    );
  };
  t.deepEqual(primariesOf(3, 'together'), [0, 0, 32]);
  t.deepEqual(
    primariesOf(6, 'together').filter((count) => count > 0),
    [32, 32],
  );
  t.deepEqual(primariesOf(5, 'together').filter((count) => count > 0).length, 2);
  t.deepEqual(primariesOf(3, 'spread').toSorted(), [10, 11, 11]);
  for (const count of primariesOf(7, 'spread')) t.true(count === 9 || count === 10);
});

test('a primary that fails leaves everything to one member when primaries are together, else to both others', (t) => {
  const heirs = (primaries: 'together' | 'spread'): number => {
    const clusterMap = founded(3, { primaries });
    const gone = clusterMap.partitions[0]?.primary as number;
    const then = after(clusterMap, down(gone));
    const left = clusterMap.partitions.flatMap(({ primary }, index) => (primary === gone ? [index] : []));
    return new Set(left.map((index) => then.partitions[index]?.primary)).size;
  };
  t.is(heirs('together'), 1);
  t.is(heirs('spread'), 2);
});

test('H15: founders in three zones keep one copy in each', (t) => {
  const zones = ['a', 'a', 'b', 'b', 'c', 'c'];
  const members = zones.map((zone, index) => ({ ...founderOf(index + 1), zone }));
  const clusterMap = founded(6, { members });
  t.true(targetsOf(clusterMap).every((target) => new Set(target.map((slot) => zones[slot])).size === 3));
});

test('H23: who joins gets nothing by the reducer; the commander places, and copies little more than must be', (t) => {
  for (let count = 3; count < 12; count += 1) {
    const before = founded(count, { partitions: 128 });
    const joined = after(before, join(count + 1));
    t.deepEqual(targetsOf(joined), targetsOf(before));
    t.is(joined.unplacedSince, joined.version);
    const clusterMap = placed(joined);
    t.is(clusterMap.unplacedSince, 0);
    t.true(setsOf(clusterMap).size <= count + 1);
    const share = (128 * 3) / (count + 1);
    t.true(copied(joined, clusterMap) <= 2 * share + 8, `${count} members: ${copied(joined, clusterMap)} copies`);
  }
});

test('H23: who goes for good leaves its places to others of its group', (t) => {
  const before = founded(6);
  const gone = after(before, down(1), remove(1));
  t.false(targetsOf(gone).flat().includes(1));
  const clusterMap = placed(gone);
  t.true(targetsOf(clusterMap).every((target) => target.length === 3));
  const back = placed(after(clusterMap, join(9)));
  t.is(setsOf(back).size, 2);
});

test('H24: what a member loses goes to one successor: a node that comes back as a new one takes its place', (t) => {
  const before = founded(9);
  const gone = after(before, down(4), join(10, { address: before.members[4]?.address as string }));
  const clusterMap = placed(gone);
  const places = countsOf(targetsOf(before).flat(), before)[4] as number;
  t.true(copied(before, clusterMap) <= places + 3, 'one partition more than it had, by rounding');
});

test('another choice of primaries moves them, and copies nothing', (t) => {
  for (const count of [3, 5, 8]) {
    const before = founded(count);
    const asked = after(before, { kind: 'settings', min: null, onLoss: null, primaries: 'spread' });
    const clusterMap = placed(asked);
    t.is(copied(before, clusterMap), 0);
    const primaries = countsOf(
      targetsOf(clusterMap).map(([first]) => first as number),
      clusterMap,
    );
    t.true(Math.max(...primaries) - Math.min(...primaries) <= 2, primaries.join());
    const back = placed(after(clusterMap, { kind: 'settings', min: null, onLoss: null, primaries: 'together' }));
    t.is(copied(before, back), 0);
  }
});

test('what has changed since the commander looked is placed again', (t) => {
  const joined = after(founded(3), join(4));
  const [command] = placingOf(joined);
  const [first] = command?.targets ?? [];
  const touched = after(joined, { kind: 'touch', partition: first?.partition ?? 0, version: first?.version ?? 0 });
  const partly = after(touched, command as NonNullable<typeof command>);
  t.is(partly.unplacedSince, joined.unplacedSince);
  t.true((placingOf(partly)[0]?.targets.length ?? 0) <= 1, 'the rest stays where it was placed');
  t.is(placed(partly).unplacedSince, 0);
  const more = after(joined, join(5));
  t.throws(() => after(more, command as NonNullable<typeof command>), {
    message: /changed after the placement was computed/,
  });
});

test('H15: however uneven zones are, copies lie in as many as there are: at the bootstrap and after each join', (t) => {
  const zones = fc.array(fc.constantFrom(...'aaabbcd'), { minLength: 1, maxLength: 7 });
  const options = fc.record({
    replicas: fc.integer({ min: 1, max: 5 }),
    partitions: fc.constantFrom(1, 4, 32),
    primaries: fc.constantFrom('together', 'spread'),
  });
  const check = (clusterMap: ClusterMap): ClusterMap => {
    const { members, settings } = clusterMap;
    const zonesOf = (slots: readonly number[]): number => new Set(slots.map((slot) => members[slot]?.zone)).size;
    const wanted = Math.min(settings.replicas, zonesOf([...members.keys()]));
    t.true(targetsOf(clusterMap).every((target) => zonesOf(target) === wanted));
    t.true(
      targetsOf(clusterMap).every((target) => new Set(target).size === Math.min(settings.replicas, members.length)),
    );
    t.true(setsOf(clusterMap).size <= members.length);
    t.is(copied(clusterMap, placed({ ...clusterMap, unplacedSince: 1 })), 0, 'placed anew nothing is copied');
    return clusterMap;
  };
  fc.assert(
    fc.property(zones, zones, options, (first, later, chosen) => {
      const members = first.map((zone, slot) => ({ ...founderOf(slot + 1), zone }));
      let clusterMap = check(mapOf(members.length, { ...chosen, members }));
      for (const [at, zone] of later.entries()) clusterMap = check(placed(after(clusterMap, join(20 + at, { zone }))));
    }),
    { seed: 15, numRuns: 300 },
  );
});

test('H15: a member that comes back gets the places that its zone has lost, or that its new zone needs', (t) => {
  const members = [...'aabc'].map((zone, slot) => ({ ...founderOf(slot + 1), zone }));
  const first = founded(4, { members });
  const back = placed(after(first, down(3), retarget(0, 1, 2), up(3)));
  t.true(targetsOf(back).every((target) => target.includes(3)));
  const moved = placed(after(first, { ...restart(2), zone: 'b' }));
  t.true(targetsOf(moved).every((target) => target.includes(0)));
});

test('another number of replicas is placed; fewer than the min that was asked for are refused', (t) => {
  const asked = (replicas: number): ClusterMap =>
    placed(after(founded(5), { kind: 'settings', min: null, onLoss: null, primaries: null, replicas }));
  for (const replicas of [2, 4, 7])
    t.true(targetsOf(asked(replicas)).every(({ length }) => length === Math.min(5, replicas)));
  t.throws(() => asked(1), { message: /got 1; lower min first/ });
});
