/** The workloads of the Node.js libraries. See workload.ts. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import Bottleneck from 'bottleneck';
import { RedisStore } from 'connect-redis';
import express from 'express';
import session from 'express-session';
import { Redis } from 'ioredis';
import { RateLimiterRedis, RateLimiterRes } from 'rate-limiter-flexible';
import { createClient, type RedisClientType } from 'redis';
import { Mutex } from 'redis-semaphore';
import { repeat, type Target, type Workload } from './workload.ts';

/** Longer than the test, so that no lock or key expires on a slow machine. */
const TTL_MS = 600_000;

interface Redlock {
  lock(resources: string[], ttlMs: number): Promise<RedlockLock>;
}
interface RedlockLock {
  extend(ttlMs: number): Promise<RedlockLock>;
  unlock(): Promise<void>;
}
const Redlock: new (clients: Redis[], options: object) => Redlock = createRequire(import.meta.url)('redlock');

/** Connection errors are ignored here and below, because the clients reconnect and a failed command rejects. */
function withIoredis(work: (redis: Redis, target: Target) => Promise<void>): Workload {
  return (target) => {
    const redis = new Redis(target.url, { tls: { ca: readFileSync(target.caFile) } }).on('error', () => undefined);
    return work(redis, target).finally(() => redis.disconnect());
  };
}

function withNodeRedis(work: (redis: RedisClientType, target: Target) => Promise<void>): Workload {
  return async (target) => {
    const socket = { tls: true, ca: readFileSync(target.caFile) } as const;
    const redis: RedisClientType = createClient({ url: target.url, socket });
    await redis.on('error', () => undefined).connect();
    await work(redis, target).finally(() => redis.destroy());
  };
}

/** Adds 1 in two steps, which is correct only under a lock. */
async function readAndWrite(redis: Redis, tag: string): Promise<number> {
  const count = Number(await redis.get(`${tag}:count`)) + 1;
  await redis.set(`${tag}:count`, count);
  return count;
}

export const ioredis: Workload = withIoredis((redis, target) =>
  repeat(target, async () => {
    const [key, twin] = [`${target.tag}:count`, `${target.tag}:twin`];
    const replies = await redis.multi().incr(key).incr(twin).pexpire(key, TTL_MS).exec();
    const count = replies?.[0]?.[1] as number;
    assert.deepEqual(
      replies,
      [count, count, 1].map((reply) => [null, reply]),
    );
    return count;
  }),
);

export const nodeRedis: Workload = withNodeRedis((redis, target) =>
  repeat(target, async () => {
    const [key, own] = [`${target.tag}:count`, `${target.tag}:${target.copy}`];
    const count = await redis.incr(key);
    const replies = await redis.multi().set(own, count).get(own).exec();
    assert.deepEqual(replies, ['OK', `${count}`]);
    return count;
  }),
);

export function redlock(...names: string[]): Workload {
  return withIoredis(async (redis, target) => {
    const resources = names.map((name) => `${target.tag}:${name}`);
    const ownResources = resources.map((resource) => `${resource}:${target.copy}`);
    const patient = new Redlock([redis], { retryCount: -1, retryDelay: 20, retryJitter: 20 });
    const impatient = new Redlock([redis], { retryCount: 0 });
    const heldThroughout = await impatient.lock(ownResources, TTL_MS);
    await repeat(target, async () => {
      const lock = await patient.lock(resources, TTL_MS);
      const count = await readAndWrite(redis, target.tag);
      await lock.unlock();
      return count;
    });
    await assert.rejects(impatient.lock(ownResources, TTL_MS), { name: 'LockError' });
    await (await heldThroughout.extend(TTL_MS)).unlock();
  });
}

export const mutex: Workload = withIoredis(async (redis, target) => {
  const options = { lockTimeout: TTL_MS, acquireTimeout: TTL_MS, refreshInterval: 200 };
  const ownKey = `${target.tag}:${target.copy}`;
  const heldThroughout = new Mutex(redis, ownKey, options);
  await heldThroughout.acquire();
  await repeat(target, async () => {
    const lock = new Mutex(redis, target.tag, options);
    await lock.acquire();
    const count = await readAndWrite(redis, target.tag);
    await lock.release();
    return count;
  });
  assert.equal(await new Mutex(redis, ownKey, { acquireAttemptsLimit: 1 }).tryAcquire(), false);
  assert.ok(heldThroughout.isAcquired);
  await heldThroughout.release();
});

export const rateLimiter: Workload = withIoredis(async (redis, target) => {
  const points = 5;
  const limiter = new RateLimiterRedis({ storeClient: redis, points, duration: TTL_MS / 1000 });
  await repeat(target, async () => {
    const [isAllowed, result] = await limiter.consume(target.tag).then(
      (allowed) => [true, allowed],
      (rejected) => [false, rejected],
    );
    if (!(result instanceof RateLimiterRes)) throw result;
    assert.equal(isAllowed, result.consumedPoints <= points);
    assert.ok(result.msBeforeNext > 0 && result.msBeforeNext <= TTL_MS);
    return result.consumedPoints;
  });
  assert.equal((await limiter.get(target.tag))?.remainingPoints, 0);
});

/** One visitor of an Express application, whose session counts the visits. */
export const connectRedis: Workload = withNodeRedis(async (client, target) => {
  const store = new RedisStore({ client, prefix: `${target.tag}:session:` });
  const app = express().use(session({ store, secret: 'test', resave: false, saveUninitialized: false }));
  app.get('/', (request, response) => {
    const data = request.session as { visits?: number };
    data.visits = (data.visits ?? 0) + 1;
    response.json(data.visits);
  });
  await using server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  let cookie = '';
  await repeat(target, async () => {
    const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, { headers: { cookie } });
    cookie ||= response.headers.get('set-cookie')?.split(';')[0] ?? '';
    return (await response.json()) as number;
  });
  assert.equal(await store.length(), 1);
  await store.clear();
  assert.equal(await store.length(), 0);
});

/** ioredis sends unanswered commands again after it reconnects, so this round is idempotent. */
export const reconnectingIoredis: Workload = withIoredis((redis, target) =>
  repeat(target, () => readAndWrite(redis, target.tag)),
);

/** node-redis rejects the commands that were in flight when the connection broke, and queues later ones. */
export const reconnectingNodeRedis: Workload = withNodeRedis((redis, target) => {
  const again = <T>(command: () => Promise<T>): Promise<T> =>
    command().catch((error) => (redis.isReady || target.stop.aborted ? Promise.reject(error) : again(command)));
  return repeat(target, async () => {
    const count = Number(await again(() => redis.get(`${target.tag}:count`))) + 1;
    await again(() => redis.set(`${target.tag}:count`, count));
    return count;
  });
});

/** Runs one job at a time among all clients. Each job also takes 1 from the reservoir. */
export const bottleneck: Workload = async (target) => {
  const reservoir = 1_000_000;
  const limiter = new Bottleneck({
    id: target.tag,
    maxConcurrent: 1,
    reservoir,
    datastore: 'ioredis',
    clientOptions: target.url,
    clientTimeout: TTL_MS,
  });
  const failed = new Promise<never>((_, reject) => limiter.on('error', reject));
  const job = async (): Promise<number> => {
    const count = await readAndWrite(limiter.clients().client, target.tag);
    const state = [await limiter.running(), await limiter.done(), await limiter.currentReservoir()];
    assert.deepEqual(state, [1, count - 1, reservoir - count]);
    return count;
  };
  await repeat(target, () => Promise.race([limiter.schedule(job), failed])).finally(() => limiter.disconnect(false));
};
