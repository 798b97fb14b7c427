/**
 * The interface between a node and its durable store (docs/internals/store.md). `io/store/` implements it for SQLite and
 * PostgreSQL, and `testing/` simulates it.
 *
 * A store holds one *copy* of each partition: the rows of one committed state, plus a *watermark* (or *mark*) that
 * identifies this state.
 *
 * A node makes one call at a time, except that `beat`, `continueErasure` and `close` may overlap with another call.
 * Every call eventually completes or times out, and a failed call rejects with a `StoreError`.
 */

import type { Revision } from '../base/revision.ts';

/**
 * `local` is one SQLite file per node, to which the node writes all its replicas. `shared` is one PostgreSQL database
 * for the cluster, to which only primaries write (S2).
 */
export type StoreKind = 'local' | 'shared';

/**
 * The watermark of a partition's stored copy. The copy holds the state of the partition right after the log entry with
 * this revision was applied.
 */
export interface Watermark extends Revision {
  /** The ID of the cluster that wrote the stored copy. */
  readonly cluster: string;
  /**
   * The number of log entries applied since the partition was created, or since it last restarted empty or from the
   * store.
   */
  readonly position: number;
  readonly logMs: number;
  /** The Unix time up to which the stored copy is complete: it includes every write acknowledged before then. */
  readonly unixMs: number;
  /**
   * The number of keys in the partition. The stored copy has `keys − refused` rows, because the database may reject
   * some.
   */
  readonly keys: number;
  readonly refused: number;
}

export interface StoredCopy {
  readonly partition: number;
  /**
   * The epoch of the primary that last claimed the right to write the stored copy (S6). `writer` is that primary's
   * incarnation. They are 0 and '' in a local store.
   */
  readonly writerEpoch: number;
  readonly writer: string;
  /** The watermark of the stored copy, or null if a primary has claimed the copy but nothing has been written yet. */
  readonly mark: Watermark | null;
  /**
   * Set if the store's journal is missing or damaged, so that the copy may have had a higher watermark than `mark`
   * (S34).
   */
  readonly isTruncated?: true;
  /** Names the journal's file and what is wrong with it, if `isTruncated` is set. */
  readonly journalDamage?: string;
  /** Set if the store has found damage in the copy's change log, which a comparison repairs (S38). */
  readonly isDamaged?: true;
}

/** Identifies the node that opens a store, and its cluster. */
export interface StoreIdentity {
  readonly cluster: string;
  readonly partitions: number;
  readonly address: string;
  readonly incarnation: string;
  /** True if the cluster already uses this kind of store, so that its tables are expected to exist (S23). */
  readonly hasUsedStore?: boolean;
}

/**
 * The list of members that held a cluster's data, as one member recorded it in its local store. A cluster that adopts
 * the store uses it to check that no member's file is missing (S29).
 */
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

/** Describes how a write batch updates the stored copy of one partition. */
export interface BatchPart {
  readonly partition: number;
  /**
   * The epoch of the writing primary. A shared store skips this part unless this node's incarnation has claimed the
   * partition in that epoch.
   */
  readonly writerEpoch: number;
  /**
   * The revision that the stored copy must currently have, or null if it must have no watermark yet. The store skips
   * this part if the revision does not match.
   */
  readonly from: Revision | null;
  /**
   * The watermark of the stored copy after this batch. The store adds the number of rows that it rejects in this batch
   * to `to.refused`.
   */
  readonly to: Watermark;
  /**
   * True if the batch carries all rows of the partition rather than only the changes. The store then writes the rows
   * that differ in any field, and deletes stored rows that the batch lacks (S3). It may also rewrite a row that is not
   * in key order.
   */
  readonly isWhole: boolean;
  /**
   * If this is set and `isWhole` is true, stored rows newer than this revision are saved to a backup file before they
   * are replaced (S19).
   */
  readonly rescueAbove: Revision | null;
  /** If true, the batch writes nothing if the store skips this part, and fails if the database rejects a row (S26). */
  readonly isRequired?: boolean;
}

/**
 * A chunk of a batch's rows, encoded as in stored-rows.ts. `rows` spans its entire ArrayBuffer, whose ownership passes
 * to the store.
 */
export interface Page {
  readonly rows: Uint8Array;
  readonly isLast: boolean;
  /**
   * Set if this page ends the rows of an `isWhole` part whose partition has changed since the batch started. It
   * replaces that part, also in `Batch.parts`. The partition's further rows are a difference that leads to the new
   * watermark.
   */
  readonly compared?: BatchPart;
}

export interface Batch {
  /** One entry per partition, in ascending order of partition number. */
  readonly parts: readonly BatchPart[];
  /**
   * True if clients are waiting for the batch, which lets a local store use a journal (S34). A store that merges by
   * size may use one in any case.
   */
  readonly mayJournal?: boolean;
  /** How long a local store under heavy load may leave the rows in its change log (S38). The default is 0. */
  readonly deferMs?: number;
  /**
   * Returns the next page of rows, which may be empty. Rows follow the order of `parts`, and within a difference
   * removals come first. A difference may remove a key several times but writes it at most once.
   *
   * Returns null to abort the batch. The store then rolls back and reports every part as skipped.
   */
  next(): Page | null;
}

/**
 * A row that the database rejected. The store skipped it and deleted the key's previous row. This happens only in a
 * shared store (S13).
 */
export interface RejectedRow extends Revision {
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
  /**
   * The partitions that the store skipped, whose stored copies are unchanged. All other parts were committed and synced
   * in one transaction (S1).
   */
  readonly leftOut: readonly number[];
  readonly refused: readonly RejectedRow[];
  readonly rescued: readonly Rescue[];
  /** True if the store has read all its watermarks back since the previous batch, and found them unchanged (S8). */
  readonly isReadBack?: boolean;
}

export interface ReadResult {
  readonly mark: Watermark | null;
  /**
   * A description of the corruption found (a wrong checksum, a wrong row count or bad file pages), or null if the
   * stored copy is intact (S24).
   */
  readonly damage: string | null;
}

/** The heartbeat row of a node that has served keys from a shared store (S9). */
export interface HeartbeatRow {
  readonly incarnation: string;
  readonly address: string;
  readonly beats: number;
}

export interface StorePort {
  readonly kind: StoreKind;
  /** The name of the store for logs and messages. It contains no password. */
  readonly name: string;
  /** True if the node was started with `--store-adopt`. */
  readonly mayAdopt: boolean;
  /** Reports whether the store writes far more than its data changes. */
  readonly meter?: { readonly excess: { readonly bytesPerSecond: number; readonly factor: number } | null };
  /**
   * Creates the tables, or verifies that the existing tables belong to this cluster. Takes over another cluster's
   * tables if `--store-adopt` allows it (S9, S25). The node retries this call until it succeeds.
   */
  open(user: StoreIdentity): Promise<void>;
  /**
   * Registers this node's incarnation as the only writer of each given partition, and returns the metadata of all
   * stored copies. A claim has no effect if a higher epoch, or another incarnation in the same epoch, has already
   * claimed the partition. Waits for open transactions on these partitions to end (S6, S7). For a local store, `claims`
   * is always empty. If `verifiesLog` is true, a local store first checks its entire change log (S38).
   */
  claim(claims: readonly Claim[], verifiesLog?: boolean): Promise<readonly StoredCopy[]>;
  /** Passes `Batch.deferMs` to a store with a change log, which also needs it while there are no batches (S38). */
  setMergeDelay?(deferMs: number): void;
  /** Makes a store with a change log postpone its merges while `isLoading`, which it polls, returns true (S38). */
  pauseMergesWhile?(isLoading: () => boolean): void;
  /**
   * Writes a batch in one transaction. If the call fails, the batch may or may not have been committed; call `claim`
   * and check the watermarks to find out.
   */
  write(batch: Batch): Promise<BatchResult>;
  /** Reads a consistent snapshot of a partition's stored copy, and passes its intact rows to `take` page by page. */
  read(partition: number, take: (rows: Uint8Array) => void): Promise<ReadResult>;
  close(): Promise<void>;
}

/** Whether an erasure has more to do, cannot continue for now, or is complete (S41). */
export type ErasureProgress = 'more' | 'blocked' | 'done';

export interface LocalStore extends StorePort {
  readonly kind: 'local';
  /** Deletes a partition's rows and watermark. Rows newer than `rescueAbove` are saved to a backup file first (S19). */
  drop(partition: number, rescueAbove: Revision | null): Promise<readonly Rescue[]>;
  /**
   * Renames a corrupt database file and returns its new path, or '' if it has vanished. `open` creates a new one (S24).
   */
  setAside(): Promise<string>;
  /** Deletes the database's files, which frees their space. `open` creates new ones (S40). */
  discard(): Promise<void>;
  /** Returns the stored rosters (lists of the members that hold data), at most one per cluster (S29). */
  readRosters(): Promise<readonly Roster[]>;
  /** Replaces all stored rosters in one transaction (S29). */
  writeRosters(rosters: readonly Roster[]): Promise<void>;
  /**
   * Starts to erase the rows that have been deleted or replaced so far from the store's files (S41). Returns false if
   * the store has recorded the erasure `id` as complete. Repeating the call does not restart an erasure.
   */
  startErasure(id: string): Promise<boolean>;
  /** Does a short step of the erasure. The last step records `id`. */
  continueErasure(id: string): Promise<ErasureProgress>;
}

/** Ends the address in the heartbeat row of a node that is shutting down (H37). */
export const STOPPING_SUFFIX = ' (stopping)';

export interface SharedStore extends StorePort {
  readonly kind: 'shared';
  /**
   * Increments this node's heartbeat counter in the database if `serves` is true, and returns the heartbeat rows of all
   * nodes (S9). With `isStopping`, the address in this node's row gets the suffix `STOPPING_SUFFIX`.
   */
  beat(serves: boolean, isStopping?: boolean): Promise<readonly HeartbeatRow[]>;
}

export type Store = LocalStore | SharedStore;

/**
 * A small file in which a node records how far it has applied each partition (S21). It survives a process crash, but
 * not necessarily a machine crash. Neither method throws or waits for an fsync.
 */
export interface ProgressFile {
  /**
   * Returns the bytes that the node last wrote before its restart, which may be a torn write, or null if there are
   * none.
   */
  read(): Uint8Array | null;
  write(bytes: Uint8Array): void;
}

/**
 * Classifies a store failure.
 *
 * - `transient`: the store is unreachable, slow or full.
 * - `read-only`: a transient failure in which a shared store serves reads but rejects writes.
 * - `damaged`: a local database file is corrupt and can no longer be trusted.
 * - `unfit`: the store belongs to another cluster, or has a newer format or another partition count. The node stops.
 */
export type StoreErrorKind = 'transient' | 'read-only' | 'damaged' | 'unfit';

export class StoreError extends Error {
  readonly category: StoreErrorKind;

  constructor(category: StoreErrorKind, message: string) {
    super(message);
    this.category = category;
  }
}
