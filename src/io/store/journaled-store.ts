/**
 * A SQLite store with a journal in front of its tables (S34). A small batch that clients are waiting for is committed
 * by one synced write to the journal, without involving the worker thread. The changes that arrive meanwhile share the
 * next sync. The worker merges the journal into the tables in the background, while further batches commit. Any other
 * batch is written to the tables, after the journal. Under heavy load, the worker puts the rows of both into the
 * change log first (S38). A store that merges by size also journals small batches that no client is waiting for,
 * because a record dirties one or two pages, and a transaction several for each partition.
 */

import { MERGE_BY_SIZE } from '../../base/merge-delay.ts';
import { compareRevisions, type Revision } from '../../base/revision.ts';
import {
  type Batch,
  type BatchResult,
  type Claim,
  type ErasureProgress,
  type Page,
  type Rescue,
  type StoredCopy,
  StoreError,
  type StoreIdentity,
} from '../../durable/store-port.ts';
import { hasLargeRows } from '../../durable/stored-rows.ts';
import { withTimeout } from '../../waiting.ts';
import { systemTimers } from '../process/clock.ts';
import type { StartedJournal } from './journal-file.ts';
import { type Generation, HALF_BYTES } from './journal-format.ts';
import { JournalWriter } from './journal-writer.ts';
import { LogMerger } from './log-merger.ts';
import type { Call, StoreLimits, StoreSettings, WarningHandler } from './messages.ts';
import { type FlowHandler, StoreProxy } from './store-proxy.ts';
import { LOG_FORMAT, STORE_FORMAT } from './tables.ts';

/** A batch with more pages is written to the tables, where its fixed cost no longer matters. */
const PAGES_MAX = 4;
/** A store that merges by size leaves records in the journal for up to this many times `limits.mergeMs`. */
const INTERVALS_BY_SIZE = 30;
/** If the journal cannot be created, for example on a nearly full disk, batches go to the tables for this long. */
const RETRY_START_MS = 10_000;

const APPENDED: BatchResult = { leftOut: [], refused: [], rescued: [] };
const APPENDED_AFTER_MERGE: BatchResult = { ...APPENDED, isReadBack: true };

export class JournaledStore extends StoreProxy {
  readonly #limits: StoreLimits;
  readonly #warn: WarningHandler;
  readonly #onOpened: (() => void) | undefined;
  #writer: JournalWriter | null = null;
  /** True if a journal may exist that `#writer` does not own. It must be ended before the tables are written. */
  #mayHaveLeftover = true;
  /**
   * True after a failed append. Its record may be readable without being on the disk, and a later sync would not report
   * that. No watermark is returned until the journal is in the tables (S7, S22).
   */
  #hasUnsyncedRecord = false;
  /** The revision of each copy, including the journal's records. It is valid while there is a writer. */
  readonly #revisions: Map<number, Revision> = new Map();
  /** Settles when the worker thread has finished all calls. It runs one transaction at a time. */
  #lastCall: Promise<unknown> = Promise.resolve();
  /** The running merge. It never rejects: its error is stored in `#mergeError`, which the next call throws. */
  #merging: Promise<void> | null = null;
  #mergeError: unknown = null;
  #isMergeDue = false;
  /** The number of timer ticks for which the current generation has had records. */
  #intervals = 0;
  #hasAppendedSinceCheck = false;
  #isReadBack = false;
  #timer: NodeJS.Timeout | undefined;
  /** How long the append in flight has been running, counted in timer ticks. */
  #appendingMs = 0;
  #nextStartMs = 0;
  #hasStarted = false;
  /** The `mayJournal` of the latest batch. */
  #areClientsWaiting = false;
  #closing: Promise<void> | null = null;
  /** The last erasure for which the journal has been deleted. */
  #erasure = '';
  readonly #logMerger: LogMerger = new LogMerger(
    (deferMs, isPaused) => this.call({ kind: 'mergeLog', deferMs, isPaused }),
    (error) => {
      this.#mergeError = error;
    },
  );

  constructor(settings: StoreSettings, warn: WarningHandler, onOpened?: () => void) {
    super(settings, warn);
    this.#onOpened = onOpened;
    this.#limits = settings.limits;
    this.#warn = warn;
  }

  get #mayJournal(): boolean {
    return this.#areClientsWaiting || this.#logMerger.deferMs === MERGE_BY_SIZE;
  }

  protected override call<T>(call: Call, onFlow?: FlowHandler): Promise<T> {
    const result = this.#lastCall.then(() => super.call<T>(call, onFlow));
    this.#lastCall = result.catch(() => undefined);
    return result;
  }

  override async open(user: StoreIdentity): Promise<void> {
    await super.open(user);
    this.#onOpened?.();
    this.#logMerger.isNeeded ||= this.openedFormat === LOG_FORMAT;
  }

  override async claim(claims: readonly Claim[], verifiesLog = false): Promise<readonly StoredCopy[]> {
    const isJournalObsolete = this.#writer !== null && !this.#mayJournal;
    if (isJournalObsolete) this.#stopWriter();
    if (this.#hasUnsyncedRecord || isJournalObsolete) await this.#emptyJournal();
    const copies = await super.claim(claims, verifiesLog);
    this.#throwMergeError();
    if (this.#writer !== null && copies.some(({ isTruncated }) => isTruncated))
      this.#fail(new StoreError('damaged', 'the journal was removed or damaged while the node was running'));
    if (!haveRevisions(copies, this.#revisions)) this.#stopWriter();
    this.#logMerger.retry();
    return copies;
  }

  setMergeDelay(deferMs: number): void {
    this.#logMerger.setDelay(deferMs);
  }

  pauseMergesWhile(isLoading: () => boolean): void {
    this.#logMerger.isLoading = isLoading;
  }

  override async write(batch: Batch): Promise<BatchResult> {
    this.#throwMergeError();
    this.setMergeDelay(batch.deferMs ?? 0);
    this.#logMerger.isNeeded ||= this.#logMerger.deferMs > 0;
    this.#areClientsWaiting = batch.mayJournal === true;
    if (!this.#mayJournal) this.#stopWriter();
    const { parts } = batch;
    if (!this.#mayJournal || parts.some(({ isWhole }) => isWhole)) return this.#writeTables(batch, []);
    if (this.#writer === null && performance.now() >= this.#nextStartMs) await this.#start();
    const writer = this.#writer;
    if (writer === null || !this.#continuesCopies(batch)) return this.#writeTables(batch, []);
    const pages: (Page | null)[] = [batch.next()];
    while (pages.at(-1)?.isLast === false && pages.length < PAGES_MAX) pages.push(batch.next());
    if (!pages.at(-1)?.isLast) return this.#writeTables(batch, pages);
    const rows = pages.map((page) => (page as Page).rows);
    const bytes = writer.sizeOf(parts, rows);
    if (bytes > HALF_BYTES || (!this.#areClientsWaiting && hasLargeRows(rows))) return this.#writeTables(batch, pages);
    if (!writer.hasRoomFor(bytes)) await this.#startMerge();
    if (writer !== this.#writer) return this.#writeTables(batch, pages);
    for (const { length } of rows) this.meter.changedBytes += length;
    this.#appendingMs = 0;
    try {
      await writer.append(parts, rows);
    } catch (error) {
      this.#hasUnsyncedRecord = true;
      this.#fail(error);
    }
    for (const { partition, to } of parts) this.#revisions.set(partition, to);
    this.#hasAppendedSinceCheck = true;
    this.#mergeIfDue();
    const result = this.#isReadBack ? APPENDED_AFTER_MERGE : APPENDED;
    this.#isReadBack = false;
    return result;
  }

  /** Returns true if every part starts at its copy's revision (S6), and a record can represent its watermark. */
  #continuesCopies({ parts }: Batch): boolean {
    const cluster = parts[0]?.to.cluster;
    for (const { partition, from, to } of parts) {
      const revision = this.#revisions.get(partition);
      if (from === null || revision === undefined || compareRevisions(revision, from) !== 0) return false;
      if (to.cluster !== cluster || to.refused > 0) return false;
    }
    return cluster !== undefined;
  }

  /** Writes a batch to the tables. `pages` are the pages that have been taken from it already. */
  async #writeTables(batch: Batch, pages: (Page | null)[]): Promise<BatchResult> {
    await this.#emptyJournal();
    const { deferMs } = this.#logMerger;
    const next = (): Page | null => (pages.length > 0 ? (pages.shift() as Page | null) : batch.next());
    const result = await super.write({ parts: batch.parts, next, deferMs }).catch((error) => this.#fail(error));
    this.#logMerger.start();
    for (const { partition, to } of batch.parts)
      if (!result.leftOut.includes(partition)) this.#revisions.set(partition, to);
    return result;
  }

  override async drop(partition: number, rescueAbove: Revision | null): Promise<readonly Rescue[]> {
    await this.#emptyJournal();
    this.#revisions.delete(partition);
    return super.drop(partition, rescueAbove).catch((error) => this.#fail(error));
  }

  /** Merges and deletes the journal, whose old records stay in the file. The next batch starts a new one (S41). */
  async startErasure(erasure: string): Promise<boolean> {
    if (await this.call<boolean>({ kind: 'isErased', erasure })) return false;
    if (erasure === this.#erasure) return true;
    this.#stopWriter();
    await this.#emptyJournal();
    this.#erasure = erasure;
    return true;
  }

  /** The journal takes batches meanwhile. Damage also fails the next batch or claim, so that it is repaired (S24). */
  continueErasure(erasure: string): Promise<ErasureProgress> {
    return this.call<ErasureProgress>({ kind: 'erase', erasure }).catch((error: StoreError) => {
      if (error.category === 'damaged') this.#mergeError = error;
      throw error;
    });
  }

  override async setAside(): Promise<string> {
    this.#stopWriter();
    await this.#merging;
    this.#hasUnsyncedRecord = false;
    return super.setAside().finally(() => {
      this.#mergeError = null;
    });
  }

  /** Merges and deletes the journal, and the log unless it is merged by size. If that fails, the next start does it. */
  override close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.#writer?.abort('the store was closed');
    this.#stopWriter();
    if (this.#hasStarted || this.openedFormat > STORE_FORMAT) this.#warnIfUnmerged('journal', await this.#endJournal());
    this.#warnIfUnmerged('change log', await this.#logMerger.end(this.#limits.statementMs));
    await super.close();
  }

  /** Merges and deletes the journal, and returns null. Otherwise it returns the reason why that has failed. */
  async #endJournal(): Promise<string | null> {
    const ended = this.call({ kind: 'endJournal', deferMs: this.#logMerger.deferMs }).then(
      () => null,
      (error: Error) => error.message,
    );
    const reason = await withTimeout(ended, { timers: systemTimers, ms: this.#limits.replyMs });
    return reason === undefined ? 'the disk is too slow' : reason;
  }

  #warnIfUnmerged(part: string, reason: string | null): void {
    if (reason === null) return;
    const advice = 'start and stop the node again before you read its tables with SQL';
    this.#warn(`the ${part} of ${this.name} was not merged (${reason}); ${advice}`, 'store is held up');
  }

  async #start(): Promise<void> {
    await this.#emptyJournal();
    if (this.#closing !== null) return;
    this.#hasStarted = true;
    this.#mayHaveLeftover = true;
    try {
      const { path, id, copies } = await this.call<StartedJournal>({ kind: 'startJournal' });
      this.#writer = await JournalWriter.open(path, id);
      this.#mayHaveLeftover = false;
      this.#revisions.clear();
      for (const { partition, mark } of copies) if (mark !== null) this.#revisions.set(partition, mark);
      this.#timer = setInterval(() => this.#onTimer(), this.#limits.mergeMs).unref();
      if (this.#closing !== null) this.#stopWriter();
    } catch (error) {
      if (!(error instanceof StoreError) || error.category === 'damaged') throw error;
      this.#nextStartMs = performance.now() + RETRY_START_MS;
    }
  }

  #stopWriter(): void {
    if (this.#writer === null) return;
    clearInterval(this.#timer);
    this.#writer.close();
    this.#writer = null;
    this.#mayHaveLeftover = true;
  }

  /** After a failed write the revisions are unknown, so the next batch starts a new journal. */
  #fail(error: unknown): never {
    this.#stopWriter();
    throw error;
  }

  #onTimer(): void {
    const writer = this.#writer as JournalWriter;
    if (writer.isAppending) this.#appendingMs += this.#limits.mergeMs;
    if (writer.isAppending && this.#appendingMs > this.#limits.silenceMs)
      return writer.abort(`a write to the journal was blocked for ${this.#limits.silenceMs} ms; check the disk`);
    if (writer.usedBytes === 0) return;
    this.#intervals += 1;
    this.#isMergeDue ||= this.#logMerger.deferMs !== MERGE_BY_SIZE || this.#intervals >= INTERVALS_BY_SIZE;
    if (this.#isMergeDue) this.#mergeIfDue();
    else if (this.#hasAppendedSinceCheck) void this.#checkFiles();
  }

  /**
   * Starts a merge if the store's files may have been removed, so that the merge reports it (S24). Appends do not
   * reveal a removal, because they still succeed.
   */
  async #checkFiles(): Promise<void> {
    this.#hasAppendedSinceCheck = false;
    if (await this.call<boolean>({ kind: 'hasFiles' }).catch(() => false)) return;
    this.#isMergeDue = true;
    this.#mergeIfDue();
  }

  #mergeIfDue(): void {
    if (this.#isMergeDue && this.#merging === null && this.#writer?.isAppending === false) this.#switchGeneration();
  }

  /** Waits until the other half of the journal is free, and then starts to merge the current half. */
  async #startMerge(): Promise<void> {
    while (this.#merging !== null) await this.#merging;
    this.#throwMergeError();
    this.#switchGeneration();
  }

  /** Starts to merge the current generation, if it has records. No merge or append may be running. */
  #switchGeneration(): void {
    const writer = this.#writer;
    this.#isMergeDue = false;
    this.#intervals = 0;
    if (writer === null || writer.usedBytes === 0) return;
    const { id, generation } = writer;
    writer.startNextGeneration();
    this.#merging = this.#merge({ id, generation }, new Map(this.#revisions));
  }

  async #merge(records: Generation, expected: ReadonlyMap<number, Revision>): Promise<void> {
    const { deferMs } = this.#logMerger;
    try {
      if (!haveRevisions(await this.call<StoredCopy[]>({ kind: 'mergeJournal', records, deferMs }), expected))
        throw new StoreError('transient', 'the database or its journal was modified by another program');
      this.#isReadBack = true;
      this.#logMerger.start();
    } catch (error) {
      this.#mergeError = error;
      this.#stopWriter();
    }
    this.#merging = null;
  }

  #throwMergeError(): void {
    const error = this.#mergeError;
    this.#mergeError = null;
    if (error !== null) throw error;
  }

  /** Moves all records to the tables, so that the tables can be written directly. */
  async #emptyJournal(): Promise<void> {
    await this.#startMerge();
    await this.#merging;
    this.#throwMergeError();
    if (!this.#mayHaveLeftover) return;
    await this.call({ kind: 'endJournal', deferMs: this.#logMerger.deferMs });
    this.#mayHaveLeftover = false;
    this.#hasUnsyncedRecord = false;
    this.#logMerger.start();
  }
}

function haveRevisions(copies: readonly StoredCopy[], revisions: ReadonlyMap<number, Revision>): boolean {
  const marked = copies.filter(({ mark }) => mark !== null);
  return (
    marked.length === revisions.size &&
    marked.every(({ partition, mark }) => {
      const revision = revisions.get(partition);
      return revision !== undefined && compareRevisions(revision, mark as Revision) === 0;
    })
  );
}
