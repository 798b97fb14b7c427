import test from 'ava';
import { FUTILE_HOLDS_MAX, HOLD_RETRY_PERIOD, Turn } from '../../src/base/turn.ts';
import { ManualTurn } from '../helpers/manual-turn.ts';

const nothing = (): void => undefined;

test('an output buffer that is registered with mark() is flushed once, at the end of the event loop iteration', (t) => {
  const manual = new ManualTurn();
  let flushes = 0;
  manual.turn.mark({ flush: () => (flushes += 1) });
  t.is(flushes, 0);
  manual.end();
  t.is(flushes, 1);
  t.false(manual.isAwaited);
});

test('output buffers are flushed in the order in which they were registered during the event loop iteration', (t) => {
  const manual = new ManualTurn();
  const order: string[] = [];
  for (const name of ['a', 'b', 'c']) manual.turn.mark({ flush: () => order.push(name) });
  manual.end();
  t.deepEqual(order, ['a', 'b', 'c']);
});

test('registering several output buffers in one event loop iteration schedules only one callback to flush them', (t) => {
  let scheduled = 0;
  const turn = new Turn(() => (scheduled += 1));
  turn.mark({ flush: nothing });
  turn.mark({ flush: nothing });
  turn.wake();
  t.is(scheduled, 1);
  turn.end();
  turn.wake();
  t.is(scheduled, 2);
});

test('at the end of an event loop iteration, the hooks added with onEnd() run before pending output is flushed', (t) => {
  const manual = new ManualTurn();
  const order: string[] = [];
  let closed = false;
  manual.turn.onEnd(() => {
    order.push('hook');
    if (!closed) manual.turn.mark({ flush: () => order.push('batch') });
    closed = true;
  });
  manual.turn.mark({ flush: () => order.push('reply') });
  manual.end();
  // The hook runs again after every round of flushes.
  t.deepEqual(order, ['hook', 'reply', 'batch', 'hook']);
});

test('after wake(), the hooks for the end of the event loop iteration run even if there is no output to flush', (t) => {
  const manual = new ManualTurn();
  let runs = 0;
  manual.turn.onEnd(() => (runs += 1));
  manual.turn.wake();
  manual.end();
  t.is(runs, 1);
});

test('a hook for the end of the event loop iteration no longer runs after removeHook()', (t) => {
  const manual = new ManualTurn();
  let runs = 0;
  const hook = (): void => {
    runs += 1;
  };
  manual.turn.onEnd(hook);
  manual.turn.removeHook(hook);
  manual.turn.removeHook(hook);
  manual.turn.wake();
  manual.end();
  t.is(runs, 0);
});

test('output that is queued while other output is being flushed is flushed in the same event loop iteration', (t) => {
  const manual = new ManualTurn();
  const order: string[] = [];
  const answer = { flush: () => order.push('answer') };
  manual.turn.mark({
    flush: () => {
      order.push('request');
      manual.turn.mark(answer);
    },
  });
  manual.end();
  t.deepEqual(order, ['request', 'answer']);
  t.false(manual.isAwaited);
});

test('an output buffer that requests another flush every time it is flushed does not block the event loop', (t) => {
  const manual = new ManualTurn();
  let flushes = 0;
  const endless = {
    flush: (): void => {
      flushes += 1;
      manual.turn.mark(endless);
    },
  };
  manual.turn.mark(endless);
  manual.end();
  t.true(flushes > 1);
  t.true(manual.isAwaited);
  const before = flushes;
  manual.end();
  t.true(flushes > before);
});

test('when the event loop is busy, flushing the output is postponed once, so that more output can be sent in the same batch', (t) => {
  const scheduled: (() => void)[] = [];
  const turn = new Turn((run) => scheduled.push(run), { busyAt: 3 });
  let flushes = 0;
  const flushable = { flush: () => (flushes += 1) };
  turn.mark(flushable);
  turn.work = 3;
  scheduled.shift()?.();
  t.is(flushes, 0, 'the turn waits for more work');
  turn.work += 100;
  scheduled.shift()?.();
  t.is(flushes, 1, 'the turn waits only once');
  t.is(turn.work, 0);
  turn.mark(flushable);
  turn.work = 3;
  scheduled.shift()?.();
  t.is(flushes, 1, 'the next turn may wait again');
});

test('when an event loop iteration has done little work, its output is flushed without delay', (t) => {
  const scheduled: (() => void)[] = [];
  const turn = new Turn((run) => scheduled.push(run), { busyAt: 3 });
  let flushes = 0;
  turn.mark({ flush: () => (flushes += 1) });
  turn.work = 2;
  scheduled.shift()?.();
  t.is(flushes, 1);
  t.is(scheduled.length, 0);
});

test('flushing the output is postponed only if the event loop is busy or a caller has requested a delay with hold()', (t) => {
  const soon: (() => void)[] = [];
  const later: (() => void)[] = [];
  const turn = new Turn((run) => later.push(run), { soon: (run) => soon.push(run), busyAt: 3, lingers: 2 });
  let flushes = 0;
  const flushable = { flush: () => (flushes += 1) };
  turn.mark(flushable);
  soon.shift()?.();
  t.is(flushes, 1, 'quiet');
  turn.mark(flushable);
  turn.hold();
  soon.shift()?.();
  t.is(flushes, 1, 'held');
  later.shift()?.();
  t.is(flushes, 2, 'once');
  turn.mark(flushable);
  turn.work = 3;
  soon.shift()?.();
  later.shift()?.();
  t.is(flushes, 2, 'a busy turn waits twice');
  later.shift()?.();
  t.is(flushes, 3);
});

test('when postponing an output flush has repeatedly failed to enlarge the batch, most further requests to postpone are ignored', (t) => {
  const soon: (() => void)[] = [];
  const later: (() => void)[] = [];
  const turn = new Turn((run) => later.push(run), { soon: (run) => soon.push(run) });
  let flushes = 0;
  const runHeldTurn = (joiningWork: number): boolean => {
    turn.mark({ flush: () => (flushes += 1) });
    turn.hold();
    (soon.shift() ?? later.shift())?.();
    const isHeld = later.length > 0;
    if (isHeld) turn.work += joiningWork;
    later.shift()?.();
    return isHeld;
  };
  const countHeld = (turns: number, joiningWork: number): number =>
    Array.from({ length: turns }, () => runHeldTurn(joiningWork)).filter(Boolean).length;
  t.is(countHeld(FUTILE_HOLDS_MAX, 0), FUTILE_HOLDS_MAX);
  t.is(countHeld(4 * HOLD_RETRY_PERIOD, 0), 4);
  t.is(countHeld(HOLD_RETRY_PERIOD, 1), 1);
  t.is(countHeld(100, 1), 100);
  t.is(flushes, FUTILE_HOLDS_MAX + 5 * HOLD_RETRY_PERIOD + 100);
});

test('after a call to hurry(), pending output is flushed without the delay that a busy event loop would otherwise add', (t) => {
  const scheduled: (() => void)[] = [];
  const turn = new Turn((run) => scheduled.push(run), { busyAt: 3, lingers: 2 });
  let flushes = 0;
  turn.mark({ flush: () => (flushes += 1) });
  turn.work = 3;
  turn.hurry();
  scheduled.shift()?.();
  t.deepEqual([flushes, scheduled.length], [1, 0]);
});
