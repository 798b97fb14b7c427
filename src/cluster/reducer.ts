/**
 * Computes the next cluster map from a command. The reducer is a pure function, so every node derives the same map from
 * the same Raft log. It also enforces the safety rules: it rejects any change that could lose committed data,
 * regardless of which node proposed it.
 *
 * A command on a partition includes the version that its proposer saw. If that version is stale, nothing changes.
 * Otherwise the version advances even if the change is rejected, so a proposer knows that its proposal has been decided
 * as soon as the partition's version has advanced (R1, R17).
 */

import { changeSickness } from './aside.ts';
import { type Applied, type ClusterMap, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import { MapDraft } from './cluster-map-draft.ts';
import { type Command, type PartitionCommand, type RaiseEpochsCommand, versionNeededBy } from './commands.ts';
import { primaryEpoch } from './election.ts';
import { changeLeaseBounds, withLongestLeases, withPreviousLeases } from './lease-bounds.ts';
import { isStoreCommand } from './map-store.ts';
import { admit, changeHealth, join, leave } from './membership-changes.ts';
import { changePartition, place } from './partition-changes.ts';
import { changePolicy } from './policy-changes.ts';
import { withPurge } from './purges.ts';
import { ERASURE_TOKENS_MAX } from './record-fields.ts';
import { drain, drop } from './removals.ts';
import { changeSettings, upgrade } from './settings-changes.ts';
import { settle } from './settle.ts';
import { changeStore, withoutCopies } from './store-changes.ts';
import { STORE_VERSION } from './versions.ts';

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
      return applyToDraft(clusterMap, (draft) => join(draft, command));
    case 'down':
    case 'up':
      return applyToDraft(clusterMap, (draft) => changeHealth(draft, command));
    case 'sickness':
      return applyToDraft(clusterMap, (draft) => changeSickness(draft, command));
    case 'leaving':
    case 'remove':
      return applyToDraft(clusterMap, (draft) => leave(draft, command));
    case 'admit':
      return applyToDraft(clusterMap, (draft) => admit(draft, command));
    case 'drain':
      return applyToDraft(clusterMap, (draft) => drain(draft, command));
    case 'drop':
      return applyToDraft(clusterMap, (draft) => drop(draft, command));
    case 'upgrade':
      return upgrade(clusterMap, command);
    case 'settings':
      return changeSettings(clusterMap, command);
    case 'policy':
      return changePolicy(clusterMap, command);
    case 'raise-epochs':
      return raiseEpochs(clusterMap, command);
    case 'erase':
      return { clusterMap: withErasure(clusterMap, command.token), refused: null };
    case 'purge':
      return { clusterMap: withPurge(clusterMap, command), refused: null };
    case 'lease-bounds':
      return changeLeaseBounds(clusterMap, command);
    case 'place':
      return applyToDraft(clusterMap, (draft) => place(draft, command));
    case 'batch':
      return { clusterMap: applyToPartitions(clusterMap, command.commands).clusterMap, refused: null };
    default:
      return applyToPartitions(clusterMap, [command]);
  }
}

/** Records a request to erase, unless it repeats a recent one (S41). */
function withErasure(clusterMap: ClusterMap, token: number): ClusterMap {
  const version = clusterMap.version + 1;
  const recent = clusterMap.erasure?.tokens ?? [];
  if (recent.includes(token)) return clusterMap;
  return { ...clusterMap, version, erasure: { version, tokens: [...recent, token].slice(-ERASURE_TOKENS_MAX) } };
}

/** Runs `edit` on a draft of the map, and discards the draft if `edit` returns a reason for rejecting the command. */
function applyToDraft(clusterMap: ClusterMap, edit: (draft: MapDraft) => string | null): Applied {
  const draft = new MapDraft(clusterMap);
  const refused = edit(draft);
  return { clusterMap: refused === null ? draft.finish() : clusterMap, refused };
}

/** Applies `commands` in a single new version of the cluster map. `refused` explains the last rejection, if any. */
function applyToPartitions(clusterMap: ClusterMap, commands: readonly PartitionCommand[]): Applied {
  const version = clusterMap.version + 1;
  const entries: Map<number, MapPartition> = new Map();
  const restarted: number[] = [];
  let { unplacedSince } = clusterMap;
  let refused: string | null = null;
  for (const command of commands) {
    const partition = clusterMap.partitions[command.partition];
    if (partition === undefined) refused = `there is no partition ${command.partition}`;
    else if (partition.version !== command.version || entries.has(command.partition))
      refused = `stale partition version; the current version is ${partition.version}`;
    else {
      const changed = changePartition(clusterMap, partition, command);
      if (typeof changed === 'string') refused = changed;
      const next = typeof changed === 'string' ? partition : settle(changed, clusterMap);
      entries.set(command.partition, { ...next, version });
      if (next.firstEpoch !== partition.firstEpoch) restarted.push(command.partition);
      else if (partition.target.some((slot) => !next.target.includes(slot) && hasRecentlyReturned(clusterMap, slot)))
        unplacedSince = version;
    }
  }
  if (entries.size === 0) return { clusterMap, refused };
  const partitions = clusterMap.partitions.slice();
  for (const [index, entry] of entries) partitions[index] = entry;
  return { clusterMap: withoutCopies({ ...clusterMap, version, partitions, unplacedSince }, restarted), refused };
}

/**
 * Returns true if the member is up again after a recent absence. If its replica was being reassigned when it returned,
 * the placement that followed its return missed that change and must be repeated (H15).
 */
function hasRecentlyReturned({ members, settings }: ClusterMap, slot: number): boolean {
  const member = settings.clusterVersion < STORE_VERSION ? null : members[slot];
  return member?.health === 'up' && member.drainTo === null && member.absentMs > 0;
}

/**
 * Moves every partition with a lower epoch to `epoch` before a backup is restored, so that new revisions and fencing
 * tokens are higher than those of the cluster that made the backup (S26). Each partition retains its primary and its
 * log, and therefore its keys, sessions and locks.
 */
function raiseEpochs(clusterMap: ClusterMap, { epoch }: RaiseEpochsCommand): Applied {
  const draft = new MapDraft(clusterMap);
  draft.changePartitions((partition) => {
    if (partition.epoch >= epoch) return partition;
    const { primary } = partition;
    return { ...(primary === NO_MEMBER ? partition : primaryEpoch(partition, clusterMap, primary)), epoch };
  });
  return { clusterMap: draft.finish(), refused: null };
}
