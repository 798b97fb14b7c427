/** Finds cycles among the nested callbacks of this process that have waited for their turns for long (L23). */

import type { Lock } from './lock.ts';

/** The slow waits that can be part of a cycle, because their callers have turns of their own. */
const waits = new Set<SlowTurnWait>();

/** @internal A wait for a turn. It takes part in the search for cycles until it is disposed. */
export class SlowTurnWait implements Disposable {
  readonly #owner: Lock<unknown>;
  /** The turns that may not end before this wait does. */
  readonly #blocked: readonly Lock<unknown>[];

  /**
   * @param owner The handle at which the call waits for its turn.
   * @param callerLocks The handles that the call and its callers hold.
   */
  constructor(owner: Lock<unknown>, callerLocks: readonly Lock<unknown>[]) {
    this.#owner = owner;
    // A turn that encloses the wait is also blocked by the sibling that runs now, so a cycle through it is found there.
    this.#blocked = callerLocks.filter((lock) => lock.hasTurn && lock !== owner && !owner.isInside(lock));
    if (this.#blocked.length > 0) waits.add(this);
  }

  /** Returns true if the call waits for a turn that it blocks, directly or through other slow waits. */
  isInCycle(): boolean {
    if (!waits.has(this)) return false;
    const owners = new Set([this.#owner]);
    for (const owner of owners) {
      if (this.#blocksTurnsAt(owner)) return true;
      for (const wait of waits) if (wait.#blocksTurnsAt(owner)) owners.add(wait.#owner);
    }
    return false;
  }

  #blocksTurnsAt(owner: Lock<unknown>): boolean {
    return this.#blocked.some((turn) => turn.isInside(owner) && turn.held);
  }

  [Symbol.dispose](): void {
    waits.delete(this);
  }
}
