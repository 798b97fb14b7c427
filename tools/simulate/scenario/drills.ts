/**
 * Defines the drills: simulation runs in which the cluster's machines change under the normal workload and checks. Each
 * step causes only failures that three replicas can tolerate, and the next step waits for full recovery. No partition
 * may therefore be lost, unless it can be reloaded from a durable store.
 */
import type { Prng } from '../../../src/base/prng.ts';
import { defaultPartitionCount } from '../../../src/node/settings.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import type { FaultKind } from '../../../src/testing/cluster/faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { type ClusterSettings, chance, pick } from '../../../src/testing/cluster/swarm.ts';
import type { DrillSteps } from './drill-steps.ts';
import { framesPerSecond } from './frame-rates.ts';
import { commanderOf, crowdedZoneOf, flawOf } from './wholeness.ts';
import type { Workload } from './workload.ts';

export const drillKinds = ['replace', 'zones', 'upgrade', 'outage', 'size'] as const;
export type DrillKind = (typeof drillKinds)[number];

export interface Drill {
  /** Members, where nobody asks for a number; and the fewest that the drill can be done with. */
  readonly nodes: readonly number[];
  readonly nodesMin: number;
  /** Faults that happen meanwhile. */
  readonly kinds: readonly FaultKind[];
  settings(nodes: number): Partial<ClusterSettings>;
  run(steps: DrillSteps, random: Prng, load: Workload): Promise<void>;
}

const ZONES = ['a', 'b', 'c'];
/** Faults in which no node forgets anything. */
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
/** While a zone fails: writes are to go on with the replicas that there are, not with new ones. */
const NO_HEALING_MS = 600_000;
/** Load between two steps. */
const BETWEEN_MS = 3000;
/** Of the members of the size drill so many join later, and so many are lost. */
const LATECOMERS = 4;
const LOSSES = 2;
const IDLE_MS = 2000;
const OUTAGES = 2;

export const DRILLS: Readonly<Record<DrillKind, Drill>> = {
  replace: { nodes: [3, 3, 4, 5], nodesMin: 3, kinds: DISTURBANCES, settings: () => ({}), run: replaceAll },
  zones: { nodes: [3, 6, 6, 7], nodesMin: 3, kinds: [], settings: () => ({ zones: ZONES }), run: loseZones },
  upgrade: { nodes: [3, 4], nodesMin: 3, kinds: [], settings: () => ({ isUpgraded: true, expect: 0 }), run: upgrade },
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
};

/** What the seed has chosen, with three replicas, a `min` of two, memory for all, and a network that carries fills. */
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

/** Machine by machine, until no founder is left. */
async function replaceAll(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  await steps.replaceAfter(REPLACE_AFTER_MS);
  for (const founder of [...cluster.seats]) {
    await cluster.world.run(BETWEEN_MS);
    await steps.untilWhole();
    await pick(random, [replaceRunning, replaceLost])(steps, random, founder);
  }
  await steps.untilWhole();
  steps.counters.count('clustersReplaced');
}

function replaceRunning(steps: DrillSteps, random: Prng, seat: Seat): Promise<void> {
  const { address } = steps.join();
  return steps.remove(seat, chance(random, 0.5) ? { to: address } : {});
}

/** The operator says that the machine is lost, or the cluster heals without being told. */
async function replaceLost(steps: DrillSteps, random: Prng, seat: Seat): Promise<void> {
  steps.lose(seat);
  await steps.cluster.world.run(random.below(2 * REPLACE_AFTER_MS));
  steps.join();
  if (chance(random, 0.5)) await steps.remove(seat, { isLost: true });
}

/** H15: one zone after the other loses power and the rest goes on; its machines come back, or new ones in their place. */
async function loseZones(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  for (const zone of ZONES) {
    await steps.untilWhole();
    await steps.replaceAfter(NO_HEALING_MS);
    await cluster.world.run(BETWEEN_MS);
    await steps.until('H15: not spread over the zones', () => flawOf(cluster) ?? crowdedZoneOf(cluster));
    const seats = cluster.seats.filter((seat) => seat.zone === zone);
    for (const seat of seats) cluster.crashNode(seat, true);
    steps.counters.count('zonesFailed');
    await steps.untilServed();
    await steps.replaceAfter(REPLACE_AFTER_MS);
    await cluster.world.run(pick(random, [1, 1, 12]) * REPLACE_AFTER_MS);
    if (chance(random, 0.5)) cluster.startAll();
    else await rebuild(steps, seats);
  }
  await steps.untilWhole();
}

async function rebuild(steps: DrillSteps, seats: readonly Seat[]): Promise<void> {
  for (const seat of seats) steps.lose(seat);
  for (const seat of seats) {
    steps.join(seat.zone);
    await steps.remove(seat, { isLost: true });
  }
}

/** S14, S15: all machines lose power, and one of them never comes back; the keys do, from the store and without an operator. */
async function loseAllPower(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  await steps.replaceAfter(REPLACE_AFTER_MS);
  for (let outage = 0; outage < OUTAGES; outage += 1) {
    await steps.untilWhole();
    const isStored = (): boolean =>
      steps.clusterMap?.store?.partitions.every(
        ({ floor, source }) => floor.operation > 0 && floor.epoch > (source?.epoch ?? 0),
      ) === true;
    await steps.until('S16: no floor', () => (isStored() ? flawOf(cluster) : 'the floor has not risen'));
    for (const seat of cluster.seats) cluster.crashNode(seat, true);
    steps.counters.count('fullRestarts');
    steps.lose(pick(random, cluster.seats));
    await cluster.world.run(BETWEEN_MS);
    cluster.startAll();
    steps.join();
  }
  await steps.untilWhole();
}

/** A node of the newest version joins those of the oldest, they are upgraded one by one, and the upgraded cluster heals. */
async function upgrade(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  const founders = [...cluster.seats];
  await steps.untilWhole();
  steps.join();
  for (const seat of founders) {
    await cluster.world.run(BETWEEN_MS);
    await steps.untilWhole();
    cluster.stopNode(seat);
    await steps.until('progress', () => (seat.node === null ? null : `${seat.host} does not stop`));
    cluster.startAll();
  }
  await steps.until('H19: no upgrade', () => {
    const version = steps.clusterMap?.settings.clusterVersion;
    return version === PROTOCOL_VERSION ? null : `the cluster version is ${version}`;
  });
  await steps.replaceAfter(REPLACE_AFTER_MS);
  await steps.untilWhole();
  steps.lose(pick(random, founders));
  await steps.untilWhole();
}

/** Bootstrap, joins, the loss of the commander and another member at once, healing, and what the links carry at rest. */
async function growAndHeal(steps: DrillSteps, random: Prng, load: Workload): Promise<void> {
  const { cluster, figures } = steps;
  const tell = (what: string, ms: number): number => figures.push(`${what} after ${(ms / 1000).toFixed(1)} s`);
  tell(`${cluster.seats.length} founders serve ${cluster.settings.partitions} partitions`, await steps.untilWhole());
  await steps.replaceAfter(REPLACE_AFTER_MS);
  for (let joined = 0; joined < LATECOMERS; joined += 1) steps.join();
  tell(`${LATECOMERS} more members have their share`, await steps.untilWhole());
  load.stop();
  await steps.until('progress', () => (load.idle ? null : 'a request is not answered'));
  const rates = (await framesPerSecond(cluster, IDLE_MS)).sort((one, other) => one - other);
  figures.push(
    `an idle node of ${rates.length} gets ${rates[rates.length >> 1]} frames a second, the busiest ${rates.at(-1)}`,
  );
  load.start();
  await steps.untilWhole();
  for (let lost = 0; lost < LOSSES; lost += 1) steps.lose(commanderOf(cluster) ?? pick(random, cluster.seats));
  tell(`${LOSSES} members are lost, the commander among them: whole again`, await steps.untilWhole());
}
