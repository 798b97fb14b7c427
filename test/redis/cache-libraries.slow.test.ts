/**
 * Runs unmodified cache libraries in database 1 of three node processes with default options. Each call is pending when
 * the primary is killed. The libraries swallow errors, so the tests check the results and the keys.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../src/index.ts';
import type { PartitionFacts } from '../../src/protocol/cluster-facts.ts';
import { buildEntry } from '../../tools/cluster/checkout.ts';
import type { ProcessCluster } from '../../tools/cluster/cluster.ts';
import { until } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { inTurn, redisClient } from './support/clients.ts';
import * as caches from './support/libraries/caches.ts';

const DATABASE = 'redis/{db1}/';
const OTHER_DATABASES = ['', 'redis/{db2}/', 'redis/{db10}/'];
const KEYS_PER_CALL = 300;
/** The time for the calls to reach the paused primary. A call that takes longer finds it dead. */
const ARRIVAL_MS = 200;
/** The values that a call leaves in a key that was 'old', and in one that was missing. */
const VALUES_AFTER: Record<caches.Effect, readonly (string | undefined)[]> = {
  reads: ['old', undefined],
  lists: ['old', undefined],
  writes: ['new', 'new'],
  fills: ['old', 'new'],
  deletes: [undefined, undefined],
};

interface Site {
  readonly cluster: ProcessCluster;
  readonly kv: Client;
  /** The node that the library connects to. It is the last choice for the primary. */
  readonly gateway: string;
}

const everySecond = (keys: string[]): string[] => keys.filter((_, index) => index % 2 === 0);

async function partitionOfDatabase(kv: Client): Promise<PartitionFacts> {
  return (await kv.admin().partitions())[(await kv.locate(DATABASE)).partition] as PartitionFacts;
}

/** Kills the primary of database 1 while the requests of `work` wait for it. */
async function whilePrimaryIsKilled<T>({ cluster, kv, gateway }: Site, work: () => Promise<T>): Promise<T> {
  let address = gateway;
  const isSettled = async (): Promise<boolean> => {
    address = (await partitionOfDatabase(kv)).primary ?? gateway;
    return address !== gateway && (await kv.admin().partitions()).every(({ inSync }) => inSync.length === 3);
  };
  await until(isSettled, {
    goal: 'the gateway is a backup, and all replicas are in sync',
    timeoutMs: 100_000,
    intervalMs: 100,
  });
  const primary = cluster.node(cluster.endpoints.indexOf(address));
  void primary.signal('SIGSTOP');
  const [result] = await Promise.all([work(), delay(ARRIVAL_MS).then(() => primary.kill())]);
  return result;
}

async function checkBulkCalls(t: ExecutionContext, cache: caches.Cache, site: Site): Promise<void> {
  const calls: caches.Cache['calls'] = {
    read: ['reads', cache.read],
    write: ['writes', (keys) => cache.write(keys, 'new')],
    ...cache.calls,
  };
  const cases = Object.entries(calls).map(([name, [effect, call]], index) => {
    const prefix = `call${index}:`;
    return { name, effect, call, prefix, keys: caches.keysOf(prefix, KEYS_PER_CALL) };
  });
  const expectedAfter = (effect: caches.Effect): unknown[] =>
    Array.from({ length: KEYS_PER_CALL }, (_, index) => VALUES_AFTER[effect][index % 2]);
  for (const { name, keys } of cases) {
    await cache.write(everySecond(keys), 'old');
    t.deepEqual(await cache.read(keys), expectedAfter('reads'), `the keys before ${name}`);
  }
  const results = await whilePrimaryIsKilled(site, () =>
    Promise.all(cases.map(({ call, keys, prefix }) => call(keys, prefix))),
  );
  for (const [index, { name, effect, keys }] of cases.entries()) {
    if (effect === 'lists') t.deepEqual((results[index] as string[]).sort(), everySecond(keys).sort(), name);
    if (effect === 'reads' || effect === 'fills') t.deepEqual(results[index], expectedAfter(effect), name);
    t.deepEqual(await cache.read(keys), expectedAfter(effect), `the keys after ${name}`);
  }
}

async function checkClear(t: ExecutionContext, cache: caches.Cache, site: Site): Promise<void> {
  const redis = await redisClient(t, site.gateway);
  await cache.write(caches.keysOf('page:', 1500), 'old');
  const [, names] = (await inTurn(redis, 'SELECT 1', 'KEYS *')) as [string, string[]];
  t.is(names.length, 1500);
  // The other databases get a key whose name has the library's own prefix.
  const others = OTHER_DATABASES.map((prefix) => prefix + names[0]);
  for (const key of others) await site.kv.put(key, 'other');
  await whilePrimaryIsKilled(site, cache.clear);
  t.is(await redis.call('DBSIZE'), 0);
  for (const key of others) t.is(await site.kv.get(key), 'other', key);
}

for (const [library, open, { serial }] of [
  ['@keyv/redis', caches.openKeyv, needs()],
  ['cache-manager', caches.openCacheManager, needs()],
  ['django-redis', caches.openDjango, needs('django-redis')],
  ["Rails's cache", caches.openRails, needs('ruby-redis', 'rails-cache')],
] as const) {
  for (const [claim, check] of [
    ['completes every bulk call', checkBulkCalls],
    ['clears database 1 and no other', checkClear],
  ] as const) {
    serial(`${library} ${claim} while the primary is killed`, async (t) => {
      const cluster = await servingCluster(t, 27_480, { entry: await buildEntry() });
      await using kv = await cluster.connect({ timeoutMs: 60_000, connectTimeoutMs: 60_000 });
      const gateway = (await partitionOfDatabase(kv)).target.at(-1) as string;
      const cache = open(`redis://${gateway}/1`);
      t.teardown(async () => void (await cache.close()));
      await check(t, cache, { cluster, kv, gateway });
      t.deepEqual(cluster.complaints, []);
    });
  }
}
