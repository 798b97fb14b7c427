/**
 * Tracks the lease renewals of the sessions attached to a partition: when each was last renewed, and over which
 * connection. Only the primary holds this state. It is not replicated, so a new primary starts every lease again (L3).
 */
import { copyInto } from '../base/arrays.ts';

const SLOTS_MIN = 4;

export class Renewals {
  #renewedAtMs: Float64Array = new Float64Array(0);
  #endings: Uint8Array = new Uint8Array(0);
  #connectionIds: Float64Array = new Float64Array(0);

  get bytes(): number {
    return this.#renewedAtMs.byteLength + this.#endings.byteLength + this.#connectionIds.byteLength;
  }

  /**
   * Returns the time of a session's last renewal on the primary's session clock, or 0 if there was none in this epoch.
   */
  renewedAtMs(slot: number): number {
    return this.#renewedAtMs[slot] ?? 0;
  }

  renew(slot: number, nowMs: number): void {
    if (slot >= this.#renewedAtMs.length) this.#grow(slot);
    this.#renewedAtMs[slot] = nowMs;
  }

  #grow(slot: number): void {
    const slots = Math.max(SLOTS_MIN, slot + 1, slot + (slot >> 1));
    this.#renewedAtMs = copyInto(new Float64Array(slots), this.#renewedAtMs);
    this.#endings = copyInto(new Uint8Array(slots), this.#endings);
    this.#connectionIds = copyInto(new Float64Array(slots), this.#connectionIds);
  }

  /** Returns true if the session's detach entry has been appended to the log, after which renewals are rejected. */
  isEnding(slot: number): boolean {
    return this.#endings[slot] === 1;
  }

  end(slot: number): void {
    if (slot >= this.#endings.length) this.#grow(slot);
    this.#endings[slot] = 1;
  }

  /** Returns the ID of the connection over which the session was last renewed, or 0 if there is none yet. */
  connectionId(slot: number): number {
    return this.#connectionIds[slot] ?? 0;
  }

  setConnectionId(slot: number, via: number): void {
    if (slot >= this.#connectionIds.length) this.#grow(slot);
    this.#connectionIds[slot] = via;
  }

  /** Resets the slot of a session that has detached. */
  forget(slot: number): void {
    if (slot >= this.#endings.length) return;
    this.#endings[slot] = 0;
    this.#connectionIds[slot] = 0;
  }

  forgetAll(): void {
    this.#renewedAtMs = new Float64Array(0);
    this.#endings = new Uint8Array(0);
    this.#connectionIds = new Float64Array(0);
  }
}
