/**
 * Determines which modes the waiters of a lock have requested, without repeatedly scanning a long queue. A short queue
 * is simply scanned. A long queue gets per-mode counters when it is first queried, and the lock table updates them
 * until the queue is empty.
 */

import { isCompatible, LOCK_MODES } from '../base/lock-mode.ts';
import type { LockTable } from './lock-table.ts';

const NONE = -1;
/** A lock with more waiters than this gets counters. */
export const UNCOUNTED_MAX = 64;
const ALL_MODES = (1 << LOCK_MODES) - 1;

/** Returns true if any lock mode in the bit set `modes` is incompatible with the mode `held`. */
export function anyConflicts(modes: number, held: number): boolean {
  for (let mode = 0; mode < LOCK_MODES; mode += 1)
    if ((modes & (1 << mode)) !== 0 && !isCompatible(mode, held)) return true;
  return false;
}

export class WantedModes {
  readonly #locks: LockTable;
  /**
   * For each lock slot, the number of queued requests per mode, followed by the number of priority conversions per
   * mode.
   */
  readonly #counts: Map<number, Uint32Array> = new Map();
  readonly #scratch: Uint32Array = new Uint32Array(2 * LOCK_MODES);

  constructor(locks: LockTable) {
    this.#locks = locks;
  }

  /** Returns a bit set of the modes that the waiters of a lock have requested. */
  ofAll(slot: number): number {
    const bits = this.#bitsOf(slot);
    return (bits | (bits >>> LOCK_MODES)) & ALL_MODES;
  }

  /** Returns a bit set of the modes requested by the conversions that have priority over the lock's queue. */
  ofConversions(slot: number): number {
    return this.#bitsOf(slot) >>> LOCK_MODES;
  }

  /** Updates the counters when `request` has started (1) or is about to stop (-1) waiting for the lock in `slot`. */
  change(slot: number, request: number, by: 1 | -1): void {
    const counts = this.#counts.size === 0 ? undefined : this.#counts.get(slot);
    if (counts === undefined) return;
    this.#count(counts, request, by);
    if (bitsOf(counts) === 0) this.#counts.delete(slot);
  }

  #count(counts: Uint32Array, request: number, by: number): void {
    const index = this.#locks.wantedMode(request) + (this.#locks.isAheadOfQueue(request) ? LOCK_MODES : 0);
    counts[index] = (counts[index] as number) + by;
  }

  #bitsOf(slot: number): number {
    const known = this.#counts.get(slot);
    if (known !== undefined) return bitsOf(known);
    const locks = this.#locks;
    const counts = this.#scratch.fill(0);
    let waiters = 0;
    for (let one = locks.firstConverting(slot); one !== NONE; one = locks.convertingAfter(one), waiters += 1)
      this.#count(counts, one, 1);
    for (let one = locks.firstWaiter(slot); one !== NONE; one = locks.waiterAfter(one), waiters += 1)
      this.#count(counts, one, 1);
    if (waiters > UNCOUNTED_MAX) this.#counts.set(slot, counts.slice());
    return bitsOf(counts);
  }
}

function bitsOf(counts: Uint32Array): number {
  let bits = 0;
  for (let index = 0; index < counts.length; index += 1) if (counts[index] !== 0) bits |= 1 << index;
  return bits;
}
