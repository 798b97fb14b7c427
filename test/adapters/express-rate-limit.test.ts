/** The counters and windows of the rate limit store. */

import test from 'ava';
import { KeyvalRateLimitStore } from '../../src/adapters/express-rate-limit.ts';
import { KEEP_SUFFIX } from '../../src/protocol/limits.ts';
import { until } from '../../tools/until.ts';
import { FileNode } from '../helpers/node.ts';
import { keysUnder } from './support/adapters.ts';

const HOUR = 3_600_000;
const server = new FileNode();

async function limiter(prefix: string, windowMs: number): Promise<KeyvalRateLimitStore> {
  const store = new KeyvalRateLimitStore(await server.client(), { prefix });
  store.init({ windowMs });
  return store;
}

test('concurrent rate limit hits from two clients each get a distinct count', async (t) => {
  const stores = [await limiter('count', HOUR), await limiter('count', HOUR)];
  const hits = await Promise.all(stores.flatMap((store) => Array.from({ length: 50 }, () => store.increment('::/56'))));
  t.deepEqual(
    hits.map(({ totalHits }) => totalHits).sort((a, b) => a - b),
    Array.from({ length: 100 }, (_, index) => index + 1),
  );
  t.deepEqual(await keysUnder(await server.client(), 'count/'), [`count/::%2F56${KEEP_SUFFIX}`]);
});

test('later hits and decrements do not move the end of a rate limit window', async (t) => {
  const [first, later] = [await limiter('window', HOUR), await limiter('window', 9 * HOUR)];
  await first.increment('a');
  await later.decrement('a');
  const { totalHits, resetTime } = await later.increment('a');
  t.deepEqual([totalHits, Math.round((Number(resetTime) - Date.now()) / HOUR)], [1, 1]);
});

test('decrementing a rate limit counter never makes it negative and never creates it', async (t) => {
  const [store, brief] = [await limiter('down', HOUR), await limiter('down', 1)];
  await store.increment('a');
  await Promise.all([store.decrement('a'), store.decrement('a')]);
  t.is((await store.get('a'))?.totalHits, 0);
  await store.resetKey('a');
  await brief.increment('expired');
  await until(async () => (await store.get('expired')) === undefined);
  for (const key of ['a', 'expired', 'unknown']) await store.decrement(key);
  t.deepEqual(await keysUnder(await server.client(), 'down/'), []);
  t.is((await store.increment('expired')).totalHits, 1);
});

test("the rate limit store's increment() fails with KV_USAGE if windowMs is missing or invalid", async (t) => {
  await t.throwsAsync(new KeyvalRateLimitStore(await server.client()).increment('a'), { code: 'KV_USAGE' });
  await t.throwsAsync((await limiter('invalid', Number.NaN)).increment('a'), { code: 'KV_USAGE' });
});
