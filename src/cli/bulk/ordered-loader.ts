/**
 * The import strategy for `--concurrency 1`, which guarantees that the last line for a key wins. A node applies the
 * rows of a LOAD request in no particular order, so this loader parses the lines itself. The rows of a batch are
 * applied in order (R26), and the batches of a partition are written one after another.
 *
 * If the cluster rejects a batch, for example because one of its keys is forbidden, the chunk is written again row by
 * row.
 */
import { WireRowReader } from '../../base/wire-rows.ts';
import { lineOf, type ParsedRows, parseRows, slotOf } from '../../bulk/ndjson-rows.ts';
import type { RowBatch } from '../../bulk/row-batches.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import type { LoadFailure } from '../../protocol/load-codec.ts';
import { PUT_ROWS_BYTES_MAX, PutMode } from '../../protocol/put-rows-codec.ts';
import type { BytesClient } from '../shared/connection.ts';
import { Attempts, type LoaderOptions, linesText, type RequestOptions } from './attempts.ts';
import type { ChunkOutcome } from './chunk-loader.ts';
import type { LineChunk } from './line-chunks.ts';
import { BatchSender, forEachRow, type Row } from './row-writer.ts';

const BATCH_ROWS_MAX = 256;
/** The maximum number of concurrent writes of single rows, which are all for different keys. */
const ROWS_MAX = 128;
/** The error codes that reject only the current line. Other permanent errors stop the import. */
const LINE_ERROR_CODES: readonly Code[] = ['KV_BAD_KEY', 'KV_TOO_LARGE', 'KV_BAD_REQUEST', 'KV_USAGE', 'KV_FENCED'];

type PutClient = Pick<BytesClient, 'put'>;

export class OrderedLoader {
  readonly #client: BytesClient;
  readonly #options: LoaderOptions;
  readonly #batches: BatchSender;

  constructor(client: BytesClient, options: LoaderOptions) {
    this.#client = client;
    this.#options = options;
    this.#batches = new BatchSender(client, PutMode.overwrite);
  }

  /**
   * Stores the rows of a chunk and returns the outcome.
   * @throws KeyvalError if a request fails permanently, the retry period ends or the signal is aborted.
   */
  async load({ text, firstLine, long }: LineChunk): Promise<ChunkOutcome> {
    const parsed = parseRows(text, firstLine, Number.POSITIVE_INFINITY);
    const canBatch = !long && this.#client.partitions > 0;
    if (canBatch && (await this.#writeBatches(parsed.rows))) return { rows: parsed.count, failures: parsed.errors };
    return putEachRow(this.#client, this.#options, parsed, LINE_ERROR_CODES);
  }

  /** Writes all rows in batches. Returns false if the cluster rejects one of them. */
  async #writeBatches(rows: Uint8Array): Promise<boolean> {
    const batcher = this.#batches.createBatcher(BATCH_ROWS_MAX, rows.length);
    for (const row = new WireRowReader(rows); row.next();) batcher.add(row, slotOf(row), lineOf(row));
    const attempts = new Attempts(this.#options);
    const queues = [...Map.groupBy(batcher.finish(), ({ partition }) => partition).values()];
    return (await settleAll(queues.map((batches) => this.#writePartition(batches, attempts)))).every(Boolean);
  }

  /** Writes the batches of one partition in order. Returns false if the cluster rejects one of them. */
  async #writePartition(batches: readonly RowBatch[], attempts: Attempts): Promise<boolean> {
    for (const { rows, lines } of batches) {
      const what = linesText(lines[0] as number, lines.at(-1) as number);
      if ((await attempts.run(what, (options) => this.#send(rows, options))) === null) return false;
      attempts.recordProgress();
    }
    return true;
  }

  #send(rows: Uint8Array, options: RequestOptions): Promise<unknown> {
    if (rows.length <= PUT_ROWS_BYTES_MAX) return this.#batches.send(rows, options.timeoutMs, options.signal);
    // Only a single row can exceed the limit.
    const row = new WireRowReader(rows);
    row.next();
    return put(this.#client, row, options);
  }
}

/**
 * Stores parsed rows with one `put` each. An error with one of `lineErrorCodes` is reported as an invalid line.
 * @throws KeyvalError on any other permanent error, or if the retry period ends or the signal is aborted.
 */
export async function putEachRow(
  client: PutClient,
  options: LoaderOptions,
  { rows, count, errors }: ParsedRows,
  lineErrorCodes: readonly Code[],
): Promise<ChunkOutcome> {
  const rejected: LoadFailure[] = [];
  await forEachRow(rows, options, {
    concurrency: ROWS_MAX,
    describe: ({ line }) => `line ${line}`,
    async attempt(row, request) {
      try {
        await put(client, row, request);
      } catch (error) {
        if (!(error instanceof KeyvalError) || !lineErrorCodes.includes(error.code)) throw error;
        rejected.push({ line: row.line, code: error.code, message: error.message });
      }
    },
  });
  return { rows: count - rejected.length, failures: [...errors, ...rejected].sort((a, b) => a.line - b.line) };
}

function put(client: PutClient, { key, value, ttlMs }: Omit<Row, 'line'>, options: RequestOptions): Promise<bigint> {
  return client.put(key, value, ttlMs === 0 ? options : { ...options, ttlMs });
}

/**
 * Like `Promise.all`, but waits until every promise has settled, even after one has rejected.
 * @throws the reason of the first rejected promise, in the order of `promises`
 */
export async function settleAll<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  return (await Promise.allSettled(promises)).map((result) => {
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  });
}
