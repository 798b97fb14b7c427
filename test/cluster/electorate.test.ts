import test from 'ava';
import { NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import {
  canLose,
  electorateOf,
  isFlapping,
  learnersOf,
  memberAt,
  memberOf,
  routingOf,
  wantedMin,
} from '../../src/cluster/electorate.ts';
import {
  addressOf,
  after,
  down,
  founderOf,
  leaving,
  mapOf,
  mapWith,
  memberOfSlot,
  NOW_MS,
  partitionOf,
  remove,
} from './support/cluster-maps.ts';

test('memberOf and memberAt find a member by ID and by address', (t) => {
  const clusterMap = mapOf(3);
  t.is(memberOf(clusterMap, 2)?.slot, 1);
  t.is(memberAt(clusterMap, addressOf(3))?.slot, 2);
  t.is(memberOf(clusterMap, 9), null);
  t.is(memberAt(clusterMap, 'nowhere:1'), null);
});

test('R8: the required number of in-sync replicas never exceeds the replica count or the data node count', (t) => {
  t.is(wantedMin(mapOf(3)), 2);
  t.is(wantedMin(mapOf(1)), 1);
  t.is(wantedMin(mapOf(5, { min: 4, replicas: 3 })), 3);
  t.is(wantedMin(mapOf(3, { members: [founderOf(1), founderOf(2, 'witness'), founderOf(3, 'witness')] })), 1);
  t.is(wantedMin(after(mapOf(3), down(0), down(1))), 2, 'members that are down still count');
  t.is(wantedMin(after(mapOf(1), down(0), remove(0))), 1);
});

test('R14: in-sync replicas come first in the list of candidates for primary', (t) => {
  t.deepEqual(electorateOf(partitionOf(mapWith(3, { isr: [2], eligible: [0, 1] }))), [2, 0, 1]);
});

test('learnersOf returns the live members that need to catch up with a partition', (t) => {
  const learners = (clusterMap: ReturnType<typeof mapOf>): number[] => learnersOf(clusterMap, partitionOf(clusterMap));
  t.deepEqual(learners(mapWith(4, {})), []);
  t.deepEqual(learners(mapWith(4, { isr: [0] })), [1, 2]);
  t.deepEqual(learners(mapWith(4, { isr: [0], eligible: [3, 1] })), [1, 2, 3]);
  t.deepEqual(learners(after(mapWith(4, { isr: [0] }), down(1), leaving(2))), []);
});

test('canLose() returns how many nodes can fail without the loss of committed data', (t) => {
  t.is(canLose(mapOf(1)), 0);
  t.is(canLose(mapOf(3)), 2);
  t.is(canLose(after(mapOf(3), down(0))), 1);
  t.is(canLose(after(mapOf(3), down(0), down(1))), 0);
  t.is(canLose(after(mapOf(3), down(0), down(1), down(2))), 0);
  t.is(canLose(mapWith(3, { isr: [0], eligible: [1] })), 1);
  t.is(canLose(after(mapOf(3), leaving(0))), 1);
});

test('canLose reports the fault tolerance of the least replicated partition', (t) => {
  const clusterMap = mapOf(3, { partitions: 4 });
  const [first, second, ...rest] = clusterMap.partitions;
  if (first === undefined || second === undefined) return t.fail();
  t.is(canLose({ ...clusterMap, partitions: [first, { ...second, isr: second.isr.slice(0, 2) }, ...rest] }), 1);
});

test('the routing table lists the address of each member and the primary of each partition', (t) => {
  const clusterMap = after(mapWith(3, { isr: [0] }), down(2), remove(2), down(0));
  t.deepEqual(routingOf(clusterMap), {
    version: clusterMap.version,
    addresses: [addressOf(1), addressOf(2), ''],
    primaries: Uint16Array.of(NO_MEMBER),
  });
  t.is(routingOf(mapWith(3, {})).primaries[0], 0);
});

test('a member counts as flapping for five minutes after three failures within five minutes', (t) => {
  const minutesAgo = (...minutes: number[]): boolean => {
    const failuresMs = minutes.map((minute) => NOW_MS - minute * 60_000);
    return isFlapping({ ...memberOfSlot(mapOf(1), 0), failuresMs }, NOW_MS);
  };
  t.true(minutesAgo(3, 2, 1));
  t.false(minutesAgo(2, 1));
  t.false(minutesAgo(6, 2, 1));
  t.true(minutesAgo(8, 6, 4));
  t.false(minutesAgo(9, 7, 5));
  t.true(minutesAgo(8, 3, 2, 1));
  t.false(minutesAgo(-60, -61, -62), 'the clock was set back by an hour after the failures');
});

test('R8: the default min of two data members is 2 in a new cluster, and stays 1 in an upgraded one', (t) => {
  t.is(wantedMin(mapOf(2, { min: 0 })), 2);
  const held = mapOf(2, { min: 0, clusterVersion: 9 });
  const members = [0, 1].map((slot) => ({ ...memberOfSlot(held, slot), protocolVersion: 10 }));
  const upgraded = after(held, { kind: 'upgrade', clusterVersion: 10, members, min: 0, onLoss: 'auto' });
  t.is(upgraded.settings.clusterVersion, 10);
  t.is(wantedMin(upgraded), 1);
});

test('R8: an operator can shrink a new cluster from two data members to one without lowering min first', (t) => {
  const pair = mapOf(2, { min: 0 });
  const { slot, incarnation } = memberOfSlot(pair, 1);
  const draining = after(pair, { kind: 'drain', slot, incarnation, to: NO_MEMBER });
  t.like(partitionOf(draining), { min: 1 });
  t.like(partitionOf(after(draining, { kind: 'drain', slot, incarnation, to: null })), { min: 2 });
});
