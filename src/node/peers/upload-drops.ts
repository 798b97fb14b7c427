/**
 * Tracks the large values that were uploaded to a peer in chunks and that the peer should discard (DROP). A connection
 * can break before a DROP arrives, so the DROP is resent after every reconnect until the peer has replied to a later
 * message on the same connection.
 */
import { DROP } from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';

const NONE = -1;

/**
 * Pending DROP messages for the values of failed writes. They are sent on the bulk connection, after the values'
 * chunks.
 */
export class ChunkDrops {
  /** The IDs of the uploads to drop, oldest first. NONE marks an upload that is being sent again. */
  readonly #uploads: number[] = [];
  /** The number of drops that have been confirmed and removed from the list. */
  #before = 0;

  /** The total number of drops added so far. */
  get added(): number {
    return this.#before + this.#uploads.length;
  }

  /** Requests that the peer discard an upload. If `bulk` is null, the DROP is sent once there is a connection. */
  add(upload: number, bulk: Connection | null): void {
    this.#uploads.push(upload);
    if (bulk !== null) bulk.frames.write(DROP, upload);
  }

  /**
   * Cancels the pending drop of a value that is being uploaded again. A DROP that was already sent arrives before the
   * new chunks.
   */
  cancel(upload: number): void {
    const at = this.#uploads.indexOf(upload);
    if (at >= 0) this.#uploads[at] = NONE;
  }

  linked(bulk: Connection): void {
    for (const upload of this.#uploads) if (upload !== NONE) bulk.frames.write(DROP, upload);
  }

  /** Confirms the first `added` drops, because the peer has acknowledged chunks that were sent after them. */
  answered(added: number): void {
    if (added <= this.#before) return;
    this.#uploads.splice(0, added - this.#before);
    this.#before = added;
  }

  /** Discards all pending drops because the peer has restarted and holds no uploads. */
  clear(): void {
    this.answered(this.added);
  }
}

const NOT_SENT: number = Number.POSITIVE_INFINITY;

/**
 * Pending DROP messages for the values of log entries that this node will no longer send to the peer. They are sent on
 * the control connection, after the entries already sent.
 */
export class EntryDrops {
  /**
   * For each upload, the monotonic time at which its DROP was sent on the current connection, or NOT_SENT if it is
   * unsent.
   */
  readonly #sentAtMs: Map<number, number> = new Map();

  has(upload: number): boolean {
    return this.#sentAtMs.has(upload);
  }

  add(upload: number): void {
    this.#sentAtMs.set(upload, NOT_SENT);
  }

  /** Sends the DROP messages that have not been sent on the current connection yet. */
  flush(control: Connection, nowMs: number): void {
    if (this.#sentAtMs.size === 0) return;
    for (const [upload, sentAtMs] of this.#sentAtMs) {
      if (sentAtMs !== NOT_SENT) continue;
      control.frames.write(DROP, upload);
      this.#sentAtMs.set(upload, nowMs);
    }
  }

  /**
   * Confirms the drops that were sent before the heartbeat of `sentMs`, which the peer has echoed. Returns true if
   * there were any.
   */
  answered(sentMs: number): boolean {
    const { size } = this.#sentAtMs;
    if (size === 0) return false;
    for (const [upload, sentAtMs] of this.#sentAtMs) if (sentAtMs < sentMs) this.#sentAtMs.delete(upload);
    return this.#sentAtMs.size < size;
  }

  /** Marks all drops as unsent after the control connection was replaced. */
  linkChanged(): void {
    for (const upload of this.#sentAtMs.keys()) this.#sentAtMs.set(upload, NOT_SENT);
  }

  /** Discards all pending drops because the peer has restarted and holds no uploads. */
  clear(): void {
    this.#sentAtMs.clear();
  }
}
