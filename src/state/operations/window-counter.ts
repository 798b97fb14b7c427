/** The arithmetic of a rate limiter's fixed window, with the methods that reservations use in `TokenBucket` (C27). */
import { writeNumber } from '../../protocol/token-bucket.ts';

/** No limit is above this count, so clients of every version deny the calls of a counter that has it. */
export const BLOCKED_COUNT: number = Number.MAX_SAFE_INTEGER;
const ZERO = 48;

/** The state of one window at one instant. A node reuses one object for all windows. */
export class WindowCounter {
  /** The time until the window ends. It is 0 if none has started. */
  ttlMs = 0;
  #limit = 1;
  #windowMs = 1;
  #count = 0;

  reset(limit: number, windowMs: number): this {
    this.#limit = limit;
    this.#windowMs = windowMs;
    this.#count = 0;
    this.ttlMs = 0;
    return this;
  }

  /** Loads the value in `bytes[start, end)` of a key that expires in `ttlMs`. Returns false if it is not a count. */
  read(bytes: Uint8Array, start: number, end: number, ttlMs: number): boolean {
    for (let at = start; at < end; at += 1) {
      const digit = (bytes[at] as number) - ZERO;
      if (digit < 0 || digit > 9) return false;
      this.#count = Math.min(BLOCKED_COUNT, this.#count * 10 + digit);
    }
    this.ttlMs = Math.max(0, ttlMs);
    return end > start;
  }

  /** Writes the value at the start of `target`, and returns its length. */
  write(target: Uint8Array): number {
    return writeNumber(target, 0, this.#count);
  }

  get fullInMs(): number {
    return this.ttlMs;
  }

  get remaining(): number {
    return Math.max(0, this.#limit - this.#count);
  }

  waitMs(cost: number): number {
    return cost <= this.remaining ? 0 : this.ttlMs || this.#windowMs;
  }

  /** Counts a cost for which `waitMs` is 0, and starts a window if there is none. */
  take(cost: number): void {
    this.#count += cost;
    this.ttlMs ||= this.#windowMs;
  }

  /** Counts a cost even beyond the limit. The count never becomes a block. */
  charge(cost: number): void {
    this.take(Math.max(0, Math.min(cost, BLOCKED_COUNT - 1 - this.#count)));
  }

  refund(cost: number): void {
    if (this.#count < BLOCKED_COUNT) this.#count = Math.max(0, this.#count - cost);
  }
}
