/** The rows for locks and the recipes, beside the libraries that do the same job on Redis. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Redis } from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { Mutex, Semaphore } from 'redis-semaphore';
import type { Client } from '../../../../src/client.ts';
import { until } from '../../../until.ts';
import {
  CALLERS,
  type Command,
  fill,
  freshName,
  KEYS,
  keyAt,
  openRedis,
  repeat,
  TTL_MS,
  times,
  VALUE,
  viaRedis,
} from '../loads.ts';
import { type Job, onEtcd, onKeyval, onRedis, type Row, type RowOptions, redisRow, row, type Side } from '../row.ts';
import type { Etcd, Keyval } from '../systems.ts';
import { GET } from './redis.ts';

const CONTENDERS = 16;
const SCHEDULES = 200;
const SCHEDULE_PERIOD_MS = 1000;
/** The TTL of the keys that every operation creates, which would otherwise fill the memory. */
const SHORT_TTL_MS = 5000;
const PATIENT = { acquireTimeout: 60_000, acquireAttemptsLimit: Number.POSITIVE_INFINITY };

type Call = (kv: Client, index: number, loop: number) => Promise<unknown>;

const doNothing = (): void => undefined;

/** Returns a job in which concurrent callers share one client. */
function calling(callers: number, call: Call): Job<Keyval> {
  return ({ kv }) => repeat(callers, (index, loop) => call(kv, index, loop));
}

export function lockOwnKeys(callers: number = CALLERS): Job<Keyval> {
  return calling(callers, (kv, _, loop) => kv.lock(`lock:${loop}`, doNothing));
}

/** Acquires and releases a lock or a permit of redis-semaphore. */
function redisSemaphore(callers: number, create: (redis: Redis, loop: number) => Mutex): Side {
  const call: Command['call'] = async (redis, _, loop) => {
    const held = create(redis, loop);
    await held.acquire();
    await held.release();
  };
  return onRedis(viaRedis('pipe', { callers, call }));
}

const ownMutex = (redis: Redis, loop: number): Mutex => new Mutex(redis, `mutex:${loop}`, PATIENT);
const etcdLock: Job<Etcd> = ({ client }) => repeat(CALLERS, (_, loop) => client.lock(`lock:${loop}`).do(doNothing));
const NATIVE_LOCK = onKeyval('native lock', lockOwnKeys());

function semaphoreRow(label: string, permits: number): Row {
  const job: Job<Keyval> = ({ kv }) => {
    const semaphore = kv.semaphore(`permits:${permits}`, permits);
    return repeat(CONTENDERS, () => semaphore.withPermit(doNothing));
  };
  const create = (redis: Redis): Mutex => new Semaphore(redis, `permits:${permits}`, permits, PATIENT);
  return row(`semaphore, ${label}`, job, redisSemaphore(CONTENDERS, create));
}

export function rateLimiter(algorithm: 'fixed-window' | 'token-bucket'): Job<Keyval> {
  return ({ kv }) => {
    const limiter = kv.rateLimiter(algorithm, { algorithm, limit: 1_000_000, windowMs: 60_000 });
    return repeat(CALLERS, (index) => limiter.consume(`${index % KEYS}`));
  };
}

export const flexibleLimiter: Job = async (system) => {
  const storeClient = await openRedis(system, 0, { enableAutoPipelining: true });
  const limiter = new RateLimiterRedis({ storeClient, points: 1e9, duration: 60 });
  return repeat(CALLERS, (index) => limiter.consume(`${index % KEYS}`));
};

function barrier(participants: number): Job<Keyval> {
  return ({ kv }) => {
    const name = freshName();
    return repeat(1, () => Promise.all(times(participants, () => kv.barrier(name, participants).wait())), participants);
  };
}

const latch = calling(CONTENDERS, (kv) => {
  const opened = kv.latch(freshName(), 1, { ttlMs: TTL_MS });
  return Promise.all([opened.wait(), opened.countDown('only')]);
});

const schedule: Job<Keyval> = async ({ kv, stack }) => {
  const { signal } = stack.adopt(new AbortController(), (controller) => controller.abort());
  const errors: unknown[] = [];
  let runs = 0;
  for (const name of times(SCHEDULES, freshName))
    kv.schedule(name, { everyMs: SCHEDULE_PERIOD_MS, signal }, () => runs++).catch((error) => errors.push(error));
  await until(() => runs >= SCHEDULES || errors.length > 0, { goal: 'the schedules have started' });
  return async (durationMs) => {
    const before = runs;
    await delay(Math.max(1, Math.round(durationMs / SCHEDULE_PERIOD_MS)) * SCHEDULE_PERIOD_MS);
    if (errors.length > 0) throw errors[0];
    return runs - before;
  };
};

/** Returns a job that only finds stored results, because it has made the same calls before. */
function repeated(call: (kv: Client, key: string) => Promise<unknown>): Job<Keyval> {
  return async ({ kv }) => {
    await fill((key) => call(kv, key));
    return repeat(CALLERS, (index) => call(kv, keyAt(index)));
  };
}

const cached = (kv: Client, key: string, ttlMs = TTL_MS): Promise<unknown> =>
  kv.cached(`cached/${key}`, { ttlMs }, () => VALUE);
const idempotent = (kv: Client, id: string, ttlMs = TTL_MS): Promise<unknown> =>
  kv.idempotent(`done/${id}`, { ttlMs }, () => VALUE);
const HAS_IDEMPOTENT: RowOptions = { isSupported: ({ kv }) => 'idempotent' in kv };

const CACHE_MISS: Command = {
  async call(redis) {
    const key = freshName();
    await redis.get(key);
    await redis.set(key, VALUE, 'PX', SHORT_TTL_MS);
  },
};

/** The usual idempotency key on Redis: a claim, which the result then replaces. */
const CLAIM_AND_STORE: Command = {
  async call(redis) {
    const key = freshName();
    await redis.set(key, 'pending', 'PX', SHORT_TTL_MS, 'NX');
    await redis.set(key, VALUE, 'PX', SHORT_TTL_MS);
  },
};

/** The calls that are compared with a plain lock. */
const BUILT_ON_LOCKS: Readonly<Record<string, Call>> = {
  'lock of three keys': (kv, _, loop) => kv.lock([`a:${loop}`, `b:${loop}`, `c:${loop}`], doNothing),
  'lock and put': (kv, index, loop) => kv.lock(`fenced:${loop}`, (lock) => lock.put(`${index}`)),
  tryLock: async (kv, _, loop) => (await kv.tryLock(`try:${loop}`))?.release(),
  'Web Lock': (kv, _, loop) => kv.lockManager('web').request(`${loop}`, doNothing),
  'lead and resign': (kv, _, loop) => kv.lead(`leader:${loop}`, { value: VALUE }, doNothing),
  'register and close': async (kv, _, loop) => (await kv.register(`service/${loop}`, VALUE)).close(),
  'oncePer, first call': (kv) => kv.oncePer(freshName(), { periodMs: TTL_MS }, doNothing),
};

export const recipeRows: readonly Row[] = [
  row('lock', lockOwnKeys(), redisSemaphore(CALLERS, ownMutex)),
  row('lock, beside etcd', lockOwnKeys(), onEtcd(etcdLock)),
  row('lock, one caller', lockOwnKeys(1), redisSemaphore(1, ownMutex)),
  row(
    'lock, 16 contend',
    calling(CONTENDERS, (kv) => kv.lock('wanted', doNothing)),
    redisSemaphore(CONTENDERS, (redis) => ownMutex(redis, 0)),
  ),
  semaphoreRow('free', 64),
  semaphoreRow('16 contend for 4', 4),
  ...Object.entries(BUILT_ON_LOCKS).map(([name, call]) => row(name, calling(CALLERS, call), NATIVE_LOCK)),
  ...[8, 256].map((participants) => row(`barrier of ${participants}, per caller`, barrier(participants), NATIVE_LOCK)),
  row('latch', latch, NATIVE_LOCK),
  row('rate limiter, fixed-window', rateLimiter('fixed-window'), onRedis(flexibleLimiter)),
  row('rate limiter, token-bucket', rateLimiter('token-bucket'), onRedis(flexibleLimiter)),
  redisRow('redis rate-limiter-flexible', flexibleLimiter),
  row('schedule, per run', schedule, NATIVE_LOCK, { isContinuous: true }),
  row('cached, hit', repeated(cached), onRedis(viaRedis('pipe', GET))),
  row(
    'cached, miss',
    calling(CALLERS, (kv) => cached(kv, freshName(), SHORT_TTL_MS)),
    onRedis(viaRedis('pipe', CACHE_MISS)),
  ),
  row(
    'idempotent, first call',
    calling(CALLERS, (kv) => idempotent(kv, freshName(), SHORT_TTL_MS)),
    onRedis(viaRedis('pipe', CLAIM_AND_STORE)),
    HAS_IDEMPOTENT,
  ),
  row('idempotent, duplicate', repeated(idempotent), onRedis(viaRedis('pipe', GET)), HAS_IDEMPOTENT),
];
