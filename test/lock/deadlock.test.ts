/**
 * Tests deadlock detection (L10) against a naive reference: every reported cycle is a deadlock, its youngest wait is
 * the victim, and no deadlock remains.
 */
import test from 'ava';
import { isCompatible, LockMode } from '../../src/base/lock-mode.ts';
import { finish } from '../../src/base/steps.ts';
import type { Deadlock } from '../../src/lock/deadlock.ts';
import * as search from '../../src/lock/deadlock.ts';
import type { ReportedGrant, ReportedLock, ReportedWait } from '../../src/lock/messages.ts';
import { WaitForGraph } from '../../src/lock/wait-for-graph.ts';
import fc from '../helpers/fast-check.ts';

const { concurrentRead, concurrentWrite, exclusive, protectedRead } = LockMode;
const AFTER_MS = 500;
const MODES = Object.values(LockMode).filter((mode) => mode !== LockMode.null);

function deadlocksIn(locks: readonly ReportedLock[], afterMs: number): readonly Deadlock[] {
  return finish(search.findDeadlocks(locks, afterMs)).deadlocks;
}

function agreed(first: readonly ReportedLock[], second: readonly ReportedLock[]): ReportedLock[] {
  return finish(search.intersectReports(first, second));
}

function sessionOf(flow: number): string {
  return flow.toString(16).padStart(8, '0').repeat(4);
}

function grant(flow: number, operation: number, mode: number = exclusive): ReportedGrant {
  return { epoch: 1, operation, mode, session: sessionOf(flow), flow };
}

function wait(flow: number, waitsMs: number, parts: Partial<ReportedWait> = {}): ReportedWait {
  return {
    epoch: 1,
    operation: flow,
    sequence: 1,
    mode: exclusive,
    converts: null,
    session: sessionOf(flow),
    flow,
    name: `flow ${flow}`,
    waitsMs,
    ...parts,
  };
}

function lock(partition: number, grants: readonly ReportedGrant[], waits: readonly ReportedWait[]): ReportedLock {
  return { partition, key: `key ${partition}`, grants, waits };
}

function flowsOf(deadlocks: readonly Deadlock[]): number[][] {
  return deadlocks.map((deadlock) => deadlock.map((step) => step.wait.flow));
}

test('two lock owners that wait for each other are reported as a deadlock', (t) => {
  const locks = [lock(1, [grant(1, 5)], [wait(2, 900)]), lock(2, [grant(2, 6)], [wait(1, 600)])];
  t.deepEqual(flowsOf(deadlocksIn(locks, AFTER_MS)), [[1, 2]]);
});

test('a chain of 2,000 waits without a cycle is not a deadlock', (t) => {
  const locks = Array.from({ length: 2000 }, (_, at) => lock(at, [grant(at + 1, 1)], [wait(at + 2, 600 + at)]));
  t.deepEqual(deadlocksIn(locks, AFTER_MS), []);
});

test('a cycle of 2,000 waits is reported as one deadlock', (t) => {
  const locks = Array.from({ length: 2000 }, (_, at) =>
    lock(at, [grant(at + 1, 1)], [wait(((at + 1) % 2000) + 1, 600 + at)]),
  );
  const found = deadlocksIn(locks, AFTER_MS);
  t.is(found.length, 1);
  t.is(found[0]?.length, 2000);
  t.is(found[0]?.[0]?.wait.waitsMs, 600);
});

test('the deadlock search finds both cycles if one waiting request is part of two cycles', (t) => {
  const locks = [
    lock(1, [grant(1, 5, protectedRead), grant(2, 5, protectedRead)], [wait(3, 900)]),
    lock(2, [grant(3, 6)], [wait(1, 800), wait(2, 700)]),
  ];
  t.deepEqual(flowsOf(deadlocksIn(locks, AFTER_MS)), [
    [2, 3],
    [1, 3],
  ]);
});

test('a client that waits to upgrade its read lock can be in a deadlock with another client, but is never reported as waiting for itself', (t) => {
  const own = grant(1, 5, protectedRead);
  const converting = wait(1, 700, { converts: { epoch: 1, operation: 5 } });
  t.deepEqual(deadlocksIn([lock(1, [own], [converting])], AFTER_MS), []);
  const other = grant(2, 5, protectedRead);
  const third = lock(2, [grant(1, 6)], [wait(2, 900)]);
  t.deepEqual(flowsOf(deadlocksIn([lock(1, [own, other], [converting]), third], AFTER_MS)), [[1, 2]]);
});

test('a deadlock is found if it involves one lock upgrade queued behind another', (t) => {
  const grants = [1, 2, 3].map((flow) => grant(flow, 5, concurrentRead));
  const first = wait(1, 900, { mode: protectedRead, converts: { epoch: 1, operation: 5 } });
  const second = wait(2, 800, { mode: concurrentWrite, converts: { epoch: 1, operation: 5 } });
  const circle = [
    lock(1, [...grants, grant(4, 6, concurrentWrite)], [first, second]),
    lock(2, [grant(2, 7)], [wait(4, 700)]),
  ];
  t.deepEqual(flowsOf(deadlocksIn(circle, AFTER_MS)), [[4, 2, 1]]);
  const young = { ...first, waitsMs: 100 };
  const behindYoung = circle.map((one) => ({
    ...one,
    waits: one.waits.map((other) => (other === first ? young : other)),
  }));
  t.deepEqual(flowsOf(deadlocksIn(behindYoung, AFTER_MS)), [[4, 2]]);
});

test('deadlock detection treats different sessions of the same client as one lock owner', (t) => {
  const other = `${sessionOf(1).slice(0, 16)}${'f'.repeat(16)}`;
  const locks = [lock(1, [grant(1, 5)], [wait(2, 900)]), lock(2, [grant(2, 6)], [wait(1, 600, { session: other })])];
  t.is(deadlocksIn(locks, AFTER_MS).length, 1);
});

test('intersectReports() keeps only the waiters and holders present in both lock table snapshots', (t) => {
  const first = [lock(1, [grant(1, 5), grant(3, 5)], [wait(2, 900), wait(4, 800)])];
  const [both] = agreed(first, [lock(1, [grant(1, 5), grant(3, 7)], [wait(2, 950), wait(5, 600)])]);
  t.deepEqual(both?.grants, [grant(1, 5)]);
  t.deepEqual(both?.waits, [wait(2, 950)]);
  t.deepEqual(agreed(first, [lock(2, [grant(1, 5)], [wait(2, 950)])]), []);
});

test('a lock that is released and reacquired during deadlock detection causes no false deadlock', (t) => {
  const round = (operation: number): ReportedLock[] => [
    lock(1, [grant(1, operation)], [wait(2, 900)]),
    lock(2, [grant(2, 6)], [wait(1, 600)]),
  ];
  t.is(deadlocksIn(agreed(round(5), round(5)), AFTER_MS).length, 1);
  t.deepEqual(deadlocksIn(agreed(round(5), round(7)), AFTER_MS), []);
});

function range<T>(count: number, make: (flow: number) => T, first = 1): T[] {
  return Array.from({ length: count }, (_, at) => make(first + at));
}

/** The number of steps in which a search of `locks` finishes. */
function stepsFor(locks: readonly ReportedLock[]): number {
  return [...search.findDeadlocks(locks, AFTER_MS)].length;
}

const crowds: Readonly<Record<string, (count: number) => ReportedLock[]>> = {
  'readers that wait elsewhere, and writers': (count) => [
    lock(
      1,
      range(count, (flow) => grant(flow, 5, protectedRead)),
      range(count, (flow) => wait(flow, 900), count + 1),
    ),
    lock(
      2,
      [grant(3 * count, 6)],
      range(count, (flow) => wait(flow, 900)),
    ),
  ],
  'holders and conversions': (count) => [
    lock(
      1,
      [
        ...range(count, (flow) => grant(flow, 5, concurrentRead)),
        ...range(count, (flow) => grant(flow, 6, concurrentWrite), count + 1),
      ],
      range(count, (flow) => wait(flow, 900, { mode: protectedRead, converts: { epoch: 1, operation: 5 } })),
    ),
  ],
  'one flow with many grants and many waits': (count) => [
    ...range(count, (at) => lock(at, [grant(1, at)], [wait(at + 1, 900)])),
    lock(
      0,
      [],
      range(count, (sequence) => wait(1, 900, { sequence })),
    ),
  ],
};

for (const [name, crowd] of Object.entries(crowds)) {
  test(`the work of the deadlock search grows linearly with the number of lock requests: ${name}`, (t) => {
    t.true(stepsFor(crowd(5000)) < 11 * stepsFor(crowd(500)));
    t.true(finish(WaitForGraph.of(crowd(5000), AFTER_MS)).edges.size <= 6 * 5000);
  });
}

test('when the last of 20,000 waiters for a lock is in a deadlock, only one deadlock is reported, without the waiters ahead of it', (t) => {
  const queue = range(20_000, (flow) => wait(flow, 600), 2);
  const locks = [lock(1, [grant(1, 5)], queue), lock(2, [grant(20_001, 6)], [wait(1, 900)])];
  t.deepEqual(flowsOf(deadlocksIn(locks, AFTER_MS)), [[20_001, 1]]);
});

test('one deadlock search finds all of 300 overlapping cycles', (t) => {
  const readers = range(300, (flow) => grant(flow, 5, protectedRead), 2);
  const locks = [
    lock(1, readers, [wait(1, 9000)]),
    lock(
      2,
      [grant(1, 6)],
      range(300, (flow) => wait(flow, 2000 - flow), 2),
    ),
  ];
  const { deadlocks, isComplete } = finish(search.findDeadlocks(locks, AFTER_MS));
  t.deepEqual([deadlocks.length, isComplete], [300, true]);
});

test('a deadlock search reports that it is incomplete if it stops at the maximum number of deadlocks', (t) => {
  const locks = range(search.VICTIMS_MAX + 1, (flow) => lock(flow, [grant(flow, 5)], [wait(flow, 900)]));
  const { deadlocks, isComplete } = finish(search.findDeadlocks(locks, AFTER_MS));
  t.deepEqual([deadlocks.length, isComplete], [search.VICTIMS_MAX, false]);
});

// ---- A naive reference implementation that examines each wait.

interface Placed {
  readonly lock: ReportedLock;
  readonly wait: ReportedWait;
}

function isVertex({ flow, waitsMs }: ReportedWait): boolean {
  return flow > 0 && waitsMs >= AFTER_MS;
}

/** Returns the waits that are queued before the given one. */
function aheadOf({ lock: { waits }, wait: one }: Placed): readonly ReportedWait[] {
  return waits.slice(0, waits.indexOf(one));
}

function holdsUp(next: ReportedWait, one: Placed): boolean {
  const ahead = aheadOf(one);
  if (ahead.some((other) => other === next)) return true;
  return [one.wait, ...ahead].some(({ mode, converts, session, flow }) =>
    one.lock.grants.some((held) => {
      if (held.flow !== next.flow || held.session !== next.session || isCompatible(mode, held.mode)) return false;
      const isOwn = held.epoch === converts?.epoch && held.operation === converts.operation;
      return !(isOwn && held.session === session && held.flow === flow);
    }),
  );
}

function placedIn(locks: readonly ReportedLock[]): Placed[] {
  return locks.flatMap((one) => one.waits.map((waits) => ({ lock: one, wait: waits })));
}

/** Returns the waits that are part of a cycle. */
function inCircles(locks: readonly ReportedLock[]): ReportedWait[] {
  const vertices = placedIn(locks).filter((placed) => isVertex(placed.wait));
  return vertices.flatMap((start) => {
    const reached = new Set<Placed>();
    const next = [start];
    for (const one of next) {
      for (const other of vertices) {
        if (reached.has(other) || !holdsUp(other.wait, one)) continue;
        reached.add(other);
        next.push(other);
      }
    }
    return reached.has(start) ? [start.wait] : [];
  });
}

function without(locks: readonly ReportedLock[], ended: ReadonlySet<ReportedWait>): ReportedLock[] {
  return locks.map((one) => ({ ...one, waits: one.waits.filter((other) => !ended.has(other)) }));
}

const FLOWS = 6;
const someFlow = fc.integer({ min: 1, max: FLOWS });
const someLock = fc.record({
  grants: fc.array(fc.record({ flow: someFlow, mode: fc.constantFrom(...MODES) }), { maxLength: 3 }),
  converting: fc.array(fc.nat(2), { maxLength: 2 }),
  line: fc.array(
    fc.record({
      flow: fc.oneof(fc.constant(0), someFlow),
      mode: fc.constantFrom(...MODES),
      waitsMs: fc.constantFrom(100, 600, 700, 800, 900),
    }),
    { maxLength: 4 },
  ),
});

const someLocks = fc.array(someLock, { maxLength: 5 }).map((drawn) => {
  let operation = 0;
  return drawn.map(({ grants, converting, line }, partition): ReportedLock => {
    const held = grants.map(({ flow, mode }) => {
      operation += 1;
      return grant(flow, operation, mode);
    });
    const conversions = [...new Set(converting)].flatMap((index) => {
      const one = held[index];
      if (one === undefined) return [];
      operation += 1;
      const converts = { epoch: one.epoch, operation: one.operation };
      return wait(one.flow, 550 + operation, { operation, converts, sequence: operation });
    });
    const waits = line.map(({ flow, mode, waitsMs }) => {
      operation += 1;
      return wait(flow, waitsMs, { operation, mode, sequence: operation });
    });
    return lock(partition, held, [...conversions, ...waits]);
  });
});

test('for random locks, the search finds only real deadlocks and resolves all of them', async (t) => {
  await fc.assert(
    fc.property(someLocks, (locks) => {
      const found = deadlocksIn(locks, AFTER_MS);
      const ended = new Set<ReportedWait>();
      for (const deadlock of found) {
        const waits = deadlock.map((step) => step.wait);
        const [victim] = waits as [ReportedWait];
        t.true(waits.every((one) => one.waitsMs >= victim.waitsMs));
        t.false(waits.some((one) => ended.has(one)));
        const left = without(locks, ended);
        deadlock.forEach((step, index) => {
          const one = left.find(({ partition }) => partition === step.lock.partition) as ReportedLock;
          t.true(holdsUp(waits[(index + 1) % waits.length] as ReportedWait, { lock: one, wait: step.wait }));
        });
        ended.add(victim);
      }
      t.deepEqual(inCircles(without(locks, ended)), []);
      t.is(found.length > 0, inCircles(locks).length > 0);
    }),
    { numRuns: 2000 },
  );
});

test('a deadlock is reported only if it appears in two successive snapshots of the locks', async (t) => {
  await fc.assert(
    fc.property(someLocks, fc.func(fc.boolean()), (locks, stays) => {
      const second = locks.map((one) => ({
        ...one,
        waits: one.waits.filter(({ operation }) => stays(operation)),
        grants: one.grants.map((held) =>
          stays(-held.operation) ? held : { ...held, operation: held.operation + 1000 },
        ),
      }));
      for (const deadlock of deadlocksIn(agreed(locks, second), AFTER_MS)) {
        for (const round of [locks, second]) {
          deadlock.forEach((step, index) => {
            const next = deadlock[(index + 1) % deadlock.length]?.wait as ReportedWait;
            const one = round.find(({ partition }) => partition === step.lock.partition) as ReportedLock;
            t.true(holdsUp(next, { lock: one, wait: step.wait }));
          });
        }
      }
    }),
    { numRuns: 1000 },
  );
});
