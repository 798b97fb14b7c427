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

/** A commander in slot 0 with its clock, and what it hears of the others. */
class Post {
  readonly commander = new Commander();
  readonly heard = new Map<number, ObservedMember>();
  nowMs = 5_000;
  own: OwnOptions = { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null };

  /** These were heard just now, each in the incarnation that the cluster map names. */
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

  /** After so long, in which all of them were heard. */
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

test('silence is death at 600 ms, for all but oneself', (t) => {
  const clusterMap = mapOf(3);
  const post = new Post();
  post.hear(clusterMap, 1, 2);
  post.nowMs += 599;
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.hear(clusterMap, 2);
  post.nowMs += 1;
  t.deepEqual(post.decide(clusterMap).commands, [down(1)(clusterMap)]);
});

test('a stall that was told is tolerated to two seconds', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.hear(clusterMap, 1);
  post.set(1, { isStalled: true });
  post.nowMs += 1_999;
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 1;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('a new commander counts silence from what it heard itself: it gives everybody 600 ms', (t) => {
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

test('who was never heard has 600 ms from when the watch began, however old the time it stands with', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.set(1, { heardMs: 0 });
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 599;
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 1;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('who was heard and is cut off is silent since then', (t) => {
  const clusterMap = mapOf(2);
  const post = new Post();
  post.hear(clusterMap, 1);
  post.decide(clusterMap);
  post.set(1, { incarnation: null });
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('after a pause of its own, which the driver tells by beginning anew, nobody is dead', (t) => {
  const clusterMap = mapOf(3);
  const post = new Post();
  post.hear(clusterMap, 1, 2);
  post.decide(clusterMap);
  post.nowMs += 10_000;
  post.set(1, { heardMs: post.nowMs });
  post.set(2, { heardMs: post.nowMs });
  t.deepEqual(told(post.decide(clusterMap)), []);
});

test('another incarnation is no sign of the one in the cluster map', (t) => {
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

test('who is heard again in its incarnation is up, in another one it has to join', (t) => {
  const clusterMap = after(mapOf(2), down(1));
  const post = new Post();
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.set(1, { heardMs: post.nowMs, incarnation: incarnationOf(2, 1) });
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.hear(clusterMap, 1);
  t.deepEqual(post.decide(clusterMap).commands, [up(1)(clusterMap)]);
});

test('a commander that the cluster map calls down knows better', (t) => {
  const clusterMap = after(mapOf(2), down(0));
  const post = new Post();
  post.hear(clusterMap, 1);
  t.deepEqual(told(post.decide(clusterMap)), [['up', 0]]);
});

test('who leaves and falls silent is down', (t) => {
  const clusterMap = after(mapOf(2), leaving(1));
  const post = new Post();
  post.hear(clusterMap, 1);
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('a proposal is not repeated until the cluster map has changed or a second has passed', (t) => {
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

test('R18: a cut-off primary is followed by one of the electorate that reaches min − 1 others', (t) => {
  const clusterMap = mapWith(3, {});
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  t.deepEqual(post.decide(clusterMap).commands, [handOver(1, NO_MEMBER)(clusterMap)]);
});

test('R18: a primary that reaches enough others is left to let them in, for a while', (t) => {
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

test('R18: with nobody who reaches enough others, nothing happens until somebody is down', (t) => {
  const clusterMap = mapWith(2, {});
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1]);
  t.deepEqual(told(post.decide(clusterMap)), []);
  post.nowMs += 600;
  t.deepEqual(told(post.decide(clusterMap)), [['down', 1]]);
});

test('R18: nobody outside of the electorate, however many it reaches', (t) => {
  const clusterMap = mapWith(3, { isr: [0] });
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  t.deepEqual(told(post.decide(clusterMap)), []);
});

test('R18: the commander itself is there without being heard', (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const post = new Post();
  post.hear(clusterMap, 1, 2);
  post.nowMs += 200;
  post.report(clusterMap, [0, 2]);
  t.deepEqual(post.decide(clusterMap).commands, [handOver(0, NO_MEMBER)(clusterMap)]);
});

test('R18: a member that was not heard lately may be dead: nothing is passed to it', (t) => {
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

test('R18: a partition is not passed to and fro: who could not reach whom is remembered', (t) => {
  const clusterMap = mapWith(3, {});
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  const passed = after(clusterMap, ...post.decide(clusterMap).commands);
  t.is(partitionOf(passed).primary, 1);
  post.wait(clusterMap, 2_000);
  post.report(passed, [2]);
  t.deepEqual(told(post.decide(passed)), [], 'slot 2 reaches neither, slot 0 neither');
});

test('R18: one that is flapping only if there is no other', (t) => {
  const clusterMap = withHealth(mapWith(3, {}), 1, { failuresMs: FLAPPING });
  const post = new Post();
  post.wait(clusterMap, 0);
  post.report(clusterMap, [1, 2]);
  t.deepEqual(post.decide(clusterMap).commands, [handOver(2, NO_MEMBER)(clusterMap)]);
});

test('R18: reports of a former epoch, of another primary, or of long ago count for nothing', (t) => {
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

test('R9: with --on-loss empty a lost partition begins anew, when no former keeper can serve any more', (t) => {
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

test('R9: with --on-loss stop it waits for an operator', (t) => {
  const clusterMap = after(mapWith(2, { isr: [0] }), restart(1));
  const post = new Post();
  post.wait(clusterMap, 0);
  post.decide(clusterMap);
  post.wait(clusterMap, 100_000);
  t.deepEqual(told(post.decide(clusterMap)), []);
});

test('R9: nothing begins anew while nobody is up to keep it', (t) => {
  const clusterMap = after(mapWith(1, { isr: [0], target: [0] }, { onLoss: 'empty' }), restart(1), down(0));
  const post = new Post();
  post.decide(clusterMap);
  post.nowMs += 100_000;
  t.deepEqual(told(post.decide(clusterMap)), [['up', 0]]);
});

test('at most 256 partitions begin anew at a time', (t) => {
  const clusterMap = after(mapOf(1, { partitions: 512, onLoss: 'empty' }), restart(1));
  const post = new Post();
  post.decide(clusterMap);
  post.nowMs += 1_000;
  t.is(post.decide(clusterMap).commands.length, 256);
});

test('the preferred primary gets its partition back after two seconds in sync', (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const post = new Post();
  post.wait(clusterMap, 0);
  t.deepEqual(post.decide(clusterMap).transferRequests, []);
  post.wait(clusterMap, 1_999);
  t.deepEqual(post.decide(clusterMap).transferRequests, []);
  post.wait(clusterMap, 1);
  t.deepEqual(post.decide(clusterMap).transferRequests, [{ partition: 0, to: 0 }]);
  post.wait(clusterMap, 1);
  t.deepEqual(post.decide(clusterMap).transferRequests, [], 'told once');
});

test('a transfer request without effect is told again later', (t) => {
  const clusterMap = mapWith(3, { primary: 1, isr: [1, 0, 2] });
  const post = new Post();
  const transferRequests: unknown[] = [];
  for (let i = 0; i < 100; i++) {
    post.wait(clusterMap, 100);
    transferRequests.push(...post.decide(clusterMap).transferRequests);
  }
  t.is(transferRequests.length, 2);
});

test('the two seconds begin anew when the preferred primary was out of sync', (t) => {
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

test('no transfer requests for who is flapping, leaving, or not in sync', (t) => {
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

test('R20: a primary that is no target any more, or is flapping, should pass on to any target in sync', (t) => {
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

test('at most eight transfer requests at a time', (t) => {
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

test('whatever is heard, what a commander proposes is well-formed, and the health in the cluster map comes to agree', (t) => {
  const moments = fc.array(fc.record({ slots: fc.subarray([1, 2, 3, 4]), ms: fc.integer({ min: 1, max: 900 }) }), {
    maxLength: 40,
  });
  fc.assert(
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

/** What is proposed of upgrades, each time after so long, while the member in slot 2 is silent. */
function upgradesAfter(clusterMap: ClusterMap, ...times: number[]): Decision['commands'][] {
  const post = new Post();
  return times.map((ms) => {
    post.nowMs += ms;
    post.hear(clusterMap, 1);
    return post.decide(clusterMap).commands.filter(({ kind }) => kind === 'upgrade');
  });
}

test('H19: a lost member holds up an upgrade for replace-after, and is not up again in its old version', (t) => {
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

test('H19: an upgrade waits for a member that holds the last replica of a partition', (t) => {
  const clusterMap = after(mapWith(3, { isr: [2], primary: 2 }, { clusterVersion: 1 }), down(2));
  t.deepEqual(upgradesAfter(clusterMap, 0, 3_600_000), [[], []]);
});
