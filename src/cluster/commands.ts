/**
 * The commands that change the cluster map. Each command is an entry of the Raft log, which reducer.ts applies
 * identically on every node. Commands carry their own timestamps, so the reducer never reads a clock (R23). A command
 * on a partition includes the partition version that its proposer saw (R1).
 */

import type { EvictionPolicy } from '../base/eviction-policy.ts';
import type { StoreMerge } from '../base/merge-delay.ts';
import type { MapSettings, NodeId, SickReason, SlowNodePolicy } from './cluster-map.ts';
import type { LeaseBoundsCommand } from './lease-bounds.ts';
import { isStoreCommand, type StoreCommand } from './map-store.ts';
import { type PolicyCommand, versionOfPolicyChange } from './policy-changes.ts';
import type { PurgeCommand } from './purges.ts';
import {
  COMMAND_BATCHES_VERSION,
  DEFAULT_STORE_VERSION,
  DOWNTIME_VERSION,
  ERASURE_VERSION,
  EVICTION_VERSION,
  HEALING_VERSION,
  LEASE_BOUNDS_VERSION,
  LRU_EVICTION_VERSION,
  MERGE_BY_SIZE_VERSION,
  PUBLISH_RELAY_VERSION,
  RAISED_EPOCHS_VERSION,
  SETTINGS_VERSION,
  SICK_MEMBERS_VERSION,
  STANDBY_VERSION,
  STORE_MERGE_VERSION,
  STORE_VERSION,
} from './versions.ts';

/** Names one incarnation of a member. */
export interface MemberIncarnation {
  readonly slot: number;
  readonly incarnation: string;
}

/** Names a partition at the version that the proposer saw. */
export interface PartitionVersion {
  readonly partition: number;
  readonly version: number;
}

/**
 * Adds a node to the cluster, or registers the new incarnation of a restarted member and fences off the previous one
 * (R3, R4).
 */
export interface JoinCommand {
  readonly kind: 'join';
  readonly id: NodeId;
  readonly incarnation: string;
  readonly address: string;
  readonly zone: string;
  readonly role: 'data' | 'witness';
  readonly nowMs: number;
  /** The newest protocol version that the node supports. Always 1 while the cluster version is 1. */
  readonly protocolVersion: number;
}

/**
 * Marks a member down after a heartbeat timeout (R8, R14), or up when its heartbeats resume. It applies only to the
 * named incarnation.
 */
export interface HealthCommand extends MemberIncarnation {
  readonly kind: 'down' | 'up';
  readonly nowMs: number;
}

/**
 * `leaving` marks a member that is shutting down, so that it gets no new primaries. `remove` deletes a member from the
 * cluster map, provided that it is down or holds no partitions.
 */
export interface LeaveCommand extends MemberIncarnation {
  readonly kind: 'leaving' | 'remove';
  readonly nowMs: number;
}

/** Sets a sick member aside or records a warning about it. A `reason` of null declares it healthy (H29). */
export interface SicknessCommand extends MemberIncarnation {
  readonly kind: 'sickness';
  readonly reason: SickReason | null;
  readonly isAside: boolean;
  readonly roundTripMs: number;
  readonly nowMs: number;
}

/** Promotes a standby member to a data member after it has reported that it has the cluster's kind of store (S27). */
export interface AdmitCommand extends MemberIncarnation {
  readonly kind: 'admit';
}

/**
 * Starts or cancels an operator's removal of a member. The member's replicas move to other members before it is
 * removed.
 */
export interface DrainCommand extends MemberIncarnation {
  readonly kind: 'drain';
  /** The slot of the preferred successor, NO_MEMBER for no preference, or null to cancel the removal. */
  readonly to: number | null;
}

/**
 * Immediately removes a member that is down, at an operator's request. If the member holds the only replica of any
 * partition, the command is rejected unless `mayLose` is set, in which case those partitions are lost (R9).
 */
export interface DropCommand extends MemberIncarnation {
  readonly kind: 'drop';
  readonly nowMs: number;
  readonly mayLose: boolean;
}

/**
 * A primary's request to remove unreachable replicas from the in-sync set (R18), or to add replicas that have caught up
 * (R19).
 */
export interface InSyncCommand extends PartitionVersion {
  readonly kind: 'shrink' | 'expand';
  /** The epoch of the proposing primary, whose slot is `by`. */
  readonly epoch: number;
  readonly by: number;
  /** The replicas to add or remove, each with the incarnation whose progress the primary observed. */
  readonly members: readonly MemberIncarnation[];
}

/**
 * Makes `to` the primary of a partition in a new epoch. In a planned hand-over, `by` is the current primary, which has
 * verified that `to` holds its entire log (R17). If the commander replaces a primary that cannot reach its backups,
 * `by` is NO_MEMBER (R18). A primary can also hand over to itself to get a new epoch before its operation numbers
 * overflow.
 */
export interface HandOverCommand extends PartitionVersion {
  readonly kind: 'hand-over';
  readonly epoch: number;
  readonly by: number;
  readonly to: number;
}

/** Changes the members that are assigned to host a partition (R20). */
export interface RetargetCommand extends PartitionVersion {
  readonly kind: 'retarget';
  readonly target: readonly number[];
}

/**
 * Changes the replica assignments of many partitions in one log entry, after members or settings changed (R20).
 * Partitions that changed in the meantime are skipped, and the commander then computes the placement again.
 */
export interface PlaceCommand {
  readonly kind: 'place';
  /** The `unplacedSince` value of the cluster map from which this placement was computed. */
  readonly since: number;
  readonly targets: readonly Pick<RetargetCommand, 'partition' | 'version' | 'target'>[];
}

/** Restarts a lost partition without data, at an operator's request or because of `--on-loss empty` (R9). */
export interface ReviveCommand extends PartitionVersion {
  readonly kind: 'revive';
  readonly nowMs: number;
}

/**
 * Advances the partition's version and changes nothing else, which invalidates all pending proposals based on that
 * version (R17).
 */
export interface TouchCommand extends PartitionVersion {
  readonly kind: 'touch';
}

/** A command that changes one partition, provided that the partition still has the given version (R1). */
export type PartitionCommand = InSyncCommand | HandOverCommand | RetargetCommand | ReviveCommand | TouchCommand;

/**
 * Applies the commands for many partitions in one version of the cluster map (H26). Each command is accepted or rejected
 * independently.
 */
export interface BatchCommand {
  readonly kind: 'batch';
  readonly commands: readonly PartitionCommand[];
}

export function isPartitionCommand(command: Command): command is PartitionCommand {
  return 'partition' in command;
}

/** Raises the cluster version once every member supports the new version, which enables that version's features. */
export interface UpgradeCommand {
  readonly kind: 'upgrade';
  readonly clusterVersion: number;
  /** The members and the protocol version that each incarnation advertised. Members listed in `without` are omitted. */
  readonly members: readonly (MemberIncarnation & { readonly protocolVersion: number })[];
  /**
   * The values of the `min` and `onLoss` settings after an upgrade from version 1, which did not distinguish configured
   * values from defaults. Other upgrades ignore both fields.
   */
  readonly min: number;
  readonly onLoss: MapSettings['onLoss'];
  /**
   * The incarnations of members that have been down for so long that the upgrade does not wait for them (H19). Used
   * only for upgrades to version 3 or later.
   */
  readonly without?: readonly string[];
}

/** Changes cluster settings. A field that is null or absent leaves its setting unchanged. */
export interface SettingsCommand {
  readonly kind: 'settings';
  readonly min: number | null;
  readonly onLoss: MapSettings['onLoss'] | null;
  readonly primaries: MapSettings['primaries'] | null;
  readonly replaceAfterMs?: number | null;
  readonly replicas?: number | null;
  /** Since version 5. If absent, the setting is unchanged. */
  readonly countsDowntime?: boolean;
  readonly eviction?: EvictionPolicy;
  readonly storeMergeMs?: StoreMerge;
  readonly slowNodes?: SlowNodePolicy;
  readonly usesRelay?: true;
}

/** Raises the epoch of every partition to at least `epoch`, without changing its primary (S26). */
export interface RaiseEpochsCommand {
  readonly kind: 'raise-epochs';
  readonly epoch: number;
}

/** Makes every node erase the values that have been deleted so far from its files (S41). */
export interface EraseCommand {
  readonly kind: 'erase';
  readonly token: number;
}

export type Command =
  | JoinCommand
  | HealthCommand
  | SicknessCommand
  | LeaveCommand
  | AdmitCommand
  | DrainCommand
  | DropCommand
  | PartitionCommand
  | BatchCommand
  | PlaceCommand
  | RaiseEpochsCommand
  | EraseCommand
  | PurgeCommand
  | LeaseBoundsCommand
  | UpgradeCommand
  | SettingsCommand
  | PolicyCommand
  | StoreCommand;

/**
 * Returns the lowest cluster version that supports the command (H19). Proposing the command any earlier would make
 * older nodes stop at that log entry on every start.
 */
export function versionNeededBy(command: Command): number {
  if (command.kind === 'use-store' && command.choice?.isFilling) return DEFAULT_STORE_VERSION;
  if (isStoreCommand(command)) return STORE_VERSION;
  switch (command.kind) {
    case 'policy':
      return versionOfPolicyChange(command);
    case 'sickness':
      return SICK_MEMBERS_VERSION;
    case 'batch':
      return COMMAND_BATCHES_VERSION;
    case 'admit':
      return STANDBY_VERSION;
    case 'erase':
    case 'purge':
      return ERASURE_VERSION;
    case 'raise-epochs':
      return RAISED_EPOCHS_VERSION;
    case 'lease-bounds':
      return LEASE_BOUNDS_VERSION;
    case 'place':
    case 'drain':
    case 'drop':
      return HEALING_VERSION;
    case 'settings':
      if (command.slowNodes !== undefined) return SICK_MEMBERS_VERSION;
      if (command.usesRelay) return PUBLISH_RELAY_VERSION;
      if (command.storeMergeMs === 'size') return MERGE_BY_SIZE_VERSION;
      if (command.storeMergeMs !== undefined) return STORE_MERGE_VERSION;
      if (command.eviction !== undefined) return command.eviction === 'lru' ? LRU_EVICTION_VERSION : EVICTION_VERSION;
      if (command.countsDowntime !== undefined) return DOWNTIME_VERSION;
      return (command.primaries ?? command.replaceAfterMs ?? command.replicas ?? null) === null
        ? SETTINGS_VERSION
        : HEALING_VERSION;
    default:
      return 1;
  }
}
