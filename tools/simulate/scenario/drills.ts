/**
 * Defines the membership scenarios ("drills"): simulation runs that add, remove, upgrade or power off machines while
 * the normal workload and checks run. Each step causes only failures that three replicas can tolerate, and the next
 * step waits for full recovery. No partition may therefore be lost, unless it can be reloaded from a durable store.
 */
import type { Prng } from '../../../src/base/prng.ts';
import { defaultPartitionCount } from '../../../src/node/settings.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import type { FaultKind } from '../../../src/testing/cluster/faults.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { type ClusterSettings, chance, pick } from '../../../src/testing/cluster/swarm.ts';
import type { DrillSteps } from './drill-steps.ts';
import { cloneAndMove, rollBack } from './operator-drills.ts';
import { commanderOf, healthProblemOf, zoneProblemOf } from './wholeness.ts';
import type { Workload } from './workload.ts';

export const drillKinds = ['replace', 'zones', 'upgrade', 'outage', 'size', 'rollback', 'clone'] as const;
export type DrillKind = (typeof drillKinds)[number];

export interface Drill {
  /** The cluster sizes to choose from at random, unless `--nodes` is given. `nodesMin` is the smallest valid size. */
  readonly nodes: readonly number[];
  readonly nodesMin: number;
  /** The kinds of faults that are injected during this membership scenario. */
  readonly kinds: readonly FaultKind[];
  settings(nodes: number): Partial<ClusterSettings>;
  run(steps: DrillSteps, random: Prng, load: Workload): Promise<void>;
}

const ZONES = ['a', 'b', 'c'];
/** The faults in which no node loses any state. */
const DISTURBANCES: readonly FaultKind[] = [
  'pauseNode',
  'partition',
  'isolate',
  'oneWay',
  'reset',
  'refuse',
  'slowDisk',
];
const REPLACE_AFTER_MS = 2000;
/**
 * A long value for `replace-after`, the downtime after which the cluster replaces a node. It keeps the nodes of a
 * failed zone from being replaced, so the remaining replicas must serve requests.
 */
const NO_HEALING_MS = 600_000;
/** The time for which the workload runs between two membership changes. */
const BETWEEN_MS = 3000;
/**
 * In the scenario that measures a large cluster, `LATECOMERS` nodes join after the cluster has bootstrapped, and then
 * `LOSSES` nodes fail.
 */
const LATECOMERS = 4;
const LOSSES = 2;
const IDLE_MS = 2000;
const OUTAGES = 2;
/**
 * The store lag below which a copy has certainly reached the floor. The floor trails the newest copy by 10 s (S16), and
 * the remainder allows for clock drift.
 */
const HEALTHY_LAG_MS = 8000;

export const DRILLS: Readonly<Record<DrillKind, Drill>> = {
  replace: { nodes: [3, 3, 4, 5], nodesMin: 3, kinds: DISTURBANCES, settings: () => ({}), run: replaceAll },
  zones: { nodes: [3, 6, 6, 7], nodesMin: 3, kinds: [], settings: () => ({ zones: ZONES }), run: loseZones },
  upgrade: { nodes: [3, 4], nodesMin: 3, kinds: [], settings: () => ({ isUpgraded: true }), run: upgrade },
  outage: {
    nodes: [3, 3, 4, 5],
    nodesMin: 3,
    kinds: ['slowStore', 'doubtStore'],
    settings: () => ({ store: { kind: 'local', mode: 'through' } }),
    run: loseAllPower,
  },
  size: {
    nodes: [100],
    nodesMin: LATECOMERS + 3,
    kinds: [],
    settings: (nodes) => ({ nodes: nodes - LATECOMERS, partitions: defaultPartitionCount(nodes), expect: 0 }),
    run: growAndHeal,
  },
  rollback: { nodes: [3, 4], nodesMin: 3, kinds: [], settings: () => ({ isUpgraded: true }), run: rollBack },
  clone: { nodes: [3, 3, 4, 5], nodesMin: 3, kinds: [], settings: () => ({}), run: cloneAndMove },
};

/** Adapts the settings for a membership scenario: three replicas (two in sync), no memory limit and a fast network. */
export function drillSettings(drill: Drill, chosen: ClusterSettings, nodes: number): ClusterSettings {
  const { clusterMap, network, expect } = chosen;
  return {
    ...chosen,
    nodes,
    partitions: 8,
    replicas: 3,
    memoryBytesMax: 0,
    isUpgraded: false,
    isCareful: false,
    expect: expect === 0 ? 0 : nodes,
    clusterMap: { ...clusterMap, own: { ...clusterMap.own, min: null, onLoss: null }, minInSync: 2, onLoss: 'stop' },
    network: { ...network, quality: { ...network.quality, bytesPerMs: 100_000 } },
    ...drill.settings(nodes),
  };
}

/** Replaces the machines one by one, until no initial member is left. */
async function replaceAll(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  await steps.replaceAfter(REPLACE_AFTER_MS);
  for (const member of [...cluster.seats]) {
    await cluster.world.run(BETWEEN_MS);
    await steps.untilHealthy();
    await pick(random, [replaceRunning, replaceLost])(steps, random, member);
  }
  await steps.untilHealthy();
  steps.counters.count('clustersReplaced');
}

function replaceRunning(steps: DrillSteps, random: Prng, seat: Seat): Promise<void> {
  const { address } = steps.join();
  return steps.remove(seat, chance(random, 0.5) ? { to: address } : {});
}

/**
 * Destroys a machine and adds a new one. In half of the cases the simulated operator removes the failed member;
 * otherwise the cluster must detect the failure itself.
 */
async function replaceLost(steps: DrillSteps, random: Prng, seat: Seat): Promise<void> {
  steps.lose(seat);
  await steps.cluster.world.run(random.below(2 * REPLACE_AFTER_MS));
  steps.join();
  if (chance(random, 0.5)) await steps.remove(seat, { isLost: true });
}

/**
 * Powers off each zone in turn, while the other zones must keep serving (H15). The zone's machines then restart or are
 * replaced.
 */
async function loseZones(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  for (const zone of ZONES) {
    await steps.untilHealthy();
    await steps.replaceAfter(NO_HEALING_MS);
    await cluster.world.run(BETWEEN_MS);
    await steps.until('H15: not spread over the zones', () => healthProblemOf(cluster) ?? zoneProblemOf(cluster));
    const seats = cluster.seats.filter((seat) => seat.zone === zone);
    for (const seat of seats) cluster.crashNode(seat, true);
    steps.counters.count('zonesFailed');
    await steps.untilServed();
    await steps.replaceAfter(REPLACE_AFTER_MS);
    await cluster.world.run(pick(random, [1, 1, 12]) * REPLACE_AFTER_MS);
    if (chance(random, 0.5)) cluster.startAll();
    else await rebuild(steps, seats);
  }
  await steps.untilHealthy();
}

async function rebuild(steps: DrillSteps, seats: readonly Seat[]): Promise<void> {
  for (const seat of seats) steps.lose(seat);
  for (const seat of seats) {
    steps.join(seat.zone);
    await steps.remove(seat, { isLost: true });
  }
}

/**
 * Cuts the power of all machines, one of which never returns. The cluster must then reload its keys from the durable
 * store without help from an operator (S14, S15).
 */
async function loseAllPower(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  await steps.replaceAfter(REPLACE_AFTER_MS);
  for (let outage = 0; outage < OUTAGES; outage += 1) {
    await steps.untilHealthy();
    const isStored = (): boolean =>
      steps.clusterMap?.store?.partitions.every(
        ({ floor, source }) => floor.operation > 0 && floor.epoch > (source?.epoch ?? 0),
      ) === true;
    await steps.until('S16: no floor', () =>
      isStored() ? (healthProblemOf(cluster) ?? stalledStoreOf(cluster)) : 'the floor has not risen',
    );
    for (const seat of cluster.seats) cluster.crashNode(seat, true);
    steps.counters.count('fullRestarts');
    steps.lose(pick(random, cluster.seats));
    await cluster.world.run(BETWEEN_MS);
    cluster.startAll();
    steps.join();
  }
  await steps.untilHealthy();
}

/**
 * Describes a store whose copies may be below the floor in `behind` mode, or returns null. Such a store has failed too,
 * and if the only current copy is then lost, the cluster rightly waits for an operator (S16).
 */
function stalledStoreOf({ seats }: SimCluster): string | null {
  for (const { host, node } of seats) {
    const status = node?.dataPlane.durability.status();
    if (status?.mode === 'behind' && Math.max(status.lagMs, status.backupLagMs) >= HEALTHY_LAG_MS)
      return `the store of ${host} is stalled`;
  }
  return null;
}

/**
 * Runs a rolling upgrade. Adds a node of the current release to the cluster, upgrades the other nodes one by one, and then
 * destroys a machine.
 */
async function upgrade(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  const initialMembers = [...cluster.seats];
  await steps.untilHealthy();
  steps.join();
  for (const seat of initialMembers) {
    await cluster.world.run(BETWEEN_MS);
    await steps.untilHealthy();
    cluster.stopNode(seat);
    await steps.until('progress', () => (seat.node === null ? null : `${seat.host} does not stop`));
    cluster.startAll();
  }
  await steps.until('H19: no upgrade', () => {
    const version = steps.clusterMap?.settings.clusterVersion;
    return version === PROTOCOL_VERSION ? null : `the cluster version is ${version}`;
  });
  await steps.replaceAfter(REPLACE_AFTER_MS);
  await steps.untilHealthy();
  steps.lose(pick(random, initialMembers));
  await steps.untilHealthy();
}

/**
 * Measures a large cluster's bootstrap, joins, idle traffic, and recovery from losing the Raft leader and a second
 * node.
 */
async function growAndHeal(steps: DrillSteps, random: Prng, load: Workload): Promise<void> {
  const { cluster, figures } = steps;
  const report = (what: string, ms: number): number => figures.push(`${what} after ${(ms / 1000).toFixed(1)} s`);
  report(
    `${cluster.seats.length} initial members serve ${cluster.settings.partitions} partitions`,
    await steps.untilHealthy(),
  );
  await steps.replaceAfter(REPLACE_AFTER_MS);
  for (let joined = 0; joined < LATECOMERS; joined += 1) steps.join();
  report(`${LATECOMERS} more members have their share`, await steps.untilHealthy());
  load.stop();
  await steps.until('progress', () => (load.idle ? null : 'a request is not answered'));
  const rates = (await framesPerSecond(cluster, IDLE_MS)).sort((one, other) => one - other);
  figures.push(
    `an idle node of ${rates.length} gets ${rates[rates.length >> 1]} frames per second, the busiest ${rates.at(-1)}`,
  );
  load.start();
  await steps.untilHealthy();
  for (let lost = 0; lost < LOSSES; lost += 1) steps.lose(commanderOf(cluster) ?? pick(random, cluster.seats));
  report(`${LOSSES} members are lost, including the commander: fully replicated again`, await steps.untilHealthy());
}

/** Runs for `forMs`, and returns the frames per second that each node has received from its peers. */
async function framesPerSecond({ seats, world }: SimCluster, forMs: number): Promise<number[]> {
  const taps = seats.flatMap(({ node }) => {
    // All peer connections of a node share one handler, so wrapping it once counts all frames.
    const handler = node?.context.peers.find(({ control }) => control !== null)?.control?.handler;
    return handler === undefined ? [] : [{ handler, frame: handler.frame, count: 0 }];
  });
  for (const tap of taps) {
    tap.handler.frame = (connection): void => {
      tap.count += 1;
      tap.frame.call(tap.handler, connection);
    };
  }
  await world.run(forMs);
  for (const { handler, frame } of taps) handler.frame = frame;
  return taps.map(({ count }) => Math.round((count * 1000) / forMs));
}
