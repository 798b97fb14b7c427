/**
 * The database driver interface that `SqlStore` uses. It hides all differences between SQLite and PostgreSQL. A driver
 * runs one transaction at a time.
 */
import type { BatchPart, RejectedRow, StoredCopy, StoreError, StoreKind } from '../../durable/store-port.ts';
import type { VerifiedPage } from './packed-rows.ts';
import type { Changes, Dialect, KeyRow, Owner } from './tables.ts';

export type Value = string | number | Uint8Array | null;
export type Row = readonly Value[];

/** Consecutive stored rows: either a page that has been verified, or rows that the caller must verify. */
export type ScanChunk = VerifiedPage | readonly KeyRow[];

export interface Locked {
  /** The cluster that owns the store, read after the row locks were acquired. Null if the store has no owner. */
  readonly owner: Owner | null;
  readonly copies: readonly StoredCopy[];
}

/** Returns true if a store may hold this cluster's keys. `owner` is the store's cluster ID, or null if that is unknown. */
export type MayOwn = (owner: string | null) => boolean;

export interface Database {
  readonly kind: StoreKind;
  readonly dialect: Dialect;
  /** Starts a transaction, connecting first if necessary. A read transaction sees a consistent snapshot. */
  begin(access: 'read' | 'write'): Promise<void>;
  /** Starts a write transaction and locks the given partitions, waiting for other transactions that hold them. */
  beginWith(partitions: readonly number[]): Promise<Locked>;
  /**
   * A faster alternative to `beginWith` for a batch of differences. It starts a write transaction by advancing the
   * watermarks, which also locks them, and returns the store's owner. Returns null, without an open transaction, unless
   * `writer` has claimed every copy and each is at the revision that its part expects (S6).
   */
  beginAdvancing?(parts: readonly BatchPart[], writer: string): Promise<Owner | null>;
  /** Runs a SQL statement and returns its rows. Each `?` in `text` is a placeholder for the next of `values`. */
  query(text: string, ...values: Value[]): Promise<Row[]>;
  /**
   * Returns the names of the keyval tables that exist in the database. A caller that will create the missing ones passes
   * `mayOwn`, so that the call fails if they would hide an inaccessible store of this cluster.
   */
  tables(mayOwn?: MayOwn): Promise<string[]>;
  /** Yields all stored rows of a partition in key order, in chunks of at most a few MiB. */
  scan(partition: number): AsyncIterable<ScanChunk>;
  apply(changes: Changes): Promise<RejectedRow[]>;
  /**
   * Applies the last changes of a batch, writes the watermark rows (see `markRow`) and commits. Returns false, having
   * done none of this, if the database rejects one of the rows.
   */
  finish(changes: Changes, marks: readonly Row[]): Promise<boolean>;
  /** Aborts any open transaction after `cause` was thrown, and converts `cause` to a `StoreError`. */
  failed(cause: unknown): StoreError;
  /** Returns true if `cause` is a conflict with a concurrent transaction, so that an immediate retry may succeed. */
  isRace(cause: unknown): boolean;
  close(): void;
}
