/** What `SqlStore` needs of a database: all in which SQLite and PostgreSQL differ. One transaction at a time. */
import type { Copy, RefusedRow, StoreError, StoreKind } from '../../durable/store-port.ts';
import type { Changes, KeyRow } from './key-rows.ts';
import type { Dialect, Owner } from './tables.ts';

export type Value = string | number | Uint8Array | null;
export type Row = readonly Value[];

export interface Locked {
  /** As it is once the locks are held. */
  readonly owner: Owner | null;
  readonly copies: readonly Copy[];
}

export interface Database {
  readonly kind: StoreKind;
  readonly dialect: Dialect;
  /** Connects if need be. A transaction that reads sees one state. */
  begin(access: 'read' | 'write'): Promise<void>;
  /** Begins to write, once no other transaction holds these copies. */
  beginWith(partitions: readonly number[]): Promise<Locked>;
  /** `?` stands for the next value. */
  query(text: string, ...values: Value[]): Promise<Row[]>;
  /** Those of `TABLES` that exist. */
  tables(): Promise<string[]>;
  /** All rows of a copy, a few MiB at a time at most. */
  scan(partition: number): AsyncIterable<readonly KeyRow[]>;
  apply(changes: Changes): Promise<RefusedRow[]>;
  /** Applies the last changes, sets the marks (`markRow`) and commits. False: a row is refused, and nothing of this was done. */
  finish(changes: Changes, marks: readonly Row[]): Promise<boolean>;
  /** Ends whatever transaction is open after `cause` was thrown, and says what it means. */
  failed(cause: unknown): StoreError;
  /** Another transaction was faster; the same may be tried again at once. */
  isRace(cause: unknown): boolean;
  close(): void;
}
