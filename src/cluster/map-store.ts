/**
 * The part of the cluster map that describes the durable store, with its commands and queries. See
 * docs/internals/store.md.
 */
import type { Revision } from '../base/revision.ts';
import type { MapSettings, NodeId } from './cluster-map.ts';
import { DEFAULT_STORE_VERSION } from './versions.ts';

export const STORE_KINDS = ['local', 'shared'] as const;
export const STORE_MODES = ['behind', 'through'] as const;

export interface StoreChoice {
  readonly kind: (typeof STORE_KINDS)[number];
  readonly mode: (typeof STORE_MODES)[number];
  /**
   * Set in `behind` mode while a cluster that had no store fills its default stores. It returns to no store if that
   * fails (S40). Since cluster version 10.
   */
  readonly isFilling?: true;
}

export interface MapStore extends StoreChoice {
  readonly partitions: readonly StoredPartition[];
}

/**
 * The revision and log time that every healthy stored copy of a partition has reached (S16, S18). Operation 0 means
 * that no revision has been recorded yet; the epoch is then the one in which the store was enabled.
 */
export interface Floor extends Revision {
  readonly logMs: number;
}

/** The stored copy from which a partition was last loaded. */
export interface Source extends Revision {
  /** The value from which the partition's clock (log time) resumes after the load (S18). */
  readonly logMs: number;
  /**
   * The copy contains every write acknowledged before this time. `missing` is a lower bound on the number of later
   * operations that it lacks (S21).
   */
  readonly untilUnixMs: number;
  readonly missing: number;
  /** True if an operator has allowed loading only the intact rows of a damaged copy. */
  readonly isSalvaged: boolean;
  /** True if the copy is known to contain every acknowledged write (S33). Since cluster version 5. */
  readonly isComplete?: true;
}

/**
 * Records that a partition was restarted in `firstEpoch` from the stored state at this revision. The revision is 0/0 if
 * it restarted empty.
 */
export interface Fork extends Revision {
  readonly firstEpoch: number;
}

export const FORKS_MAX = 4;

export interface StoredPartition {
  /**
   * The durable set, which lists the members whose stored copies count as up to date (S12). `durableVersion` is the map
   * version in which the last proposal to change the set was decided.
   */
  readonly durable: readonly NodeId[];
  readonly durableVersion: number;
  readonly floor: Floor;
  /** The stored copy from which the partition was last loaded, or null if it started empty. */
  readonly source: Source | null;
  /**
   * The partition's epoch when an operator last requested a load. The request applies only while the partition is in
   * that epoch.
   */
  readonly askedAt: number;
  readonly acceptsLoss: boolean;
  /**
   * The partition's most recent restarts, oldest first. Several are retained because a member may have missed more than
   * one (S19).
   */
  readonly forks: readonly Fork[];
}

/**
 * Sets the cluster's durable store once every data member has been started with it (S25). A null `choice` disables the
 * store.
 */
export interface UseStoreCommand {
  readonly kind: 'use-store';
  readonly choice: StoreChoice | null;
  /**
   * True if a cluster that has not served requests yet takes over another cluster's store, so that every partition must
   * be loaded (S9).
   */
  readonly adopts: boolean;
  readonly onLoss: MapSettings['onLoss'];
  readonly nowMs: number;
}

/**
 * Identifies a partition in a specific epoch. A change that carries these fields is ignored if the epoch is no longer
 * current.
 */
export interface InEpoch {
  readonly partition: number;
  readonly epoch: number;
}

/**
 * A primary's change to the set of members whose stored copies count as up to date (S12). Each change is conditional on
 * the `durableVersion` that the primary saw.
 */
export interface DurableSetsCommand {
  readonly kind: 'durable-sets';
  readonly changes: readonly (InEpoch & { readonly version: number; readonly members: readonly NodeId[] })[];
}

/** A primary's update of the revision that every healthy stored copy of its partitions has reached (S16). */
export interface FloorsCommand {
  readonly kind: 'floors';
  readonly changes: readonly (InEpoch & { readonly floor: Floor })[];
}

/**
 * Restarts a partition that has no primary on the member in `slot`, from that member's stored copy, or empty if
 * `source` is null (S15, S17).
 */
export interface Load extends InEpoch {
  readonly slot: number;
  /** The partition restarts above this epoch, which is at least the highest epoch recorded in any store. */
  readonly aboveEpoch: number;
  readonly source: Source | null;
}

export interface LoadCommand {
  readonly kind: 'load';
  readonly changes: readonly Load[];
  readonly nowMs: number;
}

/** Reports that a primary cannot load its stored copy, which marks the partition as lost again (S24). */
export interface GiveUpLoadCommand {
  readonly kind: 'give-up-load';
  readonly changes: readonly InEpoch[];
  readonly nowMs: number;
}

/** An operator's request to load partitions from the store, made with `keyval cluster load`. */
export interface AskLoadCommand {
  readonly kind: 'ask-load';
  readonly changes: readonly InEpoch[];
  readonly acceptsLoss: boolean;
}

export type StoreCommand =
  UseStoreCommand | DurableSetsCommand | FloorsCommand | LoadCommand | GiveUpLoadCommand | AskLoadCommand;

const KINDS: ReadonlySet<unknown> = new Set([
  'use-store',
  'durable-sets',
  'floors',
  'load',
  'give-up-load',
  'ask-load',
]);

/** The maximum number of partition changes in one command, which limits the size of a Raft log entry. */
export const CHANGES_MAX = 256;

export function isStoreCommand(command: { readonly kind: unknown }): command is StoreCommand {
  return KINDS.has(command.kind);
}

/** Returns true if the cluster map records that the partition has been written to the store. */
export function wasStored({ durable, floor, source }: StoredPartition): boolean {
  return durable.length > 0 || floor.operation > 0 || source !== null;
}

/**
 * A special epoch for `StoredPartition.floor`. It marks a partition whose store was adopted from another cluster, until
 * this cluster records a stored revision of its own (S29).
 */
export const ADOPTING_EPOCH = 0;

/** Returns whether the partition's keys are still expected in the copies of the cluster whose store was adopted. */
export function isAdopting({ floor }: StoredPartition): boolean {
  return floor.epoch === ADOPTING_EPOCH;
}

export function isSameChoice(one: StoreChoice | null | undefined, other: StoreChoice | null | undefined): boolean {
  return one?.kind === other?.kind && one?.mode === other?.mode && one?.isFilling === other?.isFilling;
}

/** Returns true if the cluster's version has the default store, and the default mode `through` (S39). */
export function hasDurableDefaults({ clusterVersion }: MapSettings): boolean {
  return clusterVersion >= DEFAULT_STORE_VERSION;
}

export function choiceText(choice: StoreChoice | null | undefined): string {
  if (choice === null || choice === undefined) return '--store none';
  return `--store ${choice.kind === 'local' ? 'sqlite:PATH' : 'postgres://…'} --store-mode ${choice.mode}`;
}
