/**
 * Plans a combined simulation run: chooses its conditions, adapts the settings, and adds extra faults, such as store
 * outages, restarts and membership changes, to the ordinary ones.
 */
import type { Prng } from '../../../src/base/prng.ts';
import { STORE_KINDS, type StoreChoice } from '../../../src/cluster/map-store.ts';
import type { Fault, FaultKind } from '../../../src/testing/cluster/faults.ts';
import { type ClusterSettings, chance, type LoadSettings, pick, spread } from '../../../src/testing/cluster/swarm.ts';

// The ingredients are the conditions that a combined run mixes, such as full memory or store outages. Each seed selects
// a subset, which determines the cluster settings, the extra faults and the extra load.

export const ingredients = ['memory', 'outages', 'stops', 'members', 'restores', 'duplicates', 'idle'] as const;
export type Ingredient = (typeof ingredients)[number];

/** The probability that a run includes a given condition (ingredient), such as full memory or store outages. */
const INGREDIENT_SHARE = 0.45;
const STORE_SHARE = 0.85;
const MEBIBYTE: number = 1024 * 1024;
/**
 * The number of keys per batch when a node compares its replica with the copy in the durable store. Small batches and
 * slow row reads imitate a large store, where a comparison takes several batches and a noticeable time.
 */
const COMPARED_KEYS_MAX = 30;
const COMPARED_ROW_MS: readonly number[] = [5, 15, 20];
const BYTES_PER_MS_MIN = 10_000;
/**
 * The factor that lengthens the regular clients' pauses between requests, to leave CPU time for the background load.
 */
const SLOWER = 2;

/** Returns a random, non-empty subset of the `allowed` test conditions. Each is chosen independently. */
export function chooseIngredients(random: Prng, allowed: readonly Ingredient[]): ReadonlySet<Ingredient> {
  const chosen = allowed.filter((name) => chance(random.fork(name), INGREDIENT_SHARE));
  return new Set(chosen.length > 0 ? chosen : [pick(random, allowed)]);
}

/** Returns the durable store for a run with the `chosen` test conditions, or null if the run has no store. */
export function chooseStore(random: Prng, chosen: ReadonlySet<Ingredient>): StoreChoice | null {
  if (!chance(random, STORE_SHARE) && !chosen.has('outages')) return null;
  return { kind: pick(random, STORE_KINDS), mode: pick(random, ['behind', 'behind', 'through']) };
}

/** Adapts the cluster settings of an ordinary run to the conditions (ingredients) of a combined run. */
export function combinedSettings(
  random: Prng,
  chosen: ReadonlySet<Ingredient>,
  drawn: ClusterSettings,
  fixedNodes: number | undefined,
): ClusterSettings {
  const { clusterMap, network, expect } = drawn;
  const nodes = fixedNodes ?? pick(random, chosen.has('idle') ? [2, 3, 3, 3] : [1, 1, 2, 3, 3, 3, 3, 4]);
  const isLimited = chosen.has('memory') || chosen.has('outages');
  const bytesPerMs = Math.max(network.quality.bytesPerMs, BYTES_PER_MS_MIN);
  return {
    ...drawn,
    ...(chosen.has('outages') && {
      comparedKeysMax: COMPARED_KEYS_MAX,
      comparedRowMs: pick(random.fork('rows'), COMPARED_ROW_MS),
    }),
    nodes,
    partitions: pick(random, chosen.has('outages') ? [4, 8] : [2, 4]),
    replicas: pick(random, chosen.has('members') ? [1, 2, 3, 3] : [1, 2, 3, 3, 3, 3, 3, 3]),
    memoryBytesMax: isLimited ? pick(random, [3, 4]) * MEBIBYTE : 0,
    isUpgraded: false,
    isCareful: false,
    expect: expect === 0 || nodes === 1 ? 0 : nodes,
    clusterMap: { ...clusterMap, own: { ...clusterMap.own, min: null, onLoss: 'empty' }, onLoss: 'empty' },
    network: { ...network, quality: { ...network.quality, bytesPerMs } },
  };
}

export function combinedLoad(drawn: LoadSettings): LoadSettings {
  return { ...drawn, thinkMs: drawn.thinkMs * SLOWER, largeBytes: Math.min(drawn.largeBytes, 70_000) };
}

interface Period {
  readonly fromMs: number;
  readonly untilMs: number;
}

export interface CombinedPlan {
  readonly faults: Fault[];
  /**
   * The time at which all faults end. It is later than requested if the plan includes a period without client requests.
   */
  readonly untilMs: number;
}

/** Returns the `ordinary` faults plus the extra faults, such as store outages, that the `chosen` conditions need. */
export function planCombined(
  random: Prng,
  chosen: ReadonlySet<Ingredient>,
  settings: ClusterSettings,
  period: Period,
  ordinary: readonly Fault[],
): CombinedPlan {
  const planner = new Planner(random, settings, period, ordinary);
  if (chosen.has('memory')) planner.fillMemory();
  if (chosen.has('outages')) planner.outages();
  if (chosen.has('stops')) planner.stops(chosen.has('outages'));
  if (chosen.has('members')) planner.members(chosen.has('memory'));
  if (chosen.has('restores')) planner.restores();
  if (chosen.has('duplicates')) planner.duplicates();
  const idleMs = chosen.has('idle') ? planner.idle() : 0;
  return { faults: planner.faults.sort((one, other) => one.atMs - other.atMs), untilMs: period.untilMs + idleMs };
}

class Planner {
  faults: Fault[];
  readonly #random: Prng;
  readonly #settings: ClusterSettings;
  readonly #period: Period;

  constructor(random: Prng, settings: ClusterSettings, period: Period, ordinary: readonly Fault[]) {
    this.#random = random;
    this.#settings = settings;
    this.#period = period;
    this.faults = [...ordinary];
  }

  /** Returns a random time between two fractions of the run's duration. */
  #time(fromShare = 0, toShare = 1): number {
    const { fromMs, untilMs } = this.#period;
    return Math.round(fromMs + (untilMs - fromMs) * (fromShare + (toShare - fromShare) * this.#random.float()));
  }

  #duration(lowMs: number, highMs: number): number {
    return Math.round(spread(this.#random, lowMs, highMs));
  }

  #add(kind: FaultKind, atMs: number, forMs = 0, more: Partial<Fault> = {}): void {
    const target = this.#random.below(this.#settings.nodes);
    this.faults.push({ kind, atMs: Math.max(this.#period.fromMs, atMs), forMs, target, peer: -1, amount: 0, ...more });
  }

  #repeat(most: number, add: () => void): void {
    for (let left = 1 + this.#random.below(most); left > 0; left -= 1) add();
  }

  /**
   * Schedules two faults: filling the cluster's memory, and then restarting one node. The restarted node must copy its
   * replicas from nodes that are at their memory limit.
   */
  fillMemory(): void {
    this.#add('fillMemory', this.#time(0, 0.3), 0, { amount: pick(this.#random, [5000, 12_000, 40_000]) });
    this.#add(pick(this.#random, ['stopNode', 'crashNode']), this.#time(0.5), this.#duration(500, 8000));
  }

  outages(): void {
    if (this.#settings.store === undefined) return;
    const lastMs = this.#time(0.7, 0.95);
    if (chance(this.#random, 0.7)) this.#add('churn', lastMs - 3000);
    this.#add('failStore', lastMs, this.#duration(2000, 12_000));
    if (chance(this.#random, 0.5)) this.#add('failStore', this.#time(0, 0.7), this.#duration(2000, 12_000));
  }

  /**
   * Schedules graceful shutdowns. An outage of the durable store may overlap a shutdown, and end before or after the
   * node's last attempt to write to the store.
   */
  stops(hasOutages: boolean): void {
    this.#repeat(2, () => {
      const atMs = this.#time(0.1);
      this.#add('stopAll', atMs, this.#duration(500, 20_000), { amount: this.#random.below(2) });
      if (this.#settings.store !== undefined && chance(this.#random, hasOutages ? 0.6 : 0.4))
        this.#add('failStore', atMs - this.#duration(200, 3000), pick(this.#random, [5000, 35_000, 35_000]));
    });
    this.#repeat(2, () => this.#add('stopNode', this.#time(), this.#duration(2000, 8000)));
  }

  /**
   * Schedules membership changes. A cluster at its memory limit never shrinks, because its keys might no longer fit.
   */
  members(isFull: boolean): void {
    this.#repeat(2, () => {
      const isStoreless = this.#settings.store !== undefined && chance(this.#random, 0.4);
      this.#add('addNode', this.#time(0, 0.6), 0, { amount: isStoreless ? 1 : 0 });
    });
    const { nodes, replicas } = this.#settings;
    if ((!isFull || nodes >= replicas) && chance(this.#random, 0.6))
      this.#add(isFull ? 'replaceNode' : pick(this.#random, ['removeNode', 'replaceNode']), this.#time(0.2));
  }

  /**
   * Schedules a backup of all disks, a restart of all nodes, and then a restore of the backup. The restore makes the
   * nodes forget their latest epochs, which are like Raft terms but per partition.
   */
  restores(): void {
    const copiedMs = this.#time(0, 0.4);
    const restoredMs = this.#time(0.6, 0.9);
    this.#add('restoreDisks', copiedMs, restoredMs - copiedMs, { amount: this.#random.below(2) });
    this.#add(pick(this.#random, ['stopAll', 'killAll']), this.#time(0.4, 0.5), this.#duration(200, 2000));
  }

  duplicates(): void {
    this.#repeat(3, () => {
      const amount = pick(this.#random, [300, 1000, 3000]);
      this.#add('delayBytes', this.#time(), this.#duration(3000, 12_000), { amount });
    });
  }

  /**
   * Inserts a period without client requests, in which the clocks drift apart, and usually a failover after it.
   * Postpones all later faults by the inserted time, and returns that time.
   */
  idle(): number {
    const atMs = this.#time(0.1, 0.8);
    const forMs = this.#duration(45_000, 120_000);
    const failoverMs = chance(this.#random, 0.9) ? this.#duration(5000, 9000) : 0;
    const addedMs = forMs + failoverMs;
    this.faults = this.faults.map((fault) => {
      if (fault.atMs >= atMs) return { ...fault, atMs: fault.atMs + addedMs };
      const spansIdle = fault.kind === 'restoreDisks' && fault.atMs + fault.forMs >= atMs;
      return spansIdle ? { ...fault, forMs: fault.forMs + addedMs } : fault;
    });
    this.#add('idle', atMs, forMs);
    if (failoverMs > 0) this.#add('failOverTwice', atMs + forMs, failoverMs, { amount: pick(this.#random, [0, 1, 1]) });
    return addedMs;
  }
}
