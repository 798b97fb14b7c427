import test from 'ava';
import { waitAcrossOutages } from '../../../src/cli/lock/wait.ts';
import { type Code, KeyvalError } from '../../../src/errors.ts';

const { signal } = new AbortController();
const FOREVER = Number.POSITIVE_INFINITY;

/** Returns a lock request that fails with each of the codes in turn, and then succeeds. */
function failing(...failures: Code[]): () => Promise<string> {
  return async () => {
    const code = failures.shift();
    if (code !== undefined) throw new KeyvalError(code, 'a scripted failure');
    return 'granted';
  };
}

test('a `keyval lock` that is waiting for a busy lock keeps waiting through a cluster outage', async (t) => {
  const acquire = failing('KV_LOCK_BUSY', 'KV_AMBIGUOUS', 'KV_UNREACHABLE', 'KV_NO_QUORUM');
  t.is(await waitAcrossOutages(acquire, FOREVER, signal), 'granted');
});

test('`keyval lock` fails immediately if the cluster is unavailable at its first attempt', async (t) => {
  await t.throwsAsync(waitAcrossOutages(failing('KV_NO_QUORUM'), FOREVER, signal), { code: 'KV_NO_QUORUM' });
});

test('`keyval lock` stops waiting on any error other than a cluster outage', async (t) => {
  for (const code of ['KV_FORBIDDEN', 'KV_LOCK_BUSY', 'KV_LOCK_LOST', 'KV_ABORTED'] as const)
    await t.throwsAsync(waitAcrossOutages(failing('KV_LOCK_BUSY', code), FOREVER, signal), { code });
});

test('`keyval lock` fails if its wait timeout expires during a cluster outage', async (t) => {
  const acquire = failing('KV_LOCK_BUSY', ...Array.from({ length: 10 }, (): Code => 'KV_UNREACHABLE'));
  await t.throwsAsync(waitAcrossOutages(acquire, 20, signal), { code: 'KV_UNREACHABLE' });
});
