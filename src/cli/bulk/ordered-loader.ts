/**
 * Imports a chunk row by row for `--concurrency 1`, which guarantees that the last line for a key wins.
 *
 * A node applies the rows of a LOAD request in no particular order, so this loader uses `put` instead and waits for a
 * key's previous write before sending the next. The guarantee also holds for retries after an unknown outcome, because
 * the writes of one session are applied in order.
 */
import { parseRows } from '../../bulk/ndjson-rows.ts';
import { RowReader } from '../../bulk/rows.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import type { LoadFailure } from '../../protocol/load-codec.ts';
import type { BytesClient } from '../shared/connection.ts';
import { Attempts, type LoaderOptions } from './attempts.ts';
import type { ChunkOutcome } from './chunk-loader.ts';
import type { LineChunk } from './line-chunks.ts';

/** The maximum number of concurrent writes, which are all for different keys. */
const ROWS_MAX = 128;
/** The error codes that reject only the current line. Other permanent errors stop the import. */
const LINE_ERROR_CODES: readonly Code[] = ['KV_BAD_KEY', 'KV_TOO_LARGE', 'KV_BAD_REQUEST', 'KV_USAGE', 'KV_FENCED'];

type PutClient = Pick<BytesClient, 'put'>;

export class OrderedLoader {
  readonly #client: PutClient;
  readonly #options: LoaderOptions;

  constructor(client: PutClient, options: LoaderOptions) {
    this.#client = client;
    this.#options = options;
  }

  /**
   * Stores the rows of a chunk and returns the outcome.
   * @throws KeyvalError if a request fails permanently, the retry period ends or the signal is aborted.
   */
  load(chunk: LineChunk): Promise<ChunkOutcome> {
    return new OrderedChunk(this.#client, new Attempts(this.#options)).load(chunk);
  }
}

class OrderedChunk {
  readonly #client: PutClient;
  readonly #attempts: Attempts;
  /** The writes in flight, indexed by their key decoded as latin1. */
  readonly #inFlight: Map<string, Promise<void>> = new Map();
  readonly #rejected: LoadFailure[] = [];
  #stored = 0;
  #error: unknown = null;
  #onSlotFree: () => void = () => undefined;

  constructor(client: PutClient, attempts: Attempts) {
    this.#client = client;
    this.#attempts = attempts;
  }

  async load({ text, firstLine }: LineChunk): Promise<ChunkOutcome> {
    const { rows, errors } = parseRows(text, firstLine, Number.POSITIVE_INFINITY);
    const row = new RowReader(rows);
    while (this.#error === null && row.next()) {
      const key = row.bytes.slice(row.keyStart, row.keyEnd);
      const name = Buffer.from(key).toString('latin1');
      await this.#inFlight.get(name);
      if (this.#inFlight.size >= ROWS_MAX) await this.#waitForSlot();
      if (this.#error === null) this.#inFlight.set(name, this.#put(name, key, row));
    }
    await Promise.all(this.#inFlight.values());
    if (this.#error !== null) throw this.#error;
    return { rows: this.#stored, failures: [...errors, ...this.#rejected].sort((a, b) => a.line - b.line) };
  }

  #waitForSlot(): Promise<void> {
    return new Promise((resolve) => {
      this.#onSlotFree = resolve;
    });
  }

  async #put(name: string, key: Uint8Array, { bytes, valueStart, valueEnd, ttlMs, line }: RowReader): Promise<void> {
    const value = bytes.subarray(valueStart, valueEnd);
    const ttl = ttlMs === 0 ? {} : { ttlMs };
    try {
      await this.#attempts.run(`line ${line}`, (options) => this.#client.put(key, value, { ...ttl, ...options }));
      this.#stored += 1;
      this.#attempts.recordProgress();
    } catch (error) {
      if (error instanceof KeyvalError && LINE_ERROR_CODES.includes(error.code)) {
        this.#rejected.push({ line, code: error.code, message: error.message });
      } else this.#error ??= error;
    }
    this.#inFlight.delete(name);
    this.#onSlotFree();
  }
}
