/** Tests the concurrent loops that tools and tests use to generate load. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { forEachItem, measureLatencies, runLoops, startLoops } from '../../tools/load.ts';

test('runLoops calls its callback once for each index, with at most `loops` calls in flight', async (t) => {
  const started: string[] = [];
  const steps = runLoops({ loops: 2, count: 5 }, async (index, loop) => {
    started.push(`${index} in ${loop}`);
    await nextTurn();
  });
  t.deepEqual(started, ['0 in 0', '1 in 1']);
  t.is(await steps, 5);
  t.deepEqual(started, ['0 in 0', '1 in 1', '2 in 0', '3 in 1', '4 in 0']);
});

test('runLoops stops after `durationMs`, or as soon as its `until` callback returns true', async (t) => {
  const endMs = performance.now() + 20;
  await runLoops({ loops: 2, durationMs: 20 }, () => nextTurn());
  t.true(performance.now() >= endMs);
  t.is(await runLoops({ loops: 3, durationMs: 0 }, () => nextTurn()), 3, 'every loop runs at least one step');
  let calls = 0;
  t.is(await runLoops({ loops: 3, until: () => calls === 7 }, async () => calls++), 7);
});

test('if one callback fails, runLoops rejects and its other concurrent loops make no further calls', async (t) => {
  const started: number[] = [];
  const steps = runLoops({ loops: 2, count: 100 }, async (index) => {
    started.push(index);
    if (index === 1) throw new Error('planted');
    await nextTurn();
  });
  await t.throwsAsync(steps, { message: 'planted' });
  await nextTurn();
  t.deepEqual(started, [0, 1]);
});

test('stop() on the result of startLoops waits for the calls in flight and rethrows an earlier failure', async (t) => {
  let completed = 0;
  const running = startLoops(3, () => nextTurn().then(() => completed++));
  t.deepEqual([await running.stop(), completed], [3, 3]);
  const failing = startLoops(1, () => Promise.reject(new Error('planted')));
  await nextTurn();
  await t.throwsAsync(failing.stop(), { message: 'planted' });
});

test('forEachItem calls its callback for every item, and measureLatencies returns one latency per call', async (t) => {
  const visited: string[] = [];
  await forEachItem(['a', 'b', 'c'], 2, async (item) => visited.push(item));
  t.deepEqual(visited, ['a', 'b', 'c']);
  t.is((await measureLatencies({ loops: 2, count: 5 }, () => nextTurn())).length, 5);
});
