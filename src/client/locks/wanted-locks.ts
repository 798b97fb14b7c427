/** Implements a lock's `wanted` event, which notifies the holder that its lock is blocking another request (L7). */

import { modeName } from '../input/lock-options.ts';
import type { HeldLock } from './held-lock.ts';
import { notifyAll } from './listeners.ts';
import type { LockRequests } from './lock-requests.ts';

export class WantedLocks {
  readonly #requests: LockRequests;

  constructor(requests: LockRequests) {
    this.#requests = requests;
  }

  /** Subscribes to `wanted` notifications for the lock at its primary. */
  watch(held: HeldLock): void {
    this.#requests.watch(held);
  }

  /**
   * Renews the subscription of a watched lock, which is necessary after a failover, a reconnect or a mode conversion.
   */
  resubscribe(held: HeldLock): void {
    if (held.isWatched && held.state === 'held') this.#requests.watch(held);
  }

  notify(held: HeldLock, mode: number): void {
    if (held.isWatched) notifyAll(held.wanted, { key: held.key, mode: modeName(mode) });
  }
}
