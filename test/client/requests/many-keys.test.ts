/** How a call with many writes ends when some of them fail. */
import test from 'ava';
import { awaitAllWrites } from '../../../src/client/requests/many-keys.ts';
import { KeyvalError } from '../../../src/errors.ts';

test('a multi-key write reports a failure only after all of its individual writes have finished', async (t) => {
  let isFinished = false;
  const slow = new Promise((resolve) => setImmediate(resolve)).then(() => {
    isFinished = true;
  });
  const forbidden = Promise.reject(new KeyvalError('KV_FORBIDDEN', 'no'));
  await t.throwsAsync(awaitAllWrites([forbidden, slow]), { code: 'KV_FORBIDDEN' });
  t.true(isFinished);
});

test('a multi-key write fails with KV_AMBIGUOUS if one write has an unknown outcome, despite other errors', async (t) => {
  const writes = (['KV_FENCED', 'KV_AMBIGUOUS'] as const).map((code) => Promise.reject(new KeyvalError(code, 'no')));
  await t.throwsAsync(awaitAllWrites(writes), { code: 'KV_AMBIGUOUS' });
});
