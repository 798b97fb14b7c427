/** C27: reservations in rate limiters on a simulated cluster, with failovers, a store and a full node. */

import { bucketKey, counterKey } from '../../../src/client/input/recipe-names.ts';
import type { Client, RateLimiter } from '../../../src/client.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { KEY_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { beforeSending, handOver, rebuild, replicaVerdicts } from '../../node/support/coordination.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const DISTANT = {
  network: {
    quality: { delayMs: 5, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 2000,
  },
};

async function reserve(limiter: RateLimiter, cost: number, id = 'a'): Promise<string> {
  const { receipt } = await limiter.reserve(id, { cost });
  if (receipt === null) throw new Error(`the reservation of ${cost} was denied`);
  return receipt;
}

/** Sleeps for `ms` on the primary's clock. */
function pass(c: StoredCluster, ms: number): Promise<void> {
  return c.sleep(ms / c.primary.machine.rate);
}

async function rebuildAndHandOver(c: StoredCluster): Promise<void> {
  const [backup] = c.backups;
  await rebuild(c, backup);
  await handOver(c, backup);
}

const RESTARTS = [
  ['a primary change to a replica rebuilt from a snapshot', {}, rebuildAndHandOver],
  ['a crash of all nodes', { store: LOCAL_THROUGH }, (c: StoredCluster) => c.killAndStart()],
  ['a stop of all nodes', { store: LOCAL_BEHIND }, (c: StoredCluster) => c.stop().then(() => c.start())],
] as const;

for (const algorithm of ['fixed-window', 'token-bucket'] as const) {
  const limiterOf = (client: Pick<Client, 'rateLimiter'>, windowMs = DAY_MS, limit = 10): RateLimiter =>
    client.rateLimiter('api', { algorithm, limit, windowMs });
  const keyOf = algorithm === 'fixed-window' ? counterKey : bucketKey;

  scenario(
    `${algorithm}: only the first settlement of a receipt counts, and it removes the receipt`,
    {},
    async (t, c) => {
      const limiter = limiterOf(c.client);
      await limiter.consume('a', { cost: 2 });
      const receipts = [await reserve(limiter, 3), await reserve(limiter, 3), await reserve(limiter, 2)];
      t.like(await limiter.reserve('a'), { allowed: false, remaining: 0, receipt: null });
      for (const [at, [cost, remaining]] of (
        [
          [0, 3],
          [3, 3],
          [4, 1],
        ] as const
      ).entries()) {
        t.deepEqual(await limiter.settle(receipts[at] as string, cost), { settled: true, remaining });
        for (const again of [0, 9])
          t.deepEqual(await limiter.settle(receipts[at] as string, again), { settled: false, remaining });
      }
      t.is(Object.keys(await c.content()).length, 2);
      await limiter.reset('a');
      t.deepEqual(await c.content(), {});
    },
  );

  scenario(`${algorithm}: a charge creates a debt, which a refund reduces`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    const [first, second] = [await reserve(limiter, 1), await reserve(limiter, 5)];
    await limiter.settle(first, 12);
    t.deepEqual(await limiter.settle(second, 0), { settled: true, remaining: 0 });
    const { allowed, retryAfterMs } = await limiter.consume('a');
    t.deepEqual([allowed, Math.round((10 * retryAfterMs) / DAY_MS)], [false, algorithm === 'fixed-window' ? 10 : 3]);
    t.like(await limiterOf(c.client, 2 * DAY_MS, 20).peek('a'), { remaining: 8 });
    const other = await reserve(limiter, 1, 'b');
    t.like(await limiter.settle(other, Number.MAX_SAFE_INTEGER), { settled: true });
    t.like(await limiter.consume('b'), { allowed: false, remaining: 0 });
  });

  scenario(`${algorithm}: after its window, a receipt is charged but not refunded`, {}, async (t, c) => {
    const limiter = limiterOf(c.client, 10_000);
    const receipts = [await reserve(limiter, 4), await reserve(limiter, 4), await reserve(limiter, 2)] as const;
    await pass(c, 10_100);
    t.deepEqual(await limiter.settle(receipts[2], 5), { settled: true, remaining: 7 });
    t.deepEqual(await limiter.settle(receipts[0], 0), { settled: true, remaining: 7 });
    await reserve(limiter, 7);
    t.deepEqual(await limiter.settle(receipts[1], 0), { settled: true, remaining: 0 });
    await pass(c, 10_200);
    const [left, ...others] = await Array.fromAsync(c.client.text.range());
    const { ttlMs } = (await c.client.getEntry(left?.key as string)) ?? {};
    t.deepEqual([others, Math.round((ttlMs ?? 0) / 1000)], [[], 3600]);
  });

  scenario(`${algorithm}: a settlement lifts no block`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    const [first, second] = [await reserve(limiter, 9), await reserve(limiter, 1)];
    await limiter.block('a', HOUR_MS);
    t.deepEqual(await limiter.settle(second, 2), { settled: true, remaining: 0 });
    t.deepEqual(await limiter.settle(first, 0), { settled: true, remaining: 0 });
    const highest = algorithm === 'fixed-window' ? Number.MAX_SAFE_INTEGER : 1000;
    const { allowed, retryAfterMs } = await limiterOf(c.client, DAY_MS, highest).consume('a');
    t.true(!allowed && retryAfterMs > HOUR_MS - 1000);
  });

  scenario(`${algorithm}: a receipt from before a reset gets no refund`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    // These calls share one log time, so the two windows also end at the same time.
    const [receipt] = await Promise.all([reserve(limiter, 5), limiter.reset('a'), limiter.consume('a', { cost: 8 })]);
    t.deepEqual(await limiter.settle(receipt, 0), { settled: true, remaining: 2 });
    const second = await reserve(limiter, 5, 'b');
    await c.sleep(10);
    await c.client.delete(keyOf('api', 'b'));
    await limiter.consume('b', { cost: 4 });
    t.deepEqual(await limiter.settle(second, 0), { settled: true, remaining: 6 }, 'released clients delete one key');
  });

  for (const [event, setup, cause] of [['no other event', {}, async () => {}], ...RESTARTS] as const) {
    scenario(`${algorithm}: resets by another client end all earlier refunds, with ${event}`, setup, async (t, c) => {
      const admin = limiterOf(c.sim.addClient({ timeoutMs: 20_000 }).client);
      const receipts = [await reserve(limiterOf(c.client), 2)];
      await admin.reset('a');
      receipts.push(await reserve(limiterOf(c.client), 3));
      await Promise.all([admin.reset('a'), admin.reset('a'), admin.consume('a', { cost: 4 })]);
      await cause(c);
      const limiter = limiterOf(c.client);
      const later = await reserve(limiter, 6);
      for (const receipt of receipts) t.deepEqual(await limiter.settle(receipt, 0), { settled: true, remaining: 0 });
      t.deepEqual(await limiter.settle(later, 1), { settled: true, remaining: 5 });
    });
  }

  scenario(`${algorithm}: a reset that is resent after a failover does not forget later calls`, {}, async (t, c) => {
    const caller = c.sim.addClient({ timeoutMs: 20_000 });
    const [limiter, admin] = [limiterOf(c.client), limiterOf(caller.client)];
    const receipt = await reserve(limiter, 8);
    await admin.consume('a');
    const { primary } = c;
    beforeSending(c, caller, 'ATOM', 1, () => c.sim.network.cut(primary.host, caller.process.host));
    const reset = admin.reset('a');
    await c.sleep(50);
    t.like(await limiter.consume('a', { cost: 10 }), { allowed: true });
    c.kill([primary]);
    await reset;
    t.deepEqual(await limiter.settle(receipt, 0), { settled: true, remaining: 0 });
  });

  scenario(`${algorithm}: reset() is one write, and stores nothing for an unused ID`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    const longest = 'x'.repeat(KEY_BYTES_MAX - keyOf('api', '').length);
    await reserve(limiter, 1).then((receipt) => limiter.settle(receipt, 1));
    await limiter.block(longest, HOUR_MS);
    const before = await c.client.put('marker', '');
    for (const id of ['a', 'unused', longest]) await limiter.reset(id);
    t.is((await c.client.put('marker', '')) - before, 4n);
    t.deepEqual(Object.keys(await c.content()), ['marker']);
  });

  scenario(
    `${algorithm}: a settlement counts once if its reply is lost, also if the caller repeats it`,
    {},
    async (t, c) => {
      const caller = c.sim.addClient({ timeoutMs: 20_000 });
      const limiter = limiterOf(caller.client);
      const [first, second] = [await reserve(limiter, 3), await reserve(limiter, 3), await reserve(limiter, 4)];
      const { primary } = c;
      beforeSending(c, caller, 'RSRV', 1, () => c.sim.network.cut(primary.host, caller.process.host));
      const resent = limiter.settle(first, 1);
      t.like(await t.throwsAsync(limiter.settle(second, 0, { timeoutMs: 100 })), { outcome: 'unknown' });
      c.kill([primary]);
      t.deepEqual(await resent, { settled: true, remaining: 2 });
      t.deepEqual(await limiter.settle(second, 0), { settled: false, remaining: 5 });
    },
  );

  for (const [event, setup, cause] of RESTARTS) {
    scenario(`${algorithm}: open and settled receipts survive ${event}`, setup, async (t, c) => {
      const [open, settled] = [await reserve(limiterOf(c.client), 4), await reserve(limiterOf(c.client), 4)];
      await limiterOf(c.client).settle(settled, 3);
      await cause(c);
      t.deepEqual(await limiterOf(c.client).settle(settled, 0), { settled: false, remaining: 3 });
      t.deepEqual(await limiterOf(c.client).settle(open, 1), { settled: true, remaining: 6 });
      t.deepEqual(await replicaVerdicts(c), ['same']);
    });
  }

  scenario(`${algorithm}: 1,000 callers on one client share round trips of 10 ms`, DISTANT, async (t, c) => {
    const limiter = limiterOf(c.client, 1000 * DAY_MS, 10_000);
    await limiter.consume('a', { cost: 1000 });
    const startMs = c.sim.world.nowMs;
    const reserved = await Promise.all(Array.from({ length: 1000 }, () => limiter.reserve('a', { cost: 10 })));
    const settled = await Promise.all(reserved.flatMap(({ receipt }) => (receipt ? limiter.settle(receipt, 3) : [])));
    t.log(`${Math.round(c.sim.world.nowMs - startMs)} ms`);
    t.true(c.sim.world.nowMs - startMs < 500);
    t.deepEqual([settled.length, settled.at(-1)], [900, { settled: true, remaining: 6300 }]);
  });

  scenario(
    `${algorithm}: a full node rejects reserve() but serves settle() and reset()`,
    { memoryBytesMax: 2 ** 20 },
    async (t, c) => {
      const limiter = limiterOf(c.client);
      const [first, second] = [await reserve(limiter, 4), await reserve(limiter, 4)];
      let filled = 0;
      const fill = async (size: number): Promise<void> => {
        for (; ; filled += 1) await c.client.put(`filler ${filled}`, 'x'.repeat(size));
      };
      for (const size of [10_000, 200, 0]) await t.throwsAsync(fill(size), { code: 'KV_OUT_OF_MEMORY' });
      await t.throwsAsync(limiter.reserve('a'), { code: 'KV_OUT_OF_MEMORY' });
      t.deepEqual(await limiter.settle(first, 0), { settled: true, remaining: 6 });
      t.deepEqual(await limiter.settle(second, 5), { settled: true, remaining: 5 });
      await t.throwsAsync(fill(0), { code: 'KV_OUT_OF_MEMORY' });
      await limiter.reset('a');
      t.like(await limiter.peek('a'), { remaining: 10 });
    },
  );

  scenario(`${algorithm}: a receipt works only in its namespace, whose JSON listings omit it`, {}, async (t, c) => {
    const shop = c.client.namespace('shop/', { codec: 'json' });
    const receipt = await reserve(limiterOf(shop), 4);
    const listed = await Array.fromAsync(shop.scan(), ({ value }) => value);
    t.deepEqual(listed, []);
    await t.throwsAsync(limiterOf(c.client).settle(receipt, 0), { code: 'KV_USAGE', message: /receipt must be/ });
    t.like(await limiterOf(shop).settle(receipt, 0), { remaining: 10 });
  });

  scenario(`${algorithm}: invalid costs and unrelated values are rejected`, {}, async (t, c) => {
    const limiter = limiterOf(c.client);
    const receipt = await reserve(limiter, 4);
    for (const cost of [-1, 0.5, Number.NaN, undefined, '1'])
      await t.throwsAsync(limiter.settle(receipt, cost as number), { code: 'KV_USAGE', message: /cost must be/ });
    await t.throwsAsync(limiter.reserve('a', { cost: 11 }), { code: 'KV_USAGE', message: /cost must be/ });
    await c.client.put(keyOf('api', 'a'), 'text');
    await t.throwsAsync(limiter.reserve('a'), { code: 'KV_NOT_INTEGER', message: /no rate limiter wrote/ });
    await t.throwsAsync(limiter.settle(receipt, 0), { code: 'KV_NOT_INTEGER' });
  });
}

function perSecond(client: Client): RateLimiter {
  return client.rateLimiter('api', { algorithm: 'token-bucket', limit: 10, windowMs: 10_000 });
}

scenario('a bucket does not refund the tokens that it has already regained', {}, async (t, c) => {
  const limiter = perSecond(c.client);
  const receipt = await reserve(limiter, 10);
  await pass(c, 7500);
  await limiter.consume('a', { cost: 7 });
  t.deepEqual(await limiter.settle(receipt, 0), { settled: true, remaining: 3 });
});

scenario('a bucket that stays in use refunds a reservation completely', {}, async (t, c) => {
  const limiter = perSecond(c.client);
  await limiter.consume('a', { cost: 8 });
  const receipt = await reserve(limiter, 2);
  await pass(c, 5500);
  await limiter.consume('a', { cost: 5 });
  t.deepEqual(await limiter.settle(receipt, 0), { settled: true, remaining: 2 });
});

scenario(
  'a bucket that has been full since a reservation, thanks to another refund, refunds nothing',
  {},
  async (t, c) => {
    const limiter = perSecond(c.client);
    const [large, small] = [await reserve(limiter, 8), await reserve(limiter, 2)];
    await limiter.settle(large, 0);
    await pass(c, 2100);
    await reserve(limiter, 10);
    t.deepEqual(await limiter.settle(small, 0), { settled: true, remaining: 0 });
  },
);

scenario("a bucket's refund omits the tokens that the refill has returned since another refund", {}, async (t, c) => {
  const limiter = c.client.rateLimiter('api', { algorithm: 'token-bucket', limit: 10, windowMs: 100_000 });
  const [first, second] = [await reserve(limiter, 5), await reserve(limiter, 5)];
  await limiter.settle(first, 0);
  await pass(c, 41_000);
  t.like(await limiter.consume('a', { cost: 9 }), { allowed: true, remaining: 0 });
  t.deepEqual(await limiter.settle(second, 0), { settled: true, remaining: 1 });
});

scenario(
  "the reset of a user who may write only one ID precedes that user's later calls",
  { secret: Buffer.from('s') },
  async (t, c) => {
    const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));
    const prefixes = ['logins/rate/ada/'];
    for (const { node } of c.seats)
      node?.context.access.replace({
        users: [{ name: 'app', passwordHash, read: prefixes, write: prefixes, lock: [] }],
      });
    const limiter = c.sim
      .addClient({ user: 'app', password: 'password' })
      .client.rateLimiter('logins', { limit: 2, windowMs: HOUR_MS });
    await limiter.consume('ada', { cost: 2 });
    t.like((await Promise.all([limiter.reset('ada'), limiter.consume('ada')]))[1], { allowed: true, remaining: 1 });
    await Promise.all([limiter.reset('ada'), limiter.block('ada', HOUR_MS)]);
    t.false((await limiter.peek('ada')).allowed);
  },
);
