/**
 * Writes the rows of a backup to the cluster in batches, several at a time. Missing keys are created, and existing keys
 * are only compared, never overwritten, so every request is safe to retry (S26).
 */
import { hashSlot } from '../../base/hash-slot.ts';
import { WireRowReader, WireRowWriter } from '../../base/wire-rows.ts';
import { type RowBatch, RowBatcher } from '../../bulk/row-batches.ts';
import type { BackupRows } from '../../durable/backup-reader.ts';
import { PUT_ROWS_BYTES_MAX, PutMode } from '../../protocol/put-rows-codec.ts';
import { Attempts } from '../bulk/attempts.ts';
import { BatchSender } from '../bulk/batch-sender.ts';
import type { RateLimiter } from '../bulk/rate-limiter.ts';
import type { BytesClient } from '../shared/connection.ts';
import { type RestoreCounts, RowRestorer, type RowRestorerOptions } from './row-restorer.ts';

export interface RestorerOptions extends RowRestorerOptions {
  readonly pace: RateLimiter;
}

interface Batch extends RowBatch {
  /** True if the TTLs must be reduced by the age of the backup. */
  readonly ages: boolean;
  /** True if the keys have expired, but are restored because of `--keep-expired`. */
  readonly isKeptExpired: boolean;
}

const BATCH_ROWS_MAX = 512;
/** The number of rows, and their size, at which no further batch is started until one has finished. */
const IN_FLIGHT_ROWS_MAX = 4096;
const IN_FLIGHT_BYTES_MAX: number = 512 * 1024;

export class Restorer {
  readonly #client: BytesClient;
  readonly #options: RestorerOptions;
  readonly #batches: BatchSender;
  readonly #singles: RowRestorer;
  readonly #writes: Set<Promise<void>> = new Set();
  #rowsInFlight = 0;
  #bytesInFlight = 0;
  #failure: unknown = null;

  constructor(client: BytesClient, options: RestorerOptions) {
    this.#client = client;
    this.#options = options;
    this.#batches = new BatchSender(client, PutMode.ifAbsent);
    this.#singles = new RowRestorer(client, options);
  }

  get counts(): RestoreCounts {
    return this.#singles.counts;
  }

  /**
   * Starts restoring the rows, and resolves when more may be passed. Call `settle` to wait for them.
   * @throws KeyvalError if an earlier row has failed.
   */
  async restore(rows: BackupRows): Promise<void> {
    const { pace, signal } = this.#options;
    for (const batch of this.#batchesOf(rows)) {
      while (this.#isFull) await Promise.race(this.#writes);
      await pace.take(batch.lines.length, signal);
      if (this.#failure !== null) return this.settle();
      this.#start(batch);
    }
  }

  /**
   * Resolves when all rows are restored. Transient errors are retried.
   * @throws KeyvalError on a permanent error, or after `retryForMs` without progress.
   */
  async settle(): Promise<void> {
    await Promise.all(this.#writes);
    if (this.#failure !== null) throw this.#failure;
  }

  get #isFull(): boolean {
    const rowsMax = this.#batches.isSupported ? IN_FLIGHT_ROWS_MAX : BATCH_ROWS_MAX;
    return this.#rowsInFlight >= rowsMax || this.#bytesInFlight >= IN_FLIGHT_BYTES_MAX;
  }

  #batchesOf({ bytes, hasTtls }: BackupRows): Batch[] {
    const { pace, expiry } = this.#options;
    const { partitions } = this.#client;
    const limits = { partitions, rowsMax: Math.min(BATCH_ROWS_MAX, pace.batchSize), bytesMax: PUT_ROWS_BYTES_MAX };
    const live = new RowBatcher(limits, bytes.length / partitions);
    const expired = new RowBatcher(limits, 0);
    const mayKeep = hasTtls && expiry.keepsExpired;
    for (const row = new WireRowReader(bytes); row.next(); ) {
      const batcher = mayKeep && expiry.remainingMs(row) === null ? expired : live;
      batcher.add(row, hashSlot(bytes, row.keyStart, row.keyEnd), 0);
    }
    const ages = hasTtls && !expiry.keepsExpired;
    return [
      ...live.finish().map((batch) => ({ ...batch, ages, isKeptExpired: false })),
      ...expired.finish().map((batch) => ({ ...batch, ages, isKeptExpired: true })),
    ];
  }

  #start(batch: Batch): void {
    this.#rowsInFlight += batch.lines.length;
    this.#bytesInFlight += batch.rows.length;
    const write = this.#write(batch)
      .catch((error: unknown) => {
        this.#failure ??= error;
      })
      .finally(() => {
        this.#rowsInFlight -= batch.lines.length;
        this.#bytesInFlight -= batch.rows.length;
        this.#writes.delete(write);
      });
    this.#writes.add(write);
  }

  async #write(batch: Batch): Promise<void> {
    const attempts = new Attempts(this.#options);
    const different =
      batch.lines.length === 1
        ? null
        : await attempts.run('restoring keys', ({ timeoutMs }) => this.#attempt(batch, timeoutMs));
    if (different === null) await this.#singles.restore(batch.rows);
    else if (different > 0) await this.#singles.reportDifferent(batch.rows);
  }

  /**
   * Sends the batch once and counts the outcomes. Returns the number of keys that exist with a different value, or null
   * if the cluster rejected the batch.
   */
  async #attempt(batch: Batch, timeoutMs: number): Promise<number | null> {
    const { counts } = this;
    // Each attempt computes the TTLs again, because a restore may be slow or may wait for the cluster.
    const { rows, count } = batch.ages ? this.#aged(batch.rows) : { rows: batch.rows, count: batch.lines.length };
    const reply = count === 0 ? { written: 0, same: 0 } : await this.#batches.send(rows, timeoutMs);
    if (reply === null) return null;
    const { written, same } = reply;
    const different = count - written - same;
    counts.restored += written;
    counts.same += same;
    counts.different += different;
    counts.expired += batch.lines.length - count;
    if (batch.isKeptExpired) counts.keptExpired += written;
    return different;
  }

  /** Returns the rows that have not expired, with the TTLs that they have left. */
  #aged(rows: Uint8Array): { readonly rows: Uint8Array; readonly count: number } {
    const live = new WireRowWriter(rows.length);
    for (const row = new WireRowReader(rows); row.next(); ) {
      const ttlMs = this.#options.expiry.remainingMs(row);
      if (ttlMs !== null) live.append(rows, row.keyStart, row.keyEnd, row.valueEnd, Math.ceil(ttlMs));
    }
    return { count: live.rows, rows: live.take() };
  }
}
