/**
 * What changes the cluster map: the entries of the Raft log, each applied by reducer.ts on every node alike. Times are carried by
 * the commands (R23); a partition is named with the version that the proposer has seen (R1).
 */

import { HEALING_VERSION, RECOVERY_VERSION, SETTINGS_VERSION, STORE_VERSION } from '../base/versions.ts';
import type { MapSettings, NodeId } from './cluster-map.ts';
import type { LeaseBoundsCommand } from './lease-bounds.ts';
import { isStoreCommand, type StoreCommand } from './map-store.ts';

/** A node comes in for the first time, or in a new incarnation: then its former one is fenced (R3, R4). */
export interface JoinCommand {
  readonly kind: 'join';
  readonly id: NodeId;
  readonly incarnation: string;
  readonly address: string;
  readonly zone: string;
  readonly role: 'data' | 'witness';
  readonly nowMs: number;
  /** Newest that it speaks; 1 as long as the cluster version is 1. */
  readonly protocolVersion: number;
}

/** The commander has not heard it for too long (R14, R8), or hears it again. Of another incarnation it says nothing. */
export interface HealthCommand {
  readonly kind: 'down' | 'up';
  readonly slot: number;
  readonly incarnation: string;
  readonly nowMs: number;
}

/** A member stops on purpose: it gets no primaries any more. Or it is taken off the cluster map, when it keeps nothing. */
export interface LeaveCommand {
  readonly kind: 'leaving' | 'remove';
  readonly slot: number;
  readonly incarnation: string;
  readonly nowMs: number;
}

/** S27: a standby member has reported that it has the cluster's store, and becomes a data member. */
export interface AdmitCommand {
  readonly kind: 'admit';
  readonly slot: number;
  readonly incarnation: string;
}

/** An operator removes a member: what it keeps goes to others first. Null: it is to stay after all. */
export interface DrainCommand {
  readonly kind: 'drain';
  readonly slot: number;
  readonly incarnation: string;
  /** Who is to take its places where that is possible; NO_MEMBER: any other. */
  readonly to: number | null;
}

/**
 * An operator takes a member that is down off the cluster map at once. Refused where it alone holds something, unless `mayLose`:
 * then those partitions are lost (R9).
 */
export interface DropCommand {
  readonly kind: 'drop';
  readonly slot: number;
  readonly incarnation: string;
  readonly nowMs: number;
  readonly mayLose: boolean;
}

/** The primary asks to go on without members that it cannot reach (R18), or with one that has caught up (R19). */
export interface InSyncCommand {
  readonly kind: 'shrink' | 'expand';
  readonly partition: number;
  readonly version: number;
  /** Of the primary that proposes. */
  readonly epoch: number;
  readonly by: number;
  /** Slots, with the incarnations that were measured. */
  readonly members: readonly { readonly slot: number; readonly incarnation: string }[];
}

/**
 * Another primary, and a new epoch: planned hand-over (R17, `by` the present primary, which has made sure that `to` holds
 * everything), or the commander's choice where the primary cannot go on (R18, `by` NO_MEMBER). `to` may be the primary
 * itself: a new epoch for one whose operation numbers run out.
 */
export interface HandOverCommand {
  readonly kind: 'hand-over';
  readonly partition: number;
  readonly version: number;
  readonly epoch: number;
  readonly by: number;
  readonly to: number;
}

/** Other members are to keep the partition (R20). */
export interface RetargetCommand {
  readonly kind: 'retarget';
  readonly partition: number;
  readonly version: number;
  readonly target: readonly number[];
}

/**
 * The commander has placed partitions after a change of members or settings: as many changes of targets (R20) in one entry. What
 * has changed meanwhile stays as it is, and the commander places again.
 */
export interface PlaceCommand {
  readonly kind: 'place';
  /** `unplacedSince` of the cluster map that it was made of. */
  readonly since: number;
  readonly targets: readonly Pick<RetargetCommand, 'partition' | 'version' | 'target'>[];
}

/** A lost partition begins anew and empty (R9): an operator's act, or that of `--on-loss empty`. */
export interface ReviveCommand {
  readonly kind: 'revive';
  readonly partition: number;
  readonly version: number;
  readonly nowMs: number;
}

/** Ends whatever was proposed on this version of the partition: it only moves the version on (R17). */
export interface TouchCommand {
  readonly kind: 'touch';
  readonly partition: number;
  readonly version: number;
}

/** Every member speaks the version: it becomes the cluster's, with all that came with it. */
export interface UpgradeCommand {
  readonly kind: 'upgrade';
  readonly clusterVersion: number;
  /** All but the lost ones, in the incarnations that advertised their versions. */
  readonly members: readonly {
    readonly slot: number;
    readonly incarnation: string;
    readonly protocolVersion: number;
  }[];
  /** From version 1, which did not tell what was asked for from what is usual: `min` and `onLoss` of the settings. */
  readonly min: number;
  readonly onLoss: MapSettings['onLoss'];
  /** H19: incarnations that are lost, and not waited for. Towards version 3 and later. */
  readonly without?: readonly string[];
}

/** An operator's choice; what is not named stays. */
export interface SettingsCommand {
  readonly kind: 'settings';
  readonly min: number | null;
  readonly onLoss: MapSettings['onLoss'] | null;
  readonly primaries: MapSettings['primaries'] | null;
  readonly replaceAfterMs?: number | null;
  readonly replicas?: number | null;
  /** Since version 5. If absent, the setting is unchanged. */
  readonly countsDowntime?: boolean;
}

/** S26: every partition whose epoch is lower continues in this epoch, under the same primary. */
export interface RaiseEpochsCommand {
  readonly kind: 'raise-epochs';
  readonly epoch: number;
}

export type Command =
  | JoinCommand
  | HealthCommand
  | LeaveCommand
  | AdmitCommand
  | DrainCommand
  | DropCommand
  | InSyncCommand
  | HandOverCommand
  | RetargetCommand
  | PlaceCommand
  | ReviveCommand
  | TouchCommand
  | RaiseEpochsCommand
  | LeaseBoundsCommand
  | UpgradeCommand
  | SettingsCommand
  | StoreCommand;

/** H19: the cluster version from which on every member can read the command. An older node would stop at it, at every start. */
export function versionNeededBy(command: Command): number {
  if (isStoreCommand(command)) return STORE_VERSION;
  switch (command.kind) {
    case 'admit':
    case 'raise-epochs':
    case 'lease-bounds':
      return RECOVERY_VERSION;
    case 'place':
    case 'drain':
    case 'drop':
      return HEALING_VERSION;
    case 'settings':
      if (command.countsDowntime !== undefined) return RECOVERY_VERSION;
      return (command.primaries ?? command.replaceAfterMs ?? command.replicas ?? null) === null
        ? SETTINGS_VERSION
        : HEALING_VERSION;
    default:
      return 1;
  }
}
