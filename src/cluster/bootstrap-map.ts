/**
 * Builds the first cluster map of a new cluster. The initial members get their slots in address order, and all replicas
 * start in sync because nothing has been written yet. The first epoch of every partition is the bootstrap time in Unix
 * seconds, so fencing tokens keep increasing even if the cluster is bootstrapped again.
 */

import { smallestOf } from '../base/arrays.ts';
import { assert } from '../base/assert.ts';
import { DEFER_MS_DEFAULT } from '../base/merge-delay.ts';
import { origins } from '../base/origins.ts';
import { usage } from '../errors.ts';
import type { BootstrapSet } from '../protocol/control-codec.ts';
import { NEVER_ABSENT } from './absence.ts';
import {
  type ClusterMap,
  DEFAULT_PRIMARIES,
  type MapMember,
  type MapPartition,
  type MapSettings,
  NO_MEMBER,
  type PrimaryChoice,
} from './cluster-map.ts';
import { wantedMin } from './electorate.ts';
import { placeInGroups } from './group-placement.ts';
import { firstLeaseBounds } from './lease-bounds.ts';
import { placeTargets } from './placement.ts';
import {
  DOWNTIME_VERSION,
  HEALING_VERSION,
  SETTINGS_VERSION,
  SICK_MEMBERS_VERSION,
  STORE_MERGE_VERSION,
  TWO_REPLICAS_VERSION,
} from './versions.ts';

export type Founder = Pick<MapMember, 'id' | 'incarnation' | 'address' | 'zone' | 'role' | 'protocolVersion'>;

export interface Bootstrap
  extends Omit<
    MapSettings,
    'primaries' | 'replaceAfterMs' | 'countsDowntime' | 'eviction' | 'slowNodes' | 'isBornDurable'
  > {
  readonly primaries?: PrimaryChoice;
  /**
   * True if no earlier cluster existed, so no client can still hold one of its locks. Set by `--new`, or if all state
   * directories are empty.
   */
  readonly isNew: boolean;
  /** The initial members, sorted by address. Their addresses and IDs are unique. */
  readonly members: readonly Founder[];
}

/** The version of the first cluster map, and so the `joinedAt` of the processes that bootstrapped the cluster. */
export const FIRST_VERSION = 1;

/**
 * Builds the first cluster map from the agreed bootstrap proposal. Every initial member computes the same map, possibly from a
 * promise that an earlier release has stored.
 */
export function firstMap({ clusterId, foundedAtSeconds, settings, founders }: BootstrapSet): ClusterMap {
  const clusterVersion = smallestOf(founders.map(({ protocolVersion }) => protocolVersion));
  const members = founders.map(({ nodeId: id, incarnation, address, zone, role, protocolVersion }) => ({
    id,
    incarnation,
    address,
    zone,
    role,
    protocolVersion: clusterVersion < SETTINGS_VERSION ? 1 : protocolVersion,
  }));
  // Cluster version 1 does not distinguish configured values from defaults.
  const { isOnLossAsked, ...chosen } = settings;
  const min = clusterVersion < SETTINGS_VERSION || founders.some(({ isMinAsked }) => isMinAsked) ? settings.min : 0;
  const onLoss = clusterVersion < SETTINGS_VERSION || isOnLossAsked ? settings.onLoss : 'auto';
  // A node with an earlier cluster in its state directory never bootstraps. So if all initial members have state
  // directories, they were empty and the cluster is new.
  const isNew =
    settings.isNew || (clusterVersion >= SETTINGS_VERSION && founders.every(({ isVolatile }) => !isVolatile));
  return bootstrapMap({ clusterId, foundedAtSeconds, ...chosen, min, onLoss, isNew, clusterVersion, members });
}

/**
 * Returns the first cluster map of a new cluster.
 * @throws KeyvalError KV_USAGE if all members are witnesses.
 */
export function bootstrapMap(bootstrap: Bootstrap): ClusterMap {
  const { isNew, members: founders } = bootstrap;
  assert(
    new Set(founders.map((founder) => founder.address)).size === founders.length,
    'initial members must have unique addresses',
  );
  assert(
    new Set(founders.map((founder) => founder.id)).size === founders.length,
    'initial members must have unique IDs',
  );
  assert(founders.length < NO_MEMBER, 'too many initial members for the available slots');
  if (!founders.some((founder) => founder.role === 'data')) {
    throw usage('every node of --peers is a witness; start at least one without --witness');
  }
  const settings = settingsFrom(bootstrap);
  const members = founders.map(memberFrom);
  const locksFromMs = isNew ? 0 : settings.foundedAtSeconds * 1_000 + settings.maxLeaseMs;
  const { clusterVersion } = settings;
  const nothing = new Array<readonly number[]>(settings.partitions).fill([]);
  const targets =
    clusterVersion < HEALING_VERSION
      ? placeTargets({ members, settings })
      : placeInGroups({ members, settings }, nothing);
  const min = clusterVersion < SETTINGS_VERSION ? 0 : wantedMin({ members, settings });
  const partitions = targets.map((target) => partitionOn(target, settings.foundedAtSeconds, locksFromMs, min));
  const leases = isNew ? firstLeaseBounds(clusterVersion, settings.partitions) : {};
  return { version: origins.mapVersion, settings, members, partitions, unplacedSince: 0, removed: [], ...leases };
}

function settingsFrom(bootstrap: Bootstrap): MapSettings {
  const { clusterId, clusterName, foundedAtSeconds, partitions, replicas, min, maxLeaseMs, onLoss } = bootstrap;
  const { clusterVersion, storeMergeMs = DEFER_MS_DEFAULT } = bootstrap;
  const primaries = clusterVersion < HEALING_VERSION ? 'spread' : (bootstrap.primaries ?? DEFAULT_PRIMARIES);
  const numbers = { partitions, replicas, min, maxLeaseMs, replaceAfterMs: 0 };
  const settings = { clusterId, clusterName, foundedAtSeconds, ...numbers, onLoss, clusterVersion, primaries };
  if (clusterVersion < DOWNTIME_VERSION) return settings;
  return {
    ...settings,
    countsDowntime: true,
    ...(clusterVersion >= STORE_MERGE_VERSION && storeMergeMs !== 0 && { storeMergeMs }),
    ...(clusterVersion >= SICK_MEMBERS_VERSION && { slowNodes: 'set-aside' }),
    ...(clusterVersion >= TWO_REPLICAS_VERSION && { isBornDurable: true }),
  };
}

function memberFrom({ id, incarnation, address, zone, role, protocolVersion }: Founder, slot: number): MapMember {
  const identity = { slot, id, incarnation, former: '', address, zone, role };
  return { ...identity, joinedAt: FIRST_VERSION, health: 'up', failuresMs: [], protocolVersion, ...NEVER_ABSENT };
}

function partitionOn(target: readonly number[], epoch: number, locksFromMs: number, min: number): MapPartition {
  return {
    version: FIRST_VERSION,
    epoch,
    firstEpoch: epoch,
    primary: target[0] ?? NO_MEMBER,
    isr: target,
    eligible: [],
    target,
    lost: null,
    locksFromMs,
    min,
  };
}
