import test from 'ava';
import { NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import { MEMBERS_MAX } from '../../src/cluster/membership-changes.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import {
  addressOf,
  after,
  down,
  expand,
  FOUNDED_AT_SECONDS,
  handOver,
  health,
  incarnationOf,
  join,
  leave,
  leaving,
  mapOf,
  mapWith,
  memberOfSlot,
  NOW_MS,
  partitionOf,
  placed,
  remove,
  restart,
  retarget,
  up,
} from './support/cluster-maps.ts';

test('a new member gets the lowest free member number and is marked up', (t) => {
  const clusterMap = after(mapOf(3), join(4));
  const { joinedAt, ...member } = memberOfSlot(clusterMap, 3);
  t.like(member, { id: 4, incarnation: incarnationOf(4), former: '', address: addressOf(4), health: 'up' });
  t.is(joinedAt, clusterMap.version);
});

test('a new member reuses the member number of a removed one', (t) => {
  const without = after(mapOf(3), down(1), remove(1));
  t.is(without.members[1], null);
  const clusterMap = after(without, join(4));
  t.is(memberOfSlot(clusterMap, 1).id, 4);
  t.is(clusterMap.members.length, 3);
});

test('R20: assigning partitions to a new member does not immediately change their primaries or in-sync replicas', (t) => {
  const before = mapOf(3, { partitions: 64 });
  const clusterMap = placed(after(before, join(4)));
  t.true(clusterMap.partitions.some((partition) => partition.target.includes(3)));
  t.deepEqual(
    clusterMap.partitions.map((partition) => [partition.primary, partition.isr]),
    before.partitions.map((partition) => [partition.primary, partition.isr]),
  );
  const isChanged = clusterMap.partitions.map((partition, i) => partition !== before.partitions[i]);
  t.true(isChanged.includes(false), 'partitions with the same target are shared');
  t.true(clusterMap.partitions.every((partition, i) => (partition.version === clusterMap.version) === isChanged[i]));
});

test('replica assignments change when a member is removed, but not when it is down or restarts', (t) => {
  const before = mapOf(4, { partitions: 64 });
  const targets = (clusterMap: typeof before): unknown => clusterMap.partitions.map((partition) => partition.target);
  const silent = after(before, down(2));
  t.deepEqual(targets(silent), targets(before));
  t.deepEqual(targets(after(silent, up(2))), targets(before));
  t.deepEqual(targets(after(before, restart(2))), targets(before));
  t.deepEqual(targets(after(before, join(9, { role: 'witness' }))), targets(before));
  const gone = after(silent, remove(2));
  t.false(gone.partitions.some((partition) => partition.target.includes(2)));
});

test('R3, R4: a restarted member is no longer in sync or primary for any partition', (t) => {
  const before = mapOf(3, { partitions: 16 });
  const clusterMap = after(before, restart(1));
  const member = memberOfSlot(clusterMap, 0);
  t.like(member, {
    incarnation: incarnationOf(1, 1),
    former: incarnationOf(1),
    joinedAt: clusterMap.version,
    health: 'up',
  });
  for (const [i, partition] of clusterMap.partitions.entries()) {
    const former = partitionOf(before, i);
    t.deepEqual(partition.isr.toSorted(), [1, 2]);
    t.deepEqual(partition.eligible, []);
    t.is(partition.epoch, former.epoch + (former.primary === 0 ? 1 : 0));
    t.not(partition.primary, 0);
    t.deepEqual(partition.target, former.target);
  }
});

test('R4, R8: a restarted member is no longer eligible to become primary', (t) => {
  const clusterMap = after(mapWith(3, { isr: [0], eligible: [1, 2] }), restart(2));
  t.like(partitionOf(clusterMap), { primary: 0, isr: [0], eligible: [2] });
});

test("R3: a node's old process cannot rejoin after the node has restarted", (t) => {
  const clusterMap = after(mapOf(3), restart(1));
  const { clusterMap: same, refused } = applyCommand(clusterMap, join(1));
  t.is(same, clusterMap);
  t.regex(refused ?? '', /copies of one state directory/);
});

test('a second join by the same node process updates only its address', (t) => {
  const before = mapOf(3);
  t.is(applyCommand(before, join(1)).clusterMap, before);
  const clusterMap = after(before, join(1, { address: '10.0.0.77:6234', nowMs: NOW_MS + 1 }));
  t.deepEqual(memberOfSlot(clusterMap, 0), { ...memberOfSlot(before, 0), address: '10.0.0.77:6234' });
  t.is(clusterMap.partitions[0], before.partitions[0]);
});

test('a new node can take the address of a down member, but not that of a live one', (t) => {
  const before = mapOf(3);
  const taker = join(7, { address: addressOf(1) });
  t.regex(applyCommand(before, taker).refused ?? '', /address of a member that is up/);
  const keeps = after(before, leaving(0));
  t.is(partitionOf(keeps).isr.includes(0), partitionOf(keeps).primary === 0);
  const silent = after(before, down(0));
  const taken = after(silent, taker);
  t.is(taken.version, silent.version + 1);
  const clusterMap = placed(taken);
  t.is(clusterMap.members[0], null);
  t.is(memberOfSlot(clusterMap, 3).id, 7);
  t.deepEqual(partitionOf(clusterMap).target.toSorted(), [1, 2, 3]);
});

test('a new node cannot take the address of a member that is shutting down but still hosts a partition', (t) => {
  const clusterMap = after(mapWith(3, { isr: [0] }), leaving(0));
  t.regex(applyCommand(clusterMap, join(7, { address: addressOf(1) })).refused ?? '', /still hosts/);
});

test('R14: when the primary is marked down, an in-sync replica takes over in a new epoch', (t) => {
  const clusterMap = after(mapWith(3, {}), down(0));
  t.like(partitionOf(clusterMap), { primary: 1, isr: [1, 2], eligible: [], epoch: FOUNDED_AT_SECONDS + 1 });
  t.like(memberOfSlot(clusterMap, 0), { health: 'down', failuresMs: [NOW_MS] });
});

test('R8: a failed replica cannot be elected primary if the remaining replicas can continue to accept writes without it', (t) => {
  t.like(partitionOf(after(mapWith(3, {}), down(2))), {
    primary: 0,
    isr: [0, 1],
    eligible: [],
    epoch: FOUNDED_AT_SECONDS,
  });
});

test("R8: when a backup's failure leaves too few replicas to accept writes, that backup misses no write and can still be elected primary later", (t) => {
  t.like(partitionOf(after(mapWith(3, {}), down(2), down(1))), { primary: 0, isr: [0], eligible: [1] });
});

test("R8: when a primary's failure leaves too few replicas to accept writes, that node misses no write and can be elected primary again later", (t) => {
  t.like(partitionOf(after(mapWith(3, {}), down(2), down(0))), { primary: 1, isr: [1], eligible: [0] });
});

test('R8: once enough replicas are in sync for writes to resume, a replica that is still out of sync can no longer be elected primary', (t) => {
  const frozen = after(mapWith(3, {}), down(2), down(1));
  t.like(partitionOf(after(frozen, up(2), expand(2))), { isr: [0, 2], eligible: [] });
});

test('R8: while too few replicas are in sync to accept writes, a replica that dropped out with all committed data can still be elected primary', (t) => {
  const frozen = mapWith(3, { isr: [0], eligible: [1, 2] }, { min: 3 });
  t.like(partitionOf(after(frozen, expand(1))), { isr: [0, 1], eligible: [2] });
});

test('R8: when one of two data nodes is removed from the cluster, the required number of in-sync replicas drops to one', (t) => {
  const frozen = after(mapOf(2), down(1));
  t.like(partitionOf(frozen), { isr: [0], eligible: [1] });
  t.like(partitionOf(after(frozen, remove(1))), { isr: [0], eligible: [], lost: null });
});

test('the last in-sync replica stays in the in-sync set when it is marked down', (t) => {
  const clusterMap = after(mapWith(3, {}), down(0), down(1), down(2));
  t.like(partitionOf(clusterMap), {
    primary: NO_MEMBER,
    isr: [2],
    eligible: [1],
    lost: null,
    epoch: FOUNDED_AT_SECONDS + 2,
  });
});

test('R14: a partition without a primary gets one when a replica with all committed data returns', (t) => {
  const dark = after(mapWith(3, {}), down(0), down(1), down(2));
  const clusterMap = after(dark, up(1));
  t.like(partitionOf(clusterMap), { primary: 1, isr: [1], eligible: [2], epoch: FOUNDED_AT_SECONDS + 3 });
  t.is(partitionOf(after(dark, up(0))), partitionOf(dark), 'a member that is not eligible changes nothing');
});

test('a command to mark a member down is rejected if the member has restarted since', (t) => {
  const clusterMap = mapOf(3);
  const stale = { ...health('down', clusterMap, 0), incarnation: incarnationOf(1, 1) };
  t.deepEqual(applyCommand(clusterMap, stale), {
    clusterMap,
    refused: `${addressOf(1)} has restarted in the meantime`,
  });
});

test('marking a member as down, up or leaving changes nothing if it is already in that state', (t) => {
  const silent = after(mapOf(3), down(0));
  t.deepEqual(applyCommand(silent, health('down', silent, 0)), { clusterMap: silent, refused: null });
  t.is(applyCommand(silent, health('down', silent, 0)).clusterMap, silent);
  t.is(applyCommand(silent, health('up', silent, 1)).clusterMap, silent);
  const goes = after(silent, leaving(1));
  t.is(applyCommand(goes, leave('leaving', goes, 1)).clusterMap, goes);
});

test('a command for a member number that does not exist is rejected', (t) => {
  const clusterMap = mapOf(1);
  t.deepEqual(applyCommand(clusterMap, { ...health('down', clusterMap, 0), slot: 9 }), {
    clusterMap,
    refused: 'no member has slot 9',
  });
});

test('the cluster map retains at most ten failures per member and drops old ones', (t) => {
  let clusterMap = mapOf(3);
  for (let i = 0; i < 12; i++) clusterMap = after(clusterMap, down(0, NOW_MS + i * 1_000), up(0));
  t.is(memberOfSlot(clusterMap, 0).failuresMs.length, 10);
  t.deepEqual(memberOfSlot(after(clusterMap, down(0, NOW_MS + 700_000)), 0).failuresMs, [NOW_MS + 700_000]);
});

test('an undetected crash and restart counts as a failure, but a graceful stop does not', (t) => {
  t.deepEqual(memberOfSlot(after(mapOf(3), restart(1)), 0).failuresMs, [NOW_MS]);
  t.deepEqual(memberOfSlot(after(mapOf(3), leaving(0), down(0), restart(1)), 0).failuresMs, []);
  t.deepEqual(memberOfSlot(after(mapOf(3), down(0), restart(1)), 0).failuresMs, [NOW_MS]);
});

test('R17: a backup that is shutting down leaves the in-sync set only if enough replicas remain, and a primary that is shutting down stays in it', (t) => {
  t.deepEqual(partitionOf(after(mapWith(3, {}), leaving(1))).isr, [0, 2]);
  t.deepEqual(partitionOf(after(mapWith(3, { isr: [0, 1] }), leaving(1))).isr, [0, 1]);
  t.like(partitionOf(after(mapWith(3, {}), leaving(0))), { primary: 0, isr: [0, 1, 2] });
});

test('R17: when a primary hands over its role during shutdown, it leaves the in-sync set as soon as enough other replicas are in sync', (t) => {
  t.like(partitionOf(after(mapWith(3, {}), leaving(0), handOver(1))), { primary: 1, isr: [1, 2] });
  t.like(partitionOf(after(mapWith(3, { isr: [0, 1] }), leaving(0), handOver(1))), { primary: 1, isr: [1, 0] });
  const waited = after(mapWith(3, { isr: [0, 1] }), leaving(0), handOver(1), expand(2));
  t.deepEqual(partitionOf(waited).isr, [1, 2]);
});

test('a member that is down cannot be marked as shutting down', (t) => {
  const clusterMap = after(mapOf(3), down(0));
  t.regex(applyCommand(clusterMap, leave('leaving', clusterMap, 0)).refused ?? '', /is down/);
});

test('R9: a member can be removed only if it hosts no partitions or is down', (t) => {
  const clusterMap = mapWith(3, {});
  t.regex(applyCommand(clusterMap, leave('remove', clusterMap, 1)).refused ?? '', /still hosts partitions/);
  const idle = after(clusterMap, leaving(1));
  t.is(after(idle, remove(1)).members[1], null);
  t.is(after(clusterMap, down(1), remove(1)).members[1], null);
});

test('R9: a partition is lost when its last replica with all committed data is removed', (t) => {
  const dark = after(mapWith(3, {}), down(2), down(0), down(1), remove(0));
  t.is(partitionOf(dark).lost, null);
  t.like(partitionOf(after(dark, remove(1))), {
    primary: NO_MEMBER,
    isr: [],
    eligible: [],
    lost: { sinceMs: NOW_MS, keepers: [addressOf(2)], waitMs: 32_000 },
  });
});

test('R9: a partition is lost when its last replica with all committed data restarts', (t) => {
  const clusterMap = after(mapWith(3, { isr: [0], eligible: [1] }), restart(1));
  t.like(partitionOf(clusterMap), { primary: 1, isr: [1], eligible: [], lost: null });
  const lost = after(clusterMap, restart(2));
  t.like(partitionOf(lost), { primary: NO_MEMBER, isr: [], lost: { keepers: [addressOf(2)], waitMs: 1_000 } });
});

test('after all members were removed, the next node that joins is assigned the partitions', (t) => {
  const clusterMap = after(mapOf(1), down(0), remove(0));
  t.like(partitionOf(clusterMap), { target: [], primary: NO_MEMBER });
  const again = placed(after(clusterMap, join(5)));
  t.deepEqual(partitionOf(again).target, [0]);
});

test('R20: a replica that is being replaced leaves the in-sync set once its replacement has caught up', (t) => {
  const moved = after(mapWith(4, {}), retarget(0, 1, 3));
  t.deepEqual(partitionOf(moved).isr, [0, 1, 2]);
  t.deepEqual(partitionOf(after(moved, expand(3))).isr, [0, 1, 3]);
});

test('R20: a replica that is being replaced stays in the in-sync set while too few others are in sync', (t) => {
  const before = mapWith(4, { isr: [0, 2], target: [0, 1, 2] });
  const silent = after(before, down(1), down(3), retarget(0, 1, 3));
  t.deepEqual(partitionOf(silent).isr, [0, 2]);
});

test('R20: a primary that is being replaced stays in the in-sync set until it transfers its role', (t) => {
  const moved = after(mapWith(4, {}), retarget(1, 2, 3), expand(3));
  t.like(partitionOf(moved), { primary: 0, isr: [0, 1, 2, 3] });
  t.like(partitionOf(after(moved, handOver(1))), { primary: 1, isr: [1, 2, 3] });
});

test('the join of a 256th member is rejected', (t) => {
  const full = mapOf(MEMBERS_MAX, { partitions: 1 });
  t.regex(applyCommand(full, join(300)).refused ?? '', /^a cluster has at most 255 members/);
  t.is(applyCommand(full, restart(1)).refused, null);
});
