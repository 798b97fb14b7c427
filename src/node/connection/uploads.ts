/**
 * Assembles large values that arrive in chunks (STGE frames). Once a value is complete, a small log entry refers to it.
 * A large write therefore commits like a small one, and its chunks never delay other writes.
 */
import { readU32 } from '../../base/bytes.ts';
import { ReleasingMap } from '../../base/releasing-map.ts';
import { KeyvalError } from '../../errors.ts';
import { UPLOAD_BYTES, UPLOAD_NUMBER, UPLOAD_OFFSET, UPLOAD_TOTAL } from '../../protocol/client-codec.ts';
import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';

interface Upload {
  readonly value: Uint8Array;
  received: number;
  /** The value of `received` at the last idle check. `idleSinceMs` is the time at which a check last saw it change. */
  receivedBefore: number;
  idleSinceMs: number;
}

export class Uploads {
  readonly #uploads: ReleasingMap<number, Upload> = new ReleasingMap();
  readonly #limit: number;
  readonly #reserve: (bytes: number) => boolean;
  #bytes = 0;

  /**
   * `limit` is the maximum number of concurrent uploads. `reserve` reserves memory for a new upload and returns false
   * if there is not enough.
   */
  constructor(limit: number, reserve: (bytes: number) => boolean) {
    this.#limit = limit;
    this.#reserve = reserve;
  }

  /**
   * The memory held by complete and partial uploads, in bytes. A partial upload counts with its full announced size.
   */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Adds the chunk in the STGE body `bytes[start, end)` to its upload. Returns true if the value is now complete.
   * @throws KeyvalError KV_TOO_LARGE, KV_OUT_OF_MEMORY or KV_OVERLOADED if a new upload exceeds a limit, or
   *   KV_BAD_REQUEST if the chunk is malformed or out of order.
   */
  receive(bytes: Uint8Array, start: number, end: number): boolean {
    if (end - start < UPLOAD_BYTES)
      throw new KeyvalError('KV_BAD_REQUEST', 'malformed STGE request: the body is truncated');
    const number = readU32(bytes, start + UPLOAD_NUMBER);
    const total = readU32(bytes, start + UPLOAD_TOTAL);
    const offset = readU32(bytes, start + UPLOAD_OFFSET);
    const upload = offset === 0 ? this.#begin(number, total) : this.#uploads.get(number);
    const length = end - start - UPLOAD_BYTES;
    if (
      upload === undefined ||
      upload.value.length !== total ||
      upload.received !== offset ||
      offset + length > total
    ) {
      throw new KeyvalError(
        'KV_BAD_REQUEST',
        `STGE: the chunk at offset ${offset} of upload ${number} does not continue the previous chunk`,
      );
    }
    upload.value.set(bytes.subarray(start + UPLOAD_BYTES, end), offset);
    upload.received += length;
    return upload.received === total;
  }

  #begin(number: number, total: number): Upload {
    this.drop(number);
    if (total > VALUE_BYTES_MAX) {
      throw new KeyvalError('KV_TOO_LARGE', `the value has ${total} bytes, but the maximum is ${VALUE_BYTES_MAX}`);
    }
    if (this.#uploads.size >= this.#limit) {
      throw new KeyvalError(
        'KV_OVERLOADED',
        `this connection is already uploading ${this.#limit} large values, which is the maximum`,
      );
    }
    if (!this.#reserve(total))
      throw new KeyvalError(
        'KV_OUT_OF_MEMORY',
        `not enough memory for a value of ${total} bytes; delete keys or raise --max-memory`,
      );
    const upload = { value: new Uint8Array(total), received: 0, receivedBefore: -1, idleSinceMs: 0 };
    this.#uploads.set(number, upload);
    this.#bytes += total;
    return upload;
  }

  /** Removes a complete upload and returns its value. Returns null if the upload is unknown or incomplete. */
  take(number: number): Uint8Array | null {
    const upload = this.#uploads.get(number);
    if (upload === undefined || upload.received !== upload.value.length) return null;
    this.drop(number);
    return upload.value;
  }

  drop(number: number): void {
    const upload = this.#uploads.get(number);
    if (upload === undefined) return;
    this.#bytes -= upload.value.length;
    this.#uploads.delete(number);
  }

  /** Discards the uploads that have received no data for `idleMs`. Call it periodically. */
  dropIdle(nowMs: number, idleMs: number): void {
    for (const [number, upload] of this.#uploads) {
      if (upload.received !== upload.receivedBefore) {
        upload.receivedBefore = upload.received;
        upload.idleSinceMs = nowMs;
      } else if (nowMs - upload.idleSinceMs > idleMs) this.drop(number);
    }
  }

  /** Discards all incomplete uploads. Call it when the link that carried them has closed. */
  dropPartial(): void {
    for (const [number, { value, received }] of this.#uploads) if (received < value.length) this.drop(number);
  }

  clear(): void {
    this.#uploads.clear();
    this.#bytes = 0;
  }
}
