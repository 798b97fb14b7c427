/**
 * Tracks the lease renewals of the sessions attached to a partition: when each was last renewed, and over which
 * connection. Only the primary holds this state. It is not replicated, so a new primary starts every lease again (L3).
 */
const SLOTS_MIN = 4;

export class Renewals {
  #heardAtMs: Float64Array = new Float64Array(0);
  #endings: Uint8Array = new Uint8Array(0);
  #vias: Float64Array = new Float64Array(0);

  get bytes(): number {
    return this.#heardAtMs.byteLength + this.#endings.byteLength + this.#vias.byteLength;
  }

  /**
   * Returns the time of a session's last renewal on the primary's session clock, or 0 if there was none in this epoch.
   */
  heardAtMs(slot: number): number {
    return this.#heardAtMs[slot] ?? 0;
  }

  renew(slot: number, nowMs: number): void {
    if (slot >= this.#heardAtMs.length) this.#grow(slot);
    this.#heardAtMs[slot] = nowMs;
  }

  #grow(slot: number): void {
    const slots = Math.max(SLOTS_MIN, slot + 1, slot + (slot >> 1));
    const heardAtMs = new Float64Array(slots);
    heardAtMs.set(this.#heardAtMs);
    this.#heardAtMs = heardAtMs;
    const endings = new Uint8Array(slots);
    endings.set(this.#endings);
    this.#endings = endings;
    const vias = new Float64Array(slots);
    vias.set(this.#vias);
    this.#vias = vias;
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
  via(slot: number): number {
    return this.#vias[slot] ?? 0;
  }

  setVia(slot: number, via: number): void {
    if (slot >= this.#vias.length) this.#grow(slot);
    this.#vias[slot] = via;
  }

  /** Resets the slot of a session that has detached. */
  forget(slot: number): void {
    if (slot >= this.#endings.length) return;
    this.#endings[slot] = 0;
    this.#vias[slot] = 0;
  }

  forgetAll(): void {
    this.#heardAtMs = new Float64Array(0);
    this.#endings = new Uint8Array(0);
    this.#vias = new Float64Array(0);
  }
}
