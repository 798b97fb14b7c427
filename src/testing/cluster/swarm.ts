/**
 * Derives a simulation run's configuration from its seed: the cluster's size and settings, the network quality and the
 * client workload.
 *
 * This is swarm testing (Groce et al., 2012): each seed disables some features entirely, so that the remaining ones
 * interact more often. Extreme settings force rarely used code paths, for example tiny socket buffers, reads split at
 * any byte, nearly full memory and very short leases.
 */

import type { Prng } from '../../base/prng.ts';
import type { NearCacheSettings } from '../../client/input/options.ts';
import type { HotSettings, NodeSettings } from '../../node/settings.ts';
import { PROTOCOL_VERSION } from '../../protocol/limits.ts';
import { majorityOf } from '../../raft/quorum.ts';
import type { StoreOptions } from '../store/machine-store.ts';
import type { NetworkOptions } from '../world/sim-network.ts';
import type { HoldKind } from './builds.ts';

export interface ClusterSettings {
  readonly cluster: string;
  readonly nodes: number;
  readonly partitions: number;
  readonly replicas: number;
  readonly secret: Uint8Array | null;
  readonly memoryBytesMax: number;
  readonly connectionsMax: number;
  readonly busyTurn: number;
  readonly timersLateMs: number;
  /** If true, all clocks show the true time, without drift or offset. */
  readonly hasExactClocks?: boolean;
  /** The average latency of one disk operation. */
  readonly diskStepMs: number;
  /** If true, the initial members run the previous release (builds.ts) until their first restart. */
  readonly isUpgraded: boolean;
  /** How the nodes hold the previous version with `isUpgraded`. By default, they do not. */
  readonly hold?: HoldKind;
  /** Clients dial only a round-robin load balancer. */
  readonly viaBalancer?: boolean;
  /**
   * If true, a partition that has lost all replicas stays unavailable until the simulated operator intervenes
   * (sim-operator.ts), regardless of individual nodes' options.
   */
  readonly isCareful: boolean;
  /**
   * The number of nodes that must discover each other through DNS before they bootstrap the cluster. If 0, each node is
   * given the list of initial members instead.
   */
  readonly expect: number;
  /**
   * The availability zones, which are assigned to the initial members in round-robin order. By default nodes have no
   * zone.
   */
  readonly zones?: readonly string[];
  /** The index of the initial member that is a witness. By default there is none. */
  readonly witness?: number;
  /** The durable store that every data node is configured with. By default there is none. */
  readonly store?: StoreOptions;
  /**
   * The maximum number of keys that a node compares with its durable store in one batch. If omitted, the node's default
   * applies.
   */
  readonly comparedKeysMax?: number;
  /** The time that the durable store takes to compare one row. Defaults to 0. */
  readonly comparedRowMs?: number;
  /** The nodes' settings for caching hot keys. If omitted, the defaults apply. */
  readonly hot?: Partial<HotSettings> | undefined;
  /** The settings that the nodes bootstrap the cluster map with. */
  readonly clusterMap: Pick<
    NodeSettings,
    'own' | 'minInSync' | 'reads' | 'onLoss' | 'isNew' | 'maxLeaseMs' | 'deadlockPeriodMs' | 'deadlockAfterMs'
  >;
  readonly network: NetworkOptions;
}

export interface LoadSettings {
  readonly clients: number;
  readonly flowsPerClient: number;
  readonly leaseMs: number;
  readonly timeoutMs: number;
  /** The average pause between two requests of a flow (one sequential request loop of a client). */
  readonly thinkMs: number;
  readonly keys: number;
  readonly locks: number;
  /** The relative frequency of each action in the workload. A weight of 0 disables the action. */
  readonly weights: Readonly<Weights>;
  /**
   * The maximum length of a normal critical section, as a fraction of the lease. `longSections` is the fraction of
   * critical sections that last long enough to need a lease renewal.
   */
  readonly sectionOfLease: number;
  readonly longSections: number;
  /** The average TTL of expiring keys. */
  readonly ttlMs: number;
  readonly largeBytes: number;
  /**
   * The nodes' settings for caching hot keys. If set, each client also makes cached reads, and every second client uses
   * a near cache.
   */
  readonly hot?: HotSettings;
  readonly nearCache?: NearCacheSettings;
}

/** The relative frequency of each workload action, unless the seed disables the action. */
const DEFAULT_WEIGHTS = {
  get: 30,
  put: 16,
  cas: 10,
  incr: 12,
  delete: 4,
  expiring: 8,
  lock: 12,
  tryLock: 3,
  update: 6,
  lockAll: 3,
  modes: 8,
  deadlock: 4,
  batch: 4,
  large: 1,
  scan: 0.7,
  load: 0.7,
  check: 0.3,
  status: 0.3,
  take: 4,
  live: 6,
};
export type Action = keyof typeof DEFAULT_WEIGHTS;
type Weights = Record<Action, number>;
const actions = Object.keys(DEFAULT_WEIGHTS) as Action[];
/** The actions that are never disabled, because the checks need basic reads and writes to detect anything. */
const REQUIRED_ACTIONS: ReadonlySet<Action> = new Set(['get', 'put']);

export function clusterSettings(random: Prng): ClusterSettings {
  const disk = random.fork('disk');
  const clusterMap = random.fork('book');
  const deadlocks = random.fork('deadlocks');
  const versions = random.fork('versions');
  const discovery = random.fork('discovery');
  const nodes = pick(random, [1, 3, 3, 3, 3, 4, 5]);
  const isUpgraded = chance(versions, 0.3);
  const hasOperator = !isUpgraded && nodes > 1 && chance(versions, 0.4);
  const minInSync = pick(clusterMap, [1, 2, 2, 2, 3]);
  const delayMs = pick(random, [0.1, 0.5, 2, 20]);
  return {
    cluster: 'simulated',
    nodes,
    partitions: pick(random, [2, 4, 4, 8]),
    replicas: pick(random, [1, 2, 3, 3, 3, 3, 5]),
    secret: chance(random, 0.3) ? new Uint8Array([1, 2, 3, 4]) : null,
    memoryBytesMax: chance(random, 0.1) ? pick(random, [1, 2]) * 1024 * 1024 : 0,
    connectionsMax: 1000,
    busyTurn: pick(random, [1, 4, 4, 1000]),
    timersLateMs: pick(random, [0.5, 2, 15]),
    diskStepMs: pick(disk, [0.05, 0.5, 5]),
    isUpgraded,
    isCareful: hasOperator,
    expect: nodes > 1 && !isUpgraded && chance(discovery, 0.3) ? pick(discovery, [majorityOf(nodes), nodes]) : 0,
    clusterMap: {
      own: {
        protocolVersion: PROTOCOL_VERSION,
        min: chance(versions, 0.3) ? null : minInSync,
        onLoss: hasOperator ? null : 'empty',
      },
      minInSync,
      reads: pick(clusterMap, ['strict', 'lease', 'lease']),
      onLoss: hasOperator ? 'stop' : 'empty',
      isNew: chance(clusterMap, 0.7),
      // The limit must be at least as long as the longest lease that the workload requests.
      maxLeaseMs: pick(clusterMap, [10_000, 20_000]),
      deadlockPeriodMs: pick(deadlocks, [200, 1000, 1000]),
      deadlockAfterMs: pick(deadlocks, [0, 100, 500]),
    },
    network: {
      quality: {
        delayMs,
        jitterMs: pick(random, [0.05, 0.5, 5]),
        bytesPerMs: pick(random, [1000, 10_000, 100_000]),
        tears: pick(random, [0, 0.02, 0.3]),
      },
      // With a tiny socket buffer and high latency, sending a large value would take longer than any lease.
      roomBytes: pick(random, [delayMs > 2 ? 256 * 1024 : 4 * 1024, 64 * 1024, 1024 * 1024]),
      giveUpMs: pick(random, [2000, 5000, 12_000]),
    },
  };
}

function loadSettings(random: Prng): LoadSettings {
  const clients = pick(random, [2, 3, 4, 4]);
  const flowsPerClient = pick(random, [2, 3, 4]);
  return {
    clients,
    flowsPerClient,
    leaseMs: pick(random, [300, 1000, 3000, 10_000]),
    timeoutMs: pick(random, [400, 2000, 5000]),
    thinkMs: pick(random, [20, 30, 40]) * clients * flowsPerClient,
    keys: pick(random, [3, 6, 12]),
    locks: pick(random, [1, 2, 4]),
    weights: weights(random),
    sectionOfLease: 0.6,
    longSections: 0.25,
    ttlMs: pick(random, [50, 300, 2000]),
    largeBytes: pick(random, [70_000, 200_000, 600_000]),
  };
}

/** The type of workload: a mix of all operations, mostly short contended locks, mostly large values, or hot keys. */
export type LoadKind = 'all' | 'locks' | 'large' | 'popular';

export const LOADS: Readonly<Record<LoadKind, (random: Prng) => LoadSettings>> = {
  all: loadSettings,
  locks: lockLoad,
  large: largeLoad,
  popular: hotKeyLoad,
};

const NO_WEIGHTS = Object.fromEntries(actions.map((action) => [action, 0])) as Readonly<Weights>;

function hotKeyLoad(random: Prng): LoadSettings {
  const base = loadSettings(random);
  const { get, put, cas, incr, expiring, live, large, take } = DEFAULT_WEIGHTS;
  return {
    ...base,
    // Each lock grant clears the client's cache, so locks must be rare for cached values to become stale.
    weights: { ...NO_WEIGHTS, get, put, cas, incr, expiring, live, large, take, lock: 1, update: 1 },
    keys: 2,
    largeBytes: 70_000,
    hot: { hotReads: pick(random, [5, 20]), hotCopyMs: pick(random, [200, 1000, 1000, 3000]) },
    nearCache: { keys: pick(random, [2, 100]), maxAgeMs: pick(random, [300, 10_000]) },
  };
}

function largeLoad(random: Prng): LoadSettings {
  return { ...loadSettings(random), thinkMs: 20, weights: { ...NO_WEIGHTS, get: 1, put: 1, large: 20 } };
}

/**
 * Returns a workload in which many clients compete for a few locks. Leases are short, so a paused process often misses
 * several lease periods.
 */
function lockLoad(random: Prng): LoadSettings {
  return {
    ...loadSettings(random),
    clients: 4,
    flowsPerClient: pick(random, [6, 8, 10]),
    leaseMs: pick(random, [300, 500, 1000]),
    timeoutMs: 2000,
    thinkMs: pick(random, [1, 4]),
    locks: pick(random, [1, 2]),
    weights: { ...NO_WEIGHTS, get: 1, put: 1, lock: 60, tryLock: 1, update: 20, lockAll: 1, modes: 8, deadlock: 0.3 },
    sectionOfLease: 0.04,
    longSections: 0.01,
  };
}

function weights(random: Prng): Weights {
  const chosen = { ...DEFAULT_WEIGHTS };
  for (const action of actions) if (!REQUIRED_ACTIONS.has(action) && chance(random, 0.25)) chosen[action] = 0;
  return chosen;
}

/** Returns a random workload action, chosen in proportion to `weights`. */
export function chooseAction(random: Prng, weights: Readonly<Weights>): Action {
  let sum = 0;
  for (const action of actions) sum += weights[action];
  let left = random.float() * sum;
  for (const action of actions) {
    left -= weights[action];
    if (left < 0) return action;
  }
  return 'get';
}

export function pick<T>(random: Prng, from: readonly T[]): T {
  return from[random.below(from.length)] as T;
}

export function chance(random: Prng, share: number): boolean {
  return random.float() < share;
}

/**
 * Returns a random number between `low` and `high` with a roughly log-uniform distribution, so each order of magnitude
 * is about equally likely.
 */
export function spread(random: Prng, low: number, high: number): number {
  // Repeated doubling keeps runs reproducible, because the results of Math.pow differ between JavaScript engines.
  let doublings = 0;
  for (let at = low; at * 2 <= high; at *= 2) doublings += 1;
  let value = low * (1 + random.float());
  for (let step = random.below(doublings + 1); step > 0; step -= 1) value *= 2;
  return Math.min(value, high);
}
