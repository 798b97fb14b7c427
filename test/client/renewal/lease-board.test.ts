import test from 'ava';
import { LeaseBoard } from '../../../src/client/renewal/lease-board.ts';
import fc from '../../helpers/fast-check.ts';

/** Returns one shared board as seen by two threads whose clocks have different origins. */
function shared(partitions = 4): { main: LeaseBoard; thread: LeaseBoard } {
  const main = LeaseBoard.of(partitions, 7_000_000.4);
  return { main, thread: new LeaseBoard(main.cells, 7_000_250.2) };
}

/** Compares two expiry times. A shared lease may end slightly early because of rounding, but never late. */
function isAbout(ms: number, wantedMs: number): boolean {
  return ms <= wantedMs && ms > wantedMs - 2.5;
}

test('a new LeaseBoard (the lease table shared between threads) contains no leases', (t) => {
  const { main } = shared();
  t.is(main.untilMs(0), 0);
  t.deepEqual(main.endingBefore(Number.POSITIVE_INFINITY), []);
  t.true(main.has(3));
  t.false(main.has(4));
});

test('a lease expiry written by one thread is converted to the clock of the thread that reads it', (t) => {
  const { main, thread } = shared();
  main.begin(2, 1000);
  t.true(isAbout(main.untilMs(2), 1000));
  t.true(isAbout(thread.untilMs(2), 1000 - 249.8));
  thread.renew(2, thread.stamp(2), 2000);
  t.true(isAbout(main.untilMs(2), 2249.8));
});

test('a renewal with an earlier expiry never shortens a lease', (t) => {
  const { main } = shared();
  main.begin(0, 5000);
  main.renew(0, main.stamp(0), 4000);
  main.affirm(0, 3000);
  t.true(isAbout(main.untilMs(0), 5000));
});

test('a late renewal reply does not extend a lease that has ended or been replaced', (t) => {
  const { main, thread } = shared();
  main.begin(1, 1000);
  const stamp = thread.stamp(1);
  main.end(1);
  thread.renew(1, stamp, 9000);
  t.is(main.untilMs(1), 0, 'the attachment has ended');
  main.begin(1, 2000);
  thread.renew(1, stamp, 9000);
  thread.forget(1, stamp);
  t.true(isAbout(main.untilMs(1), 2000), 'a new attachment has replaced it');
});

test('once a node has told the renewal thread that it does not know a lease, only the main thread can mark that lease as valid again', (t) => {
  const { main, thread } = shared();
  main.begin(0, 1000);
  thread.forget(0, thread.stamp(0));
  t.true(main.isForgotten(0));
  t.is(main.untilMs(0), 0);
  thread.renew(0, thread.stamp(0), 5000);
  t.is(main.untilMs(0), 0);
  main.affirm(0, 3000);
  t.false(main.isForgotten(0));
  t.true(isAbout(main.untilMs(0), 3000));
  thread.forget(0, thread.stamp(0));
  main.begin(0, 4000);
  t.true(isAbout(main.untilMs(0), 4000));
  thread.forget(0, thread.stamp(0));
  main.end(0);
  main.affirm(0, 5000);
  t.false(main.isForgotten(0));
  t.is(main.untilMs(0), 0, 'an ended lease cannot be confirmed again');
});

test('endingBefore() lists the partitions whose leases expire before a given time', (t) => {
  const { main } = shared();
  main.begin(0, 1000);
  main.begin(1, 3000);
  main.begin(3, 2000);
  main.end(0);
  t.deepEqual(main.endingBefore(2500), [3]);
  t.deepEqual(main.endingBefore(9999), [1, 3]);
});

test('LeaseBoard agrees with a single-threaded model for any interleaving of two threads', async (t) => {
  const step = fc.record({
    kind: fc.constantFrom('begin', 'end', 'asked', 'renew', 'forget', 'affirm' as const),
    ms: fc.integer({ min: 10, max: 100_000 }),
  });
  const holds = fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
    const { main, thread } = shared(1);
    let attachment = 0;
    let until = 0;
    let state: 'none' | 'held' | 'forgotten' = 'none';
    let asked = { stamp: thread.stamp(0), attachment };
    for (const { kind, ms } of steps) {
      const current = asked.attachment === attachment;
      if (kind === 'begin') {
        main.begin(0, ms);
        attachment += 1;
        [until, state] = [ms, 'held'];
      } else if (kind === 'end') {
        main.end(0);
        attachment += 1;
        state = 'none';
      } else if (kind === 'asked') asked = { stamp: thread.stamp(0), attachment };
      else if (kind === 'renew') {
        thread.renew(0, asked.stamp, ms - 249.8);
        if (current && state === 'held') until = Math.max(until, ms);
      } else if (kind === 'forget') {
        thread.forget(0, asked.stamp);
        if (current && state === 'held') state = 'forgotten';
      } else {
        main.affirm(0, ms);
        if (state !== 'none') until = state === 'held' ? Math.max(until, ms) : ms;
        if (state === 'forgotten') state = 'held';
      }
      t.is(main.isForgotten(0), state === 'forgotten');
      if (state === 'held') t.true(isAbout(main.untilMs(0), until), `${main.untilMs(0)} for ${until}`);
      else t.is(main.untilMs(0), 0);
    }
  });
  await t.notThrowsAsync(() => fc.assert(holds, { numRuns: 200 }));
});

test('a lease expiry beyond 32 bits is read back correctly', (t) => {
  const board = LeaseBoard.of(1, 0);
  for (const untilMs of [2 ** 32 + 1, 2 ** 32 + 2, 2 ** 39 + 12_345, 2 ** 40]) {
    board.begin(0, untilMs);
    t.is(board.untilMs(0), untilMs - 1);
  }
});
