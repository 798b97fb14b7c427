/**
 * Starts some worlds from the state directories of a stopped cluster at a version that is no longer supported, so that
 * its nodes have to raise the version under faults (H38).
 */
import { hexOf } from '../../../src/base/bytes.ts';
import { origins } from '../../../src/base/origins.ts';
import type { Disk } from '../../../src/base/ports.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { markHold } from '../../../src/base/version-hold.ts';
import { firstMap } from '../../../src/cluster/bootstrap-map.ts';
import { encodeMap } from '../../../src/cluster/cluster-map-codec.ts';
import { firstConfiguration } from '../../../src/node/control/bootstrap-set.ts';
import { type BootstrapSet, CLUSTER_ID_BYTES } from '../../../src/protocol/control-codec.ts';
import { PROTOCOL_VERSION_OLDEST } from '../../../src/protocol/limits.ts';
import { DurableLog } from '../../../src/raft/durable-log.ts';
import type { Fault } from '../../../src/testing/cluster/faults.ts';
import type { Seat, SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { type Draws, times } from './draws.ts';

const OLD_VERSIONS = Array.from({ length: PROTOCOL_VERSION_OLDEST - 1 }, (_, index) => index + 1);
const INCARNATION_BYTES = 8;
const CLUSTER_AGE_SECONDS = 3600;
/** The nodes start at most this long before a fault, which is about the time that they need to elect a commander. */
const LEAD_MS = 1500;
/** That fault is among this many earliest ones, so that most of the faults meet a serving cluster. */
const EARLY_FAULTS = 3;

/** In one of five worlds, writes the old state directories and postpones the first start until just before a fault. */
export function drawOldDirectories(draws: Draws, cluster: SimCluster, faults: readonly Fault[]): void {
  const version = draws.pick('stored-version', [...OLD_VERSIONS, ...times(4 * OLD_VERSIONS.length, ['none'])]);
  if (version === 'none') return;
  const random = cluster.world.random('old directories');
  writeOldDirectories(cluster, version, random);
  const timesMs = faults.map(({ atMs }) => atMs).sort((one, other) => one - other);
  if (timesMs.length > 0) cluster.holdStarts(pick(random, timesMs.slice(0, EARLY_FAULTS)) - LEAD_MS * random.float());
}

/** Gives every machine the state directory of a cluster that was bootstrapped at `version`. */
export function writeOldDirectories(cluster: SimCluster, version: number, random: Prng): void {
  const seats = cluster.seats.toSorted((one, other) => (one.address < other.address ? -1 : 1));
  const set = bootstrapSetOf(cluster, seats, version, random);
  const data = encodeMap(firstMap(set));
  const snapshot = { index: origins.raftIndex, term: origins.raftTerm, configuration: firstConfiguration(set), data };
  for (const [index, { nodeId: node }] of set.founders.entries()) {
    const identity = { node, cluster: set.clusterId, promise: new Uint8Array(0) };
    DurableLog.create(instantDisk(seats[index] as Seat), identity, snapshot, () => undefined);
  }
}

/** Returns the proposal with which the machines once bootstrapped the cluster. Some of them held its version. */
function bootstrapSetOf(cluster: SimCluster, seats: readonly Seat[], version: number, random: Prng): BootstrapSet {
  const { cluster: clusterName, partitions, replicas, clusterMap } = cluster.settings;
  const { own, minInSync: min, maxLeaseMs, onLoss, isNew } = clusterMap;
  const bytesOf = (length: number): Uint8Array => Uint8Array.from({ length }, () => random.below(256));
  const founders = seats.map(({ address, zone, index, isWitness }) => {
    const incarnation = bytesOf(INCARNATION_BYTES);
    markHold(incarnation, chance(random, 0.3) ? version : undefined);
    const role = isWitness ? ('witness' as const) : ('data' as const);
    const options = { isVolatile: false, mayVote: true, isMinAsked: own.min !== null, protocolVersion: version };
    return { address, nodeId: index + 1, incarnation: hexOf(incarnation), zone, role, ...options };
  });
  return {
    clusterId: hexOf(bytesOf(CLUSTER_ID_BYTES)),
    attempt: 1,
    foundedAtSeconds: Math.floor((seats[0] as Seat).machine.unixMs / 1000) - CLUSTER_AGE_SECONDS,
    settings: { clusterName, partitions, replicas, min, maxLeaseMs, onLoss, isOnLossAsked: own.onLoss !== null, isNew },
    founders,
  };
}

/** Returns a disk that creates files on the machine immediately, before the simulation starts. */
function instantDisk({ disk: { path, files } }: Seat): Disk {
  return {
    path,
    list: () => [...files.keys()],
    read: (name) => files.get(name) ?? null,
    sync: () => undefined,
    write(steps, done) {
      for (const step of steps) if (step.kind === 'create') files.set(step.name, step.bytes);
      done(null);
    },
  };
}
