/** Builders for small cluster maps and for commands. They identify members by slot. */

import { type Bootstrap, bootstrapMap, type Founder } from '../../../src/cluster/bootstrap-map.ts';
import { MemoryTracker } from '../../../src/cluster/capacity.ts';
import type { ClusterMap, MapMember, MapPartition } from '../../../src/cluster/cluster-map.ts';
import type {
  Command,
  HealthCommand,
  InSyncCommand,
  JoinCommand,
  LeaveCommand,
  PlaceCommand,
} from '../../../src/cluster/commands.ts';
import type { OwnOptions } from '../../../src/cluster/failure-detector.ts';
import { Rebalancing } from '../../../src/cluster/rebalancing.ts';
import { applyCommand } from '../../../src/cluster/reducer.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';

export const FOUNDED_AT_SECONDS = 1_790_000_000;
export const NOW_MS = 1_790_000_100_000;
export const OWN: OwnOptions = { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null };

/** Returns the ID of a member's n-th incarnation. */
export function incarnationOf(id: number, incarnation = 0): string {
  return (id * 1_000 + incarnation).toString(16).padStart(16, '0');
}

export function addressOf(id: number): string {
  return `10.0.0.${id}:6234`;
}

export function founderOf(id: number, role: 'data' | 'witness' = 'data'): Founder {
  return {
    id,
    incarnation: incarnationOf(id),
    address: addressOf(id),
    zone: '',
    role,
    protocolVersion: PROTOCOL_VERSION,
  };
}

/** Returns a map with members 1 to `count` in slots 0 to `count` − 1. By default it has one partition. */
export function mapOf(count: number, options: Partial<Bootstrap> = {}): ClusterMap {
  return bootstrapMap({
    clusterId: 'c1',
    clusterName: 'test',
    clusterVersion: PROTOCOL_VERSION,
    foundedAtSeconds: FOUNDED_AT_SECONDS,
    partitions: 1,
    replicas: 3,
    min: 2,
    maxLeaseMs: 60_000,
    onLoss: 'stop',
    isNew: true,
    members: Array.from({ length: count }, (_, i) => founderOf(i + 1)),
    ...options,
  });
}

/**
 * Returns a map whose only partition has the given state. By default the primary is slot 0 and the targets are 0, 1, 2,
 * ….
 */
export function mapWith(count: number, entry: Partial<MapPartition>, options: Partial<Bootstrap> = {}): ClusterMap {
  const clusterMap = mapOf(count, options);
  const target = [...clusterMap.members.keys()].slice(0, clusterMap.settings.replicas);
  const partition = { ...partitionOf(clusterMap), primary: 0, isr: target, target, ...entry };
  return { ...clusterMap, partitions: [partition] };
}

export function withHealth(clusterMap: ClusterMap, slot: number, change: Partial<MapMember>): ClusterMap {
  return { ...clusterMap, members: clusterMap.members.with(slot, { ...memberOfSlot(clusterMap, slot), ...change }) };
}

export function memberOfSlot(clusterMap: ClusterMap, slot: number): MapMember {
  const member = clusterMap.members[slot] ?? null;
  if (member === null) throw new Error(`no member in slot ${slot}`);
  return member;
}

export function partitionOf(clusterMap: ClusterMap, index = 0): MapPartition {
  const partition = clusterMap.partitions[index];
  if (partition === undefined) throw new Error(`no partition ${index}`);
  return partition;
}

export function join(id: number, change: Partial<JoinCommand> = {}): JoinCommand {
  return { kind: 'join', ...founderOf(id), role: 'data', nowMs: NOW_MS, ...change };
}

export function restart(id: number, incarnation = 1): JoinCommand {
  return join(id, { incarnation: incarnationOf(id, incarnation) });
}

export function health(
  kind: 'down' | 'up',
  clusterMap: ClusterMap,
  slot: number,
  nowMs: number = NOW_MS,
): HealthCommand {
  return { kind, slot, incarnation: memberOfSlot(clusterMap, slot).incarnation, nowMs };
}

export function leave(kind: 'leaving' | 'remove', clusterMap: ClusterMap, slot: number): LeaveCommand {
  return { kind, slot, incarnation: memberOfSlot(clusterMap, slot).incarnation, nowMs: NOW_MS };
}

export function inSync(kind: 'shrink' | 'expand', clusterMap: ClusterMap, slots: readonly number[]): InSyncCommand {
  const { version, epoch, primary } = partitionOf(clusterMap);
  const members = slots.map((slot) => ({ slot, incarnation: memberOfSlot(clusterMap, slot).incarnation }));
  return { kind, partition: 0, version, epoch, by: primary, members };
}

/** Applies the commands in order. A function builds its command from the current map. @throws if one is rejected */
export function after(
  clusterMap: ClusterMap,
  ...commands: readonly (Command | ((clusterMap: ClusterMap) => Command))[]
): ClusterMap {
  return commands.reduce((before, next) => {
    const { clusterMap: then, refused } = applyCommand(before, typeof next === 'function' ? next(before) : next);
    if (refused !== null) throw new Error(`refused: ${refused}`);
    return then;
  }, clusterMap);
}

/** Returns the placement that a new commander would propose without memory reports, if one is due. */
export function placingOf(clusterMap: ClusterMap): PlaceCommand[] {
  const observation = { nowMs: 0, unixMs: NOW_MS, self: 0, members: [], own: OWN };
  const commands = new Rebalancing().commands(clusterMap, observation, new MemoryTracker());
  return commands.filter((command) => command.kind === 'place');
}

/** Applies the placement that the commander would propose, if one is due. */
export function placed(clusterMap: ClusterMap): ClusterMap {
  return after(clusterMap, ...placingOf(clusterMap));
}

export const down =
  (slot: number, nowMs: number = NOW_MS) =>
  (clusterMap: ClusterMap): Command =>
    health('down', clusterMap, slot, nowMs);
export const up =
  (slot: number, nowMs: number = NOW_MS) =>
  (clusterMap: ClusterMap): Command =>
    health('up', clusterMap, slot, nowMs);
export const leaving =
  (slot: number) =>
  (clusterMap: ClusterMap): Command =>
    leave('leaving', clusterMap, slot);
export const remove =
  (slot: number) =>
  (clusterMap: ClusterMap): Command =>
    leave('remove', clusterMap, slot);
export const shrink =
  (...slots: number[]) =>
  (clusterMap: ClusterMap): Command =>
    inSync('shrink', clusterMap, slots);
export const expand =
  (...slots: number[]) =>
  (clusterMap: ClusterMap): Command =>
    inSync('expand', clusterMap, slots);
export const handOver =
  (to: number, by?: number) =>
  (clusterMap: ClusterMap): Command => {
    const { version, epoch, primary } = partitionOf(clusterMap);
    return { kind: 'hand-over', partition: 0, version, epoch, by: by ?? primary, to };
  };
export const retarget =
  (...target: number[]) =>
  (clusterMap: ClusterMap): Command => ({
    kind: 'retarget',
    partition: 0,
    version: partitionOf(clusterMap).version,
    target,
  });
export const revive = (clusterMap: ClusterMap): Command => ({
  kind: 'revive',
  partition: 0,
  version: partitionOf(clusterMap).version,
  nowMs: NOW_MS,
});
