/** A flood of calls for one ID must not queue up behind the reads with which a limiter finds the end of its window. */
import { KeyvalRateLimitStore } from '../../../src/adapters/express-rate-limit.ts';
import type { Client } from '../../../src/client.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

const DELAY_MS = 1;
const network = {
  quality: { delayMs: DELAY_MS, jitterMs: DELAY_MS / 4, bytesPerMs: 100_000, tears: 0 },
  roomBytes: 2 ** 20,
  giveUpMs: 2000,
};

const limiters: Readonly<Record<string, (kv: Client) => Promise<unknown>>> = {
  'a fixed window': (kv) => kv.rateLimiter('api', { limit: 1, windowMs: 60_000 }).consume('flood'),
  'the store for express-rate-limit': (kv) => {
    const store = new KeyvalRateLimitStore(kv);
    store.init({ windowMs: 60_000 });
    return store.increment('flood');
  },
};

for (const [name, call] of Object.entries(limiters)) {
  scenario(
    `when 600 rate limit calls for one ID arrive in quick succession, each completes within a few round trips (limiter: ${name})`,
    { network },
    async (t, cluster) => {
      const { world } = cluster.sim;
      await call(cluster.client);
      const calls: Promise<number>[] = [];
      for (let count = 0; count < 600; count += 1) {
        const startMs = world.nowMs;
        calls.push(call(cluster.client).then(() => world.nowMs - startMs));
        await cluster.sleep(0.5);
      }
      // The time is simulated. A call needs six one-way trips.
      const longestMs = (await Promise.all(calls)).reduce((a, b) => Math.max(a, b));
      t.true(longestMs < 20 * DELAY_MS, `${longestMs} ms`);
    },
  );
}
