/** Sends batches of rows (R26) for the commands that can also write the rows one by one. */
import { putRows } from '../../client/bulk/put-rows.ts';
import { type Code, KeyvalError } from '../../errors.ts';
import type { PutCounts } from '../../protocol/put-rows-codec.ts';
import type { BytesClient } from '../shared/connection.ts';

/** The errors that reject a whole batch although some or all of its rows may be accepted one by one. */
const BATCH_ERROR_CODES: readonly Code[] = [
  'KV_VERSION',
  'KV_FORBIDDEN',
  'KV_OUT_OF_MEMORY',
  'KV_BAD_REQUEST',
  'KV_FENCED',
];

export class BatchSender {
  /** False once the cluster has turned out to be older than version 5. */
  isSupported = true;
  readonly #client: BytesClient;
  readonly #mode: number;

  /** @param mode The `PutMode` of all batches. */
  constructor(client: BytesClient, mode: number) {
    this.#client = client;
    this.#mode = mode;
  }

  /**
   * Writes rows of one partition. Returns null if none was written and the caller must write them one by one.
   * @throws KeyvalError for any other failure.
   */
  async send(rows: Uint8Array, timeoutMs: number, signal?: AbortSignal): Promise<PutCounts | null> {
    if (!this.isSupported) return null;
    try {
      return await putRows(this.#client.dispatcher, rows, this.#mode, timeoutMs, signal);
    } catch (error) {
      if (!(error instanceof KeyvalError) || !BATCH_ERROR_CODES.includes(error.code)) throw error;
      if (error.code === 'KV_VERSION') this.isSupported = false;
      return null;
    }
  }
}
