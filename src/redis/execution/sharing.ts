/** Decides which writes of different connections may share a batch without a common key, and when they part (X4). */
import type { Clock } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';

/** Makes the connections of a shared batch run separately. The batch has had no effect. */
export const CONFLICTED: KeyvalError = new KeyvalError('KV_TOO_LARGE', 'a shared batch has conflicted repeatedly');
/** Like `CONFLICTED`, for a unit that needs a pause, several runs or slices, for which no other connection should wait. */
export const PROLONGED: KeyvalError = new KeyvalError('KV_TOO_LARGE', 'a unit prolongs a shared batch');

const MARK_MS = 1000;
const MARKS_MAX = 1024;
/**
 * How many recent conflicts a node remembers. A shared batch has many keys and often conflicts by chance, so a key
 * counts as contended only if it has also caused one of those conflicts.
 */
const RECENT_CONFLICTS = 8;

/** A bounded set of keys or slots, each of which remains in it for a second. */
export class Marks {
  readonly #clock: Clock;
  readonly #untilMs: Map<string, number> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(names: readonly string[]): void {
    if (this.#untilMs.size >= MARKS_MAX) this.#untilMs.clear();
    const untilMs = this.#clock.monotonicMs() + MARK_MS;
    for (const name of names) this.#untilMs.set(name, untilMs);
  }

  hasAny(names: readonly string[]): boolean {
    if (this.#untilMs.size === 0) return false;
    for (const name of names) {
      const untilMs = this.#untilMs.get(name);
      if (untilMs !== undefined && untilMs > this.#clock.monotonicMs()) return true;
    }
    return false;
  }
}

/** The keys on which shared batches have conflicted most recently. */
export class RecentConflicts {
  readonly #keys: string[] = [];

  /** Records a conflict, and returns true if the key has had another recent one. */
  isRepeated(key: string): boolean {
    if (this.#keys.includes(key)) return true;
    if (this.#keys.push(key) > RECENT_CONFLICTS) this.#keys.shift();
    return false;
  }
}
