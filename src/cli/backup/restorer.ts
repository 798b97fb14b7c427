/**
 * Writes the rows of a backup to the cluster. Missing keys are created, and existing keys are only compared, never
 * overwritten, so every request is safe to retry (S26).
 */
import { hash } from 'node:crypto';
import type { BackupRow } from '../../durable/backup-reader.ts';
import { KeyvalError } from '../../errors.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import type { RateLimiter } from '../bulk/rate-limiter.ts';
import type { BytesClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { oneLine } from '../shared/output.ts';
import type { RowExpiry } from './row-expiry.ts';

export interface RestorerOptions extends LoaderOptions {
  readonly pace: RateLimiter;
  readonly expiry: RowExpiry;
  readonly note: (line: string) => void;
}

type Outcome = 'restored' | 'same' | 'different' | 'expired';

/** The maximum number of keys restored concurrently. */
const WINDOW = 512;
/** The maximum number of conflicting keys that are printed by name. Further conflicts are only counted. */
const NAMED_MAX = 100;

export class Restorer {
  readonly counts: Record<Outcome, number> = { restored: 0, same: 0, different: 0, expired: 0 };
  /** The number of restored keys that had expired but were written because of `--keep-expired`. */
  keptExpired = 0;
  readonly #client: BytesClient;
  readonly #options: RestorerOptions;

  constructor(client: BytesClient, options: RestorerOptions) {
    this.#client = client;
    this.#options = options;
  }

  /**
   * Restores the rows in batches, retrying transient errors.
   * @throws KeyvalError on a permanent error, or after `retryForMs` without progress.
   */
  async restore(rows: readonly BackupRow[]): Promise<void> {
    const { pace, signal } = this.#options;
    const size = Math.min(WINDOW, pace.batchSize);
    for (let at = 0; at < rows.length; at += size) {
      const left = new Set(rows.slice(at, at + size));
      await pace.take(left.size, signal);
      const attempts = new Attempts(this.#options);
      await attempts.run('restoring keys', ({ timeoutMs }) => this.#attempt(left, attempts, timeoutMs));
    }
  }

  /** Tries once to restore each row in `left`, and removes the rows that succeed from the set. */
  async #attempt(left: Set<BackupRow>, attempts: Attempts, timeoutMs: number): Promise<void> {
    const results = await Promise.allSettled(
      [...left].map(async (row) => {
        this.#count(row.key, await this.#restoreRow(row, timeoutMs));
        left.delete(row);
      }),
    );
    if (left.size < results.length) attempts.recordProgress();
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  async #restoreRow(row: BackupRow, timeoutMs: number): Promise<Outcome> {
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
        if (!isFull || comparesFirst) throw error;
      }
    }
    if (remainingMs === null) this.keptExpired += 1;
    return 'restored';
  }

  /** Compares the row with the cluster's value. Returns null if the cluster does not have the key. */
  async #compare({ key, value }: BackupRow, timeoutMs: number): Promise<Outcome | null> {
    const found = await this.#client.digest(key, { timeoutMs });
    if (found === null) return null;
    return found.sha256 === hash('sha256', value) ? 'same' : 'different';
  }

  #count(key: Uint8Array, outcome: Outcome): void {
    this.counts[outcome] += 1;
    if (outcome !== 'different') return;
    const { note } = this.#options;
    if (this.counts.different <= NAMED_MAX)
      note(`key ${quoted(oneLine(key))} already exists with a different value and was not overwritten`);
    else if (this.counts.different === NAMED_MAX + 1)
      note('further keys with different values are counted but not listed');
  }
}
