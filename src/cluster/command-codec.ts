/**
 * Encodes and decodes cluster map commands for the Raft log. A command is a JSON array of its kind followed by its
 * fields, in the order in which commands.ts declares them.
 *
 * Old log entries must stay readable. New fields are therefore appended at the end, and are written only once the
 * cluster version guarantees that every member understands them.
 */

import { EVICTION_POLICIES } from '../base/eviction-policy.ts';
import { decodeStoreMerge, encodeStoreMerge } from '../base/merge-delay.ts';
import { type MapSettings, NO_MEMBER, SICK_REASONS, SLOW_NODE_POLICIES } from './cluster-map.ts';
import type { Command, InSyncCommand, PartitionCommand, PlaceCommand } from './commands.ts';
import { isPartitionCommand, type MemberIncarnation, type PartitionVersion, versionNeededBy } from './commands.ts';
import { bytesOfJson, JsonFields, jsonOfBytes } from './json-fields.ts';
import { itemsOfLeaseBoundsCommand, readLeaseBoundsCommand } from './lease-bounds.ts';
import { isStoreCommand } from './map-store.ts';
import { itemsOfPolicyChange, readPolicyCommand } from './policy-changes.ts';
import { itemsOfPurge, readPurge } from './purges.ts';
import {
  ADDRESS,
  EPOCH_MAX,
  INCARNATION,
  LOSS_SETTINGS,
  NODE_ID_MAX,
  PARTITIONS_MAX,
  PRIMARY_CHOICES,
  ROLES,
  SLOT_MAX,
  UNIX_MS_MAX,
  VERSION_MAX,
  WAIT_MS_MAX,
  ZONE,
} from './record-fields.ts';
import { itemsOfStoreCommand, readStoreCommand } from './store-codec.ts';
import { GUARDED_UPGRADE_VERSION, HEALING_VERSION } from './versions.ts';

/** The kind under which an upgrade to version 9 or later is written. Earlier releases cannot decode it, and exit. */
const GUARDED_UPGRADE = 'raise-version';

export function encodeCommand(command: Command): Uint8Array {
  return bytesOfJson(itemsOf(command));
}

/** Decodes a command from a Raft log entry. Returns null if the bytes are not a valid command. */
export function decodeCommand(bytes: Uint8Array): Command | null {
  const fields = new JsonFields(jsonOfBytes(bytes));
  const command = readCommand(fields);
  return fields.isComplete ? command : null;
}

function itemsOf(command: Command): readonly unknown[] {
  if (isStoreCommand(command)) return itemsOfStoreCommand(command);
  switch (command.kind) {
    case 'join': {
      const { kind, id, incarnation, address, zone, role, nowMs, protocolVersion } = command;
      const fields = [kind, id, incarnation, address, zone, role, nowMs];
      return protocolVersion === 1 ? fields : [...fields, protocolVersion];
    }
    case 'down':
    case 'up':
    case 'leaving':
    case 'remove':
      return [command.kind, command.slot, command.incarnation, command.nowMs];
    case 'sickness': {
      const { kind, slot, incarnation, reason, isAside, roundTripMs, nowMs } = command;
      return [kind, slot, incarnation, reason ?? '', Number(isAside), roundTripMs, nowMs];
    }
    case 'raise-epochs':
      return [command.kind, command.epoch];
    case 'erase':
      return [command.kind, command.token];
    case 'purge':
      return [command.kind, ...itemsOfPurge(command), command.nowMs];
    case 'admit':
      return [command.kind, command.slot, command.incarnation];
    case 'drain':
      return [command.kind, command.slot, command.incarnation, command.to ?? ''];
    case 'drop':
      return [command.kind, command.slot, command.incarnation, command.nowMs, command.mayLose ? 1 : 0];
    case 'shrink':
    case 'expand': {
      const members = command.members.map(({ slot, incarnation }) => [slot, incarnation]);
      return [command.kind, command.partition, command.version, command.epoch, command.by, members];
    }
    case 'hand-over':
      return [command.kind, command.partition, command.version, command.epoch, command.by, command.to];
    case 'retarget':
      return [command.kind, command.partition, command.version, command.target];
    case 'batch':
      return [command.kind, command.commands.map(itemsOf)];
    case 'place': {
      const targets = command.targets.map(({ partition, version, target }) => [partition, version, target]);
      return [command.kind, command.since, targets];
    }
    case 'revive':
      return [command.kind, command.partition, command.version, command.nowMs];
    case 'lease-bounds':
      return itemsOfLeaseBoundsCommand(command);
    case 'policy':
      return [command.kind, ...itemsOfPolicyChange(command)];
    case 'touch':
      return [command.kind, command.partition, command.version];
    case 'upgrade': {
      const members = command.members.map(({ slot, incarnation, protocolVersion }) => [
        slot,
        incarnation,
        protocolVersion,
      ]);
      const kind = command.clusterVersion < GUARDED_UPGRADE_VERSION ? command.kind : GUARDED_UPGRADE;
      const fields = [kind, command.clusterVersion, members, command.min, command.onLoss];
      return command.without === undefined ? fields : [...fields, command.without];
    }
    case 'settings': {
      const fields = [command.kind, command.min ?? '', command.onLoss ?? ''];
      if (versionNeededBy(command) < HEALING_VERSION) return fields;
      const withHealing = [...fields, command.primaries ?? '', command.replaceAfterMs ?? '', command.replicas ?? ''];
      const downtime = command.countsDowntime === undefined ? '' : Number(command.countsDowntime);
      const optional = itemsOfOptionalSettings(command);
      return downtime === '' && optional.length === 0 ? withHealing : [...withHealing, downtime, ...optional];
    }
  }
}

function readCommand(fields: JsonFields): Command | null {
  const kind = fields.any() as Command['kind'] | typeof GUARDED_UPGRADE;
  switch (kind) {
    case 'join': {
      const id = fields.integer(NODE_ID_MAX);
      const incarnation = fields.text(INCARNATION);
      const address = fields.text(ADDRESS);
      const zone = fields.text(ZONE);
      const role = fields.choice(ROLES);
      const nowMs = fields.integer(UNIX_MS_MAX);
      const protocolVersion = fields.isAtEnd ? 1 : fields.integer(VERSION_MAX, 2);
      return { kind, id, incarnation, address, zone, role, nowMs, protocolVersion };
    }
    case 'down':
    case 'up':
    case 'leaving':
    case 'remove':
      return { kind, ...readMember(fields), nowMs: fields.integer(UNIX_MS_MAX) };
    case 'sickness':
      return {
        kind,
        ...readMember(fields),
        reason: fields.optional(() => fields.choice(SICK_REASONS)),
        isAside: fields.flag(),
        roundTripMs: fields.integer(),
        nowMs: fields.integer(UNIX_MS_MAX),
      };
    case 'raise-epochs':
      return { kind, epoch: fields.integer(EPOCH_MAX) };
    case 'erase':
      return { kind, token: fields.integer() };
    case 'purge':
      return { kind, ...readPurge(fields), nowMs: fields.integer(UNIX_MS_MAX) };
    case 'admit':
      return { kind, ...readMember(fields) };
    case 'drain':
      return { kind, ...readMember(fields), to: fields.optional(() => fields.integer(NO_MEMBER)) };
    case 'drop':
      return { kind, ...readMember(fields), nowMs: fields.integer(UNIX_MS_MAX), mayLose: fields.flag() };
    case 'shrink':
    case 'expand':
      return { kind, ...readProposer(fields), members: fields.records(SLOT_MAX, readMember) };
    case 'hand-over':
      return { kind, ...readProposer(fields), to: fields.integer(SLOT_MAX) };
    case 'retarget':
      return { kind, ...readTarget(fields) };
    case 'batch':
      return { kind, commands: fields.list(PARTITIONS_MAX, readPartitionCommand) };
    case 'place':
      return { kind, since: fields.integer(), targets: fields.records(PARTITIONS_MAX, readTarget) };
    case 'revive':
      return { kind, ...readVersion(fields), nowMs: fields.integer(UNIX_MS_MAX) };
    case 'lease-bounds':
      return readLeaseBoundsCommand(fields);
    case 'policy':
      return readPolicyCommand(fields);
    case 'touch':
      return { kind, ...readVersion(fields) };
    case 'upgrade':
    case GUARDED_UPGRADE: {
      const clusterVersion = fields.integer(VERSION_MAX, kind === GUARDED_UPGRADE ? GUARDED_UPGRADE_VERSION : 2);
      const members = fields.records(SLOT_MAX, (one) => ({
        ...readMember(one),
        protocolVersion: one.integer(VERSION_MAX, 1),
      }));
      const command = {
        kind: 'upgrade' as const,
        clusterVersion,
        members,
        min: fields.integer(SLOT_MAX),
        onLoss: fields.choice(LOSS_SETTINGS),
      };
      if (fields.isAtEnd || clusterVersion < HEALING_VERSION) return command;
      return { ...command, without: fields.list(SLOT_MAX, readIncarnation) };
    }
    case 'settings': {
      const min = fields.optional(() => fields.integer(SLOT_MAX));
      const onLoss = fields.optional(() => fields.choice(LOSS_SETTINGS));
      if (fields.isAtEnd) return { kind, min, onLoss, primaries: null, replaceAfterMs: null, replicas: null };
      const primaries = fields.optional(() => fields.choice(PRIMARY_CHOICES));
      const replaceAfterMs = fields.optional(() => fields.integer(WAIT_MS_MAX));
      const replicas = fields.optional(() => fields.integer(SLOT_MAX, 1));
      const command = { kind, min, onLoss, primaries, replaceAfterMs, replicas };
      if (fields.isAtEnd) return command;
      const countsDowntime = fields.optional(() => fields.flag());
      const withDowntime = { ...command, ...(countsDowntime !== null && { countsDowntime }) };
      if (countsDowntime !== null && fields.isAtEnd) return withDowntime;
      return { ...withDowntime, ...readOptionalSettings(fields, 0) };
    }
    default:
      return readStoreCommand(kind, fields);
  }
}

/** The settings at the end of a command's or a map's list of settings. The list ends with the last one that is set. */
type OptionalSettings = Pick<MapSettings, 'eviction' | 'storeMergeMs' | 'slowNodes' | 'usesRelay'>;

export function itemsOfOptionalSettings(settings: OptionalSettings): readonly unknown[] {
  const { eviction, storeMergeMs, slowNodes, usesRelay } = settings;
  const mergeMs = storeMergeMs === undefined ? '' : encodeStoreMerge(storeMergeMs);
  const items = [eviction ?? '', mergeMs, slowNodes ?? '', usesRelay ? 1 : ''];
  return items.slice(0, items.findLastIndex((item) => item !== '') + 1);
}

export function readOptionalSettings(fields: JsonFields, mergeMsMin: number): OptionalSettings {
  const eviction = fields.optional(() => fields.choice(EVICTION_POLICIES));
  if (eviction !== null && fields.isAtEnd) return { eviction };
  const storeMergeMs = fields.optional(() => decodeStoreMerge(fields.integer(WAIT_MS_MAX, mergeMsMin)));
  const settings: OptionalSettings = { ...(eviction && { eviction }), ...(storeMergeMs !== null && { storeMergeMs }) };
  if (storeMergeMs !== null && fields.isAtEnd) return settings;
  const slowNodes = fields.optional(() => fields.choice(SLOW_NODE_POLICIES));
  if (slowNodes !== null && fields.isAtEnd) return { ...settings, slowNodes };
  return { ...settings, ...(slowNodes && { slowNodes }), ...(fields.integer(1, 1) === 1 && { usesRelay: true }) };
}

function readVersion(fields: JsonFields): PartitionVersion {
  const partition = fields.integer(PARTITIONS_MAX - 1);
  return { partition, version: fields.integer() };
}

function readPartitionCommand(value: unknown): PartitionCommand | null {
  if (!Array.isArray(value) || value[0] === 'batch') return null;
  const fields = new JsonFields(value);
  const command = readCommand(fields);
  return command !== null && fields.isComplete && isPartitionCommand(command) ? command : null;
}

function readProposer(fields: JsonFields): Pick<InSyncCommand, 'partition' | 'version' | 'epoch' | 'by'> {
  return { ...readVersion(fields), epoch: fields.integer(EPOCH_MAX), by: fields.integer(NO_MEMBER) };
}

function readTarget(fields: JsonFields): PlaceCommand['targets'][number] {
  return { ...readVersion(fields), target: fields.integers(SLOT_MAX, SLOT_MAX) };
}

function readIncarnation(value: unknown): string | null {
  return typeof value === 'string' && INCARNATION.test(value) ? value : null;
}

function readMember(fields: JsonFields): MemberIncarnation {
  return { slot: fields.integer(SLOT_MAX), incarnation: fields.text(INCARNATION) };
}
