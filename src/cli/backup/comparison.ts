/**
 * Compares the keys of a backup with those of a cluster, without writing. Only hashes cross the network. The keys are
 * looked up in batches that span the backup's partitions, so that small partitions do not cost a round trip each.
 */
import { hash } from 'node:crypto';
import { WireRowReader } from '../../base/wire-rows.ts';
import type { BackupContents, BackupRows } from '../../durable/backup-reader.ts';
import { systemClock } from '../../io/process/clock.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import type { RateLimiter } from '../bulk/rate-limiter.ts';
import type { RecordFilter } from '../history/record-filter.ts';
import type { BytesClient } from '../shared/connection.ts';
import { checkBackup, type RestoreJob, rejectWrongClock, wantedRows } from './restore-run.ts';
import { jobRecordOf } from './restored-jobs.ts';

export interface Difference {
  readonly key: Uint8Array;
  readonly state: 'missing' | 'different';
}

export interface ComparisonOptions extends LoaderOptions {
  readonly rateLimiter: RateLimiter;
  readonly records: Pick<RecordFilter, 'filterRows'>;
  /** Receives differences in the order of the backup. The comparison pauses until the promise resolves. */
  readonly report: (differences: readonly Difference[]) => Promise<void>;
}

type State = Difference['state'] | 'same' | 'expired';

interface SavedKey {
  readonly key: Uint8Array;
  readonly sha256: string;
  /** The monotonic time from which a restore would skip the key. */
  readonly expiresAtMs: number;
}

const BATCH_KEYS_MAX = 1024;
/** Limits both the keys that a batch retains and the values that the nodes hash concurrently. */
const BATCH_BYTES_MAX: number = 4 * 1024 * 1024;

export class Comparison {
  readonly counts: Record<State, number> = { missing: 0, different: 0, same: 0, expired: 0 };
  readonly #client: Pick<BytesClient, 'digest'>;
  readonly #job: RestoreJob;
  readonly #options: ComparisonOptions;
  readonly #batch: SavedKey[] = [];
  #batchBytes = 0;

  constructor(client: Pick<BytesClient, 'digest'>, job: RestoreJob, options: ComparisonOptions) {
    this.#client = client;
    this.#job = job;
    this.#options = options;
  }

  /**
   * Compares every key that a restore would try to write. A file is verified first, and a pipe as it is read.
   * @throws KeyvalError if the backup is damaged, on a permanent error, or after `retryForMs` without progress.
   */
  async run(): Promise<BackupContents> {
    const { source, expiry, counters } = this.#job;
    if (source.size !== null) rejectWrongClock((await checkBackup(this.#job)).clockProblem);
    const contents = await source.read({
      partition: (saved, head) => expiry.onPartition(saved, head),
      rows: async (found, offset) => {
        await this.#add(await this.#options.records.filterRows(wantedRows(found, this.#job)));
        counters.rows += found.count;
        counters.done = offset;
      },
    });
    await this.#compareBatch();
    return contents;
  }

  async #add(rows: BackupRows): Promise<void> {
    const { expiry } = this.#job;
    rejectWrongClock(expiry.clockProblem(rows));
    const keysMax = Math.min(BATCH_KEYS_MAX, this.#options.rateLimiter.batchSize);
    for (const row = new WireRowReader(rows.bytes); row.next();) {
      const ttlMs = expiry.keepsExpired ? 0 : expiry.remainingMs(row);
      if (ttlMs === null) {
        this.counts.expired += 1;
        continue;
      }
      // A restore writes its own time instead of this one.
      if (jobRecordOf(row)?.state === 'scheduleRestore') {
        this.counts.same += 1;
        continue;
      }
      const expiresAtMs = ttlMs === 0 ? Number.POSITIVE_INFINITY : systemClock.monotonicMs() + ttlMs;
      // The key is copied, because the reader reuses its buffer.
      this.#batch.push({ key: Buffer.from(row.key), sha256: hash('sha256', row.value), expiresAtMs });
      this.#batchBytes += row.valueEnd - row.keyStart;
      if (this.#batch.length >= keysMax || this.#batchBytes >= BATCH_BYTES_MAX) await this.#compareBatch();
    }
  }

  async #compareBatch(): Promise<void> {
    const { rateLimiter, signal, report } = this.#options;
    const batch = this.#batch.splice(0);
    this.#batchBytes = 0;
    await rateLimiter.take(batch.length, signal);
    const attempts = new Attempts(this.#options);
    const results = await Promise.all(
      batch.map(async (saved) => ({ key: saved.key, state: await this.#stateOf(saved, attempts) })),
    );
    const differences: Difference[] = [];
    for (const { key, state } of results) {
      this.counts[state] += 1;
      if (state === 'missing' || state === 'different') differences.push({ key, state });
    }
    if (differences.length > 0) await report(differences);
  }

  async #stateOf({ key, sha256, expiresAtMs }: SavedKey, attempts: Attempts): Promise<State> {
    const found = await attempts.run('comparing keys', ({ timeoutMs }) => this.#client.digest(key, { timeoutMs }));
    attempts.recordProgress();
    if (systemClock.monotonicMs() >= expiresAtMs) return 'expired';
    if (found === null) return 'missing';
    return found.sha256 === sha256 ? 'same' : 'different';
  }
}
