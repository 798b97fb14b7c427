import test, { type ExecutionContext } from 'ava';
import { type ClusterMap, NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import type { Command, InSyncCommand } from '../../src/cluster/commands.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import {
  after,
  down,
  expand,
  FOUNDED_AT_SECONDS,
  handOver,
  incarnationOf,
  inSync,
  join,
  leaving,
  mapOf,
  mapWith,
  NOW_MS,
  partitionOf,
  remove,
  restart,
  retarget,
  revive,
  shrink,
} from './support/cluster-maps.ts';

/** Asserts that the command is rejected and changes nothing but the version. */
function refuses(
  t: ExecutionContext,
  clusterMap: ClusterMap,
  command: Command | ((clusterMap: ClusterMap) => Command),
  why: RegExp,
): void {
  const applied = applyCommand(clusterMap, typeof command === 'function' ? command(clusterMap) : command);
  t.regex(applied.refused ?? '', why);
  const { version, ...entry } = partitionOf(applied.clusterMap);
  const { version: former, ...before } = partitionOf(clusterMap);
  t.deepEqual(entry, before);
  t.is(version, clusterMap.version + 1);
  t.is(applied.clusterMap.version, clusterMap.version + 1);
  t.true(version > former);
}

test('R1: a command based on an outdated state of its partition is rejected', (t) => {
  const clusterMap = after(mapWith(3, {}), shrink(2));
  for (const make of [shrink(1), expand(2), handOver(1), retarget(0, 1), revive]) {
    const stale = { ...make(clusterMap), version: 1 } as Command;
    t.deepEqual(applyCommand(clusterMap, stale), {
      clusterMap,
      refused: `stale partition version; the current version is ${partitionOf(clusterMap).version}`,
    });
  }
});

test('R1: a command for a partition that does not exist is rejected', (t) => {
  const clusterMap = mapOf(1);
  t.is(applyCommand(clusterMap, { kind: 'touch', partition: 5, version: 1 }).refused, 'there is no partition 5');
});

test("R17: the `touch` command only raises a partition's version, so that commands based on the previous version are rejected", (t) => {
  const clusterMap = mapWith(3, {});
  const { clusterMap: touched, refused } = applyCommand(clusterMap, { kind: 'touch', partition: 0, version: 1 });
  t.is(refused, null);
  t.deepEqual(partitionOf(touched), { ...partitionOf(clusterMap), version: 2 });
  t.is(applyCommand(touched, shrink(2)(clusterMap)).clusterMap, touched);
});

test('R18: a primary can remove a backup from the in-sync set without starting a new epoch', (t) => {
  t.like(partitionOf(after(mapWith(3, {}), shrink(2))), { isr: [0, 1], eligible: [], epoch: FOUNDED_AT_SECONDS });
});

test('R18: a primary cannot shrink the in-sync set below the minimum or remove itself from it', (t) => {
  refuses(t, mapWith(3, {}), shrink(1, 2), /fewer than 2/);
  refuses(t, mapWith(3, {}), shrink(0), /itself/);
  refuses(t, mapWith(3, { isr: [0, 1] }), shrink(2), /not in sync/);
});

test('R1: only the current primary can change the in-sync set, and only in the current epoch', (t) => {
  const clusterMap = mapWith(3, { isr: [0, 1] });
  for (const make of [shrink(1), expand(2), handOver(1)]) {
    refuses(t, clusterMap, { ...(make(clusterMap) as InSyncCommand), by: 1 }, /only the current primary/);
    refuses(
      t,
      clusterMap,
      { ...(make(clusterMap) as InSyncCommand), epoch: FOUNDED_AT_SECONDS - 1 },
      /the current epoch is/,
    );
  }
});

test('R1: an in-sync change is rejected while the partition has no primary', (t) => {
  const clusterMap = after(mapWith(3, { isr: [0] }), down(0));
  t.is(partitionOf(clusterMap).primary, NO_MEMBER);
  refuses(t, clusterMap, { ...inSync('expand', clusterMap, [1]), by: NO_MEMBER }, /only the current primary/);
});

test('R19: a primary can add a caught-up replica to the in-sync set', (t) => {
  t.like(partitionOf(after(mapWith(3, { isr: [0, 1] }), expand(2))), { isr: [0, 1, 2], epoch: FOUNDED_AT_SECONDS });
  t.deepEqual(partitionOf(after(mapWith(3, { isr: [0, 1] }), expand(1, 2, 2))).isr, [0, 1, 2]);
});

test('R3, R19: a replica that restarted after it caught up is not added to the in-sync set', (t) => {
  const clusterMap = mapWith(3, { isr: [0, 1] });
  const measured = inSync('expand', clusterMap, [2]);
  refuses(t, after(clusterMap, restart(3)), measured, /has restarted/);
});

test('R19: only a live data member that is assigned the partition can join its in-sync set', (t) => {
  refuses(t, after(mapWith(3, { isr: [0, 1] }), down(2)), expand(2), /is down/);
  refuses(t, after(mapWith(3, { isr: [0, 1] }), leaving(2)), expand(2), /is leaving/);
  refuses(t, after(mapWith(3, {}), join(4, { role: 'witness' })), expand(3), /is a witness/);
  refuses(t, mapWith(4, { isr: [0, 1] }), expand(3), /not assigned/);
  const nobody = { ...inSync('expand', mapWith(3, {}), []), members: [{ slot: 9, incarnation: incarnationOf(9) }] };
  refuses(t, mapWith(3, {}), nobody, /no member has slot 9/);
});

test('R19: a replica that has all committed data can rejoin the in-sync set even if the partition is no longer assigned to its node', (t) => {
  const clusterMap = mapWith(4, { isr: [0], eligible: [3], target: [0, 1, 2] });
  t.deepEqual(partitionOf(after(clusterMap, expand(3))).isr, [0, 3]);
});

test('R17: transferring the primary role starts a new epoch and keeps all replicas in sync', (t) => {
  t.like(partitionOf(after(mapWith(3, {}), handOver(2))), {
    primary: 2,
    isr: [2, 0, 1],
    eligible: [],
    epoch: FOUNDED_AT_SECONDS + 1,
  });
});

test('R17: the primary role cannot be transferred to a replica that is out of sync or shutting down', (t) => {
  refuses(t, mapWith(3, { isr: [0, 1] }), handOver(2), /in sync/);
  refuses(t, mapWith(3, { isr: [0], eligible: [1] }), handOver(1), /in sync/);
  refuses(t, after(mapWith(3, { isr: [0, 1] }), leaving(1)), handOver(1), /be up/);
});

test('a primary can start a new epoch for itself, even while it is shutting down', (t) => {
  t.like(partitionOf(after(mapWith(3, {}), handOver(0))), {
    primary: 0,
    isr: [0, 1, 2],
    epoch: FOUNDED_AT_SECONDS + 1,
  });
  t.is(partitionOf(after(mapWith(3, {}), leaving(0), handOver(0))).epoch, FOUNDED_AT_SECONDS + 1);
});

test('R18: the cluster leader can replace a primary with any replica that has all committed data', (t) => {
  const entry = partitionOf(after(mapWith(3, { isr: [0, 1] }), handOver(1, NO_MEMBER)));
  t.like(entry, { primary: 1, isr: [1], eligible: [0], epoch: FOUNDED_AT_SECONDS + 1 });
  const eligible = partitionOf(after(mapWith(3, { isr: [0], eligible: [2] }), handOver(2, NO_MEMBER)));
  t.like(eligible, { primary: 2, isr: [2], eligible: [0] });
});

test('R18: when the cluster leader replaces a primary and enough other replicas are in sync, the old primary is no longer a candidate for election', (t) => {
  t.like(partitionOf(after(mapWith(3, {}), handOver(1, NO_MEMBER))), { primary: 1, isr: [1, 2], eligible: [] });
});

test('R18: the cluster leader cannot promote a replica that lacks committed entries or is shutting down', (t) => {
  refuses(t, mapWith(3, { isr: [0, 1] }), handOver(2, NO_MEMBER), /all committed entries/);
  refuses(t, after(mapWith(3, { isr: [0, 1] }), leaving(1)), handOver(1, NO_MEMBER), /be up/);
  refuses(
    t,
    mapWith(3, {}),
    (clusterMap) => ({ ...handOver(1, NO_MEMBER)(clusterMap), epoch: 1 }) as Command,
    /the current epoch is/,
  );
});

test('R20: a partition cannot be assigned to fewer members than its required number of in-sync replicas', (t) => {
  t.deepEqual(partitionOf(after(mapWith(4, {}), retarget(3, 0))).target, [3, 0]);
  refuses(t, mapWith(4, {}), retarget(0, 0, 1), /twice/);
  refuses(t, mapWith(4, {}), retarget(0, 9), /has no data member/);
  refuses(t, after(mapWith(3, {}), join(4, { role: 'witness' })), retarget(0, 3), /has no data member/);
  refuses(t, mapWith(4, {}), retarget(1), /at least 2/);
});

test('R9: a partition restarted after data loss grants no locks until all old leases have expired', (t) => {
  const lost = after(mapWith(3, { isr: [0] }), restart(1));
  t.not(partitionOf(lost).lost, null);
  const entry = partitionOf(after(lost, revive));
  const epoch = Math.floor(NOW_MS / 1000) + 1; // L2
  t.like(entry, { epoch, firstEpoch: epoch, primary: 0, isr: [0], eligible: [], lost: null });
  t.is(entry.locksFromMs, NOW_MS + 60_000);
});

test('R9: when a partition restarts after data loss, a node assigned to it is preferred as primary', (t) => {
  const lost = after(mapWith(3, { isr: [0] }), restart(1));
  t.is(partitionOf(after(lost, down(0), revive)).primary, 1);
  const alone = after(mapWith(5, { isr: [0] }), restart(1), down(0), down(1), down(2));
  t.is(partitionOf(after(alone, revive)).primary, 3);
});

test('R9: a partition can be restarted without data only if its data is lost and a data node is up', (t) => {
  refuses(t, mapWith(3, {}), revive, /not lost/);
  refuses(t, after(mapWith(3, { isr: [0] }), down(0)), revive, /not lost/);
  const nobody = after(mapWith(2, { isr: [0], target: [0, 1] }), down(0), down(1), remove(0));
  refuses(t, nobody, revive, /no data member is up/);
});

test('applying a command does not copy the unchanged partitions and members of the cluster map', (t) => {
  const before = mapOf(3, { partitions: 8 });
  const clusterMap = after(before, { kind: 'touch', partition: 3, version: 1 });
  t.deepEqual(
    clusterMap.partitions.map((partition, i) => partition === before.partitions[i]),
    [true, true, true, false, true, true, true, true],
  );
  t.is(clusterMap.members, before.members);
});
