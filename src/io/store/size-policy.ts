/**
 * Decides which logs to merge and which chunks to pack with `store-merge=size` (S38). A merge rewrites nearly all pages
 * of a table. Waiting until the log's size is proportional to the table's therefore makes the cost per change constant.
 *
 * Whenever the entire log outgrows the tables, the key range that is furthest ahead is merged. That staggers the merges
 * by itself, also after a restart: the logs settle evenly between nothing and twice the size of their tables.
 */
import type { IndexedChunk, LogIndex } from './log-index.ts';

/** A log with this multiple of its table is merged even if the other logs are short. */
const OWN_SHARE_MAX = 3;
/** The following sizes are shares of a key range. A merge needs a log or tables of this size (1 MiB). */
const LOG_SHARE_MIN = 1 / 16;
/** Smaller chunks (16 KiB) share pages with those of other partitions, which deleting them would rewrite. */
const SMALL_SHARE = 1 / 1024;
/** A sorted run has this much (128 KiB) for each range, so that few of its chunks cross the end of a range. */
const RUN_SHARE = 1 / 128;
const LOOSE_CHUNKS_MIN = 4;
const SMALL_CHUNKS_MAX = 128;

export class SizePolicy {
  /** The estimated size of all tables. */
  totalBytes = 0;
  #tables: ReadonlyMap<number, number> = new Map();
  /** The average size of a table in the file, including the rows that its log deletes. */
  #pageBytes = 0;
  readonly #rangeBytes: number;
  readonly #rangesMax: number;
  /** The share of the tables at which merges start. It varies, so that the replicas do not merge simultaneously. */
  readonly #share: number = 1 + Math.random() / 16;

  constructor(rangeBytes: number, rangesMax: number) {
    this.#rangeBytes = rangeBytes;
    this.#rangesMax = rangesMax;
  }

  /** Estimates the size of each partition's table from its number of keys, and from the size of all tables' pages. */
  setTables(keyCounts: readonly [partition: number, keys: number][], pageBytes: number, rowBytesMax: number): void {
    const total = keyCounts.reduce((sum, [, keys]) => sum + keys, 0);
    const rowBytes = Math.min(rowBytesMax, pageBytes / total);
    this.#tables = new Map(keyCounts.map(([partition, keys]) => [partition, keys * rowBytes]));
    this.totalBytes = total * rowBytes;
    this.#pageBytes = pageBytes / keyCounts.length;
  }

  /** Returns the size of a partition's log as a multiple of its table. */
  shareOf(partition: number, logBytes: number): number {
    return logBytes / (this.#tables.get(partition) || 1);
  }

  isDue(partition: number, logBytes: number, allLogsBytes: number): boolean {
    const share = allLogsBytes >= this.totalBytes * this.#share ? 1 : OWN_SHARE_MAX * this.#share;
    // A short log can delete many large values.
    const isSizable = Math.max(logBytes, this.#pageBytes) >= this.#rangeBytes * LOG_SHARE_MIN;
    return isSizable && this.shareOf(partition, logBytes) >= share;
  }

  /** Returns the number of key ranges in which a partition is expected to be merged. */
  rangesOf(partition: number): number {
    return Math.min(this.#rangesMax, Math.ceil((2 * (this.#tables.get(partition) || 1)) / this.#rangeBytes));
  }

  #runBytes(partition: number): number {
    return this.rangesOf(partition) * this.#rangeBytes * RUN_SHARE;
  }

  /** Returns true if appended rows are to be packed later, because they are few or follow many loose chunks. */
  isLoose(partition: number, { loose }: LogIndex, bytes: number): boolean {
    const bytesMin = this.rangesOf(partition) > 1 ? this.#runBytes(partition) / 2 : this.#rangeBytes * SMALL_SHARE;
    return bytes < bytesMin || loose.length >= LOOSE_CHUNKS_MIN;
  }

  /** Returns true if a log's loose chunks fill the given share of a sorted run. */
  fillsRun(partition: number, { loose }: LogIndex, share: number): boolean {
    return loose.reduce((sum, { bytes }) => sum + bytes, 0) >= this.#runBytes(partition) * share;
  }

  needsPacking(partition: number, index: LogIndex): boolean {
    return this.fillsRun(partition, index, 1) || this.smallChunks(index).length >= SMALL_CHUNKS_MAX;
  }

  /** Returns the small chunks at the end of a log, if there are enough to pack. */
  smallChunks({ loose }: LogIndex): IndexedChunk[] {
    const small = loose.slice(loose.findLastIndex(({ bytes }) => bytes >= this.#rangeBytes * SMALL_SHARE) + 1);
    return small.length < LOOSE_CHUNKS_MIN ? [] : small;
  }
}
