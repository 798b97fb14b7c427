import test from 'ava';
import { type ClusterMap, NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, encodeCommand } from '../../src/cluster/command-codec.ts';
import { Commander, type Decision, type ObservedMember } from '../../src/cluster/commander.ts';
import type { Command } from '../../src/cluster/commands.ts';
import type { OwnOptions } from '../../src/cluster/failure-detector.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import fc from '../helpers/fast-check.ts';
import {
  after,
  down,
  expand,
  handOver,
  incarnationOf,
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
  withHealth,
} from './support/cluster-maps.ts';

const FLAPPING = [NOW_MS - 2_000, NOW_MS - 1_000, NOW_MS];

/** A commander in slot 0, with its clock and its observations of the other members. */
class Post {
  readonly commander = new Commander();
  readonly heard = new Map<number, ObservedMember>();
  nowMs = 5_000;
  own: OwnOptions = { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null };

  /** Records a heartbeat from each of these members, in the incarnation that the cluster map names. */
  hear(clusterMap: ClusterMap, ...slots: number[]): void {
    for (const slot of slots) {
      const { incarnation } = memberOfSlot(clusterMap, slot);
      this.heard.set(slot, { heardMs: this.nowMs, incarnation, isStalled: false, protocolVersion: PROTOCOL_VERSION });
    }
  }

  set(slot: number, change: Partial<ObservedMember>): void {
    const before = this.heard.get(slot) ?? {
      heardMs: this.nowMs,
      incarnation: null,
      isStalled: false,
      protocolVersion: 0,
    };
    this.heard.set(slot, { ...before, ...change });
  }

  decide(clusterMap: ClusterMap, unixMs: number = NOW_MS): Decision {
    const members = [...clusterMap.members.keys()].map((slot) => this.heard.get(slot));
    return this.commander.decide(clusterMap, { nowMs: this.nowMs, unixMs, self: 0, own: this.own, members });
  }

  /** Advances the time by `ms` and records a heartbeat from every member. */
  wait(clusterMap: ClusterMap, ms: number): void {
    this.nowMs += ms;
    this.hear(clusterMap, ...[...clusterMap.members.keys()].filter((slot) => clusterMap.members[slot] !== null));
  }

  report(clusterMap: ClusterMap, unreachable: readonly number[]): void {
    const { epoch, primary: by } = partitionOf(clusterMap);
    this.commander.report({ partition: 0, epoch, by, unreachable }, this.nowMs);
  }
}

const told = ({ commands }: Decision): unknown[] =>
  commands.map((command) => ('slot' in command ? [command.kind, command.slot] : [command.kind]));

test('the cluster leader marks a member down after 600 ms without a heartbeat', (t) => {
  const clusterMap = mapOf(3);
  const post = new Post();
  post.hear(clusterMap, 1, 2);
  post.nowMs += 599;
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.hear(clusterMap, 2);
  post.nowMs += 1;
  t.deepEqual(post.decide(clusterMap).commands, [down(1)(clusterMap)]);
});

test('H15: the cluster leader does not reassign the replicas of a member that it is marking up', (t) => {
  const clusterMap = after(mapOf(4, { partitions: 8 }), down(3));
  const post = new Post();
  const kinds = (): string[] => post.decide(clusterMap).commands.map(({ kind }) => kind);
  while (post.nowMs < 100_000 && !kinds().includes('retarget')) {
    post.nowMs += 100;
    post.hear(clusterMap, 1, 2);
  }
  t.true(post.nowMs < 100_000);
  post.wait(clusterMap, 1000);
  t.deepEqual(kinds(), ['up']);
});

test('a member that reported a stalled main thread is marked down only after two seconds', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.hear(clusterMap, 1);
  post.set(1, { isStalled: true });
  post.nowMs += 1_999;
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 1;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('a new cluster leader waits 600 ms before it marks any member down', (t) => {
  const clusterMap = mapOf(3);
  const post = new Post();
  post.set(1, { heardMs: post.nowMs });
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [
    ['down', 1],
    ['down', 2],
  ]);
});

test('a member that never sent a heartbeat is marked down 600 ms after monitoring starts', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.set(1, { heardMs: 0 });
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 599;
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 1;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('a disconnected member is marked down 600 ms after its last heartbeat', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.hear(clusterMap, 1);
  post.decide(clusterMap);
  post.set(1, { incarnation: null });
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('after its own 10 s pause, the cluster leader marks no member down whose heartbeats kept arriving', (t) => {
  const clusterMap = mapOf(3);
  const post = new Post();
  post.hear(clusterMap, 1, 2);
  post.decide(clusterMap);
  post.nowMs += 10_000;
  post.set(1, { heardMs: post.nowMs });
  post.set(2, { heardMs: post.nowMs });
  t.deepEqual(told(post.decide(clusterMap)), []);
});

test('a restarted member is marked down despite its heartbeats if it has not rejoined the cluster', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.hear(clusterMap, 1);
  post.decide(clusterMap);
  post.nowMs += 600;
  post.set(1, { heardMs: post.nowMs, incarnation: incarnationOf(2, 1) });
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
  const joined = after(clusterMap, restart(2));
  t.deepEqual(told(post.decide(joined)), []);
});

test('a down member is marked up on its next heartbeat, unless it has restarted', (t) => {
  const clusterMap = after(mapOf(2), down(1));
  const post = new Post();
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.set(1, { heardMs: post.nowMs, incarnation: incarnationOf(2, 1) });
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.hear(clusterMap, 1);
  t.deepEqual(post.decide(clusterMap).commands, [up(1)(clusterMap)]);
});

test('the cluster leader marks itself up if the cluster map lists it as down', (t) => {
  const clusterMap = after(mapOf(2), down(0));
  const post = new Post();
  post.hear(clusterMap, 1);
  t.deepEqual(told(post.decide(clusterMap)), [['up', 0]]);
});

test('a member is marked down if its heartbeats stop during a graceful shutdown', (t) => {
  const clusterMap = after(mapOf(2), leaving(1));
  const post = new Post();
  post.hear(clusterMap, 1);
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('the cluster leader repeats a proposal that has not taken effect only after one second has passed or the cluster map has changed', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.hear(clusterMap, 1);
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
  post.nowMs += 999;
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 1;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
  const changed = after(clusterMap, { kind: 'touch', partition: 0, version: 1 });
  t.deepEqual(told(post.decide(changed)), [['down', 1]]);
});

test('R18: the cluster leader replaces a primary that cannot reach its backups', (t) => {
  const clusterMap = mapWith(3, {});
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  t.deepEqual(post.decide(clusterMap).commands, [handOver(1, NO_MEMBER)(clusterMap)]);
});

test('R18: a primary that has lost its backup but still reaches another member is replaced after 2 s', (t) => {
  const clusterMap = mapWith(3, { isr: [0, 1] });
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1]);
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.wait(clusterMap, 1_500);
  post.report(clusterMap, [1]);
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.wait(clusterMap, 500);
  t.deepEqual(post.decide(clusterMap).commands, [handOver(1, NO_MEMBER)(clusterMap)]);
});

test('R18: a primary that cannot reach its only backup is not replaced in a two-member cluster', (t) => {
  const clusterMap = mapWith(2, {});
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1]);
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('R18: an isolated primary is never replaced by a replica that may lack committed entries', (t) => {
  const clusterMap = mapWith(3, { isr: [0] });
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  t.deepEqual(told(post.decide(clusterMap)), []);
});

test("R18: when a primary cannot reach its backups, the cluster leader can choose its own node as the partition's new primary", (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const post = new Post();
  post.hear(clusterMap, 1, 2);
  post.nowMs += 200;
  post.report(clusterMap, [0, 2]);
  t.deepEqual(post.decide(clusterMap).commands, [handOver(0, NO_MEMBER)(clusterMap)]);
});

test('R18: a member without a recent heartbeat is not chosen as the new primary', (t) => {
  const clusterMap = mapWith(3, {});
  const post = new Post();
  post.wait(clusterMap, 0);
  post.nowMs += 301;
  post.hear(clusterMap, 2);
  post.report(clusterMap, [1, 2]);
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.hear(clusterMap, 1);
  t.deepEqual(told(post.decide(clusterMap)), [['hand-over']]);
});

test('R18: the primary role does not move back and forth between two isolated members', (t) => {
  const clusterMap = mapWith(3, {});
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  const passed = after(clusterMap, ...post.decide(clusterMap).commands);
  t.is(partitionOf(passed).primary, 1);
  post.wait(clusterMap, 2_000);
  post.report(passed, [2]);
  t.deepEqual(told(post.decide(passed)), [], 'neither slot 2 nor slot 0 reaches another member');
});

test('R18: a stable member is preferred to a frequently failing one as the new primary', (t) => {
  const clusterMap = withHealth(mapWith(3, {}), 1, { failuresMs: FLAPPING });
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  t.deepEqual(post.decide(clusterMap).commands, [handOver(2, NO_MEMBER)(clusterMap)]);
});

test("R18: a primary's report of unreachable backups is ignored if it is outdated or invalid", (t) => {
  const clusterMap = mapWith(3, {});
  for (const changed of [after(clusterMap, handOver(0)), after(clusterMap, handOver(1))]) {
    const post = new Post();
    post.wait(clusterMap, 0);
    post.report(clusterMap, [1, 2]);
    t.deepEqual(told(post.decide(changed)), []);
  }
  const late = new Post();
  late.wait(clusterMap, 0);
  late.report(clusterMap, [1, 2]);
  late.wait(clusterMap, 2_000);
  t.deepEqual(told(late.decide(clusterMap)), []);
  const wild = new Post();
  wild.commander.report({ partition: 77, epoch: 1, by: 3, unreachable: [4] }, wild.nowMs);
  wild.wait(clusterMap, 0);
  t.deepEqual(told(wild.decide(clusterMap)), []);
});

test('R9: with --on-loss empty, a partition that lost its data restarts empty after 32 seconds', (t) => {
  const clusterMap = placed(after(mapWith(2, { isr: [0] }, { onLoss: 'empty' }), down(0), remove(0)));
  t.not(partitionOf(clusterMap).lost, null);
  const post = new Post();
  post.wait(clusterMap, 0);
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.wait(clusterMap, 31_999);
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.wait(clusterMap, 1);
  const { commands } = post.decide(clusterMap);
  t.deepEqual(told({ commands, transferRequests: [] }), [['revive']]);
  t.is(partitionOf(after(clusterMap, ...commands)).primary, 1);
});

test('R9: with --on-loss stop, a partition that lost its data is not restarted', (t) => {
  const clusterMap = after(mapWith(2, { isr: [0] }), restart(1));
  const post = new Post();
  post.wait(clusterMap, 0);
  post.decide(clusterMap);
  post.wait(clusterMap, 100_000);
  t.deepEqual(told(post.decide(clusterMap)), []);
});

for (const [setting, option, expected] of [
  ['stop', 'empty', []],
  ['empty', 'stop', [['revive']]],
] as const) {
  test(`R9: the cluster-wide data loss policy '${setting}' overrides the leader's own --on-loss ${option}`, (t) => {
    const clusterMap = placed(after(mapWith(2, { isr: [0] }, { onLoss: setting }), down(0), remove(0)));
    t.not(partitionOf(clusterMap).lost, null);
    const post = new Post();
    post.own = { ...post.own, onLoss: option };
    post.wait(clusterMap, 0);
    post.decide(clusterMap);
    post.wait(clusterMap, 100_000);
    t.deepEqual(told(post.decide(clusterMap)), [...expected]);
  });
}

test('R9: a partition that lost its data is not restarted while no member is up to host it', (t) => {
  const clusterMap = after(mapWith(1, { isr: [0], target: [0] }, { onLoss: 'empty' }), restart(1), down(0));
  const post = new Post();
  post.decide(clusterMap);
  post.nowMs += 100_000;
  t.deepEqual(told(post.decide(clusterMap)), [['up', 0]]);
});

test('the cluster leader restarts at most 256 partitions at a time after their data is lost', (t) => {
  const clusterMap = after(mapOf(1, { partitions: 512, onLoss: 'empty' }), restart(1));
  const post = new Post();
  post.decide(clusterMap);
  post.nowMs += 1_000;
  t.is(post.decide(clusterMap).commands.length, 256);
});

test("a partition's preferred node becomes primary again after it has been in sync for two seconds", (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const post = new Post();
  post.wait(clusterMap, 0);
  t.deepEqual(post.decide(clusterMap).transferRequests, []);
  post.wait(clusterMap, 1_999);
  t.deepEqual(post.decide(clusterMap).transferRequests, []);
  post.wait(clusterMap, 1);
  t.deepEqual(post.decide(clusterMap).transferRequests, [{ partition: 0, to: 0 }]);
  post.wait(clusterMap, 1);
  t.deepEqual(post.decide(clusterMap).transferRequests, [], 'the transfer is requested only once');
});

test('the cluster leader asks a primary again to transfer its role if the first request had no effect', (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const post = new Post();
  const transferRequests: unknown[] = [];
  for (let i = 0; i < 100; i++) {
    post.wait(clusterMap, 100);
    transferRequests.push(...post.decide(clusterMap).transferRequests);
  }
  t.is(transferRequests.length, 2);
});

test("when a partition's preferred primary falls out of sync again, it must be in sync for another two seconds before it gets the primary role back", (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const out = mapWith(3, { primary: 1, isr: [1, 2] });
  const post = new Post();
  post.wait(clusterMap, 0);
  post.decide(clusterMap);
  post.wait(clusterMap, 1_500);
  post.decide(out);
  post.decide(clusterMap);
  post.wait(clusterMap, 1_500);
  t.deepEqual(post.decide(clusterMap).transferRequests, []);
});

test('the primary role is not transferred to a member that is unstable, shutting down or out of sync', (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const others = [
    withHealth(clusterMap, 0, { failuresMs: FLAPPING }),
    withHealth(clusterMap, 0, { health: 'leaving' }),
    mapWith(3, { primary: 1, isr: [1, 2] }),
  ];
  for (const other of others) {
    const post = new Post();
    post.wait(other, 0);
    post.decide(other);
    post.wait(other, 3_000);
    t.deepEqual(post.decide(other).transferRequests, []);
  }
});

test("R20: the cluster leader asks a primary to hand over its role if the primary's node fails often or the partition was moved to other nodes", (t) => {
  const moved = after(mapWith(4, {}), retarget(3, 1, 2));
  const flapping = withHealth(mapWith(3, { primary: 1, isr: [1, 2], target: [0, 1, 2] }), 1, { failuresMs: FLAPPING });
  for (const [clusterMap, to] of [
    [moved, 1],
    [after(moved, expand(3)), 3],
    [flapping, 2],
  ] as const) {
    const post = new Post();
    post.wait(clusterMap, 0);
    post.decide(clusterMap);
    post.wait(clusterMap, 2_000);
    t.deepEqual(post.decide(clusterMap).transferRequests, [{ partition: 0, to }]);
  }
});

test('H35: a primary whose replica has moved away hands over to a flapping member once that member is steady', (t) => {
  const moved = mapWith(2, { primary: 0, isr: [0, 1], target: [1] }, { replicas: 1, min: 1 });
  const requestsIfUpFor = (ms: number): Decision['transferRequests'] => {
    const clusterMap = withHealth(moved, 1, { failuresMs: FLAPPING, healthSinceMs: NOW_MS - ms });
    const post = new Post();
    post.wait(clusterMap, 0);
    post.decide(clusterMap);
    post.wait(clusterMap, 2_000);
    return post.decide(clusterMap).transferRequests;
  };
  t.deepEqual(requestsIfUpFor(10_000), []);
  t.deepEqual(requestsIfUpFor(60_000), [{ partition: 0, to: 1 }]);
});

test('the cluster leader runs at most eight transfers of the primary role at a time', (t) => {
  const silent = after(mapOf(3, { partitions: 64, primaries: 'spread' }), down(0), up(0));
  const inSync = silent.partitions.map((entry) => ({ ...entry, isr: entry.target }));
  const clusterMap = { ...silent, partitions: inSync };
  const due = clusterMap.partitions.filter((entry) => entry.primary !== entry.target[0]).length;
  t.true(due > 16);
  const post = new Post();
  post.wait(clusterMap, 0);
  post.decide(clusterMap);
  post.wait(clusterMap, 2_000);
  const first = post.decide(clusterMap).transferRequests;
  t.is(first.length, 8);
  t.is(post.decide(clusterMap).transferRequests.length, 0);
  const done = new Set(first.map((requestTransfer) => requestTransfer.partition));
  const partitions = clusterMap.partitions.map((entry, i) =>
    done.has(i) ? { ...entry, primary: entry.target[0] ?? NO_MEMBER } : entry,
  );
  const next = post.decide({ ...clusterMap, version: clusterMap.version + 1, partitions }).transferRequests;
  t.is(next.length, 8);
  t.true(next.every((requestTransfer) => !done.has(requestTransfer.partition)));
});

test('the cluster becomes healthy again after random heartbeat losses', async (t) => {
  const moments = fc.array(fc.record({ slots: fc.subarray([1, 2, 3, 4]), ms: fc.integer({ min: 1, max: 900 }) }), {
    maxLength: 40,
  });
  await fc.assert(
    fc.property(moments, (all) => {
      const post = new Post();
      let clusterMap = mapOf(5, { partitions: 4 });
      const apply = (commands: readonly Command[]): void => {
        for (const command of commands) {
          const applied = applyCommand(clusterMap, command);
          t.is(applied.refused, null);
          clusterMap = applied.clusterMap;
        }
      };
      for (const { slots, ms } of all) {
        post.hear(clusterMap, ...slots);
        apply(post.decide(clusterMap).commands);
        post.nowMs += ms;
      }
      for (let i = 0; i < 3; i++) {
        post.wait(clusterMap, 100);
        apply(post.decide(clusterMap).commands);
      }
      t.true(clusterMap.members.every((member) => member?.health === 'up'));
      t.true(clusterMap.partitions.every((entry) => entry.primary !== NO_MEMBER));
    }),
  );
});

/** Returns the upgrade commands proposed after each of the given delays, while the member in slot 2 is silent. */
function upgradesAfter(clusterMap: ClusterMap, ...times: number[]): Decision['commands'][] {
  const post = new Post();
  return times.map((ms) => {
    post.nowMs += ms;
    post.hear(clusterMap, 1);
    return post.decide(clusterMap).commands.filter(({ kind }) => kind === 'upgrade');
  });
}

test('H19: a protocol upgrade proceeds without a down member once that member has been down for the time set by --replace-after', (t) => {
  const before = after(mapOf(3, { clusterVersion: 1 }), down(2));
  const [, early, commands = []] = upgradesAfter(before, 0, 59_999, 1);
  t.deepEqual(early, []);
  t.deepEqual(commands.map(encodeCommand).map(decodeCommand), [...commands]);
  t.throws(() => after(before, up(2), ...commands), { message: /is not known to support/ });
  const upgraded = after(before, ...commands);
  t.is(upgraded.settings.clusterVersion, PROTOCOL_VERSION);
  const isLetIn = (protocolVersion: number): boolean => {
    const post = new Post();
    post.hear(upgraded, 1, 2);
    post.set(2, { protocolVersion });
    return post.decide(upgraded).commands.some(({ kind }) => kind === 'up');
  };
  t.deepEqual([1, PROTOCOL_VERSION].map(isLetIn), [false, true]);
});

test('H19: a protocol upgrade waits for a down member that holds the last replica of a partition', (t) => {
  const clusterMap = after(mapWith(3, { isr: [2], primary: 2 }, { clusterVersion: 1 }), down(2));
  t.deepEqual(upgradesAfter(clusterMap, 0, 3_600_000), [[], []]);
});
