/** How a call with many writes ends when some of them fail. */
import test from 'ava';
import { awaitAllWrites } from '../../../src/client/requests/many-keys.ts';
import { KeyvalError } from '../../../src/errors.ts';

test('awaitAllWrites reports a failure only after every write has finished', async (t) => {
  let isFinished = false;
  const slow = new Promise((resolve) => setImmediate(resolve)).then(() => {
    isFinished = true;
  });
  const forbidden = Promise.reject(new KeyvalError('KV_FORBIDDEN', 'no'));
  await t.throwsAsync(awaitAllWrites([forbidden, slow]), { code: 'KV_FORBIDDEN' });
  t.true(isFinished);
});

test('awaitAllWrites reports KV_AMBIGUOUS in preference to an earlier error', async (t) => {
  const writes = (['KV_FENCED', 'KV_AMBIGUOUS'] as const).map((code) => Promise.reject(new KeyvalError(code, 'no')));
  await t.throwsAsync(awaitAllWrites(writes), { code: 'KV_AMBIGUOUS' });
});
