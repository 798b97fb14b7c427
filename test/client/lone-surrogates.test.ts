/** UTF-8 encoders turn a lone surrogate into U+FFFD. No call may therefore reach the key that really contains U+FFFD. */
import test from 'ava';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';

const [LONE, OTHER] = ['k\ud800', 'k\ufffd'];

test('every call rejects a key with a lone surrogate instead of treating it as U+FFFD', async (t) => {
  const { address } = await readyNode(t);
  await using kv = await connect(address);
  await kv.put(OTHER, 'kept');
  await kv.lock(OTHER, async ({ token }) => {
    const calls: Record<string, () => Promise<unknown>> = {
      get: () => kv.get(LONE),
      cachedGet: () => kv.get(LONE, { reads: 'cached' }),
      getMany: () => kv.getMany([OTHER, LONE]),
      put: () => kv.put(LONE, 'x'),
      delete: () => kv.delete(LONE),
      incr: () => kv.incr(LONE),
      digest: () => kv.digest(LONE),
      fence: () => kv.put(OTHER, 'x', { fence: { key: LONE, token } }),
      scan: () => kv.scan({ prefix: LONE })[Symbol.asyncIterator]().next(),
      export: () => kv.export({ prefix: LONE })[Symbol.asyncIterator]().next(),
      lock: () => kv.lock(LONE, { waitMs: 0 }),
      lockSeveral: () => kv.lock([OTHER, LONE], { waitMs: 0 }),
      'lock with a callback': () => kv.lock(LONE, () => undefined),
      locate: () => kv.locate(LONE),
      deleteMany: () => kv.deleteMany([LONE]),
      listLocks: () => kv.admin().locks({ prefix: LONE }),
      showLock: () => kv.admin().lock(LONE),
      breakLock: () => kv.admin().breakLock(LONE),
    };
    for (const [name, call] of Object.entries(calls))
      await t.throwsAsync(async () => await call(), { code: 'KV_BAD_KEY' }, name);
  });
  await t.throwsAsync(kv.put(OTHER, LONE), { code: 'KV_USAGE' });
  t.is(await kv.get(OTHER), 'kept');
});

test('a password with a lone surrogate is rejected', async (t) => {
  const { address } = await readyNode(t);
  await t.throwsAsync(connect(address, { user: 'anna', password: LONE }), {
    code: 'KV_USAGE',
    message: /lone surrogate/,
  });
});
