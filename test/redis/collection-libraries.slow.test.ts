/** Runs unmodified libraries that use collections in database 1 of three node processes with default options. */
import test from 'ava';
import type { Client } from '../../src/index.ts';
import { type ProcessCluster, startBuiltCluster } from '../../tools/cluster/cluster.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { pythonWith } from '../../tools/test/requirements.ts';
import { declareGroup, killPrimary, type Site } from './support/libraries/groups.ts';
import { bottleneck } from './support/libraries/node-libraries.ts';
import { program } from './support/libraries/workload.ts';

const LARAVEL_CLAIMS = {
  cache: "Laravel's cache retains every write under its lock",
  tags: "Laravel's cache flushes exactly the entries of a tag",
  limiter: "Laravel's rate limiter counts each hit exactly once",
  throttle: "Laravel's throttle counts each call exactly once",
  funnel: "Laravel's funnel runs one callback at a time",
};

let cluster: ProcessCluster;
let kv: Client;
let tagCount = 0;

test.before('start the cluster', async () => {
  cluster = await startBuiltCluster({ port: await reservePort() });
  kv = await cluster.connect({ timeoutMs: 60_000, connectTimeoutMs: 60_000 });
});

test.after.always('stop the cluster', async () => {
  await kv?.close();
  await cluster?.kill();
  await cluster?.[Symbol.asyncDispose]();
});

const site = (): Site => ({
  cluster,
  kv,
  urlOf: (address) => `redis://${address}/1`,
  caFile: '',
  newTag: () => `app${tagCount++}`,
});

declareGroup(site, 'while the primary is killed', killPrimary, [
  { claim: 'bottleneck runs one job at a time and counts each exactly once', workload: bottleneck },
  {
    claim: "Symfony's Lock has one writer or several readers at a time",
    workload: program('php', 'symfony-lock.php'),
    requires: ['php', 'phpredis', 'symfony-lock'],
  },
  {
    claim: "the moving window of Python's limits admits exactly its limit",
    workload: program(pythonWith('limits, redis'), 'limits-window.py'),
    requires: ['python-limits', 'redis-py'],
  },
  ...Object.entries(LARAVEL_CLAIMS).map(([feature, claim]) => ({
    claim,
    workload: program('php', 'laravel.php', feature),
    copies: feature === 'tags' ? 1 : 2,
    requires: ['php', 'phpredis', 'laravel-cache', 'laravel-redis'] as const,
  })),
]);
