import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { settleAll } from '../../../src/cli/bulk/ordered-loader.ts';

test('settleAll returns the values in order', async (t) => {
  t.deepEqual(await settleAll([nextTurn(1), Promise.resolve(2)]), [1, 2]);
});

test('settleAll waits for all promises, and throws the first failure in the list', async (t) => {
  let hasFinished = false;
  const first = nextTurn().then(() => Promise.reject(new Error('first')));
  const last = nextTurn().then(async () => {
    hasFinished = await nextTurn(true);
  });
  await t.throwsAsync(settleAll([first, Promise.reject(new Error('second')), last]), { message: 'first' });
  t.true(hasFinished);
});
