/**
 * Values that clients are sending in pieces, by connection. All of them together have a bound of their own, so that
 * announcing values costs a node no more than that; one that does not grow any further is dropped.
 */
import type { NodeContext } from '../context.ts';
import type { Connection } from './connection.ts';
import { Uploads } from './uploads.ts';

/** Values that one connection may have under way. */
export const UPLOADS_PER_CONNECTION_MAX = 4;
/** Announced bytes of all values on their way from clients to this node. */
export const UPLOADED_BYTES_MAX: number = 1024 * 1024 * 1024;
/** A value that is not whole and has not grown for this long is dropped; so is a whole one that no write has named. */
export const UPLOAD_IDLE_MS = 30_000;
/** Uploads are looked at this often. */
const SWEEP_MS = 1000;

export class ClientUploads {
  readonly #context: NodeContext;
  readonly #uploads: Map<number, Uploads> = new Map();
  #lastSweepMs = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Memory of whole and partial values that no entry names yet. */
  get bytes(): number {
    let bytes = 0;
    for (const uploads of this.#uploads.values()) bytes += uploads.bytes;
    return bytes;
  }

  bytesOf(connection: Connection): number {
    return this.#uploads.get(connection.id)?.bytes ?? 0;
  }

  /** Those of `connection`. */
  of(connection: Connection): Uploads {
    let uploads = this.#uploads.get(connection.id);
    if (uploads === undefined) {
      uploads = new Uploads(UPLOADS_PER_CONNECTION_MAX, (bytes) => this.#reserve(bytes));
      this.#uploads.set(connection.id, uploads);
    }
    return uploads;
  }

  #reserve(bytes: number): boolean {
    return this.bytes + bytes <= UPLOADED_BYTES_MAX && this.#context.memory.admit(bytes);
  }

  drop(connection: Connection, upload: number): void {
    this.#uploads.get(connection.id)?.drop(upload);
  }

  /** Hands a whole value over; null when it is not there or not whole. */
  take(connection: Connection, upload: number): Uint8Array | null {
    return this.#uploads.get(connection.id)?.take(upload) ?? null;
  }

  closed(connection: Connection): void {
    this.#uploads.get(connection.id)?.clear();
    this.#uploads.delete(connection.id);
  }

  /** To be called often; drops what has not grown. */
  tick(): void {
    const { nowMs } = this.#context;
    if (nowMs - this.#lastSweepMs < SWEEP_MS) return;
    this.#lastSweepMs = nowMs;
    for (const uploads of this.#uploads.values()) uploads.dropIdle(nowMs, UPLOAD_IDLE_MS);
  }
}
