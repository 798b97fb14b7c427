/**
 * Tracks lock conversions, which change the mode of a lock that is already held (L7). It stores the pending
 * conversions, and each converted lock's previous grant so that the conversion can be reverted. Maps are used because
 * few locks are ever converted.
 */

/** A lock mode with the sequence number of the request for it and its fencing token, which is 0 until it is granted. */
export interface Conversion {
  readonly mode: number;
  readonly sequence: number;
  readonly epoch: number;
  readonly operation: number;
  /** The log time at which the mode was granted, or at which the wait for it started. */
  readonly sinceMs: number;
}

export class Conversions {
  readonly #pending: Map<number, Conversion> = new Map();
  readonly #previousGrants: Map<number, Conversion> = new Map();

  pending(request: number): Conversion | undefined {
    return this.#pending.size === 0 ? undefined : this.#pending.get(request);
  }

  previous(request: number): Conversion | undefined {
    return this.#previousGrants.size === 0 ? undefined : this.#previousGrants.get(request);
  }

  wait(request: number, conversion: Conversion): void {
    this.#pending.set(request, conversion);
  }

  endWait(request: number): void {
    this.#pending.delete(request);
  }

  remember(request: number, previous: Conversion): void {
    this.#previousGrants.set(request, previous);
  }

  forget(request: number): void {
    if (this.#previousGrants.size > 0) this.#previousGrants.delete(request);
  }
}
