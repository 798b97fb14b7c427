/**
 * Defines the faults that the simulator can inject, and generates random fault schedules. The schedule is generated
 * before the run starts, so that a failing run can be repeated with fewer and shorter faults to find a minimal case. A
 * fault identifies its target by index, and is skipped if it does not apply to the target's current state.
 */
import type { Prng } from '../../base/prng.ts';
import { chance, pick, spread } from './swarm.ts';

/**
 * The process, network, clock and disk faults, which apply to any simulated cluster. `weight` is the relative frequency
 * with which a kind is chosen, and `durationMs` is the range of its durations.
 */
const BASIC_FAULTS = {
  pauseNode: { weight: 4, durationMs: [20, 12_000] },
  stutterNode: { weight: 4, durationMs: [2000, 40_000] },
  pauseClient: { weight: 3, durationMs: [20, 15_000] },
  crashNode: { weight: 1, durationMs: [200, 4000] },
  crashClient: { weight: 1, durationMs: [0, 0] },
  partition: { weight: 3, durationMs: [50, 16_000] },
  isolate: { weight: 4, durationMs: [500, 16_000] },
  cutClient: { weight: 3, durationMs: [200, 16_000] },
  oneWay: { weight: 3, durationMs: [50, 16_000] },
  clog: { weight: 3, durationMs: [500, 8000] },
  reset: { weight: 6, durationMs: [10, 3000] },
  refuse: { weight: 2, durationMs: [100, 4000] },
  clockJump: { weight: 2, durationMs: [0, 0] },
  stopNode: { weight: 2, durationMs: [500, 8000] },
  killAll: { weight: 1, durationMs: [200, 4000] },
  wipeDisk: { weight: 1, durationMs: [0, 0] },
  damageDisk: { weight: 1, durationMs: [0, 0] },
  slowDisk: { weight: 2, durationMs: [500, 8000] },
  fullDisk: { weight: 1, durationMs: [200, 8000] },
} as const;

/** The faults that apply only to a cluster with a durable store. */
const STORE_FAULTS = {
  failStore: { weight: 3, durationMs: [200, 16_000] },
  slowStore: { weight: 3, durationMs: [200, 16_000] },
  doubtStore: { weight: 3, durationMs: [200, 8000] },
  refuseRows: { weight: 1, durationMs: [500, 8000] },
  damageStore: { weight: 1, durationMs: [0, 0] },
  restoreStore: { weight: 1, durationMs: [500, 30_000] },
} as const;

const ORDINARY_FAULTS = { ...BASIC_FAULTS, ...STORE_FAULTS };

/**
 * The faults that only combined runs inject, which test several features together. They are scheduled by
 * tools/simulate/combined/plan.ts.
 */
const combinedFaultKinds = [
  'fillMemory',
  'churn',
  'stopAll',
  'restoreDisks',
  'failOverTwice',
  'addNode',
  'removeNode',
  'replaceNode',
  'delayBytes',
  'idle',
] as const;

export type CombinedFaultKind = (typeof combinedFaultKinds)[number];
export type StoreFaultKind = keyof typeof STORE_FAULTS;
export type OrdinaryFaultKind = keyof typeof BASIC_FAULTS | StoreFaultKind;
export type FaultKind = OrdinaryFaultKind | CombinedFaultKind;

export function isOrdinary(kind: FaultKind): kind is OrdinaryFaultKind {
  return kind in ORDINARY_FAULTS;
}

/** The fault kinds that `simulate` can inject into any cluster. */
export const faultKinds: readonly FaultKind[] = Object.keys(BASIC_FAULTS) as FaultKind[];
export const storeFaultKinds: readonly FaultKind[] = Object.keys(STORE_FAULTS) as FaultKind[];

/** All fault kinds. A long series of simulation runs must inject each kind at least once. */
export const countedKinds: readonly FaultKind[] = [...faultKinds, ...storeFaultKinds, ...combinedFaultKinds];

/** One scheduled fault in a simulation. */
export interface Fault {
  readonly kind: FaultKind;
  /** The start time in virtual milliseconds. `simulate` counts it from the moment the cluster starts serving. */
  readonly atMs: number;
  /** The duration of the fault in milliseconds, or 0 for an instantaneous fault. */
  readonly forMs: number;
  /**
   * The zero-based index of the affected node, or of the affected client for `pauseClient`, `crashClient` and
   * `cutClient`.
   */
  readonly target: number;
  /**
   * The machine at the other end of a network fault. Nodes are numbered first, from 0, followed by the clients. -1
   * means all other machines.
   *
   * For `isolate`, this is the machine that is isolated together with the target. With -1, the target is isolated from
   * the other nodes but clients can still reach it.
   */
  readonly peer: number;
  /**
   * A parameter whose meaning depends on the fault kind:
   *
   *   - `clog`: the factor by which the network slows down.
   *   - `stutterNode`: the length of each pause, in milliseconds.
   *   - `clockJump`: the change of the wall clock, in milliseconds.
   *   - `slowDisk`, `delayBytes`: the maximum added delay, in milliseconds.
   *   - `crashNode`, `crashClient`, `killAll`: 1 for a power failure, 0 to kill only the process.
   *   - `damageDisk`: 1 to write a sector to the wrong location, 0 to flip a bit.
   *   - `fillMemory`: the size of the largest value, in bytes.
   *   - `stopAll`: 1 to kill a primary first.
   *   - `restoreDisks`: 1 to restore the shared database as well.
   *   - `addNode`: 1 to add a node without a durable store.
   *   - `failOverTwice`: 1 to cut the primary's power, 0 to isolate the primary.
   */
  readonly amount: number;
}

export interface FaultPlan {
  readonly nodes: number;
  readonly clients: number;
  readonly fromMs: number;
  readonly untilMs: number;
  /**
   * The number of distinct nodes that may crash. It must be less than the number of replicas, so that one replica of
   * each partition survives and any data loss is a real bug.
   */
  readonly crashable: number;
  /** The index of the first of the consecutive nodes that may crash. By default it is chosen randomly. */
  readonly firstToCrash?: number;
  /** The fault kinds to choose from. Each schedule uses a random subset of them. */
  readonly kinds: readonly FaultKind[];
  /** The minimum number of faults to generate. `most` is the maximum. */
  readonly least: number;
  readonly most: number;
}

/**
 * The probability that a node crash is scheduled shortly after a `wipeDisk` or `damageDisk` fault. These faults take
 * effect only at the node's next crash.
 */
const CRASH_AFTER_DISK_FAULT_PROBABILITY = 0.8;
export const DISK_LOSS_KINDS: ReadonlySet<FaultKind> = new Set(['wipeDisk', 'damageDisk']);
/**
 * The fault kinds that make a node lose data. Only a limited set of nodes may lose data, so these faults never inherit
 * the target of a preceding fault.
 */
const DATA_LOSS_KINDS: ReadonlySet<FaultKind> = new Set(['crashNode', ...DISK_LOSS_KINDS]);

/**
 * The probability that a fault starts shortly after the previous fault: within that fault's duration or within
 * `BURST_MS`, whichever is longer.
 */
const BURST_PROBABILITY = 0.4;
const BURST_MS = 1500;

/** Returns a random fault schedule, sorted by start time. It uses a random subset of the allowed fault kinds. */
export function planFaults(random: Prng, plan: FaultPlan): Fault[] {
  const kinds = plan.kinds.filter(isOrdinary).filter((kind) => isPossible(kind, plan));
  const chosen = kinds.filter(() => chance(random, 0.6));
  const weighted = (chosen.length === 0 ? kinds : chosen).flatMap((kind) =>
    Array<OrdinaryFaultKind>(ORDINARY_FAULTS[kind].weight).fill(kind),
  );
  if (weighted.length === 0) return [];
  const count = plan.least + random.below(plan.most - plan.least + 1);
  const chosenToCrash = random.below(plan.nodes);
  const firstToCrash = plan.firstToCrash ?? chosenToCrash;
  const faults: Fault[] = [];
  for (let made = 0; made < count; made += 1) {
    const fault = randomFault(random, plan, pick(random, weighted), firstToCrash);
    const before = faults.at(-1);
    faults.push(
      before !== undefined && chance(random, BURST_PROBABILITY) ? soonAfter(random, fault, before, plan) : fault,
    );
    if (DISK_LOSS_KINDS.has(fault.kind) && chance(random, CRASH_AFTER_DISK_FAULT_PROBABILITY))
      faults.push(crashAfter(random, fault, plan));
  }
  return faults.sort((a, b) => a.atMs - b.atMs);
}

function isPossible(kind: FaultKind, plan: FaultPlan): boolean {
  if (DISK_LOSS_KINDS.has(kind)) return diskLossNodesMax(plan) > 0;
  return kind !== 'crashNode' || plan.crashable > 0;
}

/**
 * Returns how many nodes may have their disks wiped or damaged. This is always a minority, because Raft needs a
 * majority of the nodes to retain their votes and logs.
 */
function diskLossNodesMax({ nodes, crashable }: FaultPlan): number {
  return Math.min(crashable, Math.floor((nodes - 1) / 2));
}

function crashAfter(random: Prng, fault: Fault, { untilMs }: FaultPlan): Fault {
  const [low, high] = BASIC_FAULTS.crashNode.durationMs;
  const atMs = Math.min(untilMs, Math.round(fault.atMs + 1 + random.float() * BURST_MS));
  const forMs = Math.round(spread(random, low, high));
  return { ...fault, kind: 'crashNode', atMs, forMs, amount: randomAmount(random, 'crashNode') };
}

/**
 * Returns a copy of `fault` that starts shortly after `before`, on the same machine if possible. Real failures are
 * often correlated in this way.
 */
function soonAfter(random: Prng, fault: Fault, before: Fault, { untilMs }: FaultPlan): Fault {
  const atMs = Math.min(untilMs, Math.round(before.atMs + random.float() * Math.max(before.forMs, BURST_MS)));
  const together = targetsClient(fault.kind) === targetsClient(before.kind) && !DATA_LOSS_KINDS.has(fault.kind);
  return together ? { ...fault, atMs, target: before.target, peer: before.peer } : { ...fault, atMs };
}

function targetsClient(kind: FaultKind): boolean {
  return kind === 'pauseClient' || kind === 'crashClient' || kind === 'cutClient';
}

function randomFault(random: Prng, plan: FaultPlan, kind: OrdinaryFaultKind, firstToCrash: number): Fault {
  const [low, high] = ORDINARY_FAULTS[kind].durationMs;
  const atMs = Math.round(plan.fromMs + random.float() * (plan.untilMs - plan.fromMs));
  const forMs = high === 0 ? 0 : Math.round(spread(random, low, high));
  let target = random.below(targetsClient(kind) ? plan.clients : plan.nodes);
  if (kind === 'crashNode') target = (firstToCrash + random.below(plan.crashable)) % plan.nodes;
  else if (DISK_LOSS_KINDS.has(kind)) target = (firstToCrash + random.below(diskLossNodesMax(plan))) % plan.nodes;
  const others = plan.nodes + plan.clients;
  let peer = chance(random, 0.3) ? -1 : random.below(others);
  // Isolating a client together with a node tests a deposed primary that the client still regards as current.
  if (kind === 'isolate' && peer >= 0) peer = plan.nodes + (peer % plan.clients);
  if (peer === target) peer = (peer + 1) % others;
  return { kind, atMs, forMs, target, peer, amount: randomAmount(random, kind) };
}

function randomAmount(random: Prng, kind: FaultKind): number {
  if (kind === 'clog') return pick(random, [10, 100, 1000]);
  // The clock jumps backwards only slightly. After a full cluster restart, fencing tokens depend on the wall clock to
  // keep increasing, so a large backward jump counts as an operator error.
  if (kind === 'clockJump') return chance(random, 0.7) ? Math.round(spread(random, 100, 20_000)) : -random.below(300);
  if (kind === 'stutterNode') return Math.round(spread(random, 100, 900));
  if (kind === 'slowDisk') return pick(random, [20, 200, 1000, 3000]);
  if (kind === 'damageDisk') return random.below(2);
  if (kind === 'crashNode' || kind === 'crashClient' || kind === 'killAll') return chance(random, 0.4) ? 1 : 0;
  return 0;
}

/**
 * Describes a fault for traces and reports.
 * @param hosts The host names of the nodes. Defaults to n1, n2 and so on, which is wrong once machines have been
 *   replaced.
 */
export function faultText(
  { kind, atMs, forMs, target, peer, amount }: Fault,
  nodes: number,
  hosts: readonly string[] = [],
): string {
  const node = hosts[target % nodes] ?? `n${target + 1}`;
  const other = peer < 0 ? 'all others' : peer < nodes ? (hosts[peer] ?? `n${peer + 1}`) : `c${peer - nodes + 1}`;
  const store = `the store of ${peer < 0 ? 'every node' : node}`;
  const span = `for ${forMs} ms`;
  const texts: Readonly<Record<FaultKind, string>> = {
    pauseNode: `${node} is paused ${span}`,
    stutterNode: `${node} stalls repeatedly, ${amount} ms at a time, ${span}`,
    pauseClient: `c${target + 1} is paused ${span}`,
    crashNode: `${node} ${amount === 1 ? 'loses power' : 'is killed'}, restarting after ${forMs} ms`,
    crashClient: `c${target + 1} ${amount === 1 ? 'loses power' : 'is killed'}`,
    partition: `${node} and ${other} are disconnected from each other ${span}`,
    isolate: `${node} ${peer < 0 ? 'is isolated from all other nodes' : `and ${other} are isolated from all other machines`} ${span}`,
    cutClient: `c${target + 1} is disconnected from all nodes ${span}`,
    oneWay: `traffic from ${node} to ${other} is blocked ${span}`,
    clog: `the network between ${node} and ${other} is ${amount} times slower ${span}`,
    reset: `connections between ${node} and ${other} are reset repeatedly ${span}`,
    refuse: `${node} refuses connections ${span}`,
    clockJump: `the wall clock of ${node} jumps by ${amount} ms`,
    stopNode: `${node} is stopped, restarting after ${forMs} ms`,
    killAll: `all nodes ${amount === 1 ? 'lose power' : 'are killed'} simultaneously, restarting after ${forMs} ms`,
    wipeDisk: `${node} will lose its disk at its next crash`,
    damageDisk: `the disk of ${node} will get ${amount === 1 ? 'a misdirected write' : 'a flipped bit'} at the next crash`,
    slowDisk: `the disk of ${node} is up to ${amount} ms slower ${span}`,
    fullDisk: `the disk of ${node} is full ${span}`,
    failStore: `${store} is down or full ${span}`,
    slowStore: `${store} is slow or stalled ${span}`,
    doubtStore: `${store} does not acknowledge commits ${span}`,
    refuseRows: `the database rejects some rows ${span}`,
    damageStore: `the store of ${node} is corrupted`,
    restoreStore: `the store of ${node} is backed up, and restored after ${forMs} ms`,
    fillMemory: `a client fills the cluster with values of up to ${amount} bytes`,
    churn: 'a client starts to write short-lived keys with long names',
    stopAll: `${amount === 1 ? 'a primary is killed, and ' : ''}all nodes are stopped, restarting ${forMs} ms after the last has exited`,
    restoreDisks: `all disks ${amount === 1 ? 'and the database ' : ''}are copied, and restored after ${forMs} ms`,
    failOverTwice: `a primary ${amount === 1 ? 'loses power' : 'is isolated'}, and its successor is stopped within ${forMs} ms`,
    addNode: `a node ${amount === 1 ? 'without a store ' : ''}joins`,
    removeNode: 'a node is removed',
    replaceNode: 'a node is replaced',
    delayBytes: `connections break, and their last bytes arrive up to ${amount} ms late, ${span}`,
    idle: `clients send no requests ${span}`,
  };
  return `${(atMs / 1000).toFixed(3)} s: ${texts[kind]}`;
}
