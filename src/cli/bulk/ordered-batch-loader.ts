/**
 * The import strategy for `--concurrency 1`, which guarantees that the last line for a key wins. The rows of a batch are
 * applied in order (R26), and the batches of a partition are written one after another.
 *
 * If the cluster rejects a batch, for example because it is older than version 5, `OrderedLoader` writes the chunk again
 * row by row.
 */

import { WireRowReader } from '../../base/wire-rows.ts';
import { parseRows } from '../../bulk/ndjson-rows.ts';
import { type RowBatch, RowBatcher } from '../../bulk/row-batches.ts';
import { RowReader } from '../../bulk/rows.ts';
import { PUT_ROWS_BYTES_MAX, PutMode } from '../../protocol/put-rows-codec.ts';
import type { BytesClient } from '../shared/connection.ts';
import { Attempts, type LoaderOptions, linesText } from './attempts.ts';
import { BatchSender } from './batch-sender.ts';
import type { ChunkOutcome } from './chunk-loader.ts';
import type { LineChunk } from './line-chunks.ts';
import { OrderedLoader } from './ordered-loader.ts';
import { settleAll } from './settled.ts';

const BATCH_ROWS_MAX = 256;

export class OrderedBatchLoader {
  readonly #client: BytesClient;
  readonly #options: LoaderOptions;
  readonly #singles: OrderedLoader;
  readonly #batches: BatchSender;

  constructor(client: BytesClient, options: LoaderOptions) {
    this.#client = client;
    this.#options = options;
    this.#batches = new BatchSender(client, PutMode.overwrite);
    this.#singles = new OrderedLoader(client, options);
  }

  /**
   * Stores the rows of a chunk and returns the outcome.
   * @throws KeyvalError if a request fails permanently, the retry period ends or the signal is aborted.
   */
  async load(chunk: LineChunk): Promise<ChunkOutcome> {
    const { partitions } = this.#client;
    if (!this.#batches.isSupported || chunk.long || partitions === 0) return this.#singles.load(chunk);
    const { rows, count, errors } = parseRows(chunk.text, chunk.firstLine, Number.POSITIVE_INFINITY);
    const limits = { partitions, rowsMax: BATCH_ROWS_MAX, bytesMax: PUT_ROWS_BYTES_MAX };
    const batcher = new RowBatcher(limits, rows.length / partitions);
    for (const row = new RowReader(rows); row.next(); ) batcher.add(row, row.slot, row.line);
    const attempts = new Attempts(this.#options);
    const queues = [...Map.groupBy(batcher.finish(), ({ partition }) => partition).values()];
    const results = await settleAll(queues.map((batches) => this.#write(batches, attempts)));
    const isStored = results.every(Boolean);
    return isStored ? { rows: count, failures: errors } : this.#singles.load(chunk);
  }

  /** Writes the batches of one partition in order. Returns false if the cluster rejects one of them. */
  async #write(batches: readonly RowBatch[], attempts: Attempts): Promise<boolean> {
    for (const { rows, lines } of batches) {
      const what = linesText(lines[0] as number, lines.at(-1) as number);
      if ((await attempts.run(what, (options) => this.#send(rows, options))) === null) return false;
      attempts.recordProgress();
    }
    return true;
  }

  #send(rows: Uint8Array, options: { timeoutMs: number; signal: AbortSignal }): Promise<unknown> {
    if (rows.length <= PUT_ROWS_BYTES_MAX) return this.#batches.send(rows, options.timeoutMs, options.signal);
    // Only a single row can exceed the limit.
    const row = new WireRowReader(rows);
    row.next();
    return this.#client.put(row.key, row.value, row.ttlMs === 0 ? options : { ...options, ttlMs: row.ttlMs });
  }
}
