/**
 * Tracks the large values that clients are uploading in chunks, per connection. The total announced size is capped so
 * that clients cannot exhaust the node's memory by announcing values, and stalled uploads are discarded.
 */
import { Shares } from '../../base/shares.ts';
import { KeyvalError } from '../../errors.ts';
import type { NodeContext } from '../context.ts';
import type { Evictor } from '../eviction/evictor.ts';
import type { Connection } from './connection.ts';
import { memoryText } from './texts.ts';
import { Uploads } from './uploads.ts';

/** The maximum number of concurrent uploads per connection. */
export const UPLOADS_PER_CONNECTION_MAX = 4;
/** The maximum total announced size of all client uploads on this node, in bytes. */
export const UPLOADED_BYTES_MAX: number = 1024 * 1024 * 1024;
/**
 * An upload is discarded if it receives no data for this long, or if it is complete and no write refers to it within
 * this time.
 */
export const UPLOAD_IDLE_MS = 30_000;
/** The interval between checks for idle uploads. */
const SWEEP_MS = 1000;

export class ClientUploads {
  readonly #context: NodeContext;
  readonly #evictor: () => Evictor;
  readonly #uploads: Map<Connection, Uploads> = new Map();
  #lastSweepMs = 0;

  constructor(context: NodeContext, evictor: () => Evictor) {
    this.#evictor = evictor;
    this.#context = context;
  }

  /** The memory held by complete and partial uploads that no log entry refers to yet, in bytes. */
  get bytes(): number {
    let bytes = 0;
    for (const uploads of this.#uploads.values()) bytes += uploads.bytes;
    return bytes;
  }

  bytesOf(connection: Connection): number {
    return this.#uploads.get(connection)?.bytes ?? 0;
  }

  /** Returns the uploads of `connection`, creating the collection on first use. */
  of(connection: Connection): Uploads {
    let uploads = this.#uploads.get(connection);
    if (uploads === undefined) {
      uploads = new Uploads(UPLOADS_PER_CONNECTION_MAX, (bytes) => this.#reserve(connection.userId, bytes));
      this.#uploads.set(connection, uploads);
    }
    return uploads;
  }

  /** @throws KeyvalError KV_OVERLOADED or KV_OUT_OF_MEMORY if the value does not fit now, and eviction is on or the arena is the cause. */
  #reserve(user: number, bytes: number): boolean {
    const shares = new Shares(this.#context.access);
    for (const [{ userId }, uploads] of this.#uploads) shares.add(userId, uploads.bytes);
    if (!shares.admits(user, bytes, UPLOADED_BYTES_MAX)) return false;
    const code = this.#evictor().admitUpload(bytes);
    if (code === null) return true;
    const cause = this.#context.memory.causeOfRejection();
    const { isOn } = this.#evictor();
    if (isOn || cause === 'arena') throw new KeyvalError(code, memoryText(code, isOn, null, cause));
    return false;
  }

  drop(connection: Connection, upload: number): void {
    this.#uploads.get(connection)?.drop(upload);
  }

  /** Removes a complete upload and returns its value. Returns null if the upload is unknown or incomplete. */
  take(connection: Connection, upload: number): Uint8Array | null {
    return this.#uploads.get(connection)?.take(upload) ?? null;
  }

  closed(connection: Connection): void {
    this.#uploads.get(connection)?.clear();
    this.#uploads.delete(connection);
  }

  /** Discards idle uploads, at most once per second. Call it on every tick. */
  tick(): void {
    const { nowMs } = this.#context;
    if (nowMs - this.#lastSweepMs < SWEEP_MS) return;
    this.#lastSweepMs = nowMs;
    for (const uploads of this.#uploads.values()) uploads.dropIdle(nowMs, UPLOAD_IDLE_MS);
  }
}
