/**
 * Writes the rows of a backup to the cluster in batches, several at a time. Missing keys are created, and existing keys
 * are only compared, never overwritten, so every request is safe to retry (S26). Values that are too large for a batch
 * and batches that the cluster rejects are restored with one request per row.
 */
import { hash } from 'node:crypto';
import { hashSlot } from '../../base/hash-slot.ts';
import { WireRowReader, WireRowWriter } from '../../base/wire-rows.ts';
import type { RowBatch } from '../../bulk/row-batches.ts';
import type { BackupRows } from '../../durable/backup-reader.ts';
import { KeyvalError } from '../../errors.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { PutMode } from '../../protocol/put-rows-codec.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import type { RateLimiter } from '../bulk/rate-limiter.ts';
import { BatchSender, forEachRow, type Row, type RowTask } from '../bulk/row-writer.ts';
import type { BytesClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { oneLine } from '../shared/output.ts';
import { jobRecordOf, RestoredJobs } from './restored-jobs.ts';
import type { RowExpiry } from './row-expiry.ts';

export interface RestorerOptions extends LoaderOptions {
  readonly rateLimiter: RateLimiter;
  readonly expiry: RowExpiry;
  readonly note: (line: string) => void;
}

type Outcome = 'restored' | 'same' | 'different' | 'expired';

/** `keptExpired` counts the restored keys that had expired but were written because of `--keep-expired`. */
type RestoreCounts = Record<Outcome | 'keptExpired', number>;

interface Batch extends RowBatch {
  /** True if the TTLs must be reduced by the age of the backup. */
  readonly reducesTtls: boolean;
  /** True if the keys have expired, but are restored because of `--keep-expired`. */
  readonly isKeptExpired: boolean;
  /** The records of `oncePer` jobs have batches of their own, and those of schedules are restored one by one. */
  readonly kind: 'keys' | 'periods' | 'schedules';
}

const BATCH_ROWS_MAX = 512;
/** The number of rows, and their size, at which no further batch is started until one has finished. */
const IN_FLIGHT_ROWS_MAX = 4096;
const IN_FLIGHT_BYTES_MAX: number = 512 * 1024;
/** The maximum number of conflicting keys that are printed by name. Further conflicts are only counted. */
const NAMED_MAX = 100;

export class Restorer {
  readonly counts: RestoreCounts = { restored: 0, same: 0, different: 0, expired: 0, keptExpired: 0 };
  readonly jobs: RestoredJobs;
  readonly #client: BytesClient;
  readonly #options: RestorerOptions;
  readonly #batches: BatchSender;
  readonly #writes: Set<Promise<void>> = new Set();
  #rowsInFlight = 0;
  #bytesInFlight = 0;
  #failure: unknown = null;
  #reported = 0;

  constructor(client: BytesClient, options: RestorerOptions) {
    this.#client = client;
    this.#options = options;
    this.jobs = new RestoredJobs(client);
    this.#batches = new BatchSender(client, PutMode.ifAbsent);
  }

  /**
   * Starts restoring the rows, and resolves when more may be passed. Call `settle` to wait for them.
   * @throws KeyvalError if an earlier row has failed.
   */
  async restore(rows: BackupRows): Promise<void> {
    const { rateLimiter, signal } = this.#options;
    for (const batch of this.#batchesOf(rows)) {
      while (this.#isFull) await Promise.race(this.#writes);
      await rateLimiter.take(batch.lines.length, signal);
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
    return this.#rowsInFlight >= IN_FLIGHT_ROWS_MAX || this.#bytesInFlight >= IN_FLIGHT_BYTES_MAX;
  }

  #batchesOf({ bytes, hasTtls }: BackupRows): Batch[] {
    const { rateLimiter, expiry } = this.#options;
    const rowsMax = Math.min(BATCH_ROWS_MAX, rateLimiter.batchSize);
    const createGroup = (kind: Batch['kind'], isKeptExpired = false, size = 0) => ({
      batcher: this.#batches.createBatcher(rowsMax, size),
      fields: { kind, isKeptExpired, reducesTtls: hasTtls && !expiry.keepsExpired },
    });
    const [live, expired] = [createGroup('keys', false, bytes.length), createGroup('keys', true)];
    const [periods, expiredPeriods] = [createGroup('periods'), createGroup('periods', true)];
    const schedules = createGroup('schedules');
    const mayKeep = hasTtls && expiry.keepsExpired;
    for (const row = new WireRowReader(bytes); row.next();) {
      const job = jobRecordOf(row);
      const isKept = mayKeep && expiry.remainingMs(row) === null;
      let group = isKept ? expired : live;
      if (job !== null) group = job.state !== 'period' ? schedules : isKept ? expiredPeriods : periods;
      group.batcher.add(row, hashSlot(bytes, row.keyStart, row.keyEnd), 0);
    }
    return [live, expired, periods, expiredPeriods, schedules].flatMap(({ batcher, fields }) =>
      batcher.finish().map((batch) => ({ ...batch, ...fields })),
    );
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
      batch.lines.length === 1 || batch.kind === 'schedules'
        ? null
        : await attempts.run('restoring keys', ({ timeoutMs }) => this.#attempt(batch, timeoutMs));
    if (different === null) await this.#restoreEach(batch.rows);
    else if (different > 0) await this.#reportDifferent(batch.rows);
  }

  /**
   * Sends the batch once and counts the outcomes. Returns the number of keys that exist with a different value, or null
   * if the cluster rejected the batch.
   */
  async #attempt(batch: Batch, timeoutMs: number): Promise<number | null> {
    const { counts } = this;
    // Each attempt computes the TTLs again, because a restore may be slow or may wait for the cluster.
    const { rows, count } = batch.reducesTtls
      ? this.#aged(batch.rows)
      : { rows: batch.rows, count: batch.lines.length };
    const reply = count === 0 ? { written: 0, same: 0 } : await this.#batches.send(rows, timeoutMs);
    if (reply === null) return null;
    const { written, same } = reply;
    const different = count - written - same;
    counts.restored += written;
    counts.same += same;
    counts.different += different;
    counts.expired += batch.lines.length - count;
    if (batch.kind === 'periods' && written > 0) this.jobs.onPeriodsRestored(rows);
    if (batch.isKeptExpired) counts.keptExpired += written;
    return different;
  }

  /** Returns the rows that have not expired, with the TTLs that they have left. */
  #aged(rows: Uint8Array): { readonly rows: Uint8Array; readonly count: number } {
    const live = new WireRowWriter(rows.length);
    for (const row = new WireRowReader(rows); row.next();) {
      const ttlMs = this.#options.expiry.remainingMs(row);
      if (ttlMs !== null) live.append(rows, row.keyStart, row.keyEnd, row.valueEnd, Math.ceil(ttlMs));
    }
    return { count: live.rows, rows: live.take() };
  }

  /** Restores the rows with one request each, and counts their outcomes. */
  #restoreEach(rows: Uint8Array): Promise<void> {
    return this.#forEach(rows, async (row, { timeoutMs }) => {
      const job = jobRecordOf({ bytes: row.key, keyStart: 0, keyEnd: row.key.length });
      const write = (): Promise<Outcome> => this.#restoreRow(row, timeoutMs);
      const isSchedule = job !== null && job.state !== 'period';
      const outcome = await (isSchedule ? this.jobs.restoreSchedule(job, row, timeoutMs, write) : write());
      if (job?.state === 'period' && outcome === 'restored') this.jobs.oncePerJobs.add(job.name);
      this.counts[outcome] += 1;
      if (outcome === 'different') this.#report(row.key);
    });
  }

  /** Names the unexpired rows whose keys exist with a different value, until enough keys have been named. */
  async #reportDifferent(rows: Uint8Array): Promise<void> {
    if (this.#reported > NAMED_MAX) return;
    const { expiry } = this.#options;
    await this.#forEach(rows, async (row, { timeoutMs }) => {
      if (!expiry.keepsExpired && expiry.remainingMs(row) === null) return;
      if ((await this.#compare(row, timeoutMs)) === 'different') this.#report(row.key);
    });
  }

  #forEach(rows: Uint8Array, attempt: RowTask['attempt']): Promise<void> {
    return forEachRow(rows, this.#options, { concurrency: BATCH_ROWS_MAX, describe: () => 'restoring keys', attempt });
  }

  async #restoreRow(row: Row, timeoutMs: number): Promise<Outcome> {
    const { key, value } = row;
    const { expiry } = this.#options;
    // Each attempt computes the TTL again, because a restore may be slow or may wait for the cluster.
    const remainingMs = expiry.remainingMs(row);
    const ttlMs = expiry.keepsExpired ? row.ttlMs : remainingMs;
    if (ttlMs === null) return 'expired';
    const options = ttlMs === 0 ? { timeoutMs } : { timeoutMs, ttlMs };
    // For a large value, check first whether the key exists, to avoid a wasted upload.
    for (let comparesFirst = value.length > INLINE_VALUE_BYTES_MAX; ; comparesFirst = true) {
      const existing = comparesFirst ? await this.#compare(row, timeoutMs) : null;
      if (existing !== null) return existing;
      try {
        if ((await this.#client.cas(key, 0n, value, options)).ok) break;
      } catch (error) {
        // A full node rejects the write before it evaluates the condition, but a key that exists needs no memory.
        const isFull = error instanceof KeyvalError && error.code === 'KV_OUT_OF_MEMORY';
        // An ephemeral key also rejects the write first (C20), and is compared like any other existing key.
        const isEphemeral = error instanceof KeyvalError && error.code === 'KV_FENCED';
        if (!isEphemeral && (!isFull || comparesFirst)) throw error;
      }
    }
    if (remainingMs === null) this.counts.keptExpired += 1;
    return 'restored';
  }

  /** Compares the row with the cluster's value. Returns null if the cluster does not have the key. */
  async #compare({ key, value }: Row, timeoutMs: number): Promise<Outcome | null> {
    const found = await this.#client.digest(key, { timeoutMs });
    if (found === null) return null;
    return found.sha256 === hash('sha256', value) ? 'same' : 'different';
  }

  #report(key: Uint8Array): void {
    const { note } = this.#options;
    this.#reported += 1;
    if (this.#reported <= NAMED_MAX)
      note(`key ${quoted(oneLine(key))} already exists with a different value and was not overwritten`);
    else if (this.#reported === NAMED_MAX + 1) note('further keys with different values are counted but not listed');
  }
}
