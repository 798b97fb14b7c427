/**
 * Writes rows for `keyval import --concurrency 1` and `keyval restore`. Both send the rows of a partition in batches
 * (R26), and fall back to one request per row for a large value or a batch that the cluster rejects.
 */
import { WireRowReader } from '../../base/wire-rows.ts';
import { lineOf } from '../../bulk/ndjson-rows.ts';
import { RowBatcher } from '../../bulk/row-batches.ts';
import { putRows } from '../../client/bulk/put-rows.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import { PUT_ROWS_BYTES_MAX, type PutCounts } from '../../protocol/put-rows-codec.ts';
import type { BytesClient } from '../shared/connection.ts';
import { Attempts, type LoaderOptions, type RequestOptions } from './attempts.ts';

/** The errors that reject an entire batch although some or all of its rows may be accepted one by one. */
const BATCH_ERROR_CODES: readonly Code[] = ['KV_FORBIDDEN', 'KV_OUT_OF_MEMORY', 'KV_BAD_REQUEST', 'KV_FENCED'];

export interface Row {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly ttlMs: number;
  /** The row's line number. It is meaningful only if the row was parsed from NDJSON. */
  readonly line: number;
}

export interface RowTask {
  /** The maximum number of rows in flight. */
  readonly concurrency: number;
  /** Describes the work on a row for an error message. */
  describe(row: Row): string;
  attempt(row: Row, options: RequestOptions): Promise<void>;
}

export class BatchSender {
  readonly #client: BytesClient;
  readonly #mode: number;

  /** @param mode The `PutMode` of all batches. */
  constructor(client: BytesClient, mode: number) {
    this.#client = client;
    this.#mode = mode;
  }

  /** Returns a batcher for about `bytes` of rows, whose batches have at most `rowsMax` rows and fit one request. */
  createBatcher(rowsMax: number, bytes: number): RowBatcher {
    const { partitions } = this.#client;
    return new RowBatcher({ partitions, rowsMax, bytesMax: PUT_ROWS_BYTES_MAX }, bytes / partitions);
  }

  /**
   * Writes rows of one partition. Returns null if none was written and the caller must write them one by one.
   * @throws KeyvalError for any other failure.
   */
  async send(rows: Uint8Array, timeoutMs: number, signal?: AbortSignal): Promise<PutCounts | null> {
    try {
      return await putRows(this.#client.dispatcher, rows, this.#mode, timeoutMs, signal);
    } catch (error) {
      if (!(error instanceof KeyvalError) || !BATCH_ERROR_CODES.includes(error.code)) throw error;
      return null;
    }
  }
}

/**
 * Runs a task for each of the packed rows (base/wire-rows.ts), and retries it after transient errors. Rows with
 * different keys run concurrently, but a row waits for the previous one with the same key. That order also holds after
 * an unknown outcome, because the writes of one session are applied in order.
 * @throws KeyvalError if a row fails permanently, the retry period ends or the signal is aborted.
 */
export async function forEachRow(rows: Uint8Array, options: LoaderOptions, task: RowTask): Promise<void> {
  const attempts = new Attempts(options);
  /** The rows in flight, indexed by their key decoded as latin1. */
  const inFlight = new Map<string, Promise<void>>();
  const errors: unknown[] = [];
  let slot: PromiseWithResolvers<void> | undefined;
  const run = async (name: string, row: Row): Promise<void> => {
    try {
      await attempts.run(task.describe(row), async (request) => {
        if (errors.length === 0) await task.attempt(row, request);
      });
      attempts.recordProgress();
    } catch (error) {
      errors.push(error);
    }
    inFlight.delete(name);
    slot?.resolve();
  };
  const text = Buffer.from(rows.buffer, rows.byteOffset, rows.length);
  for (const row = new WireRowReader(rows); errors.length === 0 && row.next();) {
    const name = text.toString('latin1', row.keyStart, row.keyEnd);
    if (inFlight.has(name)) await inFlight.get(name);
    if (inFlight.size >= task.concurrency) {
      slot = Promise.withResolvers();
      await slot.promise;
    }
    inFlight.set(name, run(name, { key: row.key, value: row.value, ttlMs: row.ttlMs, line: lineOf(row) }));
  }
  await Promise.all(inFlight.values());
  if (errors.length > 0) throw errors[0];
}
