/**
 * Decides whether changed rows go to a SQLite store's change log or directly to its tables, and merges the log into the
 * tables (S38). A row that is written directly rewrites almost a page of the B-tree. In the log, it waits until many
 * changes share that page. A policy (merge-policy.ts) decides how long.
 */
import { pushAll } from '../../base/arrays.ts';
import { MERGE_BY_SIZE } from '../../base/merge-delay.ts';
import { StoreError } from '../../durable/store-port.ts';
import { hasLargeRows, PAGE_BYTES, RowReader } from '../../durable/stored-rows.ts';
import type { Database } from './database.ts';
import { type IndexedChunk, isWithin, type KeyRange, LOG_END, LOG_START, LogIndex, selectRows } from './log-index.ts';
import { DamagedLog, LogTable } from './log-table.ts';
import { type LogView, type MergePolicy, type Packing, RANGES_MAX } from './merge-policy.ts';
import type { MergeProgress, StoreLimits } from './messages.ts';
import { NetChanges } from './net-changes.ts';
import { SizePolicy } from './size-policy.ts';
import { LoadMeter, TimedPolicy } from './timed-policy.ts';

/** The share of `limits.logBytes` in one key range, which a merge or a read holds in memory. */
const RANGE_SHARE = 1 / 16;
/**
 * The number of sorted chunks in one key range. They are small, because a merge rewrites those that cross the end of
 * its range.
 */
const CHUNKS_PER_RANGE = 512;
/** A log is merged early once it has this share of its limit. */
const URGENT_SHARE = 0.75;

/** A merge of one key range of a partition's log, which can span transactions. */
interface Pass {
  readonly partition: number;
  readonly index: LogIndex;
  readonly range: KeyRange;
  /** The chunks that `changes` was read from and that still have rows in the range, oldest first. */
  readonly chunks: IndexedChunk[];
  readonly changes: NetChanges;
  readonly schemaVersion: number;
}

export class ChangeLog {
  /** The partitions whose log is known to be damaged. They are not merged again before a comparison repairs them. */
  readonly damaged: Set<number> = new Set();
  /** False if the store is known to have no log. */
  mayExist = true;
  /** While this is set, the log is merged as with `store-merge=immediate`, whatever the setting (S41). */
  isDraining = false;
  readonly #database: Database;
  readonly #table: LogTable;
  readonly #limits: StoreLimits;
  readonly #rangeBytes: number;
  /** The size of each partition's log that is not empty, as of the current transaction. Null if the store has no log. */
  #sizes: Map<number, number> | null = null;
  #totalBytes = 0;
  readonly #indexes: Map<number, LogIndex> = new Map();
  /** The partitions whose rows the current transaction writes directly. Logging later rows could reorder them. */
  readonly #direct: Set<number> = new Set();
  /** The size above which a partition's log must be merged before it takes rows that would not start a log. */
  readonly #ceilings: Map<number, number> = new Map();
  readonly #view: LogView;
  readonly #load: LoadMeter;
  #policy: MergePolicy;
  #pass: Pass | null = null;
  #deferMs = 0;
  /** The size limit of the entire log. */
  #bytesMax = 0;
  #partitions = 1;

  constructor(database: Database, limits: StoreLimits) {
    this.#table = new LogTable(database);
    this.#database = database;
    this.#limits = limits;
    this.#rangeBytes = limits.logBytes * RANGE_SHARE;
    this.#load = new LoadMeter(limits.burstRows);
    this.#view = {
      limits,
      rangeBytes: this.#rangeBytes,
      indexes: this.#indexes,
      table: this.#table,
      partitionCount: () => this.#partitions,
      totalBytes: () => this.#totalBytes,
      bytesOf: (partition) => this.#bytesOf(partition),
      intactPartitions: () => [...(this.#sizes?.keys() ?? [])].filter((partition) => !this.damaged.has(partition)),
      isUrgent: (partition) => this.#usedShare(partition, 0) > URGENT_SHARE,
    };
    this.#policy = new TimedPolicy(this.#view, this.#load, this.#deferMs);
  }

  /** Must be called at the start of every write transaction. `deferMs` replaces the setting of the previous one. */
  async onBegin(partitions: number, deferMs: number = this.#deferMs): Promise<void> {
    if (this.isDraining) deferMs = 0;
    this.#partitions = partitions;
    this.#direct.clear();
    this.#sizes = await this.#table.sizes();
    this.mayExist = this.#sizes !== null;
    if (this.#sizes === null) this.#pass = null;
    for (const partition of this.damaged) if (!this.#sizes?.has(partition)) this.damaged.delete(partition);
    this.#totalBytes = 0;
    for (const bytes of this.#sizes?.values() ?? []) this.#totalBytes += bytes;
    if (deferMs !== this.#deferMs) await this.#selectPolicy(deferMs);
    // A previous process may have had a higher limit.
    this.#bytesMax ||= this.#totalBytes / URGENT_SHARE;
    // A lower limit applies only once the log has shrunk, because batches would otherwise wait for merges.
    const { bytesMax } = this.#policy;
    if (bytesMax > this.#bytesMax || this.#totalBytes <= bytesMax * URGENT_SHARE) this.#bytesMax = bytesMax;
  }

  /** Must be called when a transaction has failed, because it may have contained a slice of the running pass. */
  onFailure(): void {
    this.#pass = null;
    for (const index of this.#indexes.values()) index.isSuspect = true;
  }

  /** Applies a new setting. A shorter delay makes all logged rows due. If this fails, the previous setting stays. */
  async #selectPolicy(deferMs: number): Promise<void> {
    const policy: MergePolicy =
      deferMs === MERGE_BY_SIZE ? new SizePolicy(this.#view) : new TimedPolicy(this.#view, this.#load, deferMs);
    await policy.onSelected?.();
    if (deferMs < this.#deferMs)
      for (const { chunks } of this.#indexes.values()) for (const chunk of chunks) chunk.dueMs = 0;
    this.#policy = policy;
    this.#deferMs = deferMs;
  }

  /**
   * Appends changed rows of one partition to the log, and returns true. If it returns false, the partition's log is
   * empty, and the caller must write the rows to the tables. The more rows one call has, the fewer chunks a merge
   * rewrites.
   */
  async offer(partition: number, pages: readonly Uint8Array[]): Promise<boolean> {
    const bytes = sizeOf(pages);
    let count = 0;
    for (const rows of pages) for (const row = new RowReader(rows); row.next();) count += 1;
    this.#load.onRows(count);
    if (this.#direct.has(partition)) return false;
    const isWorthLogging = this.#policy.isDeferring && !hasLargeRows(pages);
    // Other rows lower the ceiling, so that the log ends even if they arrive faster than the background merges run.
    const previous = Math.min(this.#ceilings.get(partition) ?? Infinity, this.#bytesOf(partition) + this.#rangeBytes);
    const ceiling = previous + (isWorthLogging ? bytes * this.#policy.ceilingFactor : -bytes);
    this.#ceilings.set(partition, ceiling);
    const drainedMax = this.#policy.isMergeCheaper(partition, bytes) ? 0 : ceiling;
    const ownMax = isWorthLogging || this.damaged.has(partition) ? Infinity : drainedMax;
    // If the merges have not kept up, this batch waits until enough ranges are merged. That bounds the size of the log.
    const fits = (): boolean => this.#bytesOf(partition) + bytes <= ownMax && this.#usedShare(partition, bytes) <= 1;
    while (this.#sizes?.has(partition) && !fits()) await this.#merge(partition, Number.POSITIVE_INFINITY);
    const mayStart = isWorthLogging && fits();
    const isLogged = this.#sizes?.has(partition) || (mayStart && (await this.#table.hasCopy(partition)));
    if (isLogged) await this.#append(partition, pages);
    else this.#direct.add(partition);
    return isLogged;
  }

  #bytesOf(partition: number): number {
    return this.#sizes?.get(partition) ?? 0;
  }

  /** Returns the share of its limit that the partition's log or the entire log would use with `added` more bytes. */
  #usedShare(partition: number, added: number): number {
    const own = this.#bytesOf(partition);
    const longKeyBytes = Math.min(own, this.#indexes.get(partition)?.longKeyBytes ?? 0);
    const ownShare = Math.max((own + added) / RANGES_MAX, longKeyBytes) / this.#rangeBytes;
    return Math.max(ownShare, (this.#totalBytes + added) / this.#bytesMax);
  }

  /** Appends rows. Those of a log that may grow beyond one range are sorted, so that each chunk spans few keys. */
  async #append(partition: number, pages: readonly Uint8Array[]): Promise<void> {
    if (this.#sizes === null) await this.#table.create();
    this.#sizes ??= new Map();
    this.mayExist = true;
    if (!this.#sizes.has(partition)) {
      this.#indexes.set(partition, new LogIndex(this.#rangeBytes));
      this.#ceilings.delete(partition);
    }
    const index = this.#indexOf(partition);
    const { layout, dueMs } = this.#policy.place(partition, sizeOf(pages), index);
    const chunks =
      layout === 'sorted' ? new NetChanges(pages).chunks(this.#rangeBytes / CHUNKS_PER_RANGE) : [Buffer.concat(pages)];
    const count = index.chunks.length;
    for (const rows of chunks) await this.#insert(partition, rows, dueMs);
    if (layout === 'loose') pushAll(index.loose, index.chunks.slice(count));
    else index.loose = [];
  }

  /** Returns a partition's index, which may disagree with the database until it is reconciled. */
  #indexOf(partition: number): LogIndex {
    const index = this.#indexes.get(partition) ?? new LogIndex(this.#rangeBytes);
    this.#indexes.set(partition, index);
    return index;
  }

  /** Replaces the loose chunks that `choose` selects with their latest rows, in key order. */
  async #pack(partition: number, choose: (index: LogIndex) => Packing): Promise<void> {
    const index = this.#indexOf(partition);
    if (index.loose.length === 0 || !this.#sizes?.has(partition) || this.damaged.has(partition)) return;
    await this.#table.reconcile(partition, index);
    const { isRun, count: packed } = choose(index);
    const chunks = index.loose.splice(index.loose.length - packed);
    const dueMs = chunks[0]?.dueMs ?? 0;
    const changes = new NetChanges(await this.#readRange(partition, chunks, { from: LOG_START, to: LOG_END }));
    for (const chunk of chunks) await this.#remove(partition, chunk);
    index.remove(chunks);
    const count = index.chunks.length;
    for (const rows of changes.chunks(isRun ? this.#rangeBytes / CHUNKS_PER_RANGE : Infinity))
      await this.#insert(partition, rows, dueMs, chunks.shift()?.id);
    if (!isRun) pushAll(index.loose, index.chunks.slice(count));
  }

  async #insert(partition: number, rows: Uint8Array, dueMs: number, previousId?: number): Promise<void> {
    if (rows.length === 0) return;
    const chunk = await this.#table.insert(partition, rows, previousId);
    this.#indexes.get(partition)?.add(chunk, rows, dueMs);
    this.#resize(partition, rows.length);
  }

  async #remove(partition: number, chunk: IndexedChunk): Promise<void> {
    await this.#table.remove(partition, chunk);
    this.#resize(partition, -chunk.bytes);
  }

  #resize(partition: number, added: number): void {
    const bytes = this.#bytesOf(partition) + added;
    this.#totalBytes += added;
    if (bytes === 0) this.#sizes?.delete(partition);
    else this.#sizes?.set(partition, bytes);
  }

  /** Deletes a partition's log without merging it. The transaction must replace or delete all rows of the partition. */
  async discard(partition: number): Promise<void> {
    if (this.#sizes === null) return;
    if (this.#pass?.partition === partition) this.#pass = null;
    this.damaged.delete(partition);
    this.#indexes.delete(partition);
    await this.#table.clear(partition);
    this.#resize(partition, -this.#bytesOf(partition));
  }

  /**
   * Checks the partitions' logs in the open transaction, and adds those that fail to `damaged`.
   * @throws StoreError if the log's table or columns were dropped.
   */
  async verify(): Promise<void> {
    const untilMs = performance.now() + this.#policy.verifyMs;
    for (const partition of (await this.#table.sizes())?.keys() ?? []) {
      if (performance.now() > untilMs) return;
      if (!this.damaged.has(partition) && (await this.#table.scan(partition)) !== null) this.damaged.add(partition);
    }
  }

  /** Returns the changes in a partition's intact chunks and then in `journaled`, and any damage of the log (S24). */
  async read(
    partition: number,
    journaled: readonly Uint8Array[],
  ): Promise<{ changes: NetChanges; damage: string | null }> {
    const index = new LogIndex(this.#rangeBytes);
    const oldest: Uint8Array[] = [];
    const damage = await this.#table.scan(partition, (chunk, rows) => {
      index.add(chunk, rows, 0);
      if (index.bytes <= this.#rangeBytes) oldest.push(rows);
      else oldest.length = 0;
    });
    if (!this.#indexes.has(partition)) this.#indexes.set(partition, index);
    if (index.bytes <= this.#rangeBytes)
      return { changes: new NetChanges([...oldest.splice(0), ...journaled]), damage };
    const readFrom = async (from: string): Promise<NetChanges> => {
      const range = index.rangeFrom(from);
      const logged = await this.#readRange(partition, index.chunksIn(range), range);
      return new NetChanges(
        [...logged, ...journaled.map((rows) => selectRows(rows, 'inside', range))],
        range.to === LOG_END ? null : { from: Buffer.from(range.to, 'latin1'), read: () => readFrom(range.to) },
      );
    };
    return { changes: await readFrom(LOG_START), damage };
  }

  /** Returns the rows that `chunks` have in a range, oldest first. */
  async #readRange(partition: number, chunks: readonly IndexedChunk[], range: KeyRange): Promise<Uint8Array[]> {
    let pages: Uint8Array[] = [];
    let addedBytes = 0;
    for (const chunk of chunks) {
      const all = await this.#table.read(partition, chunk);
      const rows = isWithin(chunk, range) ? all : selectRows(all, 'inside', range);
      pages.push(rows);
      addedBytes += rows.length;
      // The rows of a hot key cannot be divided between ranges, but only the latest one is needed.
      if (addedBytes > 1.5 * this.#rangeBytes) [pages, addedBytes] = [[...new NetChanges(pages).chunks(PAGE_BYTES)], 0];
    }
    return pages;
  }

  /**
   * Merges the logs that are due for about `limits.sliceMs`, and commits the open write transaction. If `isPaused`, it
   * merges only near the size limit, which every restart in a crash loop would otherwise raise (see `onBegin`).
   */
  async mergeSlice(isPaused: boolean): Promise<MergeProgress> {
    const untilMs = performance.now() + this.#limits.sliceMs;
    await this.#policy.onSlice?.(untilMs, (partition, choose) =>
      this.#pack(partition, choose).catch((error) => this.#fail(partition, error)),
    );
    const due = this.#duePartitions(isPaused);
    for (let hasTime = true; due.length > 0 && hasTime; hasTime = performance.now() < untilMs)
      await this.#merge(due.pop() as number, untilMs);
    if (this.#sizes?.size === 0 && !this.#policy.isDeferring) {
      await this.#table.drop();
      this.#sizes = null;
    }
    await this.#database.query('COMMIT');
    if (this.#sizes === null) return 'done';
    if (due.length > 0 || this.#duePartitions(isPaused).length > 0) return 'more';
    const progress = this.#policy.progressWithoutMerges;
    return isPaused && progress === 'idle' ? 'later' : progress;
  }

  #duePartitions(isPaused: boolean): number[] {
    if (isPaused && !this.#view.intactPartitions().some(this.#view.isUrgent)) return [];
    return this.#policy.duePartitions(this.#pass?.partition ?? null);
  }

  /**
   * Starts or continues a pass, until it is complete or the time `untilMs` has come. Its rows leave the log only at the
   * end, so an interrupted pass can be repeated.
   * @throws StoreError if the log is damaged. The error is transient, because it does not affect other partitions.
   */
  async #merge(partition: number, untilMs: number): Promise<void> {
    const running = this.#pass?.partition === partition ? this.#pass : null;
    if (running !== null) this.#pass = null;
    const schemaVersion = await this.#table.schemaVersion();
    try {
      const pass = running?.schemaVersion === schemaVersion ? running : await this.#startPass(partition, schemaVersion);
      do await this.#database.apply(pass.changes.next());
      while (!pass.changes.isDone && performance.now() < untilMs);
      if (pass.changes.isDone) await this.#removeMerged(pass, untilMs);
      if (pass.chunks.length > 0) this.#pass = pass;
    } catch (error) {
      await this.#fail(partition, error);
    }
  }

  /** Rethrows an error, and records the damage if it reports any. */
  async #fail(partition: number, error: unknown): Promise<never> {
    if (!(error instanceof DamagedLog)) throw error;
    this.damaged.add(partition);
    // The same cause has probably damaged other logs, which must not wait for their own merges to be repaired.
    await this.verify();
    throw new StoreError(
      'transient',
      `${error.message}; the node rewrites the partition from memory once it is loaded`,
    );
  }

  async #startPass(partition: number, schemaVersion: number): Promise<Pass> {
    const index = this.#indexOf(partition);
    await this.#table.reconcile(partition, index);
    // Every range would rewrite the loose chunks, and they cannot be packed while a pass refers to them.
    if (index.bytes > this.#rangeBytes)
      await this.#pack(partition, ({ loose }) => ({ count: loose.length, isRun: true }));
    index.loose = [];
    const range = index.rangeFrom(index.cursor);
    const chunks = index.chunksIn(range);
    const changes = new NetChanges(await this.#readRange(partition, chunks, range));
    return { partition, index, range, chunks, changes, schemaVersion };
  }

  /**
   * Removes the merged rows from the chunks until the time `untilMs`. It starts with the oldest chunk, because a row
   * that outlasted a later row of its key would override that row in the tables.
   */
  async #removeMerged({ partition, index, range, chunks }: Pass, untilMs: number): Promise<void> {
    let count = 0;
    for (let bytes = 0; count < chunks.length && (bytes < PAGE_BYTES || performance.now() < untilMs); count += 1) {
      const chunk = chunks[count] as IndexedChunk;
      bytes += chunk.bytes;
      const rows = isWithin(chunk, range) ? null : await this.#table.read(partition, chunk);
      await this.#remove(partition, chunk);
      if (rows !== null) await this.#insert(partition, selectRows(rows, 'outside', range), chunk.dueMs, chunk.id);
    }
    index.remove(chunks.splice(0, count));
    if (chunks.length === 0) index.cursor = range.to === LOG_END ? LOG_START : range.to;
  }
}

function sizeOf(pages: readonly Uint8Array[]): number {
  return pages.reduce((bytes, { length }) => bytes + length, 0);
}
