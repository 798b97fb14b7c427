/** Tests which moves the commander proposes when it compares the placement with a balanced one (H34, H35). */

import test from 'ava';
import { Capacity, COPY_STALLED_MS, type MemberMemory, MemoryTracker } from '../../src/cluster/capacity.ts';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { setKeyOf } from '../../src/cluster/copysets.ts';
import { imbalanceOf } from '../../src/cluster/imbalance.ts';
import { Rebalancing } from '../../src/cluster/rebalancing.ts';
import { zonesIn } from '../../src/cluster/zones.ts';
import fc from '../helpers/fast-check.ts';
import { after, down, founderOf, join, mapOf, NOW_MS, OWN, placed, up, withHealth } from './support/cluster-maps.ts';

function zoned(zones: string, options: Parameters<typeof mapOf>[1] = {}): ClusterMap {
  const members = [...zones].map((zone, slot) => ({ ...founderOf(slot + 1), zone: zone.replace('-', '') }));
  return mapOf(members.length, { partitions: 32, members, ...options });
}

/** Returns the map with these targets, all of which are in sync. */
function withTargets(clusterMap: ClusterMap, change: (target: readonly number[]) => readonly number[]): ClusterMap {
  const partitions = clusterMap.partitions.map((partition) => {
    const target = change(partition.target);
    return { ...partition, target, isr: target, primary: target[0] as number };
  });
  return { ...clusterMap, partitions };
}

/** Gives the first `count` replicas of the member in `slot` to the first member that lacks the partition. */
function takenFrom(clusterMap: ClusterMap, slot: number, count: number): ClusterMap {
  let left = count;
  return withTargets(clusterMap, (target) => {
    const to = [...clusterMap.members.keys()].find((other) => !target.includes(other));
    if (to === undefined || !target.includes(slot) || left-- <= 0) return target;
    return [...target.filter((other) => other !== slot), to];
  });
}

function countsOf({ members, partitions }: ClusterMap): number[] {
  return members.map((_, slot) => partitions.filter(({ target }) => target.includes(slot)).length);
}

/** Reports the memory of members with these limits, in a cluster whose partitions each take one byte. */
function memoryOf(clusterMap: ClusterMap, limits: readonly number[]): MemberMemory[] {
  return limits.map((limitBytes, slot) => {
    const usedBytes = countsOf(clusterMap)[slot] as number;
    const freeBytes = Math.max(0, 0.9 * limitBytes - usedBytes);
    return { limitBytes, freeBytes, usedBytes, largestBytes: Math.min(1, usedBytes), isRejecting: false };
  });
}

/** Returns what a commander knows after the members in `slots` have rejected snapshots until their copies stalled. */
function withStuck(clusterMap: ClusterMap, slots: readonly number[]): MemoryTracker {
  const tracker = new MemoryTracker();
  const memory = memoryOf(clusterMap, Array(clusterMap.members.length).fill(1));
  const reports = memory.map((report, slot) => ({ ...report, isRejecting: slots.includes(slot) }));
  for (const nowMs of [-COPY_STALLED_MS, 0]) tracker.observe(clusterMap, reports, nowMs);
  return tracker;
}

/** Runs a new commander's policy for two minutes, in which every copy finishes immediately. */
function converge(
  start: ClusterMap,
  limits: readonly number[] = [],
  rebalancing = new Rebalancing(),
  tracker = new MemoryTracker(),
) {
  const commands: Command[] = [];
  let clusterMap = start;
  for (let nowMs = 0; nowMs < 120_000; nowMs += 5000) {
    const memory = memoryOf(clusterMap, limits);
    tracker.observe(clusterMap, memory, nowMs);
    const observation = { nowMs, unixMs: NOW_MS + nowMs, self: 0, members: [], own: OWN, memory };
    const next = rebalancing.commands(clusterMap, observation, tracker);
    if (next.length > 0) clusterMap = withTargets(after(clusterMap, ...next), (target) => target);
    commands.push(...next);
  }
  return { clusterMap, commands, obstacle: rebalancing.obstacle };
}

const layouts = fc.record({
  zones: fc.oneof(fc.stringMatching(/^-{1,12}$/), fc.stringMatching(/^[abcd]{2,10}$/)),
  partitions: fc.constantFrom(1, 4, 8, 32, 256),
  replicas: fc.integer({ min: 2, max: 4 }),
});

test('H35: a new cluster moves nothing, and neither does one after a join', async (t) => {
  await fc.assert(
    fc.property(layouts, ({ zones, ...options }) => {
      const founded = zoned(zones, options);
      t.deepEqual(converge(founded).commands, []);
      const grown = placed(after(founded, join(99, { zone: zones[0]?.replace('-', '') ?? '' })));
      t.deepEqual(converge(withTargets(grown, (target) => target)).commands, []);
    }),
  );
});

test('H35: the placement of cluster version 2 moves nothing after an upgrade', (t) => {
  for (const partitions of [8, 32, 64, 256])
    for (let members = 4; members <= 16; members += 1) {
      const old = mapOf(members, { partitions, clusterVersion: 2 });
      const upgraded = { ...old, settings: { ...old.settings, clusterVersion: 8 } };
      t.is(converge(upgraded).commands.length, 0, `${members} members, ${partitions} partitions`);
    }
});

test('H35: a commander that saw no event balances any placement, and then stops moving replicas', async (t) => {
  await fc.assert(
    fc.property(layouts, fc.nat(), fc.nat(300), ({ zones, ...options }, slot, count) => {
      const { clusterMap } = converge(takenFrom(zoned(zones, options), slot % zones.length, count));
      t.is(imbalanceOf(clusterMap), null);
      t.deepEqual(converge(clusterMap).commands, []);
    }),
  );
});

test('H35: a member that has lost part of its share gets it back, in no more copysets than members', (t) => {
  for (const members of [4, 5, 6, 9]) {
    const founded = mapOf(members, { partitions: 64 });
    const { clusterMap } = converge(takenFrom(founded, 1, 15));
    const counts = countsOf(clusterMap);
    t.true(Math.max(...counts) - Math.min(...counts) <= 1, `${counts}`);
    t.true(new Set(clusterMap.partitions.map(({ target }) => setKeyOf(target))).size <= members);
  }
});

test('H35: a partition gets its missing zone back although the numbers of replicas are even', (t) => {
  const founded = zoned('aabb', { replicas: 2, partitions: 4 });
  const targets = ['01', '01', '23', '23'].map((slots) => Array.from(slots, Number));
  const { clusterMap } = converge(withTargets(founded, () => targets.pop() as number[]));
  t.true(clusterMap.partitions.every(({ target }) => zonesIn(clusterMap, target) === 2));
});

test('H35: uneven primaries cause no move, and a rebalance retains the primaries that an operator chose', (t) => {
  const lowestFirst = (target: readonly number[]): number[] => target.toSorted((one, other) => one - other);
  const transferred = withTargets(mapOf(4, { partitions: 32, primaries: 'spread' }), lowestFirst);
  t.deepEqual(converge(transferred).commands, []);
  const lopsided = takenFrom(transferred, 3, 12);
  const { clusterMap } = converge(lopsided);
  t.deepEqual(countsOf(clusterMap), [24, 24, 24, 24]);
  for (const [id, { target }] of clusterMap.partitions.entries()) {
    const chosen = lopsided.partitions[id]?.target[0] as number;
    if (target.includes(chosen)) t.is(target[0], chosen);
  }
});

test('H35: a placement that only the return of a member has requested retains all primaries', (t) => {
  const transferred = withTargets(mapOf(4, { partitions: 32, primaries: 'spread' }), (target) => target.toSorted());
  const rebalancing = new Rebalancing();
  converge(transferred, [], rebalancing);
  const { clusterMap } = converge({ ...transferred, unplacedSince: 1 }, [], rebalancing);
  t.is(clusterMap.unplacedSince, 0);
  t.deepEqual(
    clusterMap.partitions.map(({ target }) => target),
    transferred.partitions.map(({ target }) => target),
  );
});

test('H34: a small new member gets only what fits, the others even out, and the obstacle names that member', (t) => {
  const { clusterMap, obstacle } = converge(after(mapOf(3, { partitions: 32 }), join(4)), [40, 40, 40, 10]);
  t.deepEqual(countsOf(clusterMap), [29, 29, 29, 9]);
  t.like(obstacle, { reason: 'memory', slots: [3], missingZones: 0 });
  t.is(converge(clusterMap, [40, 40, 40, 40]).obstacle, null, 'a higher limit lets the member take its share');
});

test('H35: the replicas of a replaced member are evened out during its absence only if memory is short', (t) => {
  const replaced = after(takenFrom(mapOf(6, { partitions: 32 }), 5, 32), down(5));
  const { commands, obstacle } = converge(replaced, Array(6).fill(100));
  t.deepEqual(commands, []);
  t.like(obstacle, { reason: 'members', slots: [5] });
  t.true(Math.max(...countsOf(converge(replaced, Array(6).fill(34)).clusterMap)) <= 20);
});

test('H35: a full member sheds the one replica that a balanced placement would tolerate', (t) => {
  const targets = ['01', '01', '02', '03', '04', '12', '34', '23'].map((slots) => Array.from(slots, Number));
  const crowded = withTargets(mapOf(5, { partitions: 8, replicas: 2 }), () => targets.pop() as number[]);
  t.deepEqual(converge(crowded, Array(5).fill(50)).commands, []);
  t.true(Math.max(...countsOf(converge(crowded, Array(5).fill(5)).clusterMap)) <= 4);
});

test('H35: a flapping member gets its share back only after it has been up for a minute', (t) => {
  const replaced = takenFrom(mapOf(5, { partitions: 32 }), 4, 32);
  const backAt = (sinceMs: number): number[] => {
    const flapping = withHealth(after(replaced, down(4), up(4)), 4, {
      failuresMs: [NOW_MS, NOW_MS, NOW_MS],
      healthSinceMs: sinceMs,
    });
    const rebalancing = new Rebalancing();
    converge(after(replaced, down(4)), [], rebalancing);
    return countsOf(converge(flapping, [], rebalancing).clusterMap);
  };
  t.is(backAt(NOW_MS + 58_000)[4], 0);
  t.true((backAt(NOW_MS)[4] as number) >= 19);
});

test('H35: the obstacle names the members of a missing zone although the numbers of replicas are even', (t) => {
  const targets = ['01', '01', '23', '23'].map((slots) => Array.from(slots, Number));
  const split = withTargets(zoned('aabb', { replicas: 2, partitions: 4 }), () => targets.pop() as number[]);
  const tracker = withStuck(split, [0, 1, 2, 3]);
  const { obstacle } = converge(split, [2, 2, 2, 2], new Rebalancing(), tracker);
  t.like(obstacle, { reason: 'memory', slots: [0, 1, 2, 3], missingZones: 4 });
});

test('H34: a member that once rejected a partition does not prevent regrouping when it has the memory', (t) => {
  // The partitions are scattered over 16 copysets, and the last member has none.
  let id = 0;
  const scatter = (): number[] => {
    id += 1;
    return [0, 1, 2 + (Math.floor(id / 8) % 2)].map((offset) => (id + offset) % 8);
  };
  const lopsided = withTargets(mapOf(9, { partitions: 64 }), scatter);
  const { clusterMap } = converge(lopsided, Array(9).fill(1000), new Rebalancing(), withStuck(lopsided, [1]));
  t.is(imbalanceOf(clusterMap), null);
  t.true(new Set(clusterMap.partitions.map(({ target }) => setKeyOf(target))).size <= 9);
});

test('H34: a member that once rejected a partition exchanges replicas only if the new ones fit beside the old', (t) => {
  const targets = ['01', '23'].map((slots) => Array.from(slots, Number));
  const clusterMap = withTargets(mapOf(4, { partitions: 2, replicas: 2 }), () => targets.shift() as number[]);
  const exchange = clusterMap.partitions.map(({ version }, partition) => {
    return { partition, version, target: partition === 0 ? [0, 2] : [1, 3] };
  });
  const memory = memoryOf(clusterMap, [2, 2, 2, 2]);
  t.true(new Capacity(clusterMap, memory).fitsAll(exchange));
  t.false(new Capacity(clusterMap, memory, [2]).fitsAll(exchange));
});
