/** What the cluster map says of the durable store (docs/design/store.md), the commands that change it, and questions to it. */
import type { Revision } from '../base/revision.ts';
import type { MapSettings, NodeId } from './cluster-map.ts';

export const STORE_KINDS = ['local', 'shared'] as const;
export const STORE_MODES = ['behind', 'through'] as const;

export interface StoreChoice {
  readonly kind: (typeof STORE_KINDS)[number];
  readonly mode: (typeof STORE_MODES)[number];
}

export interface MapStore extends StoreChoice {
  readonly partitions: readonly StoredPartition[];
}

/** S16, S18. Operation 0: no mark was entered yet; the epoch is that in which the store was taken into use. */
export interface Floor extends Revision {
  readonly logMs: number;
}

/** The copy that a partition began anew from. */
export interface Source extends Revision {
  /** Log time goes on from here (S18). */
  readonly logMs: number;
  /** It has every write that was answered before this moment, and lacks at least so many operations (S21). */
  readonly untilUnixMs: number;
  readonly missing: number;
  /** An operator wants its sound rows if it is damaged. */
  readonly isSalvaged: boolean;
  /** S33: it is known to contain every acknowledged write. Since version 5. */
  readonly isComplete?: true;
}

/** The history that begins with `firstEpoch` went on from this revision; from 0/0 where it began empty. */
export interface Fork extends Revision {
  readonly firstEpoch: number;
}

export const FORKS_MAX = 4;

export interface StoredPartition {
  /** The durable set (S12), and the version of the cluster map in which a proposal of it ended last. */
  readonly durable: readonly NodeId[];
  readonly durableVersion: number;
  readonly floor: Floor;
  /** Null: the partition began empty. */
  readonly source: Source | null;
  /** An operator asked for a load while the partition had this epoch; in any other it means nothing. */
  readonly askedAt: number;
  readonly acceptsLoss: boolean;
  /** S19: the last times that it began anew, the oldest first. A member may have been away for several. */
  readonly forks: readonly Fork[];
}

/** S25: every member that keeps keys was started with this store; null: with none. */
export interface UseStoreCommand {
  readonly kind: 'use-store';
  readonly choice: StoreChoice | null;
  /** The store was another cluster's, and this one has not served yet: every partition is to be loaded (S9). */
  readonly adopts: boolean;
  readonly onLoss: MapSettings['onLoss'];
  readonly nowMs: number;
}

/** A change that counts only while the partition has this epoch. */
export interface InEpoch {
  readonly partition: number;
  readonly epoch: number;
}

/** S12, by primaries; each on the `durableVersion` that it has seen. */
export interface DurableSetsCommand {
  readonly kind: 'durable-sets';
  readonly changes: readonly (InEpoch & { readonly version: number; readonly members: readonly NodeId[] })[];
}

/** S16, by primaries. */
export interface FloorsCommand {
  readonly kind: 'floors';
  readonly changes: readonly (InEpoch & { readonly floor: Floor })[];
}

/** S15, S17: a partition without a primary begins anew at the member in `slot`, from its copy or, without a source, empty. */
export interface Load extends InEpoch {
  readonly slot: number;
  /** The highest epoch that any store knows. */
  readonly aboveEpoch: number;
  readonly source: Source | null;
}

export interface LoadCommand {
  readonly kind: 'load';
  readonly changes: readonly Load[];
  readonly nowMs: number;
}

/** S24: the primary cannot load its copy; the partition is lost again. */
export interface GiveUpLoadCommand {
  readonly kind: 'give-up-load';
  readonly changes: readonly InEpoch[];
  readonly nowMs: number;
}

/** `keyval cluster load`. */
export interface AskLoadCommand {
  readonly kind: 'ask-load';
  readonly changes: readonly InEpoch[];
  readonly acceptsLoss: boolean;
}

export type StoreCommand =
  | UseStoreCommand
  | DurableSetsCommand
  | FloorsCommand
  | LoadCommand
  | GiveUpLoadCommand
  | AskLoadCommand;

const KINDS: ReadonlySet<unknown> = new Set([
  'use-store',
  'durable-sets',
  'floors',
  'load',
  'give-up-load',
  'ask-load',
]);

/** Changes in one command, which is one entry of the Raft log. */
export const CHANGES_MAX = 256;

export function isStoreCommand(command: { readonly kind: unknown }): command is StoreCommand {
  return KINDS.has(command.kind);
}

/** Whether the cluster map knows that a copy has been written. */
export function wasStored({ durable, floor, source }: StoredPartition): boolean {
  return durable.length > 0 || floor.operation > 0 || source !== null;
}

/** S29: the epoch of the floor from the adoption of a store until this cluster has entered a floor of its own. */
export const ADOPTING_EPOCH = 0;

/** Returns whether the partition's keys are still expected in the copies of the cluster whose store was adopted. */
export function isAdopting({ floor }: StoredPartition): boolean {
  return floor.epoch === ADOPTING_EPOCH;
}

export function isSameChoice(one: StoreChoice | null | undefined, other: StoreChoice | null | undefined): boolean {
  return one?.kind === other?.kind && one?.mode === other?.mode;
}

export function choiceText(choice: StoreChoice | null | undefined): string {
  if (choice === null || choice === undefined) return 'no --store';
  return `--store ${choice.kind === 'local' ? 'sqlite:PATH' : 'postgres://…'} --store-mode ${choice.mode}`;
}
