/** Tests how `KeyvalError` is serialized for logs and other processes. */
import test from 'ava';
import { KeyvalError } from '../src/errors.ts';

test('a KeyvalError serializes to JSON with its message and all public fields', (t) => {
  const error = new KeyvalError('KV_CONFLICT', 'the key has another revision', { revision: 2n ** 63n });
  t.deepEqual(JSON.parse(JSON.stringify({ error })), {
    error: {
      name: 'KeyvalError',
      code: 'KV_CONFLICT',
      message: 'the key has another revision',
      outcome: 'not-done',
      retryable: false,
      exitCode: 4,
      revision: '9223372036854775808',
    },
  });
});

test('the JSON of a deadlock error includes the cycle of waiting clients and omits unset fields', (t) => {
  const step = { session: '0', name: 'a', flow: 1, key: 'k', mode: 'exclusive', waitsMs: 5, isBehind: false };
  const error = new KeyvalError('KV_DEADLOCK', 'deadlock', { cycle: [step], outcome: 'unknown' });
  const { cycle, outcome, ...rest } = JSON.parse(JSON.stringify(error));
  t.deepEqual([cycle, outcome], [[step], 'unknown']);
  t.false('revision' in rest);
});
