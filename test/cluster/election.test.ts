import test from 'ava';
import { NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import { choosePrimary, elect, primaryEpoch } from '../../src/cluster/election.ts';
import { settle } from '../../src/cluster/settle.ts';
import { FOUNDED_AT_SECONDS, mapWith, NOW_MS, partitionOf, withHealth } from './support/cluster-maps.ts';

const MINUTE_MS = 60_000;
const flapping = [NOW_MS - 2 * MINUTE_MS, NOW_MS - MINUTE_MS, NOW_MS - 1];

test("R14: the first in-sync replica in a partition's preference order is elected primary", (t) => {
  const clusterMap = mapWith(3, { isr: [0, 1, 2], target: [2, 1, 0] });
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS), 2);
});

test('R14: a primary election prefers an in-sync replica, even if a replica outside the in-sync set also has all committed data', (t) => {
  const clusterMap = mapWith(3, { isr: [2], eligible: [0], target: [0, 1, 2] });
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS), 2);
  const silent = withHealth(clusterMap, 2, { health: 'down' });
  t.is(choosePrimary(partitionOf(silent), silent, NOW_MS), 0);
});

test('R14: when a partition is moving to nodes that are not in sync yet, the in-sync replica that joined the cluster first is elected primary', (t) => {
  const clusterMap = withHealth(mapWith(4, { isr: [2, 3], target: [0, 1] }), 2, { joinedAt: 7 });
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS), 3);
});

test('R14: a member that may lack committed data is never elected primary', (t) => {
  const clusterMap = withHealth(mapWith(3, { isr: [2], target: [0, 1, 2] }), 2, { health: 'down' });
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS), NO_MEMBER);
});

test('a member with three failures in five minutes is elected primary only as a last resort', (t) => {
  const clusterMap = withHealth(mapWith(3, {}), 0, { failuresMs: flapping });
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS), 1);
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS + 5 * MINUTE_MS), 0);
  const eligible = withHealth(mapWith(3, { isr: [0], eligible: [1] }), 0, { failuresMs: flapping });
  t.is(choosePrimary(partitionOf(eligible), eligible, NOW_MS), 1);
  const alone = { ...partitionOf(clusterMap), isr: [0] };
  t.is(choosePrimary(alone, clusterMap, NOW_MS), 0);
});

test('a member that is shutting down is elected primary only as a last resort', (t) => {
  const leaving = withHealth(mapWith(2, {}), 0, { health: 'leaving' });
  const clusterMap = withHealth(leaving, 1, { failuresMs: flapping });
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS), 1);
  t.is(choosePrimary({ ...partitionOf(clusterMap), isr: [0] }, clusterMap, NOW_MS), 0);
});

test('a witness (vote-only node) is never elected primary', (t) => {
  const clusterMap = withHealth(mapWith(2, {}), 0, { role: 'witness' });
  t.is(choosePrimary(partitionOf(clusterMap), clusterMap, NOW_MS), 1);
});

test('R14: an out-of-sync replica can be elected primary if it has all committed data', (t) => {
  const clusterMap = withHealth(mapWith(3, { isr: [0], eligible: [1, 2] }), 0, { health: 'down' });
  const entry = settle(elect(partitionOf(clusterMap), clusterMap, NOW_MS), clusterMap);
  t.like(entry, { primary: 1, isr: [1], eligible: [0, 2], epoch: FOUNDED_AT_SECONDS + 1 });
});

test('R14: electing a primary also removes the members that are down from the in-sync set', (t) => {
  const clusterMap = withHealth(mapWith(3, {}), 2, { health: 'down' });
  t.like(settle(primaryEpoch(partitionOf(clusterMap), clusterMap, 1), clusterMap), {
    primary: 1,
    isr: [1, 0],
    eligible: [],
  });
});

test('R14: a partition has no primary while all of its candidates are down', (t) => {
  const clusterMap = withHealth(mapWith(3, { isr: [0] }), 0, { health: 'down' });
  t.deepEqual(elect(partitionOf(clusterMap), clusterMap, NOW_MS), { ...partitionOf(clusterMap), primary: NO_MEMBER });
});
