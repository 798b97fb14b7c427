/** Tests the removal of members by an operator: which removals are rejected, and that none loses data (H10, H11). */

import test from 'ava';
import { COPY_STALLED_MS } from '../../src/cluster/capacity.ts';
import { type ClusterMap, NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { Healing } from '../../src/cluster/healing.ts';
import { FULL_STALLED_MS } from '../../src/cluster/placing.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { drainedMembers } from '../../src/cluster/removals.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import {
  after,
  down,
  expand,
  join,
  mapOf,
  mapWith,
  memberOfSlot,
  NOW_MS,
  partitionOf,
  placed,
  placingOf,
  remove,
  restart,
} from './support/cluster-maps.ts';

const drain =
  (slot: number, to: number | null = NO_MEMBER) =>
  (clusterMap: ClusterMap): Command => ({
    kind: 'drain',
    slot,
    incarnation: memberOfSlot(clusterMap, slot).incarnation,
    to,
  });
const drop =
  (slot: number, mayLose = false) =>
  (clusterMap: ClusterMap): Command => ({
    kind: 'drop',
    slot,
    incarnation: memberOfSlot(clusterMap, slot).incarnation,
    nowMs: NOW_MS,
    mayLose,
  });

function refusal(clusterMap: ClusterMap, make: (clusterMap: ClusterMap) => Command): string {
  return applyCommand(clusterMap, make(clusterMap)).refused ?? '';
}

function decided(clusterMap: ClusterMap): Command[] {
  const observation = {
    nowMs: 0,
    unixMs: NOW_MS,
    self: 0,
    members: [],
    own: { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null },
  };
  return [...new Healing().commands(clusterMap, 0, NOW_MS), ...drainedMembers(clusterMap, observation)];
}

test('a draining member keeps its replica until a replacement is in sync, and is then removed', (t) => {
  let clusterMap = after(mapWith(4, { target: [0, 1, 2] }), drain(2));
  t.deepEqual(partitionOf(clusterMap).isr, [0, 1, 2]);
  const [move] = decided(clusterMap);
  t.like(move, { kind: 'retarget', target: [0, 1, 3] });
  clusterMap = after(clusterMap, move as Command);
  t.deepEqual(partitionOf(clusterMap).isr, [0, 1, 2], 'the replacement is not in sync yet');
  t.deepEqual(decided(clusterMap), []);
  clusterMap = after(clusterMap, expand(3));
  t.deepEqual(partitionOf(clusterMap).isr, [0, 1, 3]);
  const [removal] = decided(clusterMap);
  t.like(removal, { kind: 'remove', slot: 2 });
  t.is(after(clusterMap, removal as Command).members[2], null);
});

test('the replicas of a draining member go to the successor that the operator names', (t) => {
  t.like(decided(after(mapWith(6, { target: [0, 1, 2] }), drain(2, 5)))[0], { target: [0, 1, 5] });
});

test('H10: when moving replicas off a departing member stalls and the receiving node is assigned too many, the partitions are redistributed evenly', (t) => {
  const start = after(mapOf(5, { partitions: 4 }), drain(3, 4));
  // Member 4 is assigned all four partitions and has not received the second one, which the leaving member still holds.
  const targets = [
    [4, 1, 0],
    [2, 1, 4],
    [4, 2, 1],
    [4, 0, 1],
  ];
  const partitions = start.partitions.map((entry, index) => {
    const target = targets[index] as number[];
    return { ...entry, target, primary: target[0] as number, isr: index === 1 ? [2, 1, 3] : target };
  });
  const clusterMap = { ...start, partitions };
  const healing = new Healing();
  t.deepEqual(healing.commands(clusterMap, 0, NOW_MS), []);
  t.deepEqual(healing.commands({ ...clusterMap, partitions: [...partitions] }, COPY_STALLED_MS - 1, NOW_MS), []);
  const balanced = after(clusterMap, ...healing.commands(clusterMap, COPY_STALLED_MS, NOW_MS));
  const assigned = balanced.partitions.flatMap(({ target }) => target);
  t.deepEqual(
    [0, 1, 2, 3, 4].map((slot) => assigned.filter((one) => one === slot).length),
    [3, 3, 3, 0, 3],
  );
  healing.commands(balanced, 2 * COPY_STALLED_MS, NOW_MS);
  t.deepEqual(healing.commands(balanced, 4 * COPY_STALLED_MS, NOW_MS), [], 'an even assignment is left alone');
});

test('H10: a removal is rebalanced if copies to a full member block the remaining partitions', (t) => {
  const start = after(mapOf(6, { partitions: 16 }), drain(2, 5));
  const partitions = start.partitions.map((entry, index) => {
    const isr = index < 8 ? [1, 4, 0] : [3, 5, 2];
    return { ...entry, target: index < 8 || index === 15 ? isr : [3, 5, 0], primary: isr[0] as number, isr };
  });
  const clusterMap = { ...start, partitions };
  const replicasAfterStall = (full: readonly number[]): number => {
    const healing = new Healing();
    t.deepEqual(healing.commands(clusterMap, 0, NOW_MS, [], full), []);
    const changed = after(clusterMap, ...healing.commands(clusterMap, COPY_STALLED_MS, NOW_MS, [], full));
    return changed.partitions.filter(({ target }) => target.includes(0)).length;
  };
  t.is(replicasAfterStall([]), 15);
  t.is(replicasAfterStall([2]), 15, 'the departing member may be full');
  t.true(replicasAfterStall([0]) <= 10);
});

test('H10: a copy to a member with more than its share is reassigned after a minute, but only if that member is full', (t) => {
  const start = mapOf(5, { partitions: 4, replicas: 2 });
  const targets = ['01', '31', '43', '14'].map((slots) => Array.from(slots, Number));
  const partitions = start.partitions.map((entry, index) => {
    const target = targets[index] as number[];
    return { ...entry, target, primary: target[0] as number, isr: index === 0 ? [0] : target };
  });
  const clusterMap = { ...start, partitions };
  const replicasAfter = (ms: number, full: readonly number[]): number => {
    const healing = new Healing();
    healing.commands(clusterMap, 0, NOW_MS, [], full);
    const changed = after(clusterMap, ...healing.commands(clusterMap, ms, NOW_MS, [], full));
    return changed.partitions.filter(({ target }) => target.includes(1)).length;
  };
  t.is(replicasAfter(FULL_STALLED_MS - 1, [1]), 3);
  t.is(replicasAfter(FULL_STALLED_MS, [3]), 3);
  t.true(replicasAfter(FULL_STALLED_MS, [1]) <= 2);

  const healing = new Healing();
  const earlier = partitions.map((entry, index) => (index === 1 ? { ...entry, isr: [3] } : entry));
  healing.commands({ ...start, partitions: earlier }, 0, NOW_MS, [], [1]);
  const commandsAt = (ms: number) => healing.commands(clusterMap, ms, NOW_MS, [], [1]);
  t.deepEqual(commandsAt(FULL_STALLED_MS), [], 'a replica that catches up restarts the wait');
  t.deepEqual(commandsAt(2 * FULL_STALLED_MS - 1), []);
  t.like(commandsAt(2 * FULL_STALLED_MS)[0], { kind: 'retarget' });
});

test('S12: a stopped member is not removed while it has the only persisted copy of a partition', (t) => {
  const choice = { kind: 'local', mode: 'behind' } as const;
  const useStore: Command = { kind: 'use-store', choice, adopts: false, onLoss: 'auto', nowMs: NOW_MS };
  const stopped = after(mapWith(4, { target: [0, 1, 2] }, { min: 1 }), useStore, drain(3), down(3));
  const withDurable = (...slots: number[]): ClusterMap => {
    const version = stopped.store?.partitions[0]?.durableVersion ?? 0;
    const members = slots.map((slot) => memberOfSlot(stopped, slot).id);
    const { epoch } = partitionOf(stopped);
    return after(stopped, { kind: 'durable-sets', changes: [{ partition: 0, epoch, version, members }] });
  };
  t.deepEqual(decided(withDurable(3)), []);
  t.like(decided(withDurable(3, 0))[0], { kind: 'remove', slot: 3 });
});

test('a cancelled drain moves no replicas', (t) => {
  const clusterMap = after(mapWith(4, { target: [0, 1, 2] }), drain(2), drain(2, null));
  t.deepEqual(decided(clusterMap), []);
});

test('draining a member is rejected if too few data nodes would remain or its named successor is invalid', (t) => {
  t.regex(refusal(mapOf(1), drain(0)), /is the last data member/);
  t.regex(refusal(mapOf(2, { min: 2 }), drain(0)), /add a node first, or lower min/);
  t.regex(refusal(after(mapOf(3, { min: 0 }), down(2)), drain(1)), /only 1 data members/);
  t.is(refusal(mapOf(3, { min: 0 }), drain(1)), '');
  t.regex(refusal(mapOf(4), drain(1, 1)), /must be another data member/);
  t.regex(refusal(after(mapOf(5), drain(2)), drain(1, 2)), /is also being removed/);
});

test('draining a second member is rejected if too few members would remain', (t) => {
  const four = mapOf(3, { min: 2 });
  t.is(refusal(four, drain(1)), '');
  t.regex(refusal(after(four, drain(1)), drain(2)), /add a node first/);
});

test('removing a down member that has the only copy of a partition is rejected unless data loss is allowed', (t) => {
  t.regex(refusal(mapOf(3), drop(2)), /is up; only a member that is down can be removed with --lost/);
  const clusterMap = after(mapWith(3, {}), down(2), drop(2));
  t.is(clusterMap.members[2], null);
  const alone = after(mapWith(3, { isr: [2], primary: 2 }), down(2));
  t.regex(refusal(alone, drop(2)), /^1 of 1 partitions exist only on \S+;/);
  t.not(partitionOf(after(alone, drop(2, true))).lost, null);
});

test('when partitions are rebalanced, none is assigned to a member that is being drained for removal', (t) => {
  for (const replicas of [1, 3]) {
    const before = after(mapOf(4, { partitions: 8, replicas, min: 1, primaries: 'spread' }), drain(3), join(5));
    const [placing] = placingOf(before);
    const placed = after(before, placing as Command);
    t.false(placed.partitions.some(({ target }) => target.includes(3)));
    t.true(placed.partitions.every(({ target }) => target.length === replicas));
  }
});

test('H10: a drain completes even if fewer members remain than the replica count', (t) => {
  const clusterMap = placed(after(mapWith(3, {}, { min: 0 }), drain(2)));
  t.like(decided(clusterMap)[0], { kind: 'remove', slot: 2 });
  t.is(refusal(clusterMap, drain(1)), '', 'the default min falls to 1 for the last data node');
  t.regex(refusal(placed(after(mapWith(3, {}, { min: 2 }), drain(2))), drain(1)), /a write needs 2/);
});

test('draining two members at the same time keeps three replicas in sync', (t) => {
  let clusterMap = after(mapWith(5, {}), drain(1, 3), drain(2, 3));
  for (const successor of [3, 4]) {
    clusterMap = after(clusterMap, ...decided(clusterMap), expand(successor));
    t.is(partitionOf(clusterMap).isr.length, 3);
  }
  t.deepEqual(partitionOf(clusterMap).isr, [0, 3, 4]);
});

test('H12: a node that an operator removed cannot rejoin, but a new node at its address can', (t) => {
  const four = mapWith(4, {});
  for (const clusterMap of [after(four, drain(3), remove(3)), after(four, down(3), drop(3))]) {
    t.regex(
      refusal(clusterMap, () => restart(4)),
      /was removed by an operator/,
    );
    t.is(
      refusal(clusterMap, () => join(9, { address: memberOfSlot(four, 3).address })),
      '',
    );
  }
  t.is(
    refusal(after(four, remove(3)), () => restart(4)),
    '',
    'the removal was not requested by an operator',
  );
});
