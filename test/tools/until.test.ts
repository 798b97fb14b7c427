import test from 'ava';
import { poll, until } from '../../tools/until.ts';

test('poll returns the first accepted result, or the last result when the time is up', async (t) => {
  let reads = 0;
  t.is(
    await poll(
      () => ++reads,
      (result) => result === 3,
    ),
    3,
  );
  t.is(
    await poll(
      () => 'blocked',
      () => false,
      { timeoutMs: 0 },
    ),
    'blocked',
  );
});

test("when until() times out, its error quotes the `goal` description, or else the condition's source code", async (t) => {
  await t.notThrowsAsync(until(async () => true, { timeoutMs: 0 }));
  await t.throwsAsync(
    until(() => false, { goal: 'it rains', timeoutMs: 0 }),
    { message: /waiting until it rains$/ },
  );
  await t.throwsAsync(
    until(() => false, { timeoutMs: 0 }),
    { message: /waiting until \(\) => false$/ },
  );
});
