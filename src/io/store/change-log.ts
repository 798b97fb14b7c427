/**
 * Decides whether changed rows go to a SQLite store's change log or directly to its tables, and merges the log into the
 * tables (S38). A row that is written directly rewrites almost a page of the B-tree. In the log, it waits until many
 * changes share that page.
 */
import { DEFER_MS_DEFAULT } from '../../base/merge-delay.ts';
import { StoreError } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import type { Database } from './database.ts';
import { type LogRange, LogTable } from './log-table.ts';
import type { MergeProgress, StoreLimits } from './messages.ts';
import { NetChanges } from './net-changes.ts';

/** The load is heavy while the changed rows are more than `limits.burstRows` ahead of this rate. */
const LIGHT_ROWS_PER_MS = 0.5;
/** The load becomes light at most this long after the last change. Backups write a partition only every 5 s. */
const HEAVY_MS = 6000;
/** Larger rows fill pages on their own, so the log would only write them twice. */
const ROW_BYTES_MAX = 2048;
/** One partition's share of `limits.logBytes`. A merge or a read holds a partition's log in memory. */
const PARTITION_SHARE = 1 / 16;
/** A log is merged early once it has this share of its limit. */
const URGENT_SHARE = 0.75;
/** Each log is merged once in this share of the permitted delay, which leaves time for the merge itself. */
const CYCLE_SHARE = 29 / 30;

/** A merge of one partition's log, which can span transactions. */
interface Pass {
  readonly range: LogRange;
  readonly changes: NetChanges;
  readonly startMs: number;
  readonly schemaVersion: number;
}

export class ChangeLog {
  readonly table: LogTable;
  /** The partitions whose log is known to be damaged. They are not merged again before a comparison repairs them. */
  readonly damaged: Set<number> = new Set();
  /** False if the store is known to have no log. */
  mayExist = true;
  readonly #database: Database;
  readonly #limits: StoreLimits;
  /** The size of each partition's log that is not empty, as of the current transaction. Null if the store has no log. */
  #sizes: Map<number, number> | null = null;
  #totalBytes = 0;
  /** When each partition's log is due to be merged. The log of a previous process is due immediately. */
  readonly #dueMs: Map<number, number> = new Map();
  /** The partitions whose rows the current transaction writes directly. Logging later rows could reorder them. */
  readonly #direct: Set<number> = new Set();
  #pass: Pass | null = null;
  #deferMs = 0;
  /** The size limit of the entire log. */
  #bytesMax = 0;
  #partitions = 1;
  /** When the rows so far would have been written at the rate of a light load. */
  #evenAtMs = 0;

  constructor(database: Database, limits: StoreLimits) {
    this.table = new LogTable(database);
    this.#database = database;
    this.#limits = limits;
  }

  /** Must be called at the start of every write transaction. `deferMs` replaces the setting of the previous one. */
  async onBegin(partitions: number, deferMs: number = this.#deferMs): Promise<void> {
    this.#partitions = partitions;
    if (deferMs < this.#deferMs) this.#dueMs.clear();
    this.#deferMs = deferMs;
    this.#direct.clear();
    this.#sizes = await this.table.sizes();
    this.mayExist = this.#sizes !== null;
    if (this.#sizes === null) this.#pass = null;
    for (const partition of this.damaged) if (!this.#sizes?.has(partition)) this.damaged.delete(partition);
    this.#totalBytes = 0;
    for (const [partition, bytes] of this.#sizes ?? []) {
      this.#totalBytes += bytes;
      if (!this.#dueMs.has(partition)) this.#dueMs.set(partition, performance.now());
    }
    // A lower limit applies only once the log has shrunk, because batches would otherwise wait for merges.
    const bytesMax = this.#limits.logBytes * Math.max(1, deferMs / DEFER_MS_DEFAULT);
    if (bytesMax > this.#bytesMax || this.#totalBytes <= bytesMax * URGENT_SHARE) this.#bytesMax = bytesMax;
  }

  /** Must be called when a transaction has failed, because it may have contained a slice of the running pass. */
  onFailure(): void {
    this.#pass = null;
  }

  get #burstMs(): number {
    return this.#limits.burstRows / LIGHT_ROWS_PER_MS;
  }

  get #isDeferring(): boolean {
    return this.#deferMs > 0 && this.#evenAtMs - performance.now() >= this.#burstMs;
  }

  /**
   * Appends changed rows of one partition to the log, and returns true. If it returns false, the partition's log is
   * empty, and the caller must write the rows to the tables.
   */
  async offer(partition: number, rows: Uint8Array): Promise<boolean> {
    let count = 0;
    for (const row = new RowReader(rows); row.next(); ) count += 1;
    const nowMs = performance.now();
    const aheadMs = Math.max(0, this.#evenAtMs - nowMs) + count / LIGHT_ROWS_PER_MS;
    this.#evenAtMs = nowMs + Math.min(aheadMs, this.#burstMs + HEAVY_MS);
    if (this.#direct.has(partition)) return false;
    const isWanted = this.#sizes?.has(partition) || (this.#isDeferring && rows.length <= count * ROW_BYTES_MAX);
    if (isWanted && this.#usedShare(partition, rows.length) <= 1 && (await this.#append(partition, rows))) return true;
    // The merges have not kept up, so this batch waits for one. That bounds the size of the log.
    while (this.#sizes?.has(partition)) await this.#merge(partition, Number.POSITIVE_INFINITY);
    this.#direct.add(partition);
    return false;
  }

  /** Returns the share of its limit that the partition's log or the entire log would use with `added` more bytes. */
  #usedShare(partition: number, added: number): number {
    const own = (this.#sizes?.get(partition) ?? 0) + added;
    return Math.max(own / (PARTITION_SHARE * this.#limits.logBytes), (this.#totalBytes + added) / this.#bytesMax);
  }

  async #append(partition: number, rows: Uint8Array): Promise<boolean> {
    if (this.#sizes === null) await this.table.create();
    this.#sizes ??= new Map();
    this.mayExist = true;
    if (!(await this.table.append(partition, rows))) return false;
    if (!this.#sizes.has(partition)) this.#schedule(partition, performance.now());
    this.#resize(partition, rows.length);
    return true;
  }

  /** Each partition has its own moment in the cycle, so that the merges are spread evenly. */
  #schedule(partition: number, afterMs: number): void {
    const cycleMs = Math.max(1, this.#deferMs * CYCLE_SHARE);
    this.#dueMs.set(partition, afterMs + cycleMs - ((afterMs + (partition * cycleMs) / this.#partitions) % cycleMs));
  }

  #resize(partition: number, added: number): void {
    const bytes = (this.#sizes?.get(partition) ?? 0) + added;
    this.#totalBytes += added;
    if (bytes === 0) this.#sizes?.delete(partition);
    else this.#sizes?.set(partition, bytes);
  }

  /** Deletes a partition's log without merging it. The transaction must replace or delete all rows of the partition. */
  async discard(partition: number): Promise<void> {
    if (this.#sizes === null) return;
    if (this.#pass?.range.partition === partition) this.#pass = null;
    this.damaged.delete(partition);
    await this.table.clear(partition);
    this.#resize(partition, -(this.#sizes.get(partition) ?? 0));
  }

  /**
   * Checks every partition's log in the open transaction, and adds those that fail to `damaged`.
   * @throws StoreError if the log's table or columns were dropped.
   */
  async verify(): Promise<void> {
    for (const partition of (await this.table.sizes())?.keys() ?? [])
      if (!this.damaged.has(partition) && (await this.table.read(partition)).damage !== null)
        this.damaged.add(partition);
  }

  /** Merges the logs that are due for about `limits.sliceMs`, and commits the open write transaction. */
  async mergeSlice(): Promise<MergeProgress> {
    const untilMs = performance.now() + this.#limits.sliceMs;
    const due = this.#duePartitions();
    for (let hasTime = true; due.length > 0 && hasTime; hasTime = performance.now() < untilMs)
      await this.#merge(due.pop() as number, untilMs);
    if (this.#sizes?.size === 0 && !this.#isDeferring) {
      await this.table.drop();
      this.#sizes = null;
    }
    await this.#database.query('COMMIT');
    if (this.#sizes === null) return 'done';
    return due.length > 0 || this.#duePartitions().length > 0 ? 'more' : 'later';
  }

  /** Returns the partitions whose logs are due. The last is that of the running pass, or else the one due longest. */
  #duePartitions(): number[] {
    const nowMs = this.#isDeferring ? performance.now() : Number.POSITIVE_INFINITY;
    const dueMsOf = (partition: number): number =>
      partition === this.#pass?.range.partition ? 0 : (this.#dueMs.get(partition) as number);
    return [...(this.#sizes?.keys() ?? [])]
      .filter((one) => !this.damaged.has(one) && (dueMsOf(one) <= nowMs || this.#usedShare(one, 0) > URGENT_SHARE))
      .sort((one, other) => dueMsOf(other) - dueMsOf(one));
  }

  /**
   * Starts or continues a pass, until it is complete or the time `untilMs` has come. The chunks are deleted only at the
   * end, so an interrupted pass can be repeated.
   */
  async #merge(partition: number, untilMs: number): Promise<void> {
    const running = this.#pass?.range.partition === partition ? this.#pass : null;
    if (running !== null) this.#pass = null;
    const schemaVersion = await this.table.schemaVersion();
    const pass = running?.schemaVersion === schemaVersion ? running : await this.#startPass(partition, schemaVersion);
    do await this.#database.apply(pass.changes.next());
    while (!pass.changes.isDone && performance.now() < untilMs);
    if (!pass.changes.isDone) {
      this.#pass = pass;
      return;
    }
    await this.table.remove(pass.range);
    this.#resize(partition, -pass.range.bytes);
    this.#schedule(partition, pass.startMs);
  }

  /** @throws StoreError if the log is damaged. The error is transient, because it does not affect other partitions. */
  async #startPass(partition: number, schemaVersion: number): Promise<Pass> {
    const { chunks, range, damage } = await this.table.read(partition);
    if (damage === null) return { range, schemaVersion, startMs: performance.now(), changes: new NetChanges(chunks) };
    this.damaged.add(partition);
    // The same cause has probably damaged other logs, which must not wait for their own merges to be repaired.
    await this.verify();
    throw new StoreError('transient', `${damage}; the node rewrites the partition from memory once it is loaded`);
  }
}
