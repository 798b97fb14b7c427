/**
 * Computes the next cluster map from a command. The reducer is a pure function, so every node derives the same map from
 * the same Raft log. It also enforces the safety rules: it rejects any change that could lose committed data,
 * regardless of which node proposed it.
 *
 * A command on a partition includes the version that its proposer saw. If that version is stale, nothing changes.
 * Otherwise the version advances even if the change is rejected, so a proposer knows that its proposal has been decided
 * as soon as the partition's version has advanced (R1, R17).
 */

import { STORE_VERSION } from '../base/versions.ts';
import type { Applied, ClusterMap, MapPartition } from './cluster-map.ts';
import { MapDraft } from './cluster-map-draft.ts';
import type {
  AdmitCommand,
  Command,
  DrainCommand,
  DropCommand,
  HealthCommand,
  JoinCommand,
  LeaveCommand,
  PlaceCommand,
} from './commands.ts';
import { versionNeededBy } from './commands.ts';
import { changeLeaseBounds, withLongestLeases, withPreviousLeases } from './lease-bounds.ts';
import { isStoreCommand } from './map-store.ts';
import { admit, changeHealth, join, leave } from './membership-changes.ts';
import { changePartition, type PartitionCommand, place } from './partition-changes.ts';
import { raiseEpochs } from './raise-epochs.ts';
import { drain, drop } from './removals.ts';
import { changeSettings, upgrade } from './settings-changes.ts';
import { settle } from './settle.ts';
import { changeStore, withoutCopies } from './store-changes.ts';

export function applyCommand(before: ClusterMap, command: Command): Applied {
  const { clusterMap, refused } = change(before, command);
  // Clients of the cluster that wrote an adopted store may still hold locks, with leases of any length (L15).
  const isAdoption = command.kind === 'use-store' && command.adopts && clusterMap !== before;
  return { clusterMap: isAdoption ? withLongestLeases(clusterMap) : withPreviousLeases(before, clusterMap), refused };
}

function change(clusterMap: ClusterMap, command: Command): Applied {
  const needed = versionNeededBy(command);
  if (needed > clusterMap.settings.clusterVersion)
    return { clusterMap, refused: `the command requires cluster version ${needed}` };
  if (isStoreCommand(command)) return changeStore(clusterMap, command);
  switch (command.kind) {
    case 'join':
    case 'down':
    case 'up':
    case 'leaving':
    case 'remove':
    case 'admit':
    case 'drain':
    case 'drop':
      return applyToMember(clusterMap, command);
    case 'upgrade':
      return upgrade(clusterMap, command);
    case 'settings':
      return changeSettings(clusterMap, command);
    case 'raise-epochs':
      return raiseEpochs(clusterMap, command);
    case 'lease-bounds':
      return changeLeaseBounds(clusterMap, command);
    case 'place':
      return applyPlaces(clusterMap, command);
    default:
      return applyToPartition(clusterMap, command);
  }
}

type MemberCommand = JoinCommand | HealthCommand | LeaveCommand | AdmitCommand | DrainCommand | DropCommand;

function applyToMember(clusterMap: ClusterMap, command: MemberCommand): Applied {
  const draft = new MapDraft(clusterMap);
  const refused = changeMember(draft, command);
  return { clusterMap: refused === null ? draft.finish() : clusterMap, refused };
}

function changeMember(draft: MapDraft, command: MemberCommand): string | null {
  switch (command.kind) {
    case 'join':
      return join(draft, command);
    case 'down':
    case 'up':
      return changeHealth(draft, command);
    case 'admit':
      return admit(draft, command);
    case 'drain':
      return drain(draft, command);
    case 'drop':
      return drop(draft, command);
    default:
      return leave(draft, command);
  }
}

function applyPlaces(clusterMap: ClusterMap, command: PlaceCommand): Applied {
  const draft = new MapDraft(clusterMap);
  const refused = place(draft, command);
  return { clusterMap: refused === null ? draft.finish() : clusterMap, refused };
}

function applyToPartition(clusterMap: ClusterMap, command: PartitionCommand): Applied {
  const partition = clusterMap.partitions[command.partition];
  if (partition === undefined) return { clusterMap, refused: `there is no partition ${command.partition}` };
  if (partition.version !== command.version)
    return { clusterMap, refused: `stale partition version; the current version is ${partition.version}` };
  const changed = changePartition(clusterMap, partition, command);
  const refused = typeof changed === 'string' ? changed : null;
  const next = typeof changed === 'string' ? partition : settle(changed, clusterMap);
  const after = withPartition(clusterMap, command.partition, next);
  if (next.firstEpoch !== partition.firstEpoch) return { clusterMap: withoutCopies(after, command.partition), refused };
  const isLate = partition.target.some((slot) => !next.target.includes(slot) && hasRecentlyReturned(clusterMap, slot));
  return { clusterMap: isLate ? { ...after, unplacedSince: after.version } : after, refused };
}

/**
 * Returns true if the member is up again after a recent absence. If its replica was being reassigned when it returned,
 * the placement that followed its return missed that change and must be repeated (H15).
 */
function hasRecentlyReturned({ members, settings }: ClusterMap, slot: number): boolean {
  const member = settings.clusterVersion < STORE_VERSION ? null : members[slot];
  return member?.health === 'up' && member.drainTo === null && member.absentMs > 0;
}

function withPartition(clusterMap: ClusterMap, at: number, partition: MapPartition): ClusterMap {
  const version = clusterMap.version + 1;
  const partitions = clusterMap.partitions.with(at, { ...partition, version });
  return { ...clusterMap, version, partitions };
}
