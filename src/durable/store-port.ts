/**
 * The durable store as a node sees it (docs/design/store.md): SQLite and PostgreSQL in `io/store/`, a simulated one in `testing/`.
 * A store holds one *copy* of each partition: the rows of one committed state, and the *mark* that names this state.
 *
 * A node has one call under way at a time; only `beat` and `close` may come beside another. Every call ends, if only by a
 * time-out, and fails with a `StoreError`.
 */
import type { Revision } from '../base/revision.ts';

/** local: a file of each node, written by every replica. shared: one database, written by primaries (S2). */
export type StoreKind = 'local' | 'shared';

/** The state that a copy stands for: the one after the entry of this revision. */
export interface Mark extends Revision {
  /** Id of the cluster that wrote it. */
  readonly cluster: string;
  /** Entries applied since the partition began, or began anew. */
  readonly position: number;
  readonly logMs: number;
  /** Every write that was answered before this moment is in the copy. */
  readonly unixMs: number;
  /** Keys of the state; the copy has `keys − refused` rows. */
  readonly keys: number;
  readonly refused: number;
}

export interface Copy {
  readonly partition: number;
  /** Epoch and incarnation of the primary that claimed it last (S6); 0 and '' in a local store. */
  readonly writerEpoch: number;
  readonly writer: string;
  /** Null: claimed, and never written. */
  readonly mark: Mark | null;
}

/** The node that opens a store. */
export interface StoreUser {
  readonly cluster: string;
  readonly partitions: number;
  readonly address: string;
  readonly incarnation: string;
}

/** S29: the members that held data of a cluster, as one of them recorded it in its local store. */
export interface Roster {
  readonly cluster: string;
  /** The version of the cluster map from which the roster was taken. */
  readonly mapVersion: number;
  /** The id of the member that wrote the roster. */
  readonly node: number;
  readonly members: readonly { readonly id: number; readonly address: string }[];
}

export interface Claim {
  readonly partition: number;
  readonly epoch: number;
}

/** What a batch does to one copy. */
export interface BatchPart {
  readonly partition: number;
  /** Shared: the part is left out unless this incarnation has claimed the copy in this epoch. */
  readonly writerEpoch: number;
  /** The part is left out unless the copy's mark has this revision; null: unless it has none. */
  readonly from: Revision | null;
  /** The store adds the rows that it refuses in this batch to `refused`. */
  readonly to: Mark;
  /** The rows are the whole state: the store writes what differs, in any field, and deletes all others (S3). */
  readonly isWhole: boolean;
  /** With `isWhole`: rows of the copy that are newer than this revision go to a backup file first (S19). */
  readonly rescueAbove: Revision | null;
}

/** Rows of a batch (stored-rows.ts). The bytes fill their buffer, which is the store's from now on. */
export interface Page {
  readonly rows: Uint8Array;
  readonly isLast: boolean;
}

export interface Batch {
  /** Ascending by partition. */
  readonly parts: readonly BatchPart[];
  /**
   * The next page; it may have no rows. Rows come in the order of the parts, within a part removals first; a key may be removed
   * several times, and is written once. Null: the batch is given up; the store rolls back and leaves out every part.
   */
  next(): Page | null;
}

/** S13, shared stores only: the row was left out, and the former row of its key deleted. */
export interface RefusedRow extends Revision {
  readonly partition: number;
  readonly key: Uint8Array;
  readonly reason: string;
}

export interface Rescue {
  readonly partition: number;
  readonly rows: number;
  readonly file: string;
}

export interface BatchResult {
  /** Partitions whose copies are unchanged. All other parts are committed and synced, in one transaction (S1). */
  readonly leftOut: readonly number[];
  readonly refused: readonly RefusedRow[];
  readonly rescued: readonly Rescue[];
}

export interface ReadResult {
  readonly mark: Mark | null;
  /** What is wrong with the copy: checksums, the number of rows, pages of the file (S24); null: nothing. */
  readonly damage: string | null;
}

/** A node that has served from a shared store (S9). */
export interface NodeRow {
  readonly incarnation: string;
  readonly address: string;
  readonly beats: number;
}

export interface StorePort {
  readonly kind: StoreKind;
  /** For people; without a password. */
  readonly name: string;
  /** The node was started with `--store-adopt`. */
  readonly mayAdopt: boolean;
  /** Makes the tables, or checks whose they are and takes them over where that was asked for (S9, S25). Repeated until it succeeds. */
  open(user: StoreUser): Promise<void>;
  /**
   * S6, S7: makes this incarnation the writer of each copy, unless a higher epoch has claimed it, or another incarnation in the same;
   * waits for transactions on these copies to end. Gives all copies of the store. A local store is given no claims.
   */
  claim(claims: readonly Claim[]): Promise<readonly Copy[]>;
  /** After a failure nobody knows whether it was committed: `claim` tells. */
  write(batch: Batch): Promise<BatchResult>;
  /** Hands the sound rows of one state of a copy to `take`, page by page. */
  read(partition: number, take: (rows: Uint8Array) => void): Promise<ReadResult>;
  close(): Promise<void>;
}

export interface LocalStore extends StorePort {
  readonly kind: 'local';
  /** S19: deletes rows and mark. */
  drop(partition: number, rescueAbove: Revision | null): Promise<readonly Rescue[]>;
  /** S24: moves a damaged file away and says where to; the next `open` makes a new one. */
  setAside(): Promise<string>;
  /** S29: returns the stored rosters, at most one per cluster. */
  readRosters(): Promise<readonly Roster[]>;
  /** S29: replaces the stored rosters in one transaction. */
  writeRosters(rosters: readonly Roster[]): Promise<void>;
}

export interface SharedStore extends StorePort {
  readonly kind: 'shared';
  /** S9: counts up the row of this node if it serves, and gives the rows of all nodes. */
  beat(serves: boolean): Promise<readonly NodeRow[]>;
}

export type Store = LocalStore | SharedStore;

/** S21: a few bytes that outlive the process, though perhaps not the machine. Neither call fails or waits for a disk to sync. */
export interface ProgressFile {
  /** What the former incarnation wrote last, whole or torn; null: nothing. */
  read(): Uint8Array | null;
  write(bytes: Uint8Array): void;
}

/**
 * passing: it may work later (unreachable, slow, full). read-only: the same, for a shared store that rejects writes and serves reads.
 * damaged: a local file cannot be believed any more.
 * unfit: the store is not for this node (another cluster's, a newer format, other partitions), which stops.
 */
export type StoreTrouble = 'passing' | 'read-only' | 'damaged' | 'unfit';

export class StoreError extends Error {
  readonly trouble: StoreTrouble;

  constructor(trouble: StoreTrouble, message: string) {
    super(message);
    this.trouble = trouble;
  }
}
