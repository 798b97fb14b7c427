/** `peek`, `block` and the token bucket of `kv.rateLimiter` against a real node, and their bad input. */
import test from 'ava';
import { bucketKey, counterKey } from '../../../src/client/input/recipe-names.ts';
import type { Client, RateLimiterOptions, RateLimitResult } from '../../../src/client.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';

const server = new FileNode();
const DAY_MS = 86_400_000;
const BUCKET = { algorithm: 'token-bucket', limit: 3, windowMs: 3 * DAY_MS } as const;

async function open(): Promise<Client> {
  return connect((await server.node()).address);
}

function inDays({ allowed, remaining, retryAfterMs }: RateLimitResult): [boolean, number, number] {
  return [allowed, remaining, Math.ceil(retryAfterMs / DAY_MS)];
}

for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
  const options = { ...BUCKET, algorithm };

  test(`${algorithm}: peek() predicts the result of consume() without using any quota`, async (t) => {
    await using kv = await open();
    const limiter = kv.rateLimiter('peek', options);
    t.deepEqual(await limiter.peek('a', { cost: 3 }), { allowed: true, remaining: 3, retryAfterMs: 0 });
    t.deepEqual(await limiter.consume('a', { cost: 2 }), { allowed: true, remaining: 1, retryAfterMs: 0 });
    t.deepEqual(await limiter.peek('a'), { allowed: true, remaining: 1, retryAfterMs: 0 });
    const denied = [false, 1, algorithm === 'token-bucket' ? 2 : 3];
    t.deepEqual(inDays(await limiter.peek('a', { cost: 3 })), denied);
    t.deepEqual(inDays(await limiter.consume('a', { cost: 3 })), denied);
    t.like(await limiter.consume('a'), { allowed: true, remaining: 0 });
  });

  test(`${algorithm}: block() denies the requests of one ID until reset() is called`, async (t) => {
    await using kv = await open();
    const limiter = kv.rateLimiter('block', options);
    await limiter.block('a', 100 * DAY_MS);
    await limiter.block('a', 1);
    t.deepEqual(inDays(await limiter.peek('a')), [false, 0, 100]);
    t.deepEqual(inDays(await kv.rateLimiter('block', { ...options, limit: 1000 }).consume('a')), [false, 0, 100]);
    await limiter.reset('a');
    t.like(await limiter.consume('a', { cost: 3 }), { allowed: true });
    await limiter.block('a', 1);
    t.deepEqual(inDays(await limiter.consume('a', { cost: 3 })), [false, 0, 3]);
    t.like(await limiter.consume('b'), { allowed: true, remaining: 2 });
  });

  test(`${algorithm}: calls fail with KV_NOT_INTEGER if the limiter's key holds unrelated data`, async (t) => {
    await using kv = await open();
    const key = (algorithm === 'token-bucket' ? bucketKey : counterKey)('foreign', 'a');
    const limiter = kv.rateLimiter('foreign', options);
    for (const value of ['text', 'x'.repeat(100_000)]) {
      await kv.put(key, value);
      for (const call of [() => limiter.consume('a'), () => limiter.peek('a'), () => limiter.block('a', 1)])
        await t.throwsAsync(call, { code: 'KV_NOT_INTEGER' });
      t.is(await kv.get(key), value);
    }
  });
}

test('a token bucket allows its full capacity in one call, even if that exceeds 32 bits', async (t) => {
  await using kv = await open();
  const capacity = 2 ** 40;
  const bytes = kv.rateLimiter('bytes', { ...BUCKET, limit: 1000 * DAY_MS, windowMs: DAY_MS, capacity });
  t.deepEqual(await bytes.consume('a', { cost: 2 ** 39 }), { allowed: true, remaining: 2 ** 39, retryAfterMs: 0 });
  t.like(await bytes.consume('a', { cost: capacity }), { allowed: false });
  t.like(await bytes.consume('b', { cost: capacity }), { allowed: true, remaining: 0 });
});

test('a rate limiter rejects invalid options, costs and durations and names the argument', async (t) => {
  await using kv = await open();
  const invalid: [object, RegExp][] = [
    [{ algorithm: 'sliding-window' }, /algorithm must be 'fixed-window' or 'token-bucket'/],
    [{ algorithm: 'fixed-window', capacity: 5 }, /a fixed window has no capacity/],
    [{ capacity: 0 }, /capacity must be an integer/],
    [{ capacity: 1.5 }, /capacity must be an integer/],
    [{ capacity: 10_000 }, /more than ten years/],
    [{ limit: 1_000_000_007 }, /too large to count exactly/],
  ];
  for (const [options, message] of invalid)
    t.throws(() => kv.rateLimiter('bad', { ...BUCKET, ...options } as RateLimiterOptions), {
      code: 'KV_USAGE',
      message,
    });
  const limiter = kv.rateLimiter('bad', { ...BUCKET, capacity: 2 });
  for (const cost of [0, 3, 1.5]) {
    await t.throwsAsync(limiter.consume('a', { cost }), { code: 'KV_USAGE', message: /cost must be .* 1 to 2/ });
    await t.throwsAsync(limiter.peek('a', { cost }), { code: 'KV_USAGE', message: /cost must be .* 1 to 2/ });
  }
  for (const durationMs of [0, -1, 0.5, Number.POSITIVE_INFINITY, undefined, '5', { durationMs: 5 }])
    await t.throwsAsync(limiter.block('a', durationMs as number), { code: 'KV_USAGE', message: /durationMs/ });
  await t.throwsAsync(limiter.consume('x'.repeat(65_535)), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(limiter.consume('a', { signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
  t.like(await limiter.peek('a'), { remaining: 2 });
});
