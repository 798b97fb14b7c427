/**
 * Runs unmodified Redis libraries and programs against three node processes, with TLS and a password, while nodes are
 * killed.
 */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import type { Client } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { type ProcessCluster, startBuiltCluster } from '../../tools/cluster/cluster.ts';
import { pythonWith } from '../../tools/test/requirements.ts';
import { needs } from '../helpers/needs.ts';
import { declareGroup, killPrimary, restartGateway, type Site } from './support/libraries/groups.ts';
import * as node from './support/libraries/node-libraries.ts';
import { program } from './support/libraries/workload.ts';

const SECRET = 'the-secret-of-the-library-tests';

let certificates: Certificates;
let cluster: ProcessCluster;
let kv: Client;
let tagCount = 0;

test.before('start the cluster', async () => {
  certificates = new Certificates();
  const secretFile = join(certificates.folder, 'secret');
  writeFileSync(secretFile, SECRET, { mode: 0o600 });
  const args = [...certificates.args, '--secret-file', secretFile, '--redis-cross-slot', 'split', '--redis-flush'];
  cluster = await startBuiltCluster({ port: 27_440, args, hasState: true });
  kv = await cluster.connect({ secret: SECRET, tls: { ca: readFileSync(certificates.options.tlsCa) } });
});

test.after.always('stop the cluster', async () => {
  await kv?.close();
  await cluster?.kill();
  await cluster?.[Symbol.asyncDispose]();
  certificates[Symbol.dispose]();
});

const site = (): Site => ({
  cluster,
  kv,
  urlOf: (address) => `rediss://:${SECRET}@${address}`,
  caFile: certificates.options.tlsCa,
  newTag: () => `{tag${tagCount++}}`,
});

async function runTool(tool: string, ...args: string[]): Promise<{ stdout: string; stderr: string }> {
  const [host = '', port = ''] = cluster.node(0).address.split(':');
  const options = ['-h', host, '-p', port, '--tls', '--cacert', certificates.options.tlsCa, '-a', SECRET];
  return await promisify(execFile)(tool, [...options, ...args]);
}

needs('redis-tools').serial('redis-cli writes, reads and lists keys in RESP2 and RESP3', async (t) => {
  const cli = async (...args: string[]): Promise<string> => (await runTool('redis-cli', ...args)).stdout;
  t.is(await cli('set', 'greeting', 'hello'), 'OK\n');
  t.is(await cli('-3', 'get', 'greeting'), 'hello\n');
  t.is(await cli('--scan', '--pattern', 'greet*'), 'greeting\n');
  t.is(await kv.get('greeting'), 'hello');
});

needs('redis-tools').serial(
  'redis-benchmark runs SET, GET and INCR without warnings, and each INCR counts',
  async (t) => {
    const { stdout, stderr } = await runTool('redis-benchmark', '-t', 'set,get,incr', '-n', '500', '-c', '5', '--csv');
    t.regex(stdout, /^"SET",.*\n"GET",.*\n"INCR",/m);
    t.is(stderr, '');
    t.is(await kv.get('counter:__rand_int__'), '500');
  },
);

const djangoPython = pythonWith('django_redis');

declareGroup(site, 'while the primary of the keys is killed', killPrimary, [
  { claim: 'ioredis applies each MULTI block exactly once', workload: node.ioredis },
  { claim: 'node-redis applies each INCR exactly once', workload: node.nodeRedis },
  { claim: 'redlock gives one resource to one holder at a time', workload: node.redlock('a') },
  {
    claim: 'redlock gives three resources with one hash tag to one holder at a time',
    workload: node.redlock('a', 'b', 'c'),
  },
  { claim: "redis-semaphore's mutex has one holder at a time", workload: node.mutex },
  { claim: 'rate-limiter-flexible counts each request exactly once', workload: node.rateLimiter },
  { claim: 'connect-redis retains every change to a session', workload: node.connectRedis, copies: 1 },
  {
    claim: "redis-py's Lock has one holder at a time",
    workload: program(pythonWith('redis'), 'redis-py-lock.py'),
    requires: ['redis-py'],
  },
  {
    claim: "Django's cache serves set_many, touch and exact increments",
    workload: program(djangoPython, 'django-cache.py'),
    requires: ['django-redis'],
  },
  {
    claim: 'a SET NX lock through Predis has one holder at a time',
    workload: program('php', 'predis-lock.php'),
    requires: ['php', 'predis'],
  },
  {
    claim: "a SET NX lock through Ruby's redis gem has one holder at a time",
    workload: program('ruby', 'ruby-lock.rb'),
    requires: ['ruby-redis'],
  },
]);

// Clearing the cache deletes the keys of all clients, so it runs alone.
declareGroup(site, 'while the primary is killed', killPrimary, [
  {
    claim: "Django's cache.clear() deletes every entry",
    workload: program(djangoPython, 'django-cache.py', 'clear'),
    copies: 1,
    requires: ['django-redis'],
  },
]);

declareGroup(site, 'when its own node is killed and restarted', restartGateway, [
  { claim: 'ioredis reconnects and finds its writes', workload: node.reconnectingIoredis, copies: 1 },
  { claim: 'node-redis reconnects and finds its writes', workload: node.reconnectingNodeRedis, copies: 1 },
]);
