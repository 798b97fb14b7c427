/** R21: a snapshot encodes its locks slice by slice, as they were when it was taken. */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import type { LockTable } from '../../../src/lock/lock-table.ts';
import { StateLoader } from '../../../src/state/snapshot/state-loader.ts';
import { StateSnapshot } from '../../../src/state/snapshot/state-snapshot.ts';
import { controlParts } from './support/control-parts.ts';
import { emptyState, History } from './support/history.ts';

const { exclusive } = LockMode;
const COUNT = 300;
const [HOLDER, WAITER, UPGRADED, NEXT_PERMIT] = [COUNT - 1, COUNT, COUNT + 1, COUNT + 4];

function acquire(locks: LockTable, name: string, mode: number = exclusive, permits = 0): number {
  const request = locks.requests.take(0, locks.requests.size + 1, mode, 0);
  if (permits > 0) locks.requests.setPermits(request, permits, 2);
  locks.acquire(Buffer.from(name), 0, name.length, request, 1, request + 1, 0, true);
  return request;
}

function withLocks(): History {
  const history = new History();
  history.take({ what: 'attach', session: 0, key: 0, drawn: 0, further: 0 });
  const { locks } = history.state;
  for (let number = 0; number < COUNT; number += 1) acquire(locks, `lock ${number}`);
  acquire(locks, `lock ${HOLDER}`);
  locks.convert(acquire(locks, 'upgraded', LockMode.null), exclusive, 1000, 1, 1000, 0, false);
  const [both = 0] = [2, 1, 1].map((permits) => acquire(locks, 'semaphore', LockMode.concurrentWrite, permits));
  locks.release(both, 1, 1001, 0);
  return history;
}

const CHANGES: Readonly<Record<string, (locks: LockTable) => unknown>> = {
  'a new lock': (locks) => acquire(locks, 'new'),
  'a new waiter': (locks) => acquire(locks, 'upgraded'),
  'a release': (locks) => locks.release(HOLDER, 2, 1, 0),
  'the reuse of a slot': (locks) => [locks.release(UPGRADED, 2, 1, 0), acquire(locks, 'new')],
  'a steal': (locks) => locks.steal(HOLDER, locks.requests.take(0, 2000, exclusive, 0), 2, 1, 0, () => undefined),
  'a conversion': (locks) => locks.convert(HOLDER, LockMode.null, 2000, 2, 1, 0, false),
  'a reverted conversion': (locks) => locks.revert(UPGRADED, 2, 1, 0),
  'a lock-delay': (locks) => locks.abandon(HOLDER, 5),
  'a cancellation': (locks) => locks.cancel(WAITER, 2, 1, 0),
  'a deferred grant': (locks) => locks.settle(locks.requests.lock(NEXT_PERMIT), 2, 1, 0),
};

for (const [name, change] of Object.entries(CHANGES)) {
  test(`two open snapshots are unaffected by ${name}`, (t) => {
    const { state, head } = withLocks();
    const expected = controlParts(state);
    const snapshots = [new StateSnapshot(state, head), new StateSnapshot(state, head)];
    change(state.locks);
    t.false(controlParts(state).equals(expected));
    for (const snapshot of snapshots) {
      t.true(snapshot.bytes < expected.length / 4, 'unchanged locks are not encoded yet');
      const loader = new StateLoader(new Arena(), emptyState);
      while (!snapshot.hasEnded) loader.take(snapshot.next(1000) as Uint8Array);
      t.true(controlParts(loader.state()).equals(expected));
    }
    t.is(state.locks.snapshots.size, 0);
  });
}

test('a snapshot that is closed early stops copying locks', (t) => {
  const { state, head } = withLocks();
  const snapshot = new StateSnapshot(state, head);
  snapshot.next(1000);
  snapshot.close();
  t.is(state.locks.snapshots.size, 0);
});

test('a receiver restores many locks and waiters in several steps', (t) => {
  const { state, head } = withLocks();
  for (let number = 0; number < 30_000; number += 1) acquire(state.locks, `many ${number % 20_000}`);
  const snapshot = new StateSnapshot(state, head);
  const loader = new StateLoader(new Arena(), emptyState);
  while (!snapshot.hasEnded) loader.take(snapshot.next(256 * 1024) as Uint8Array);
  let steps = 0;
  for (; loader.isFinishing; steps += 1) loader.finishStep();
  t.true(steps > 3, `it took ${steps} steps`);
  t.true(controlParts(loader.state()).equals(controlParts(state)));
});
