/**
 * Encodes and decodes the cluster map for Raft snapshots, as nested JSON arrays. Equal maps always produce identical
 * bytes.
 *
 * Decoding validates every field and the invariants that the reducer relies on, for example that every referenced
 * member exists. Each format is numbered after the cluster version that introduced it, and only appends fields to the
 * settings, the members, the partitions and the top-level array.
 */

import { isRecording, POLICY_OVERRIDES_VERSION } from '../base/policies.ts';
import {
  type ClusterMap,
  type LostPartition,
  type MapMember,
  type MapPartition,
  type MapSettings,
  NO_MEMBER,
  SICK_REASONS,
} from './cluster-map.ts';
import { itemsOfOptionalSettings, readOptionalSettings } from './command-codec.ts';
import { allMembers } from './electorate.ts';
import { bytesOfJson, JsonFields, jsonOfBytes } from './json-fields.ts';
import { itemOfLeaseBounds, readLeaseBounds } from './lease-bounds.ts';
import { itemOfPolicies, readPolicies } from './policy-changes.ts';
import { itemsOfPurge, PURGES_MAX, readPurge } from './purges.ts';
import {
  ADDRESS,
  CLUSTER_TEXT,
  EPOCH_MAX,
  ERASURE_TOKENS_MAX,
  HEALTHS,
  INCARNATION,
  LOSS_CHOICES,
  LOSS_SETTINGS,
  MEMBER_ROLES,
  NODE_ID_MAX,
  PARTITIONS_MAX,
  PREVIOUS_INCARNATION,
  PRIMARY_CHOICES,
  REMOVED_MAX,
  ROLES,
  SLOT_MAX,
  UNIX_MS_MAX,
  UNIX_SECONDS_MAX,
  VERSION_MAX,
  WAIT_MS_MAX,
  ZONE,
} from './record-fields.ts';
import { itemsOfStore, readStore } from './store-codec.ts';
import {
  DOWNTIME_VERSION,
  ERASURE_VERSION,
  GUARDED_UPGRADE_VERSION,
  HEALING_VERSION,
  LEASE_BOUNDS_VERSION,
  MERGE_BY_SIZE_VERSION,
  OPTIONAL_SETTINGS_VERSION,
  POLICIES_VERSION,
  PUBLISH_RELAY_VERSION,
  SICK_MEMBERS_VERSION,
  STANDBY_VERSION,
  STORE_MERGE_VERSION,
  STORE_VERSION,
  TWO_REPLICAS_VERSION,
} from './versions.ts';

export { decodeCommand, encodeCommand } from './command-codec.ts';

const FORMAT_OLDEST = 1;
const FORMAT: number = TWO_REPLICAS_VERSION;
const LIST_MAX: number = SLOT_MAX;

/**
 * Format 9 has the fields of format 5, and then any policies. Its number makes the releases that cannot join such a
 * cluster reject the map. Format 10 adds a flag before the optional settings, the erasure and the purges before the
 * policies, and any earlier histories after them.
 */
function formatOf({ clusterVersion }: MapSettings): number {
  return Math.min(clusterVersion, clusterVersion < GUARDED_UPGRADE_VERSION ? OPTIONAL_SETTINGS_VERSION : FORMAT);
}

export function encodeMap(clusterMap: ClusterMap): Uint8Array {
  const format = formatOf(clusterMap.settings);
  const members = clusterMap.members.map((member) => (member === null ? 0 : itemsOfMember(member, format)));
  const partitions = clusterMap.partitions.map((partition) => itemsOfPartition(partition, format));
  const items = [format, clusterMap.version, itemsOfSettings(clusterMap.settings, format), members, partitions];
  if (format < HEALING_VERSION) return bytesOfJson(items);
  const store = format < STORE_VERSION ? [] : itemsOfStore(clusterMap.store);
  const leases = format < LEASE_BOUNDS_VERSION ? [] : [itemOfLeaseBounds(clusterMap.leases)];
  const { erasure, purges = [] } = clusterMap;
  const erased =
    format < ERASURE_VERSION ? [] : [erasure?.version ?? 0, erasure?.tokens ?? [], purges.map(itemsOfPurge)];
  const policies = [clusterMap.policies, clusterMap.earlierHistories].flatMap((list) =>
    list ? [itemOfPolicies(list)] : [],
  );
  return bytesOfJson([
    ...items,
    clusterMap.unplacedSince,
    clusterMap.removed,
    ...store,
    ...leases,
    ...erased,
    ...policies,
  ]);
}

/** Decodes a cluster map from a Raft snapshot. Returns null if the bytes are malformed or the map is inconsistent. */
export function decodeMap(bytes: Uint8Array): ClusterMap | null {
  const fields = new JsonFields(jsonOfBytes(bytes));
  const format = fields.integer(FORMAT, FORMAT_OLDEST);
  const version = fields.integer();
  const settings = readSettings(fields.any(), format);
  const rows = fields.list(LIST_MAX, (row, slot) => readRow(row, slot, format));
  const partitions = fields.list(PARTITIONS_MAX, (partition) => readPartition(partition, format));
  const unplacedSince = format < HEALING_VERSION ? 0 : fields.integer(version);
  const removed = format < HEALING_VERSION ? [] : fields.integers(NODE_ID_MAX, REMOVED_MAX);
  const store = format < STORE_VERSION ? null : readStore(fields);
  const leases = format < LEASE_BOUNDS_VERSION ? null : readLeaseBounds(fields, version);
  const erasure =
    format < ERASURE_VERSION
      ? null
      : { version: fields.integer(version), tokens: fields.integers(Number.MAX_SAFE_INTEGER, ERASURE_TOKENS_MAX) };
  const purges = format < ERASURE_VERSION ? [] : fields.records(PURGES_MAX, readPurge);
  const policies = format < POLICIES_VERSION || fields.isAtEnd ? null : readPolicies(fields, format);
  const earlierHistories = format < POLICY_OVERRIDES_VERSION || fields.isAtEnd ? [] : readPolicies(fields, format);
  if (!fields.isComplete || settings === null || !earlierHistories.every(isRecording)) return null;
  if (format > OPTIONAL_SETTINGS_VERSION && format !== formatOf(settings)) return null;
  const members = rows.map((row) => row.member);
  const clusterMap: ClusterMap = {
    version,
    settings,
    members,
    partitions,
    unplacedSince,
    removed,
    ...(store && { store }),
    ...(leases && { leases }),
    ...(erasure !== null && erasure.version > 0 && { erasure }),
    ...(purges.length > 0 && { purges }),
    ...(policies && { policies }),
    ...(earlierHistories.length > 0 && { earlierHistories }),
  };
  return isConsistent(clusterMap) ? clusterMap : null;
}

function itemsOfSettings(settings: MapSettings, format: number): readonly unknown[] {
  const { clusterId, clusterName, foundedAtSeconds, partitions, replicas, min, maxLeaseMs, onLoss } = settings;
  const items = [clusterId, clusterName, foundedAtSeconds, partitions, replicas, min, maxLeaseMs, onLoss];
  if (format === 1) return items;
  if (format < HEALING_VERSION) return [...items, settings.clusterVersion];
  const withHealing = [...items, settings.clusterVersion, settings.primaries, settings.replaceAfterMs];
  if (format < DOWNTIME_VERSION) return withHealing;
  const birth = format < TWO_REPLICAS_VERSION ? [] : [settings.isBornDurable ? 1 : 0];
  return [...withHealing, settings.countsDowntime ? 1 : 0, ...birth, ...itemsOfOptionalSettings(settings)];
}

function readSettings(value: unknown, format: number): MapSettings | null {
  const fields = new JsonFields(value);
  const settings: MapSettings = {
    clusterId: fields.text(CLUSTER_TEXT),
    clusterName: fields.text(CLUSTER_TEXT),
    foundedAtSeconds: fields.integer(UNIX_SECONDS_MAX),
    partitions: fields.integer(PARTITIONS_MAX, 1),
    replicas: fields.integer(LIST_MAX, 1),
    min: fields.integer(LIST_MAX, format === 1 ? 1 : 0),
    maxLeaseMs: fields.integer(WAIT_MS_MAX),
    onLoss: fields.choice(format === 1 ? LOSS_CHOICES : LOSS_SETTINGS),
    clusterVersion: format === 1 ? 1 : fields.integer(VERSION_MAX, format),
    primaries: format < HEALING_VERSION ? 'spread' : fields.choice(PRIMARY_CHOICES),
    replaceAfterMs: format < HEALING_VERSION ? 0 : fields.integer(WAIT_MS_MAX),
    ...(format >= DOWNTIME_VERSION && fields.flag() ? { countsDowntime: true } : {}),
    ...(format >= TWO_REPLICAS_VERSION && fields.flag() ? { isBornDurable: true } : {}),
    ...(format < OPTIONAL_SETTINGS_VERSION || fields.isAtEnd ? {} : readOptionalSettings(fields, 1)),
  };
  if (settings.storeMergeMs && settings.clusterVersion < STORE_MERGE_VERSION) return null;
  if (settings.storeMergeMs === 'size' && settings.clusterVersion < MERGE_BY_SIZE_VERSION) return null;
  if (settings.usesRelay && settings.clusterVersion < PUBLISH_RELAY_VERSION) return null;
  if (settings.slowNodes && settings.clusterVersion < SICK_MEMBERS_VERSION) return null;
  return fields.isComplete ? settings : null;
}

/** Encodes a member as an array. The slot is omitted because it equals the member's index in the list. */
function itemsOfMember(member: MapMember, format: number): readonly unknown[] {
  const { id, incarnation, former, address, zone, role, joinedAt, health, failuresMs } = member;
  const items = [id, incarnation, former, address, zone, role, joinedAt, health, failuresMs];
  if (format === 1) return items;
  if (format < HEALING_VERSION) return [...items, member.protocolVersion];
  const withHealing = [...items, member.protocolVersion, member.absentMs, member.healthSinceMs, member.drainTo ?? ''];
  const sickness = member.aside ?? member.warning;
  if (sickness === undefined) return withHealing;
  return [...withHealing, sickness.reason, sickness.roundTripMs, sickness.sinceMs, member.aside ? 1 : 0];
}

function readSickness(fields: JsonFields): Pick<MapMember, 'aside' | 'warning'> {
  const reason = fields.choice(SICK_REASONS);
  const sickness = { reason, roundTripMs: fields.integer(), sinceMs: fields.integer(UNIX_MS_MAX) };
  return fields.flag() ? { aside: sickness } : { warning: sickness };
}

/**
 * Decodes one entry of the member list. Returns `{ member: null }` for a free slot, and null if the entry is malformed.
 */
function readRow(value: unknown, slot: number, format: number): { readonly member: MapMember | null } | null {
  if (value === 0) return { member: null };
  const fields = new JsonFields(value);
  const member: MapMember = {
    slot,
    id: fields.integer(NODE_ID_MAX),
    incarnation: fields.text(INCARNATION),
    former: fields.text(PREVIOUS_INCARNATION),
    address: fields.text(ADDRESS),
    zone: fields.text(ZONE),
    role: fields.choice(format < STANDBY_VERSION ? ROLES : MEMBER_ROLES),
    joinedAt: fields.integer(),
    health: fields.choice(HEALTHS),
    failuresMs: fields.integers(UNIX_MS_MAX, LIST_MAX),
    protocolVersion: format === 1 ? 1 : fields.integer(VERSION_MAX, 1),
    absentMs: format < HEALING_VERSION ? 0 : fields.integer(),
    healthSinceMs: format < HEALING_VERSION ? 0 : fields.integer(UNIX_MS_MAX),
    drainTo: format < HEALING_VERSION ? null : fields.optional(() => fields.integer(NO_MEMBER)),
    ...(!fields.isAtEnd && readSickness(fields)),
  };
  return fields.isComplete ? { member } : null;
}

function itemsOfPartition(partition: MapPartition, format: number): readonly unknown[] {
  const { version, epoch, firstEpoch, primary, isr, eligible, target, lost, locksFromMs } = partition;
  const facts = lost === null ? 0 : [lost.sinceMs, lost.keepers, lost.waitMs];
  const items = [version, epoch, firstEpoch, primary, isr, eligible, target, facts, locksFromMs];
  return format === 1 ? items : [...items, partition.min];
}

function readPartition(value: unknown, format: number): MapPartition | null {
  const fields = new JsonFields(value);
  const version = fields.integer();
  const epoch = fields.integer(EPOCH_MAX);
  const firstEpoch = fields.integer(EPOCH_MAX);
  const primary = fields.integer(NO_MEMBER);
  const isr = fields.integers(SLOT_MAX, LIST_MAX);
  const eligible = fields.integers(SLOT_MAX, LIST_MAX);
  const target = fields.integers(SLOT_MAX, LIST_MAX);
  const facts = fields.any();
  const lost = facts === 0 ? null : readLost(facts);
  const locksFromMs = fields.integer();
  const min = format === 1 ? 0 : fields.integer(LIST_MAX, 1);
  if (!fields.isComplete || (facts !== 0 && lost === null)) return null;
  return { version, epoch, firstEpoch, primary, isr, eligible, target, lost, locksFromMs, min };
}

function readLost(value: unknown): LostPartition | null {
  const fields = new JsonFields(value);
  const sinceMs = fields.integer(UNIX_MS_MAX);
  const keepers = fields.list(LIST_MAX, (item) => (typeof item === 'string' && ADDRESS.test(item) ? item : null));
  const waitMs = fields.integer(WAIT_MS_MAX);
  return fields.isComplete ? { sinceMs, keepers, waitMs } : null;
}

function isConsistent(clusterMap: ClusterMap): boolean {
  const present = allMembers(clusterMap);
  return (
    clusterMap.partitions.length === clusterMap.settings.partitions &&
    (clusterMap.store ?? clusterMap).partitions.length === clusterMap.settings.partitions &&
    (clusterMap.leases ?? clusterMap.partitions).length === clusterMap.settings.partitions &&
    areDistinct(present.map((member) => member.id)) &&
    areDistinct(present.map((member) => member.address)) &&
    present.every((member) => member.joinedAt <= clusterMap.version) &&
    (clusterMap.settings.clusterVersion >= SICK_MEMBERS_VERSION ||
      !present.some((member) => member.aside ?? member.warning)) &&
    clusterMap.partitions.every((partition) => isValidPartition(partition, clusterMap))
  );
}

function isValidPartition(partition: MapPartition, clusterMap: ClusterMap): boolean {
  const { version, epoch, firstEpoch, primary, isr, eligible, target, lost } = partition;
  const electorate = [...isr, ...eligible];
  return (
    version <= clusterMap.version &&
    firstEpoch <= epoch &&
    (primary === NO_MEMBER || isr.includes(primary)) &&
    areDistinct(electorate) &&
    areDistinct(target) &&
    [...electorate, ...target].every((slot) => clusterMap.members[slot]?.role === 'data') &&
    (lost !== null) === (electorate.length === 0)
  );
}

function areDistinct(items: readonly unknown[]): boolean {
  return new Set(items).size === items.length;
}
