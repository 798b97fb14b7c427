/**
 * Ends lock-delays at the primary (L13). A lost lock that has a lock-delay stays locked until the delay expires, and
 * the primary then appends an entry that releases it. The expiry times are replicated, so they survive a failover.
 */
import { writeU16, writeU32 } from '../../base/bytes.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import * as layout from '../../replication/entry-layout.ts';
import type { Primary } from '../../replication/primary.ts';

const NO_NAME: Uint8Array = new Uint8Array(0);

export class LockDelays {
  readonly #locks: LockTable;
  readonly #primary: Primary;
  /**
   * The lock requests for which an `endDelay` entry has been appended, with their expiry times. The time is stored
   * because request numbers are reused.
   */
  readonly #ending: Map<number, number> = new Map();

  constructor(locks: LockTable, primary: Primary) {
    this.#locks = locks;
    this.#primary = primary;
  }

  /**
   * Appends an `endDelay` entry for each lock-delay that has expired at log time `nowMs`. Returns true if any entry was
   * appended.
   */
  endDue(nowMs: number): boolean {
    const { requests } = this.#locks;
    if (requests.abandonedCount === 0) {
      if (this.#ending.size > 0) this.#ending.clear();
      return false;
    }
    let some = false;
    for (const request of requests.abandoned) {
      const dueMs = requests.untilMs(request);
      if (dueMs > nowMs || this.#ending.get(request) === dueMs) continue;
      this.#ending.set(request, dueMs);
      this.#append(request, nowMs);
      some = true;
    }
    return some;
  }

  #append(request: number, nowMs: number): void {
    const { requests } = this.#locks;
    const slot = requests.lock(request);
    const body = endDelayBody(this.#locks, slot, requests.tokenEpoch(request), requests.tokenOperation(request));
    this.#primary.append(EntryKind.endDelay, nowMs, body, 0, body.length);
  }
}

/** Returns the body of an `endDelay` entry for the lock in `slot` and the token, with an operator's name `by`. */
export function endDelayBody(
  locks: LockTable,
  slot: number,
  epoch: number,
  operation: number,
  by: Uint8Array = NO_NAME,
): Uint8Array {
  const length = locks.keyLength(slot);
  const body = new Uint8Array(layout.EXPIRE_KEY + length + by.length);
  writeU32(body, 0, epoch);
  writeU32(body, 4, operation);
  writeU16(body, layout.EXPIRE_KEY_LENGTH, length);
  locks.copyKey(slot, body, layout.EXPIRE_KEY);
  body.set(by, layout.EXPIRE_KEY + length);
  return body;
}
