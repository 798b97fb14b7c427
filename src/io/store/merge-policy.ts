/**
 * The interface between a SQLite store's change log and the policy that `store-merge` selects (S38). A policy decides
 * only when rows are moved, and so affects the cost of the log but never its contents.
 */
import type { LogIndex } from './log-index.ts';
import type { LogTable } from './log-table.ts';
import type { MergeProgress, StoreLimits } from './messages.ts';

/** The number of key ranges that one partition's log may have. It bounds the memory that a reader of that log needs. */
export const RANGES_MAX = 32;

/** What a policy reads from the log, as of the current transaction. */
export interface LogView {
  readonly limits: StoreLimits;
  /** The size of one key range, which a merge or a read holds in memory. */
  readonly rangeBytes: number;
  readonly indexes: ReadonlyMap<number, LogIndex>;
  readonly table: Pick<LogTable, 'usage'>;
  partitionCount(): number;
  totalBytes(): number;
  bytesOf(partition: number): number;
  /** Returns the partitions that have a log without known damage. */
  intactPartitions(): number[];
  /** Returns true if a partition's log or the entire log is close to its size limit. */
  isUrgent(partition: number): boolean;
}

export interface Placement {
  /**
   * How the rows are stored. `sorted` rows become small chunks that each span few keys. `unsorted` and `loose` rows
   * become one chunk, and a loose chunk is packed later.
   */
  readonly layout: 'sorted' | 'unsorted' | 'loose';
  readonly dueMs: number;
}

/** Replaces the last `count` loose chunks of a log with a sorted run, or otherwise with one loose chunk. */
export interface Packing {
  readonly count: number;
  readonly isRun: boolean;
}

/** Packs a partition's log. It calls `choose` once the index agrees with the database. */
export type Pack = (partition: number, choose: (index: LogIndex) => Packing) => Promise<void>;

export interface MergePolicy {
  /** True if small rows should go to the log now. */
  readonly isDeferring: boolean;
  /** The size limit of the entire log. */
  readonly bytesMax: number;
  /** The time limit for checking all logs. */
  readonly verifyMs: number;
  /** For each byte of small rows, the bytes by which a log may grow before large rows force it to be merged. */
  readonly ceilingFactor: number;
  /** What a slice reports if no merge is due. */
  readonly progressWithoutMerges: MergeProgress;
  /** Is called in the first transaction that uses the policy. */
  onSelected?(): Promise<void>;
  /** Prepares a slice of merges that ends at `untilMs`. */
  onSlice?(untilMs: number, pack: Pack): Promise<void>;
  /** Returns true if merging a partition's entire log costs less than passing `bytes` of large rows through it. */
  isMergeCheaper(partition: number, bytes: number): boolean;
  /** Decides how `bytes` of rows are appended to a partition's log. */
  place(partition: number, bytes: number, index: LogIndex): Placement;
  /** Returns the partitions that a slice should merge, the most pressing last. `running` has an unfinished pass. */
  duePartitions(running: number | null): number[];
}
