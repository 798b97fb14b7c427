/** `npm run bench -- [SUITE] [OPTIONS]`: runs one of the benchmark suites, by default `cluster`. */
import { decimal, runTool, usage } from '../options.ts';

const SUITES: Readonly<Record<string, readonly [program: string, about: string]>> = {
  cluster: ['./bench.ts', 'throughput and latency of three nodes, optionally compared with Redis'],
  table: ['./table/table-bench.ts', 'the CPU time of every feature through every interface, beside Redis or etcd'],
  store: ['./store/store-bench.ts', 'fixed rates, full load, merges and restarts, compared with Redis and etcd'],
  'watch-failover': ['./watch-failover/watch-failover-bench.ts', 'the recovery and memory of many watchers'],
  scale: ['./scale/scale-bench.ts', 'millions of keys, and many locks and clients, beside Redis and etcd'],
  release: ['./release.ts', 'requests, Redis commands and a restart, compared with the newest release'],
  'longest-step': ['./longest-step.ts', 'the longest step of a large partition'],
  micro: ['./micro/micro.ts', 'the hot paths in isolation, and memory per key'],
  redis: ['./redis.ts', 'the rate of a Redis client on keyval, compared with Redis'],
  dashboard: ['./dashboard.ts', "the dashboard's load times and its CPU cost, with many keys and locks"],
  hot: ['./hot.ts', 'reads of one hot key, with and without copies'],
  'busy-key': ['./busy-key.ts', 'alternating writes and reads of one key at a fixed rate'],
  eviction: ['./eviction.ts', 'the hit rate of a cache under each eviction policy, compared with Redis'],
  sizing: ['./sizing.ts', "the memory of two clusters, compared with the manual's formula"],
  size: ['./size.ts', 'idle cost and recovery in clusters of several sizes'],
  bulk: ['./bulk-bench/bulk-bench.ts', 'small requests during an import'],
  healing: ['./healing.ts', 're-replication when members join, leave or fail'],
  fairness: ['./fairness.ts', 'how evenly one lock is granted to many clients'],
  queue: ['./wait-queues.ts', 'the CPU time of long lock queues'],
  deadlock: ['./deadlocks.ts', 'deadlock detection with many waiters'],
  growth: ['./growth/growth.ts', 'how costs grow with ten times the input'],
  crossover: ['./crossover.ts', 'the input size from which a worker thread pays off'],
  install: ['./install.ts', 'the CPU time and size of a first npm start and of an installation from git'],
  'native-free': ['../../native-free-bench/native-free-bench.ts', 'the effect of native add-ons'],
};

const ROUND_TRIP_HELP = 'delays the packets between all clients and servers, including Redis and etcd';

const list = Object.entries(SUITES)
  .map(([name, [, about]]) => `  ${name.padEnd(14)} ${about}\n`)
  .join('');
const first = process.argv[2] ?? '-';
const name = first.startsWith('-') ? 'cluster' : (process.argv.splice(2, 1)[0] as string);
const suite = Object.hasOwn(SUITES, name) ? SUITES[name] : undefined;
const roundTripAt = process.argv.findIndex((arg) => /^--round-trip(=|$)/.test(arg));

if (suite === undefined) {
  process.stderr.write(`bench: KV_USAGE: unknown suite '${name}'; choose one of these:\n${list}`);
  process.exitCode = 2;
} else if (roundTripAt >= 0) {
  // This process parses only --round-trip, and leaves the other options to the suite.
  const own = process.argv.splice(roundTripAt, process.argv[roundTripAt]?.includes('=') ? 1 : 2);
  const others = process.argv.splice(2, Infinity, ...own);
  const options = { roundTrip: decimal(ROUND_TRIP_HELP, 0, 1000, 0) };
  await runTool({ name: 'bench', about: suite[1], options }, async ({ roundTrip }) => {
    if (name === 'install') throw usage('the install suite needs the npm registry, so omit --round-trip');
    const { runWithRoundTrip } = await import('../hosts/slow-loopback.ts');
    return await runWithRoundTrip(roundTrip, [import.meta.filename, name, ...others]);
  });
} else {
  const wantsHelp = process.argv.includes('--help');
  await import(suite[0]);
  if (wantsHelp && name !== 'install') process.stdout.write(`\n--round-trip MS ${ROUND_TRIP_HELP}.\n`);
  if (first === '--help') process.stdout.write(`\nSuites (npm run bench -- SUITE [OPTIONS]):\n${list}`);
}
