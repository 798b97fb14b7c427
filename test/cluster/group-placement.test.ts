import test from 'ava';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import { copysetsOf } from '../../src/cluster/copysets.ts';
import { defaultPartitionCount } from '../../src/node/settings.ts';
import fc from '../helpers/fast-check.ts';
import {
  after,
  down,
  founderOf,
  join,
  mapOf,
  placed,
  placingOf,
  remove,
  restart,
  retarget,
  up,
} from './support/cluster-maps.ts';

/** Returns a newly bootstrapped map with members 1 to `count` and the default placement. */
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

/** Counts the replicas that must be copied because their member did not have the partition before. */
function copied(before: ClusterMap, clusterMap: ClusterMap): number {
  const target = (index: number): readonly number[] => before.partitions[index]?.target ?? [];
  return targetsOf(clusterMap).flatMap((now, index) => now.filter((slot) => !target(index).includes(slot))).length;
}

const sizes = fc.integer({ min: 1, max: 40 });

test('H24: placement gives each member an equal share of the replicas', async (t) => {
  await fc.assert(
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
        t.deepEqual(placingOf({ ...clusterMap, unplacedSince: 1 })[0]?.targets, [], 'placing again changes nothing');
      },
    ),
  );
});

test('H24: each member shares the replicas of its partitions with at most four other members, however large the cluster is', (t) => {
  for (const count of [3, 6, 7, 8, 9, 50]) {
    const sets = copysetsOf([...Array(count).keys()], 3, 1024);
    const others = (slot: number): number =>
      new Set(sets.flatMap(({ members }) => (members.includes(slot) ? members : []))).size - 1;
    t.true(Math.max(...Array.from({ length: count }, (_, slot) => others(slot))) <= 4, `${count} members`);
  }
});

test('H23: the bootstrap placement matches recorded values, so that all initial members compute the same map', (t) => {
  const targets = (count: number): string =>
    targetsOf(mapOf(count, { partitions: 8 }))
      .map((one) => one.join(''))
      .join(' ');
  t.is(targets(1), '0 0 0 0 0 0 0 0');
  t.is(targets(3), '210 210 210 210 210 210 210 210');
  t.is(targets(5), '210 231 231 432 430 430 410 410');
  t.is(targets(6), '420 420 420 420 531 531 531 531');
});

test("the setting primaries='together' concentrates the partitions' primaries on a few members, and 'spread' distributes them over all members", (t) => {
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

test("when one of three nodes fails, one node takes over all its primary roles with the setting primaries='together', and two share them with 'spread'", (t) => {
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

test('H15: a cluster that is bootstrapped in three zones has one replica of each partition per zone', (t) => {
  const zones = ['a', 'a', 'b', 'b', 'c', 'c'];
  const members = zones.map((zone, index) => ({ ...founderOf(index + 1), zone }));
  const clusterMap = founded(6, { members });
  t.true(targetsOf(clusterMap).every((target) => new Set(target.map((slot) => zones[slot])).size === 3));
});

test('H23: adding a member copies at most about twice as many replicas as that member should hold', (t) => {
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

test('H23: the replicas of a removed member are reassigned to the remaining members', (t) => {
  const before = founded(6);
  const gone = after(before, down(1), remove(1));
  t.false(targetsOf(gone).flat().includes(1));
  const clusterMap = placed(gone);
  t.true(targetsOf(clusterMap).every((target) => target.length === 3));
  const back = placed(after(clusterMap, join(9)));
  t.is(setsOf(back).size, 2);
});

test('H24: when a new node replaces a failed member at the same address, hardly more replicas are copied than the failed member held', (t) => {
  const before = founded(9);
  const gone = after(before, down(4), join(10, { address: before.members[4]?.address as string }));
  const clusterMap = placed(gone);
  const places = countsOf(targetsOf(before).flat(), before)[4] as number;
  t.true(copied(before, clusterMap) <= places + 3, 'rounding may add one partition');
});

test("switching the `primaries` setting between 'together' and 'spread' copies no replica", (t) => {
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

test('a rebalancing plan skips the partitions that changed after the plan was computed', (t) => {
  const joined = after(founded(3), join(4));
  const [command] = placingOf(joined);
  const [first] = command?.targets ?? [];
  const touched = after(joined, { kind: 'touch', partition: first?.partition ?? 0, version: first?.version ?? 0 });
  const partly = after(touched, command as NonNullable<typeof command>);
  t.is(partly.unplacedSince, joined.unplacedSince);
  t.true((placingOf(partly)[0]?.targets.length ?? 0) <= 1, 'the other partitions keep their new assignment');
  t.is(placed(partly).unplacedSince, 0);
  const more = after(joined, join(5));
  t.throws(() => after(more, command as NonNullable<typeof command>), {
    message: /changed after the placement was computed/,
  });
});

test('H15: replicas span as many zones as possible after bootstrap and each join, even with uneven zones', async (t) => {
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
    t.is(copied(clusterMap, placed({ ...clusterMap, unplacedSince: 1 })), 0, 'placing again copies nothing');
    return clusterMap;
  };
  await fc.assert(
    fc.property(zones, zones, options, (first, later, chosen) => {
      const members = first.map((zone, slot) => ({ ...founderOf(slot + 1), zone }));
      let clusterMap = check(mapOf(members.length, { ...chosen, members }));
      for (const [at, zone] of later.entries()) clusterMap = check(placed(after(clusterMap, join(20 + at, { zone }))));
    }),
    { seed: 15, numRuns: 300 },
  );
});

test('H15: replicas are spread across zones again after a member returns or changes its zone', (t) => {
  const members = [...'aabc'].map((zone, slot) => ({ ...founderOf(slot + 1), zone }));
  const first = founded(4, { members });
  const back = placed(after(first, down(3), retarget(0, 1, 2), up(3)));
  t.true(targetsOf(back).every((target) => target.includes(3)));
  const moved = placed(after(first, { ...restart(2), zone: 'b' }));
  t.true(targetsOf(moved).every((target) => target.includes(0)));
});

test('changing the replica count assigns each partition to that many members, or to all if there are fewer', (t) => {
  const asked = (replicas: number): ClusterMap =>
    placed(after(founded(5), { kind: 'settings', min: null, onLoss: null, primaries: null, replicas }));
  for (const replicas of [2, 4, 7])
    t.true(targetsOf(asked(replicas)).every(({ length }) => length === Math.min(5, replicas)));
  t.throws(() => asked(1), { message: /got 1; lower min first/ });
});
