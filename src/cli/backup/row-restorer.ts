/**
 * Restores the rows of a backup with one request per row, for values that are too large for a batch and for batches
 * that the cluster rejects. It also finds the keys that exist with a different value, in order to name them (S26).
 */

import { hash } from 'node:crypto';
import { WireRowReader } from '../../base/wire-rows.ts';
import { KeyvalError } from '../../errors.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import { settleAll } from '../bulk/settled.ts';
import type { BytesClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { oneLine } from '../shared/output.ts';
import type { RowExpiry } from './row-expiry.ts';

export interface RowRestorerOptions extends LoaderOptions {
  readonly expiry: RowExpiry;
  readonly note: (line: string) => void;
}

type Outcome = 'restored' | 'same' | 'different' | 'expired';

/** `keptExpired` counts the restored keys that had expired but were written because of `--keep-expired`. */
export type RestoreCounts = Record<Outcome | 'keptExpired', number>;

interface Row {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly ttlMs: number;
}

/** The maximum number of conflicting keys that are printed by name. Further conflicts are only counted. */
const NAMED_MAX = 100;

export class RowRestorer {
  readonly counts: RestoreCounts = { restored: 0, same: 0, different: 0, expired: 0, keptExpired: 0 };
  readonly #client: BytesClient;
  readonly #options: RowRestorerOptions;
  #reported = 0;

  constructor(client: BytesClient, options: RowRestorerOptions) {
    this.#client = client;
    this.#options = options;
  }

  /**
   * Restores all rows (base/wire-rows.ts) concurrently, and counts their outcomes.
   * @throws KeyvalError on a permanent error, or after `retryForMs` without progress.
   */
  restore(rows: Uint8Array): Promise<void> {
    return this.#forEach(rows, async (row, timeoutMs) => {
      const outcome = await this.#restoreRow(row, timeoutMs);
      this.counts[outcome] += 1;
      if (outcome === 'different') this.#report(row.key);
    });
  }

  /** Names the unexpired rows whose keys exist with a different value, until enough keys have been named. */
  async reportDifferent(rows: Uint8Array): Promise<void> {
    if (this.#reported > NAMED_MAX) return;
    const { expiry } = this.#options;
    await this.#forEach(rows, async (row, timeoutMs) => {
      if (!expiry.keepsExpired && expiry.remainingMs(row) === null) return;
      if ((await this.#compare(row, timeoutMs)) === 'different') this.#report(row.key);
    });
  }

  /** Calls `work` for all rows concurrently, and again for those that fail with a transient error. */
  async #forEach(rows: Uint8Array, work: (row: Row, timeoutMs: number) => Promise<void>): Promise<void> {
    const left = new Set<Row>();
    for (const row = new WireRowReader(rows); row.next(); )
      left.add({ key: row.key, value: row.value, ttlMs: row.ttlMs });
    const attempts = new Attempts(this.#options);
    await attempts.run('restoring keys', async ({ timeoutMs }) => {
      const pending = [...left].map((row) => work(row, timeoutMs).then(() => left.delete(row)));
      try {
        await settleAll(pending);
      } finally {
        if (left.size < pending.length) attempts.recordProgress();
      }
    });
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
