/**
 * Runs unmodified Redis libraries and programs against three node processes, with TLS and a password, while nodes are
 * killed. To save time, the libraries of a group run concurrently through one kill, and each has a test for its result.
 */
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import type { Client } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { type ProcessCluster, startBuiltCluster } from '../../tools/cluster/cluster.ts';
import type { ClusterNode } from '../../tools/cluster/cluster-node.ts';
import { pythonWith, type RequirementName } from '../../tools/test/requirements.ts';
import { until } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import * as node from './support/libraries/node-libraries.ts';
import { program, type Workload } from './support/libraries/workload.ts';

const SECRET = 'the-secret-of-the-library-tests';
/** The number of rounds that every client completes before the fault, and again after it. */
const ROUNDS = 5;
const PATIENCE = { timeoutMs: 50_000, intervalMs: 50 };

interface Library {
  /** The start of the test's title. */
  readonly claim: string;
  readonly workload: Workload;
  /** The number of clients that run the workload on the same keys. The default is 2. */
  readonly copies?: number;
  readonly requires?: readonly RequirementName[];
}

/** `gateway` is the node that the clients are connected to. */
type Fault = (gateway: ClusterNode) => Promise<void>;

interface Run {
  /** The counts that each client has reported. */
  readonly counts: number[][];
  readonly errors: unknown[];
  readonly ended: Promise<unknown>;
}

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

/** Starts the nodes that are down, and waits until every node holds every partition. */
async function restoreCluster(): Promise<void> {
  await Promise.all(cluster.nodes.filter(({ isUp }) => !isUp).map((down) => down.start()));
  const isComplete = async (): Promise<boolean> =>
    (await kv.admin().partitions()).every(({ inSync }) => inSync.length === cluster.nodes.length);
  await until(isComplete, { ...PATIENCE, goal: 'all replicas are in sync' });
}

function nodeAt(address: string | null | undefined): ClusterNode {
  return cluster.nodes.find((candidate) => candidate.address === address) as ClusterNode;
}

/** Waits until one node other than `gateway` is the primary of all partitions, as it is by default, and kills it. */
async function killPrimary(gateway: ClusterNode): Promise<void> {
  let primaries: (string | null)[] = [];
  const isTogether = async (): Promise<boolean> => {
    primaries = [...new Set((await kv.admin().partitions()).map(({ primary }) => primary))];
    return primaries.length === 1 && ![null, gateway.address].includes(primaries[0] ?? null);
  };
  await until(isTogether, { ...PATIENCE, goal: 'one node is the primary of all partitions' });
  await nodeAt(primaries[0]).kill();
}

async function restartGateway(gateway: ClusterNode): Promise<void> {
  await gateway.kill();
  await gateway.start();
}

function start({ workload, copies = 2 }: Library, { address }: ClusterNode, stop: AbortSignal): Run {
  const tag = `{tag${tagCount++}}`;
  const target = {
    url: `rediss://:${SECRET}@${address}`,
    caFile: certificates.options.tlsCa,
    tag,
    stop,
  };
  const counts = Array.from({ length: copies }, (): number[] => []);
  const errors: unknown[] = [];
  const clients = counts.map((own, copy) =>
    workload({ ...target, copy, report: (count) => void own.push(count) }).catch((error) => errors.push(error)),
  );
  return { counts, errors, ended: Promise.all(clients) };
}

/** Waits until every client has completed more rounds. A client that does not gets an error in its run. */
async function awaitRounds(runs: Iterable<Run>): Promise<void> {
  const waits = [...runs].map(({ counts, errors }) => {
    const goals = counts.map(({ length }) => length + ROUNDS);
    const isDone = (): boolean => errors.length > 0 || counts.every(({ length }, copy) => length >= (goals[copy] ?? 0));
    return until(isDone, { ...PATIENCE, goal: 'every client makes progress' }).catch((error) => errors.push(error));
  });
  await Promise.all(waits);
}

/** Runs the libraries through a fault. They connect to the node that is the last choice for a primary. */
async function runThrough(fault: Fault, libraries: readonly Library[]): Promise<Map<Library, Run>> {
  await restoreCluster();
  const gateway = nodeAt((await kv.admin().partitions())[0]?.target.at(-1));
  const stop = new AbortController();
  const runs = new Map<Library, Run>();
  try {
    for (const library of libraries) runs.set(library, start(library, gateway, stop.signal));
    await awaitRounds(runs.values());
    await fault(gateway);
    await awaitRounds(runs.values());
  } finally {
    stop.abort();
  }
  return runs;
}

/** Declares a test for each library. The first test that runs starts all libraries that are installed. */
function declareGroup(condition: string, fault: Fault, libraries: readonly Library[]): void {
  const declarers = new Map(libraries.map((library) => [library, needs(...(library.requires ?? []))]));
  const installed = libraries.filter((library) => declarers.get(library) === test);
  let runs: Promise<Map<Library, Run>> | undefined;
  for (const [library, { serial }] of declarers) {
    serial(`${library.claim} ${condition}`, async (t) => {
      runs ??= runThrough(fault, installed);
      const { counts, errors, ended } = (await runs).get(library) as Run;
      // After one client has failed, another may wait for its lock forever.
      if (errors.length === 0) await ended;
      t.deepEqual(errors, []);
      const sorted = counts.flat().sort((one, other) => one - other);
      t.deepEqual(
        sorted,
        sorted.map((_, index) => index + 1),
      );
      t.deepEqual(cluster.complaints, []);
    });
  }
}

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

declareGroup('while the primary of the keys is killed', killPrimary, [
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
declareGroup('while the primary is killed', killPrimary, [
  {
    claim: "Django's cache.clear() deletes every entry",
    workload: program(djangoPython, 'django-cache.py', 'clear'),
    copies: 1,
    requires: ['django-redis'],
  },
]);

declareGroup('when its own node is killed and restarted', restartGateway, [
  { claim: 'ioredis reconnects and finds its writes', workload: node.reconnectingIoredis, copies: 1 },
  { claim: 'node-redis reconnects and finds its writes', workload: node.reconnectingNodeRedis, copies: 1 },
]);
