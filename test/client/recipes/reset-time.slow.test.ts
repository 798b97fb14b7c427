/** C27: the option `withResetTime` of a rate limiter, on a simulated cluster. */
import type { Client, RateLimiter } from '../../../src/client.ts';
import { beforeSending } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const ASK = { withResetTime: true } as const;
const HOUR_MS = 3_600_000;

/** Sleeps for `ms` on the primary's clock. */
function pass(c: StoredCluster, ms: number): Promise<void> {
  return c.sleep(ms / c.primary.machine.rate);
}

async function resetSeconds(call: Promise<{ readonly resetAfterMs?: number }>): Promise<number> {
  return Math.round(Number((await call).resetAfterMs) / 1000);
}

for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
  const isBucket = algorithm === 'token-bucket';
  const limiterOf = (client: Client, windowMs = 100_000): RateLimiter =>
    client.rateLimiter('api', { algorithm, limit: 10, windowMs });

  scenario(`${algorithm}: allowed and denied calls report when the full allowance is back`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    const seconds = [await resetSeconds(limiter.peek('a', ASK)), await resetSeconds(limiter.consume('a', ASK))];
    await pass(c, 3000);
    const reserved = limiter.reserve('a', { cost: 6, ...ASK });
    seconds.push(await resetSeconds(reserved));
    for (const action of ['consume', 'reserve', 'peek'] as const) {
      const denied = limiter[action]('a', { cost: 4, ...ASK });
      t.like(await denied, { allowed: false, remaining: 3 });
      seconds.push(await resetSeconds(denied));
    }
    seconds.push(await resetSeconds(limiter.settle((await reserved).receipt as string, 14, ASK)));
    t.deepEqual(seconds, isBucket ? [0, 10, 67, 67, 67, 67, 147] : [0, 100, 97, 97, 97, 97, 97]);
    await limiter.block('a', HOUR_MS);
    const { retryAfterMs, resetAfterMs } = await limiter.consume('a', ASK);
    t.deepEqual([resetAfterMs, Math.round(resetAfterMs / 1000)], [retryAfterMs, 3600]);
  });

  scenario(`${algorithm}: the allowance is full after resetAfterMs, and not before`, {}, async (t, c) => {
    const limiter = limiterOf(c.client, 5000);
    await limiter.consume('a', { cost: 3 });
    await pass(c, 700);
    const { resetAfterMs } = await limiter.consume('a', ASK);
    await pass(c, resetAfterMs - 100);
    t.like(await limiter.peek('a', { cost: 10 }), { allowed: false });
    await pass(c, 101);
    t.deepEqual(await limiter.peek('a', ASK), { allowed: true, remaining: 10, retryAfterMs: 0, resetAfterMs: 0 });
  });

  scenario(`${algorithm}: only a write that asks for the reset time sends an additional read`, {}, async (t, c) => {
    const caller = c.sim.addClient({ timeoutMs: 20_000 });
    const limiter = limiterOf(caller.client);
    await limiter.peek('a');
    let reads = 0;
    for (let count = 1; count <= 9; count += 1) beforeSending(c, caller, 'GETK', count, () => (reads += 1));
    t.deepEqual(await limiter.consume('a'), { allowed: true, remaining: 9, retryAfterMs: 0 });
    const { receipt } = await limiter.reserve('a', { withResetTime: false });
    t.deepEqual(await limiter.settle(receipt as string, 1), { settled: true, remaining: 8 });
    t.is(reads, 0);
    await limiter.consume('a', ASK);
    await limiter.consume('a', { cost: 10, ...ASK });
    await limiter.peek('a', ASK);
    t.is(reads, 3);
  });

  scenario(`${algorithm}: concurrent calls that ask each get their own remaining count`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    const results = await Promise.all(Array.from({ length: 12 }, () => limiter.consume('a', ASK)));
    t.is(results.map(({ allowed, remaining }) => (allowed ? remaining : '-')).join(''), '9876543210--');
  });

  scenario(`${algorithm}: a reservation whose read fails returns its receipt within the timeout`, {}, async (t, c) => {
    const caller = c.sim.addClient({ timeoutMs: 20_000 });
    const limiter = limiterOf(caller.client);
    await limiter.consume('a');
    await pass(c, 3000);
    beforeSending(c, caller, 'GETK', 1, () => c.sim.network.cut(c.primary.host, caller.process.host));
    const startMs = c.sim.world.nowMs;
    const { receipt, resetAfterMs } = await limiter.reserve('a', { cost: 3, timeoutMs: 200, ...ASK });
    t.true(c.sim.world.nowMs - startMs < 400);
    t.is(resetAfterMs, isBucket ? 40_000 : 100_000);
    t.deepEqual(await limiterOf(c.client).settle(receipt as string, 0), { settled: true, remaining: 9 });
  });

  scenario(`${algorithm}: a reset between the write and the read reports the new allowance`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    await limiter.consume('b'); // Only an attached session pipelines its writes.
    const [result] = await Promise.all([limiter.consume('a', { cost: 10, ...ASK }), limiter.reset('a')]);
    t.deepEqual(result, { allowed: true, remaining: 10, retryAfterMs: 0, resetAfterMs: 0 });
  });
}
