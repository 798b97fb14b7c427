/** Defines the command-line options of `npm run chaos`. */

import { STORE_KINDS, STORE_MODES, type StoreSetup } from '../cluster/store.ts';
import { flag, integer, oneOf, seed, someOf, type Tool, text, usage } from '../options.ts';
import type { FaultCounts } from './faults.ts';
import { ONE_PARTITION_HELP } from './one-partition.ts';
import { FAULTS, type PlanOptions } from './service/plan.ts';

export const scenarioNames = [
  'bank',
  'faults',
  'locks',
  'memory',
  'planned-stop',
  'recipes',
  'redis',
  'service',
  'stale-reads',
  'total-loss',
] as const;
export type ScenarioName = (typeof scenarioNames)[number];
/** These scenarios have their own options. */
const SEPARATE_SCENARIOS: readonly string[] = [
  'durability',
  'full-cluster',
  'full-disk',
  'idempotent',
  'lock-jobs',
  'sick',
  'zone-outages',
];

export interface ChaosOptions extends FaultCounts, PlanOptions {
  readonly scenario: readonly ScenarioName[];
  readonly nodes: number;
  readonly maxMemory: number;
  readonly onePartition: boolean;
  readonly losses: number;
  readonly seconds: number;
  readonly rate: number;
  readonly keys: number;
  readonly loops: number;
  readonly lockClients: number;
  readonly lockLoops: number;
  readonly grants: number;
  readonly store: 'default' | StoreSetup['store'];
  readonly storeMode: StoreSetup['mode'];
  readonly user: boolean;
  readonly roundTrip: number;
  readonly aged: boolean;
  readonly releasedClient: boolean;
  readonly seed: number;
  readonly port: number;
  /** The base name of the history files. If it is null, the histories are deleted after a successful run. */
  readonly history: string | null;
  readonly tls: boolean;
  readonly balancer: boolean;
  readonly verbose: boolean;
}

const NOTES = `Nodes listen on 127.0.0.11 and up. Each is behind a TCP proxy (127.0.1.11 and up) that injects network faults.

Scenarios:
  bank           checks transactions, watches, mirrors, registrations and backups under faults
  faults         kills, pauses and partitions nodes under load, then checks the history
  locks          also kills, pauses (for up to ten leases) and disconnects lock holders
  memory         writes values of 100 bytes to 8 MiB while a backup is killed, stopped, paused or slow
  planned-stop   sends SIGTERM to each node in turn; clients must see no errors
  recipes        checks semaphores, elections, barriers, latches and channels under the faults of locks
  redis          checks the history and the SET NX locks of Redis clients on all nodes, next to native clients
  service        runs examples/service/ through outages and bad deployments; needs PostgreSQL, nginx and git history
  stale-reads    resumes a paused primary after a failover; it must not serve stale data
  total-loss     kills all nodes of a cluster without a store, and restarts them

Each of these fails if the resident memory of a node exceeds the size that the manual gives for its limit.
Ctrl-C and SIGTERM stop them early and print the results so far.

Scenarios that run alone, without proxies. Name one as the first argument, and add --help for its options:
  durability     kills or stops all nodes under load, and checks the data in their durable store
  full-cluster   restarts, replaces and backs up nodes at their memory limit, or overfills a cache
  full-disk      fills the disks of the nodes under load, with a failover or a restart
  idempotent     delivers duplicates to kv.idempotent through kills, a full quota and a store outage
  lock-jobs      interrupts jobs that run under keyval lock; two jobs must never overlap
  sick           makes a node, its disk or the network slow or unreliable; the cluster must keep serving
  zone-outages   pauses and kills the zones of a nearly full cluster, which must return to normal each time

Exit codes: 0 all checks passed; 1 a check failed; 2 invalid options.`;

export const chaosTool: Tool<ChaosOptions> = {
  name: 'chaos',
  about: 'Injects faults into a cluster of real processes under load, and checks that its guarantees hold.',
  operands: '[SCENARIO...]',
  notes: NOTES,
  options: {
    scenario: someOf('scenarios to run, unless they are given as arguments', scenarioNames, ['faults']),
    nodes: integer('number of nodes', 5, 3, 20),
    maxMemory: integer('--max-memory of each node in MiB', 256, 128, 65_536),
    onePartition: flag(`memory: ${ONE_PARTITION_HELP}`),
    seconds: integer(
      'time over which the faults are spread; faults still pending after twice this time are skipped',
      900,
      1,
      86_400,
    ),
    rate: integer('operations per second', 5000, 1, 100_000),
    kills: integer('number of SIGKILLs, each followed by a restart', 100, 0, 10_000),
    losses: integer('number of machines that are lost permanently and replaced at new addresses', 0, 0, 100),
    pauses: integer('number of SIGSTOP pauses of 0.7 to 5 s', 30, 0, 10_000),
    partitions: integer('number of network partitions, both one-way and two-way', 30, 0, 10_000),
    nuisances: integer('number of each minor network fault: delay, bandwidth limit and connection reset', 5, 0, 10_000),
    keys: integer('number of keys in use at a time', 200, 1, 10_000),
    loops: integer('maximum number of operations in flight', 3000, 1, 20_000),
    lockClients: integer('locks and recipes: number of client processes', 6, 2, 40),
    lockLoops: integer('locks and recipes: number of loops per process that compete for locks or permits', 6, 1, 200),
    grants: integer('redis: the run continues until this many locks have been granted', 100_000, 1, 100_000_000),
    store: oneOf('bank and recipes: durable store of the nodes', ['default', 'none', ...STORE_KINDS], 'default'),
    storeMode: oneOf('bank, recipes and service: mode of a named store', STORE_MODES, 'behind'),
    user: flag('bank and recipes: clients log in as a user who may access only the keys of the scenario'),
    rounds: integer('service: number of rounds, each with one fault', 30, 1, 1000),
    faults: someOf('service: faults to inject', FAULTS),
    longestOutage: integer('service: length of the longest outage in seconds', 60, 1, 600),
    roundTrip: integer('service: round-trip time in ms of the connections to the nodes and to nginx', 2, 0, 1000),
    aged: flag('service: start the counters and clocks of all processes just below limits that the seed chooses'),
    releasedClient: flag('service: run the example and the client of the last release against the current nodes'),
    seed: seed('random seed that selects the faults and operations'),
    port: integer('port of the nodes and proxies, each of which has its own address', 27_360, 1024, 65_535),
    history: text('save the histories as FILE-1, FILE-2, …, FILE-locks and FILE-redis, for `npm run judge`', null),
    tls: flag('require TLS between nodes and from clients'),
    balancer: flag('clients dial only one round-robin load balancer, and nodes relay their connections'),
    verbose: flag('print a line for every fault'),
  },
};

/**
 * Returns the scenarios named by the positional arguments, or by `--scenario` if there are none.
 * @throws KeyvalError KV_USAGE if a name is unknown, or if a scenario is given an unsupported option.
 */
export function selectScenarios(options: ChaosOptions, operands: readonly string[]): readonly ScenarioName[] {
  const named = operands.map((operand) => {
    const name = scenarioNames.find((known) => known === operand);
    if (SEPARATE_SCENARIOS.includes(operand))
      throw usage(`the ${operand} scenario runs alone and must be the first argument: npm run chaos -- ${operand}`);
    if (name === undefined)
      throw usage(
        `the scenario must be one of ${[...scenarioNames, ...SEPARATE_SCENARIOS].join(', ')}, got '${operand}'`,
      );
    return name;
  });
  const selected = named.length > 0 ? named : options.scenario;
  if (options.onePartition && selected.some((name) => name !== 'memory'))
    throw usage(`--one-partition applies only to the memory, durability and sick scenarios, got '${selected}'`);
  if (options.aged && selected.some((name) => name !== 'service'))
    throw usage(`--aged applies only to the service scenario, got '${selected}'`);
  if (options.releasedClient && selected.some((name) => name !== 'service'))
    throw usage(`--released-client applies only to the service scenario, got '${selected}'`);
  const unsupported = (['tls', 'balancer', 'user'] as const).find((option) => options[option]);
  if (unsupported === undefined || !selected.includes('service')) return selected;
  throw usage(`the service scenario does not support --${unsupported}; run it separately, without that option`);
}
