/**
 * `npm run bench`: measures the throughput and latency of three local nodes. Samples alternate with those of a raw TCP
 * echo server, which is the baseline. Prints a table and saves all results in `.bench/`.
 *
 * Each system runs each case twice to warm up. The systems then alternate in rounds of 1 s, and each ratio is computed
 * within a round. The client checks every value that it reads, and the warm-up verifies that no lock has two holders.
 * The echo frames have the same mean size as keyval's, and the same number are in flight.
 */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Certificates } from '../certificates.ts';
import { Child } from '../child.ts';
import { root } from '../cluster/checkout.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine } from '../figures.ts';
import { decimal, flag, integer, oneOf, runTool, someOf, text, usage } from '../options.ts';
import { isRedisInstalled } from '../redis.ts';
import { type Case, cases, type Operation } from './cases.ts';
import { agentArg } from './gc-watch.ts';
import type { Measurement, Slice } from './measure.ts';
import { summaryOf } from './profile.ts';
import { pooled, type Report, type Result, toMarkdown } from './report.ts';

/**
 * One of the systems that the benchmark compares, such as keyval or Redis. Each has its own client process and its own
 * servers.
 */
interface Contender {
  readonly name: string;
  /** The benchmark operations (such as get, put or lock) that this system is measured with, or null for all of them. */
  readonly operations: readonly Operation[] | null;
  measure(slice: Slice): Promise<Measurement>;
}

/**
 * Starts the client process that sends requests to one benchmarked system, and waits until it is ready. `program` is
 * the script of that process, a file in this folder.
 */
async function contenderOf(
  stack: AsyncDisposableStack,
  name: string,
  program: string,
  args: readonly string[] = [],
  operations: readonly Operation[] | null = null,
): Promise<Contender> {
  const client = stack.use(new Child(new URL(program, import.meta.url), { args }));
  await client.ask(null);
  return { name, operations, measure: (slice) => client.ask(slice) };
}

const PEERS: readonly (readonly [name: string, peer: string, ...Operation[]])[] = [
  ['Redis', 'redis', 'get', 'put', 'mix'],
  ['Redis, WAIT 1 after SET', 'redis-wait', 'put', 'mix'],
  ['redlock', 'redlock', 'lock', 'lock-callback', 'lock-one-key'],
  ['redlock, retries after 20 ms', 'redlock-tuned', 'lock', 'lock-callback', 'lock-one-key'],
];

/** The benchmark operations that are also measured on Redis or redlock. */
const peerOperations: readonly Operation[] = PEERS.flatMap(([, , ...operations]) => operations);

/**
 * Starts the servers and client processes of Redis and redlock, with which keyval is compared. Requires redis-server.
 */
function startPeers(stack: AsyncDisposableStack, keys: number): Promise<Contender[]> {
  return Promise.all(
    PEERS.map(([name, peer, ...operations]) => contenderOf(stack, name, './peers.ts', [peer, `${keys}`], operations)),
  );
}

interface KeyvalOptions {
  readonly checkout?: string;
  readonly port: number;
  readonly keys: number;
  /** The folder for CPU profiles of the client and of one node, or null to record none. */
  readonly cpuProf?: string | null;
  readonly tls?: Certificates;
}

/** Numbers the CPU profiles across all starts. */
let profiles = 0;

/** Starts three nodes and a client, all from the same checkout. */
async function startKeyval(stack: AsyncDisposableStack, name: string, options: KeyvalOptions): Promise<Contender> {
  const { checkout = root, port, keys, cpuProf = null, tls } = options;
  const execArgv = cpuProf === null ? [] : [agentArg];
  const cluster = stack.use(await startBuiltCluster({ port, checkout, args: tls?.args ?? [], execArgv }));
  const args = [checkout, cluster.endpoints.join(','), `${keys}`, tls?.options.tlsCa ?? ''];
  const client = await cluster.whileServing(contenderOf(stack, name, './keyval.ts', args));
  const measure = async (slice: Slice): Promise<Measurement> => {
    if (cpuProf === null || slice.isTrial) return await client.measure(slice);
    profiles += 1;
    const file = join(cpuProf, `${slice.measured.name}-${profiles}`);
    await cluster.nodes[0]?.ask('begin profile');
    const measurement = await client.measure({ ...slice, profile: `${file}-client.cpuprofile` });
    await cluster.nodes[0]?.ask({ profile: `${file}-node.cpuprofile` });
    return measurement;
  };
  return { ...client, measure: (slice) => cluster.whileServing(measure(slice)) };
}

/**
 * The number of warm-up runs before each benchmark case is measured. One is too few, because V8 still optimizes code
 * during the second run.
 */
const TRIALS = 2;

await runTool(
  {
    name: 'bench',
    about: 'Measures the throughput and latency of three local nodes, compared with a raw TCP echo server.',
    options: {
      seconds: decimal('duration of each sample', 1),
      warmUp: decimal('duration in seconds of each of the two warm-up runs per system and case', 4),
      pairs: integer('number of samples per system and case', 5),
      starts: integer('number of times to repeat all samples with new processes, whose speed varies', 1),
      cases: someOf(
        'cases to run, named by operation and number of concurrent loops',
        cases.map(({ name }) => name),
      ),
      keys: integer('number of keys to store before measuring', 100_000, 1, 10_000_000),
      port: integer('the first port to try', 26_234, 1, 65_000),
      against: text('path of another checkout, with its dependencies installed, to compare with this one', null),
      tls: flag('also measure a cluster and a client that use TLS'),
      peers: flag(
        'also measure Redis (through ioredis) and redlock on temporary servers, and run only the cases that they support',
      ),
      cpuProf: text(
        'write CPU profiles of the client and one node to this directory; profiling distorts the results',
        null,
      ),
      output: oneOf('output format', ['md', 'json'], 'md'),
    },
  },
  async (options) => {
    const { seconds, starts, keys, port, against, peers, output } = options;
    const pairs = starts * options.pairs;
    const chosen = cases.filter(({ name, operation }) => {
      return options.cases.includes(name) && (!peers || peerOperations.includes(operation));
    });
    if (chosen.length === 0)
      throw usage('--cases: Redis and redlock support none of the selected cases; select others or omit --peers');
    const cpuProf = options.cpuProf === null ? null : resolve(options.cpuProf);
    if (cpuProf !== null) mkdirSync(cpuProf, { recursive: true });
    const machine = currentMachine();
    const startedAt = new Date().toISOString();
    const hasPeers = peers && isRedisInstalled();
    const samples: Result[] = [];
    for (let start = 0; start < starts; start += 1) {
      await using stack = new AsyncDisposableStack();
      const contenders = [await startKeyval(stack, 'keyval', { port, keys, cpuProf })];
      if (options.tls) {
        const tls = stack.use(new Certificates());
        contenders.push(await startKeyval(stack, 'keyval over TLS', { port, keys, tls }));
      }
      if (against !== null) {
        contenders.push(await startKeyval(stack, 'the other checkout', { checkout: resolve(against), port, keys }));
      }
      contenders.push(await contenderOf(stack, 'raw echo', './echo.ts'));
      if (hasPeers) contenders.push(...(await startPeers(stack, keys)));
      for (const measured of chosen) {
        process.stderr.write(`${measured.name}\n`);
        samples.push(...(await compare(measured, contenders, options)));
      }
    }
    const results = pooled(samples);
    if (peers && !hasPeers) results.push({ case: 'all', contender: 'Redis, redlock', slices: [] });
    const report: Report = { startedAt, machine, seconds, pairs, keys, isProfiled: cpuProf !== null, results };
    const json = JSON.stringify(report, null, 2);
    const folder = join(root, '.bench');
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, `${startedAt.replaceAll(':', '')}.json`), json);
    process.stdout.write(output === 'json' ? `${json}\n` : toMarkdown(report));
    for (const side of cpuProf === null ? [] : ['client', 'node']) {
      process.stderr.write(`\n${side}: ${summaryOf(cpuProf as string, `-${side}.cpuprofile`)}\n`);
    }
    return 0;
  },
);

interface Turns {
  readonly seconds: number;
  readonly warmUp: number;
  readonly pairs: number;
}

/** Measures one benchmark case on every system that supports it. The systems' order is reversed in alternate rounds. */
async function compare(
  measured: Case,
  all: readonly Contender[],
  { seconds, warmUp, pairs }: Turns,
): Promise<Result[]> {
  const contenders = all.filter(({ operations }) => operations === null || operations.includes(measured.operation));
  const slices = new Map<Contender, Measurement[]>(contenders.map((contender) => [contender, []]));
  for (let turn = 0; turn < TRIALS + pairs; turn += 1) {
    const isTrial = turn < TRIALS;
    const slice: Slice = { measured, seconds: isTrial ? warmUp : seconds, isTrial, profile: null };
    for (const contender of turn % 2 === 0 ? contenders : contenders.toReversed()) {
      const measurement = await contender.measure(slice);
      if (!isTrial) slices.get(contender)?.push(measurement);
    }
  }
  return [...slices].map(([{ name }, own]) => ({ case: measured.name, contender: name, slices: own }));
}
