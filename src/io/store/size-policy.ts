/**
 * Decides which logs to merge and which chunks to pack with `store-merge=size` (S38). A merge rewrites nearly all pages
 * of a table. Waiting until the log's size is proportional to the table's therefore makes the cost per change constant.
 *
 * Whenever the entire log outgrows the tables, the key range that is furthest ahead is merged. That staggers the merges
 * by itself, also after a restart: the logs settle evenly between nothing and twice the size of their tables.
 */
import { ROW_BYTES_MAX } from '../../durable/stored-rows.ts';
import type { LogIndex } from './log-index.ts';
import { type LogView, type MergePolicy, type Pack, type Packing, type Placement, RANGES_MAX } from './merge-policy.ts';
import type { MergeProgress } from './messages.ts';

/** The size of a log, as a multiple of its table, at which it is merged even if the other logs are short. */
const OWN_SHARE_MAX = 3;
/** The size that a log or the average table must have for a merge, as a share of a key range (1 MiB). */
const LOG_SHARE_MIN = 1 / 16;
/**
 * The size below which a chunk is small, as a share of a key range (16 KiB). A small chunk shares database pages with
 * other partitions, and deleting it would rewrite those pages.
 */
const SMALL_SHARE = 1 / 1024;
/**
 * The size of a sorted run for each key range of its partition, as a share of a range (128 KiB). With this much, few of
 * the run's chunks cross the end of a range.
 */
const RUN_SHARE = 1 / 128;
const LOOSE_CHUNKS_MIN = 4;
const SMALL_CHUNKS_MAX = 128;
/** About how many bytes the merge of a short log writes for each of its bytes. Each row changes another page. */
const SPARSE_MERGE_FACTOR = 32;

export class SizePolicy implements MergePolicy {
  readonly isDeferring = true;
  /** The time limit for checking all logs. A limit is needed because the logs grow with the store. */
  readonly verifyMs = 10_000;
  /** The weight of small rows. It is the cost of merging them early, so that a mixed load forces no merges. */
  readonly ceilingFactor: number = SPARSE_MERGE_FACTOR;
  readonly #log: LogView;
  /** The estimated size of each partition's table, and their sum. */
  #tables: ReadonlyMap<number, number> = new Map();
  #tablesBytes = 0;
  /** The average size of a table in the file, including the rows that its log deletes. */
  #pageBytes = 0;
  /** The partitions that the current round of packing has not reached. */
  #unpacked: number[] = [];
  /** The share of the tables at which merges start. It varies, so that the replicas do not merge simultaneously. */
  readonly #share: number = 1 + Math.random() / 16;

  constructor(log: LogView) {
    this.#log = log;
  }

  get bytesMax(): number {
    return Math.max(this.#log.limits.logBytes, 2 * this.#tablesBytes);
  }

  get progressWithoutMerges(): MergeProgress {
    return this.#unpacked.length > 0 ? 'more' : 'idle';
  }

  onSelected(): Promise<void> {
    return this.#measureTables();
  }

  /** Packs all logs in one round once any of them needs it, so that the pages that they share are freed together. */
  async onSlice(untilMs: number, pack: Pack): Promise<void> {
    await this.#measureTables();
    const partitions = this.#log.intactPartitions();
    if (this.#unpacked.length === 0 && partitions.some((one) => this.#needsPacking(one))) this.#unpacked = partitions;
    for (let hasTime = true; this.#unpacked.length > 0 && hasTime; hasTime = performance.now() < untilMs) {
      const partition = this.#unpacked.pop() as number;
      await pack(partition, (index) => this.#packingOf(partition, index));
    }
  }

  isMergeCheaper(partition: number, bytes: number): boolean {
    return bytes > this.#log.bytesOf(partition) * SPARSE_MERGE_FACTOR;
  }

  /** Decides how rows are appended. They become a loose chunk if they are few, or follow many loose chunks. */
  place(partition: number, bytes: number, { loose }: LogIndex): Placement {
    const isLarge = this.#rangesOf(partition) > 1;
    const bytesMin = isLarge ? this.#runBytes(partition) / 2 : this.#log.rangeBytes * SMALL_SHARE;
    if (bytes < bytesMin || loose.length >= LOOSE_CHUNKS_MIN) return { layout: 'loose', dueMs: Infinity };
    return { layout: isLarge ? 'sorted' : 'unsorted', dueMs: Infinity };
  }

  /** Returns at most one partition, because its merge can make the others unnecessary. */
  duePartitions(running: number | null): number[] {
    const partitions = this.#log.intactPartitions();
    if (running !== null && partitions.includes(running)) return [running];
    return partitions
      .filter((one) => this.#isDue(one) || this.#log.isUrgent(one))
      .sort((one, other) => this.#shareOf(one) - this.#shareOf(other))
      .slice(-1);
  }

  /**
   * Estimates the size of each partition's table from its number of keys, and from the size of all tables' pages. A
   * table's rows count as no larger than the logged ones, so the log has at most about one row for each key.
   */
  async #measureTables(): Promise<void> {
    let [bytes, count] = [ROW_BYTES_MAX, 1];
    for (const index of this.#log.indexes.values()) [bytes, count] = [bytes + index.bytes, count + index.rowCount];
    const { usedBytes, keyCounts } = await this.#log.table.usage();
    const pageBytes = Math.max(1, usedBytes - this.#log.totalBytes());
    const total = keyCounts.reduce((sum, [, keys]) => sum + keys, 0);
    const rowBytes = Math.min(bytes / count, pageBytes / total);
    this.#tables = new Map(keyCounts.map(([partition, keys]) => [partition, keys * rowBytes]));
    this.#tablesBytes = total * rowBytes;
    this.#pageBytes = pageBytes / keyCounts.length;
  }

  /** Returns the size of a partition's log as a multiple of its table. */
  #shareOf(partition: number): number {
    return this.#log.bytesOf(partition) / (this.#tables.get(partition) || 1);
  }

  #isDue(partition: number): boolean {
    const share = this.#log.totalBytes() >= this.#tablesBytes * this.#share ? 1 : OWN_SHARE_MAX * this.#share;
    // A short log can delete many large values.
    const isSizable = Math.max(this.#log.bytesOf(partition), this.#pageBytes) >= this.#log.rangeBytes * LOG_SHARE_MIN;
    return isSizable && this.#shareOf(partition) >= share;
  }

  /** Returns the number of key ranges in which a partition is expected to be merged. */
  #rangesOf(partition: number): number {
    return Math.min(RANGES_MAX, Math.ceil((2 * (this.#tables.get(partition) || 1)) / this.#log.rangeBytes));
  }

  #runBytes(partition: number): number {
    return this.#rangesOf(partition) * this.#log.rangeBytes * RUN_SHARE;
  }

  /** Returns true if a log's loose chunks fill the given share of a sorted run. */
  #fillsRun(partition: number, { loose }: LogIndex, share: number): boolean {
    return loose.reduce((sum, { bytes }) => sum + bytes, 0) >= this.#runBytes(partition) * share;
  }

  #needsPacking(partition: number): boolean {
    const index = this.#log.indexes.get(partition);
    return index !== undefined && (this.#fillsRun(partition, index, 1) || this.#smallCount(index) >= SMALL_CHUNKS_MAX);
  }

  /**
   * Decides how to pack a log. The loose chunks become a sorted run if they fill half of one. Otherwise the small ones
   * are joined.
   */
  #packingOf(partition: number, index: LogIndex): Packing {
    const isRun = this.#fillsRun(partition, index, 1 / 2);
    return { isRun, count: isRun ? index.loose.length : this.#smallCount(index) };
  }

  /** Returns the number of small chunks at the end of a log, or 0 if they are too few to pack. */
  #smallCount({ loose }: LogIndex): number {
    const count = loose.length - 1 - loose.findLastIndex(({ bytes }) => bytes >= this.#log.rangeBytes * SMALL_SHARE);
    return count < LOOSE_CHUNKS_MIN ? 0 : count;
  }
}
