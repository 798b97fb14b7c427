import test from 'ava';
import { ALWAYS, blame } from '../../src/cluster/blame.ts';
import { areNeighbors } from '../../src/cluster/neighbors.ts';
import { mapWith } from './support/cluster-maps.ts';

/** Returns the blamed slots. `links` maps 'AB' to the history of latency that slot A reports about slot B. */
function blamedFor(count: number, links: Record<string, number>, syncWaitsMs: number[] = [], storesMs: number[] = []) {
  const reports = Array.from({ length: count }, (_, by) => ({
    syncWaitMs: syncWaitsMs[by] ?? 0,
    slowestSyncMs: syncWaitsMs[by] ?? 0,
    storeMs: storesMs[by] ?? 0,
    links: Object.entries(links)
      .filter(([pair]) => pair.startsWith(`${by}`))
      .map(([pair, latency]) => ({ slot: Number(pair[1]), roundTripMs: 100, latency, leases: 0, flapping: 0 })),
  }));
  return blame(mapWith(count, {}), reports).map(({ slot }) => slot);
}

const late = (pairs: string) => Object.fromEntries(pairs.split(' ').map((pair) => [pair, ALWAYS]));

const CASES: [string, number, Record<string, number>, number[]][] = [
  ['two members report the third as late', 3, late('02 12'), [2]],
  ['only one member reports another', 3, late('02'), []],
  ['every link is faulty', 3, late('01 02 10 12 20 21'), []],
  ['a member with faulty links also reports its peers', 3, late('02 12 20 21'), [2]],
  ['two of five members are late', 5, late('03 13 23 04 14 24'), [3, 4]],
  ['two zones are far apart', 5, late('02 03 04 12 13 14 20 21 30 31 40 41'), []],
  ['only the link between the primary and a backup is faulty', 3, late('01 10'), [1]],
  ['only the link between two backups is faulty', 3, late('12 21'), []],
  ['the only two members report each other', 2, late('01 10'), []],
  ['a member stalls three times', 3, { '02': 0b1000001, '12': 0b1000 }, [2]],
  ['two members see the same two stalls a step apart', 3, { '02': 0b10001, '12': 0b100010 }, []],
  ['four links recover from one outage at different times', 5, { '04': 1, '14': 4, '24': 16, '34': 64 }, []],
];

for (const [condition, count, links, expected] of CASES)
  test(`H28: the commander blames ${expected.length} of ${count} members if ${condition}`, (t) => {
    t.deepEqual(blamedFor(count, links), expected);
  });

/** Returns the blamed slots among 48 members, of which each observes only its neighbors and the commander in slot 0. */
function blamedAmongNeighbors(isFaulty: (one: number, other: number) => boolean) {
  const clusterMap = mapWith(48, {});
  const slots = [...clusterMap.members.keys()];
  const reports = slots.map((by) => {
    const observed = slots.filter((slot) => slot !== by && (by * slot === 0 || areNeighbors(clusterMap, by, slot)));
    const fault = { roundTripMs: 100, latency: ALWAYS, leases: 0, flapping: 0 };
    const links = observed.filter((slot) => isFaulty(by, slot)).map((slot) => ({ slot, ...fault }));
    return { syncWaitMs: 0, slowestSyncMs: 0, storeMs: 0, links };
  });
  return blame(clusterMap, reports, 0).map(({ slot }) => slot);
}

test('H32: the reports of neighbors identify the sick members of a large cluster', (t) => {
  for (const sick of [[0], [20], [20, 21], [10, 20, 30], [20, 21, 22], [18, 19, 21, 22]])
    t.deepEqual(
      blamedAmongNeighbors((one, other) => sick.includes(one) || sick.includes(other)),
      sick,
    );
});

test('H32: no member of a large cluster is blamed if its zones are far apart', (t) => {
  for (const zones of [2, 3]) {
    const blockOf = (slot: number) => Math.floor((slot * zones) / 48);
    t.deepEqual(
      blamedAmongNeighbors((one, other) => one % zones !== other % zones),
      [],
    );
    t.deepEqual(
      blamedAmongNeighbors((one, other) => blockOf(one) !== blockOf(other)),
      [],
    );
  }
});

test('H28: a disk is blamed after 1.5 s, unless the other disks are slow too', (t) => {
  t.deepEqual(blamedFor(3, {}, [0, 1499, 0]), []);
  t.deepEqual(blamedFor(3, {}, [0, 1500, 0]), [1]);
  t.deepEqual(blamedFor(3, {}, [900, 1500, 0]), []);
});

test('H28: a store is blamed only if those of two other replicas are known to be much faster', (t) => {
  t.deepEqual(blamedFor(3, {}, [], [5, 66, 2]), [1]);
  t.deepEqual(blamedFor(3, {}, [], [5, 65, 2]), []);
  t.deepEqual(blamedFor(3, {}, [], [0, 500, 2]), []);
  t.deepEqual(blamedFor(3, {}, [], [400, 500, 2]), []);
});
