/** C27: rate limiters on a simulated cluster, with failovers, a store, a full node and users. */
import { bucketKey } from '../../../src/client/input/recipe-names.ts';
import type { Client, RateLimiter } from '../../../src/client.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { beforeSending, handOver, nodeOf, rebuild, replicaVerdicts } from '../../node/support/coordination.ts';
import { LOCAL_BEHIND, LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { BUCKET, BucketLoad, describeInterval, ID, NAME, tightestInterval } from './support/bucket-load.ts';

const HOUR_MS = 3_600_000;
const ALGORITHMS = ['fixed-window', 'token-bucket'] as const;
/** A simulated machine's clock runs up to a twelfth too fast or too slowly. */
const [SLOWEST, FASTEST] = [11 / 12, 13 / 12];

function hourly(client: Client, algorithm: RateLimiter['algorithm'] = 'token-bucket'): RateLimiter {
  return client.rateLimiter('own/rate', { algorithm, limit: 3, windowMs: HOUR_MS });
}

/** Runs 64 callers on four clients before, during and after `disturb`. */
async function loadDuring(c: StoredCluster, disturb: () => unknown): Promise<BucketLoad> {
  const random = c.sim.world.random('callers');
  const clients = Array.from({ length: 4 }, () => c.sim.addClient({ timeoutMs: 20_000 }).client);
  const load = new BucketLoad(clients, { nowMs: () => c.sim.world.nowMs, pause: () => c.sleep(random.below(200)) });
  await c.sleep(1000 + random.below(1000));
  await disturb();
  await c.sleep(4000);
  await load.stop();
  return load;
}

const FAILOVERS: Readonly<Record<string, (c: StoredCluster) => unknown>> = {
  'is killed': (c) => c.kill([c.primary]),
  'is cut off from its peers': (c) => c.cutOff(c.primary),
  'is paused and resumed': async (c) => {
    const { process } = c.primary;
    process?.pause();
    await c.sleep(2000);
    process?.resume();
  },
  'hands over': (c) => handOver(c, c.backups[0]),
};

for (const [index, [fault, disturb]] of Object.entries(FAILOVERS).entries()) {
  for (const seed of [1 + index, 5 + index]) {
    scenario(
      `64 callers stay within the rate limit when the primary ${fault} (seed ${seed})`,
      { seed },
      async (t, c) => {
        const epochOf = (): number | undefined => c.map.partitions[0]?.epoch;
        const [epoch, startMs] = [epochOf(), c.sim.world.nowMs];
        const load = await loadDuring(c, () => disturb(c));
        const rates = c.seats.map(({ machine }) => machine.rate);
        const tightest = tightestInterval(
          load.allowed,
          rates.reduce((a, b) => Math.max(a, b)),
        );
        t.log(`${load.calls} calls took ${load.tokens} tokens; ${describeInterval(tightest)}`);
        t.not(epochOf(), epoch);
        t.deepEqual(load.errors, []);
        t.true(tightest.tokens <= tightest.bound);
        const refilled = ((c.sim.world.nowMs - startMs - 500) * SLOWEST * BUCKET.limit) / BUCKET.windowMs;
        t.true(load.tokens >= BUCKET.capacity + refilled, 'the failover loses no tokens');
      },
    );
  }
}

scenario(
  'self-test: the rate limit checker of this file detects excess requests when a token bucket is deliberately reset during a failover',
  {},
  async (t, c) => {
    const load = await loadDuring(c, async () => {
      c.kill([c.primary]);
      await c.client.rateLimiter(NAME, BUCKET).reset(ID);
    });
    const tightest = tightestInterval(load.allowed, FASTEST);
    t.log(describeInterval(tightest));
    t.true(tightest.tokens > tightest.bound);
  },
);

scenario(
  'each concurrent consume() call on a token bucket writes exactly one replication log entry',
  {},
  async (t, c) => {
    const limiter = hourly(c.client);
    await limiter.consume('a');
    const entries = (): number => nodeOf(c.primary).context.primaries[0]?.log.next ?? 0;
    const before = entries();
    const results = await Promise.all(Array.from({ length: 64 }, () => limiter.consume('a')));
    t.deepEqual([results.filter(({ allowed }) => allowed).length, entries() - before], [2, 64]);
  },
);

scenario('a token bucket refills at the steady rate that retryAfterMs predicts', {}, async (t, c) => {
  const limiter = c.client.rateLimiter('even', { algorithm: 'token-bucket', limit: 3, windowMs: 10_000, capacity: 5 });
  await limiter.consume('a', { cost: 5 });
  const { retryAfterMs } = await limiter.consume('a', { cost: 2 });
  t.true(retryAfterMs > 6600 && retryAfterMs <= 6667, `${retryAfterMs}`);
  const { rate } = c.primary.machine;
  await c.sleep((retryAfterMs - 20) / rate);
  t.like(await limiter.peek('a', { cost: 2 }), { allowed: false, remaining: 1 });
  t.like(await limiter.consume('a', { cost: 2 }), { allowed: false, remaining: 1 });
  await c.sleep(20 / rate);
  t.deepEqual(await limiter.consume('a', { cost: 2 }), { allowed: true, remaining: 0, retryAfterMs: 0 });
  await c.sleep(20_000);
  t.deepEqual(await c.content(), {});
  t.like(await limiter.peek('a'), { remaining: 5 });
});

scenario(
  "after a rate limiter's temporary block() of an ID ends, a token bucket still counts the ID's earlier requests, but a fixed window does not",
  {},
  async (t, c) => {
    const remaining: number[] = [];
    for (const limiter of ALGORITHMS.map((algorithm) => hourly(c.client, algorithm))) {
      await limiter.consume('a');
      await limiter.block('a', 1000);
      await c.sleep(900 / FASTEST);
      t.false((await limiter.consume('a')).allowed);
      await c.sleep(300);
      remaining.push((await limiter.peek('a')).remaining);
      t.true((await limiter.consume('a')).allowed);
    }
    t.deepEqual(remaining, [3, 2]);
  },
);

scenario('a consume() call counts once even if its reply is lost in a failover', {}, async (t, c) => {
  const caller = c.sim.addClient({ timeoutMs: 20_000 });
  const limiter = hourly(caller.client);
  const yearMs = 365 * 24 * HOUR_MS;
  await limiter.block('blocked', yearMs);
  const { primary } = c;
  beforeSending(c, caller, 'RATE', 1, () => c.sim.network.cut(primary.host, caller.process.host));
  const calls = Promise.all([limiter.consume('a'), limiter.consume('blocked')]);
  await c.sleep(50);
  t.like(await hourly(c.client).peek('a'), { remaining: 2 });
  c.kill([primary]);
  const [allowed, denied] = await calls;
  t.deepEqual(allowed, { allowed: true, remaining: 2, retryAfterMs: 0 });
  t.true(denied.retryAfterMs > yearMs - 50 && denied.retryAfterMs <= yearMs, `${denied.retryAfterMs}`);
  t.like(await limiter.peek('a'), { remaining: 2 });
});

for (const [fault, disturb] of Object.entries(FAILOVERS)) {
  scenario(`the pipelined calls of one client keep their order when the primary ${fault}`, {}, async (t, c) => {
    const limiter = hourly(c.sim.addClient({ timeoutMs: 60_000 }).client);
    await limiter.reset('a');
    const runRound = async (): Promise<string> => {
      const takes = [limiter.consume('a'), limiter.consume('a'), limiter.peek('a')];
      const blocked = [limiter.block('a', HOUR_MS), limiter.consume('a'), limiter.reset('a')];
      const results = await Promise.all([...takes, ...blocked]);
      return results.flatMap((result) => (result ? `${result.allowed} ${result.remaining}` : [])).join(', ');
    };
    const rounds = Promise.all(Array.from({ length: 20 }, runRound));
    await c.sleep(3);
    await disturb(c);
    t.deepEqual(await rounds, Array(20).fill('true 2, true 1, true 1, false 0'));
  });
}

scenario("a token bucket's updates to its key reach watches and client-side caches", {}, async (t, c) => {
  const { client } = c.sim.addClient({ nearCache: true });
  const [limiter, key] = [hourly(client), bucketKey('own/rate', 'a')];
  await using mirror = await c.client.mirror('own/rate/bucket/');
  await limiter.consume('a');
  for (let read = 0; read < 6; read += 1) await client.get(key);
  await limiter.block('a', 2 * HOUR_MS);
  await mirror.sync();
  const stored = await c.client.get(key);
  t.deepEqual([await client.get(key), mirror.get(key)], [stored, stored]);
  await using _ = await c.client.register(bucketKey('own/rate', 'b'), '0 0 0');
  await t.throwsAsync(limiter.consume('b'), { code: 'KV_FENCED' });
});

const RESTARTS = [
  ['a primary change to a replica rebuilt from a snapshot', {}, rebuildAndHandOver],
  ['a crash of all nodes', { store: LOCAL_THROUGH }, (c: StoredCluster) => c.killAndStart()],
  ['a stop of all nodes', { store: LOCAL_BEHIND }, (c: StoredCluster) => c.stop().then(() => c.start())],
] as const;

async function rebuildAndHandOver(c: StoredCluster): Promise<void> {
  const [backup] = c.backups;
  await rebuild(c, backup);
  await handOver(c, backup);
}

for (const [event, setup, cause] of RESTARTS) {
  scenario(`rate limit counters and blocked IDs survive ${event}`, setup, async (t, c) => {
    for (const algorithm of ALGORITHMS) {
      await hourly(c.client, algorithm).consume('a', { cost: 2 });
      await hourly(c.client, algorithm).block('b', HOUR_MS);
    }
    await cause(c);
    for (const limiter of ALGORITHMS.map((algorithm) => hourly(c.client, algorithm))) {
      t.deepEqual(await limiter.consume('a'), { allowed: true, remaining: 0, retryAfterMs: 0 });
      const { retryAfterMs } = await limiter.consume('b');
      t.true(retryAfterMs > HOUR_MS - 120_000 && retryAfterMs < HOUR_MS, `${retryAfterMs}`);
    }
    t.deepEqual(await replicaVerdicts(c), ['same']);
  });
}

scenario(
  'a node at its memory limit rejects consume() and block() but serves peek() and reset()',
  { memoryBytesMax: 2 ** 20 },
  async (t, c) => {
    const limiter = hourly(c.client);
    await limiter.consume('a');
    let filled = 0;
    const fill = async (size: number): Promise<void> => {
      for (; ; filled += 1) await c.client.put(`filler ${filled}`, 'x'.repeat(size));
    };
    for (const size of [10_000, 200, 0]) await t.throwsAsync(fill(size), { code: 'KV_OUT_OF_MEMORY' });
    await t.throwsAsync(limiter.consume('b'), { code: 'KV_OUT_OF_MEMORY' });
    await t.throwsAsync(limiter.block('b', 1000), { code: 'KV_OUT_OF_MEMORY' });
    t.like(await limiter.peek('a'), { remaining: 2 });
    await limiter.reset('a');
    await c.client.deleteMany(['filler 0', 'filler 1', 'filler 2']);
    await c.sleep(1000);
    t.like(await limiter.consume('a'), { allowed: true, remaining: 2 });
  },
);

scenario(
  'peek() needs only read permission, while consume() and block() also need write permission',
  { secret: Buffer.from('secret') },
  async (t, c) => {
    const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));
    const users = [
      { name: 'writer', passwordHash, read: ['own/'], write: ['own/'] },
      { name: 'reader', passwordHash, read: ['own/'] },
    ];
    for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
    const clientOf = (user: string): Client => c.sim.addClient({ user, password: 'password' }).client;
    const forbidden = { code: 'KV_FORBIDDEN' };
    for (const algorithm of ALGORITHMS) {
      const [writer, reader] = [hourly(clientOf('writer'), algorithm), hourly(clientOf('reader'), algorithm)];
      await writer.consume('a');
      await writer.block('b', HOUR_MS);
      t.deepEqual([(await reader.peek('a')).remaining, (await reader.peek('b')).remaining], [2, 0]);
      await t.throwsAsync(reader.consume('a'), forbidden);
      await t.throwsAsync(reader.block('a', 1000), forbidden);
    }
    await t.throwsAsync(clientOf('writer').rateLimiter('other', BUCKET).consume('a'), forbidden);
  },
);

function perSecond(client: Client, capacity: number): RateLimiter {
  return client.rateLimiter('own/rate', { algorithm: 'token-bucket', limit: 1, windowMs: 1000, capacity });
}

scenario(
  'a raised rate applies to the time since the last call, also after a restart',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    await hourly(c.client).consume('a', { cost: 3 });
    t.like(await perSecond(c.client, 10).peek('a'), { remaining: 7 });
    const { allowed, retryAfterMs } = await perSecond(c.client, 3).peek('a');
    t.true(!allowed && retryAfterMs <= 1000);
    await c.killAndStart();
    await c.sleep(5000);
    t.like(await hourly(c.client).peek('a'), { remaining: 0 });
    t.like(await perSecond(c.client, 3).peek('a'), { remaining: 3 });
    t.like(await perSecond(c.client, 3).consume('a'), { allowed: true, remaining: 2 });
  },
);

scenario('after a block, a raised rate applies from its first call even if that is denied', {}, async (t, c) => {
  await hourly(c.client).consume('a', { cost: 3 });
  await hourly(c.client).block('a', 1);
  const { allowed, retryAfterMs } = await perSecond(c.client, 3).consume('a');
  t.true(!allowed && retryAfterMs <= 1000);
  await c.sleep(retryAfterMs / SLOWEST);
  t.true((await perSecond(c.client, 3).consume('a')).allowed);
});

scenario(
  'a bucket that was stored without its rate is read, and gains the rate with its next call',
  {},
  async (t, c) => {
    for (const id of ['a', 'b']) await c.client.put(bucketKey('own/rate', id), '0 0 1200000', { ttlMs: 1_200_000 });
    t.like(await hourly(c.client).consume('a'), { remaining: 1 });
    t.like(await perSecond(c.client, 10).consume('a'), { remaining: 7 });
    t.like(await perSecond(c.client, 10).consume('b'), { retryAfterMs: 1000 }, 'an unknown rate leaves no debt');
    t.deepEqual(await replicaVerdicts(c), ['same']);
  },
);

scenario(
  'every call of a limiter with failFast ends early in an outage, unless it overrides the option',
  {},
  async (t, c) => {
    const { client } = c.sim.addClient({ timeoutMs: 20_000 });
    await client.get('a');
    c.kill(c.seats);
    for (const algorithm of ALGORITHMS) {
      const limiter = client.rateLimiter('api', { algorithm, limit: 3, windowMs: 1000, failFast: true });
      const startMs = c.sim.world.nowMs;
      const calls: Promise<unknown>[] = [
        limiter.consume('a'),
        limiter.peek('b'),
        limiter.block('c', 1),
        limiter.reset('d'),
      ];
      await Promise.all(calls.map((call) => t.throwsAsync(call)));
      t.true(c.sim.world.nowMs - startMs < 4000, algorithm);
      await t.throwsAsync(limiter.consume('e', { failFast: false }), { code: 'KV_UNREACHABLE' });
      t.true(c.sim.world.nowMs - startMs > 15_000, algorithm);
    }
  },
);
