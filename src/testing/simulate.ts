/**
 * Implements `simulate`, which runs application code against a complete cluster in one process while injecting network
 * partitions, pauses, broken connections and crashes. Time is virtual, so a simulated minute usually takes less than a
 * second. All randomness comes from one seed, so the same seed reproduces the same run.
 */

import type { Client } from '../client/client.ts';
import { waitForFirstConnection } from '../client/first-connection.ts';
import type { ConnectOptions } from '../client/input/options.ts';
import { usage } from '../errors.ts';
import { defaultSettings } from '../node/settings.ts';
import { delay } from '../waiting.ts';
import { FaultRunner } from './cluster/fault-runner.ts';
import { type Fault, type FaultKind, faultKinds, planFaults } from './cluster/faults.ts';
import { SimCluster } from './cluster/sim-cluster.ts';
import { type ClusterSettings, clusterSettings } from './cluster/swarm.ts';
import { Observer } from './observers/observer.ts';
import { Counters } from './world/counters.ts';
import type { SimProcess } from './world/sim-process.ts';
import { type Breach, World } from './world/world.ts';

/** The options for `simulate`. */
export interface SimulateOptions {
  /** The random seed, an integer from 0 to 2^53 - 1. The same seed, options and code reproduce the same run. */
  readonly seed: number;
  /**
   * The code to test. It is called once the cluster is serving. It may await only promises from `cluster` and its
   * clients, never real timers or I/O. To stay reproducible, it must get the time and random numbers from `cluster`.
   */
  readonly run: (cluster: SimulatedCluster) => Promise<void>;
  /** The number of nodes. By default it is chosen from the seed, between 1 and 5. */
  readonly nodes?: number;
  /** The number of partitions. By default it is chosen from the seed: 2, 4 or 8. */
  readonly partitions?: number;
  /** The number of replicas of each partition. By default it is chosen from the seed, between 1 and 5. */
  readonly replicas?: number;
  /** The length of the period in which randomly generated faults start, in virtual seconds. Defaults to 60. */
  readonly seconds?: number;
  /** The time limit for `run`, in virtual seconds. Defaults to `seconds` plus 120. */
  readonly withinSeconds?: number;
  /**
   * Either the fault kinds from which to generate random faults, or an explicit list of faults. An empty list disables
   * faults, including clock drift. Otherwise each machine's clock runs up to 8.3 % fast or slow.
   *
   * The default is every kind in `faultKinds` except those that stop a process or destroy data: `crashNode`,
   * `crashClient`, `stopNode`, `killAll`, `wipeDisk` and `damageDisk`. Note that after `crashClient`, pending calls on
   * the crashed client never settle.
   */
  readonly faults?: readonly FaultKind[] | readonly Fault[];
  /**
   * If true, the result contains the full trace (at least its last 500,000 lines) instead of only the last few hundred
   * lines. Defaults to false.
   */
  readonly trace?: boolean;
}

/** The handle through which the code under test creates clients and accesses virtual time and seeded randomness. */
export interface SimulatedCluster {
  /**
   * Creates a client on a new simulated machine and resolves when the client has connected to the cluster.
   *
   * @param options The same options as for `connect`.
   * @throws KeyvalError KV_UNREACHABLE if no node replies within `connectTimeoutMs`, which an injected fault can cause;
   *   KV_UNAUTHORIZED or KV_WRONG_CLUSTER if the handshake fails; KV_USAGE if an option is invalid; KV_ABORTED if the
   *   signal aborts.
   * @example
   * ```ts
   * const client = await cluster.client({ connectTimeoutMs: 30_000 });
   * await client.put('greeting', 'hello');
   * ```
   */
  client(options?: ConnectOptions<string>): Promise<Client>;
  /**
   * Resolves after `ms` milliseconds of virtual time. Use it instead of `setTimeout`. Like a real timer, it may fire a
   * few milliseconds late.
   *
   * @example
   * ```ts
   * await client.put('session', 'abc', { ttlMs: 1000 });
   * await cluster.sleep(5000); // The key expires without any real waiting.
   * ```
   */
  sleep(ms: number): Promise<void>;
  /** The virtual time since the simulation started, in milliseconds. Use it instead of `Date.now()`. */
  readonly nowMs: number;
  /**
   * Returns a pseudo-random number in the range [0, 1), derived from the seed. Use it instead of `Math.random()`.
   *
   * @example
   * ```ts
   * await cluster.sleep(cluster.random() * 1000);
   * ```
   */
  random(): number;
  /**
   * Appends a line to the simulation's trace, where it appears with the virtual time among the nodes' log lines and the
   * injected faults.
   *
   * @example
   * ```ts
   * cluster.note(`read ${await client.get('greeting')}`);
   * ```
   */
  note(text: string): void;
}

/** The result of one simulation run. */
export interface SimulationResult {
  /** The seed that reproduces this run. */
  readonly seed: number;
  /** True if `run` completed in time without throwing and no invariant violation was detected. */
  readonly ok: boolean;
  /**
   * The reason for the failure, or null if the run passed. A run fails if `run` throws or exceeds its time limit, or if
   * the cluster violates one of its invariants.
   */
  readonly breach: Breach | null;
  /** The error that `run` threw, or null if it threw none. */
  readonly error: unknown;
  /** A hash of all events in the run. Runs with the same seed, options and code have the same hash. */
  readonly hash: number;
  /** The faults that were scheduled for the run, including any that were due only after it ended. */
  readonly faults: readonly Fault[];
  /** The log of the run, with the nodes' log lines, the injected faults and the lines added with `note`. */
  readonly trace: readonly string[];
  /** Statistics of the run, such as the number of faults injected of each kind. */
  readonly counters: Counters;
}

const DEFAULT_FAULT_SECONDS = 60;
const DEFAULT_EXTRA_SECONDS = 120;
/** The fault kinds that stop a process or destroy data. They are injected only if the caller lists them. */
const OPT_IN_FAULT_KINDS: ReadonlySet<FaultKind> = new Set([
  'crashNode',
  'crashClient',
  'stopNode',
  'killAll',
  'wipeDisk',
  'damageDisk',
]);
/** The time limit for the cluster to start serving, in virtual milliseconds. No faults are injected until it serves. */
const START_TIMEOUT_MS = 30_000;

/**
 * Starts a simulated cluster, calls `options.run` once while injecting faults, and returns the result. A failed run
 * does not reject the returned promise, so check `ok` and `breach`.
 *
 * @throws KeyvalError KV_USAGE if `nodes`, `partitions` or `replicas` is not a positive integer.
 * @throws AssertionError if `seed` is not an integer from 0 to 2^53 - 1.
 * @example
 * ```ts
 * import { simulate } from 'keyval/testing';
 *
 * const { breach, trace } = await simulate({
 *   seed: 1,
 *   nodes: 3,
 *   run: async (cluster) => {
 *     const client = await cluster.client();
 *     await client.put('greeting', 'hello');
 *     await cluster.sleep(1000);
 *     if ((await client.get('greeting')) !== 'hello') throw new Error('the write was lost');
 *   },
 * });
 * if (breach !== null) console.error(breach.rule, breach.text, trace.join('\n'));
 * ```
 */
export async function simulate(options: SimulateOptions): Promise<SimulationResult> {
  const world = new World(options.seed, { trace: options.trace });
  const counters = new Counters();
  const settings = settingsOf(options, world);
  const cluster: SimCluster = new SimCluster(world, settings, {
    started: (seat, node) => observer.started(seat, node),
    ended: (node) => observer.ended(node),
    nodeError: (seat, event) => world.trace.line(seat.host, event),
  });
  const observer = new Observer(cluster, counters, () => undefined);
  observer.watchSteps();
  const runner = new FaultRunner(cluster, counters, { clientCrashed: () => undefined, allKilled: () => undefined });
  const faults = faultsOf(options, settings, world);
  cluster.startAll();
  if (!(await world.run(START_TIMEOUT_MS, () => cluster.serving)))
    world.fail('progress', `the cluster did not start serving within ${START_TIMEOUT_MS} ms`);
  runner.plan(faults.map((fault) => ({ ...fault, atMs: fault.atMs + world.nowMs })));
  const error = await runUserCode(options, cluster);
  runner.end();
  counters.runs = 1;
  counters.events = world.steps;
  counters.virtualMs = world.nowMs;
  const { seed, hash, breach, trace } = world;
  return { seed, ok: breach === null, breach, error, hash, faults, trace: trace.lines, counters };
}

async function runUserCode(options: SimulateOptions, cluster: SimCluster): Promise<unknown> {
  const { world } = cluster;
  const process = cluster.addBystander('you');
  const withinMs = (options.withinSeconds ?? (options.seconds ?? DEFAULT_FAULT_SECONDS) + DEFAULT_EXTRA_SECONDS) * 1000;
  let ended = false;
  let error: unknown = null;
  world.schedule(process, 0, () => {
    void options.run(handleOf(cluster, process)).then(
      () => {
        ended = true;
      },
      (thrown) => {
        ended = true;
        error = thrown;
      },
    );
  });
  await world.run(withinMs, () => ended);
  if (error !== null) world.fail('run threw', error instanceof Error ? (error.stack ?? error.message) : String(error));
  else if (!ended && world.breach === null)
    world.fail(
      'run did not end',
      `run() did not finish within ${withinMs / 1000} virtual seconds; raise withinSeconds if it needs longer`,
    );
  return error;
}

function handleOf(cluster: SimCluster, process: SimProcess): SimulatedCluster {
  const { world } = cluster;
  const prng = world.random('your code');
  return {
    get nowMs(): number {
      return world.nowMs;
    },
    async client(options = {}) {
      const { client } = cluster.addClient(options);
      await waitForFirstConnection(client, options, options.signal);
      return client;
    },
    sleep: (ms) => delay(process.timers, ms),
    random: () => prng.float(),
    note: (text) => world.trace.line('you', text),
  };
}

function settingsOf(options: SimulateOptions, world: World): ClusterSettings {
  const chosen = clusterSettings(world.random('cluster'));
  const { nodes = chosen.nodes, partitions = chosen.partitions, replicas = chosen.replicas } = options;
  for (const [name, value] of Object.entries({ nodes, partitions, replicas })) {
    if (!(Number.isInteger(value) && value >= 1)) throw usage(`${name} must be a positive integer, got ${value}`);
  }
  const fixed = { memoryBytesMax: 0, cluster: 'keyval', secret: null, clusterMap: defaultSettings };
  return { ...chosen, nodes, partitions, replicas, ...fixed, hasExactClocks: options.faults?.length === 0 };
}

function faultsOf(options: SimulateOptions, { nodes, replicas }: ClusterSettings, world: World): readonly Fault[] {
  const requested = options.faults ?? faultKinds.filter((kind) => !OPT_IN_FAULT_KINDS.has(kind));
  const [first] = requested;
  if (typeof first === 'object') return requested as readonly Fault[];
  const seconds = options.seconds ?? DEFAULT_FAULT_SECONDS;
  return planFaults(world.random('faults'), {
    nodes,
    clients: 4,
    fromMs: 0,
    untilMs: seconds * 1000,
    crashable: Math.min(replicas, nodes) - 1,
    kinds: requested as readonly FaultKind[],
    least: requested.length === 0 ? 0 : 5,
    most: requested.length === 0 ? 0 : Math.max(6, Math.round(seconds / 2)),
  });
}
