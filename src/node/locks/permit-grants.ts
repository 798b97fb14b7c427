/**
 * Continues granting a semaphore's permits at the primary (C24). One log entry grants permits to only one request, so
 * that each holder has its own fencing token. If the next waiter also fits, the primary appends an entry for it.
 */
import type { LockTable } from '../../lock/lock-table.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import type { Primary } from '../../replication/primary.ts';
import { endDelayBody } from './lock-delays.ts';

export class PermitGrants {
  readonly #locks: LockTable;
  readonly #primary: Primary;
  /** The slots of the locks whose first waiter may fit. */
  readonly #due: Set<number> = new Set();
  /** False until all semaphores have been checked, because the previous primary may have left a waiter that fits. */
  #hasCheckedAll = false;

  constructor(locks: LockTable, primary: Primary) {
    this.#locks = locks;
    this.#primary = primary;
  }

  get hasWork(): boolean {
    return this.#due.size > 0 || !this.#hasCheckedAll;
  }

  /** Notes that a waiting request was granted. Returns true if `appendDue` must be called. */
  onGranted(request: number): boolean {
    const lock = this.#locks.requests.lock(request);
    if (this.#locks.permits.limitOf(lock) === 0 || !this.#locks.canGrantFirstWaiter(lock)) return false;
    this.#due.add(lock);
    return true;
  }

  /** Appends an entry for each lock whose first waiter fits, and returns their number. The partition must be writable. */
  appendDue(nowMs: number): number {
    if (!this.#hasCheckedAll) for (const lock of this.#locks.permits.locks) this.#due.add(lock);
    this.#hasCheckedAll = true;
    let appended = 0;
    for (const lock of this.#due) {
      if (!this.#locks.canGrantFirstWaiter(lock)) continue;
      const body = endDelayBody(this.#locks, lock, 0, 0);
      this.#primary.append(EntryKind.endDelay, nowMs, body, 0, body.length);
      appended += 1;
    }
    this.#due.clear();
    return appended;
  }
}
