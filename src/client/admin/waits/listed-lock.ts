/** Derives the edges of the wait-for graph from one lock: which holders and earlier waiters block each waiter. */
import { isCompatible } from '../../../base/lock-mode.ts';
import { type FullLockModeName, modeOf } from '../../input/lock-options.ts';
import type { LockHolder, LockInfo, LockWaiter } from '../lock-admin.ts';

/**
 * A lock owner in the wait-for graph: one flow (an independent task within a client session). Locks that a session
 * takes outside any flow belong to its flow 0.
 */
export interface Owner {
  readonly id: string;
  /** The name of the session. It is empty if the key is blocked by a lock-delay, which has no holder. */
  readonly name: string;
  readonly flow: number;
}

/** An edge of the wait-for graph: `from` waits for a lock that `to` holds or is queued for. */
export interface Wait {
  readonly from: Owner;
  readonly to: Owner;
  /** The text that the caller of `waitGraph` has chosen for the lock's key. */
  readonly key: string;
  readonly wanted: FullLockModeName;
  /** The mode in which `to` holds the lock, and for how long. Both are null if `to` is ahead in the queue. */
  readonly held: FullLockModeName | null;
  readonly heldMs: number | null;
  readonly waitedMs: number;
}

export function ownerId({ session, flow }: LockWaiter | LockHolder): string {
  return `${session} ${flow}`;
}

/** Returns an ID for one grant of a lock, made of the owner and the fencing token. */
export function grantId(party: LockWaiter | LockHolder, token: bigint | null): string {
  return `${ownerId(party)} ${token}`;
}

function delayId(key: string): string {
  return `delay of ${key}`;
}

/** Returns true if the edge leads to the lock-delay of a lost lock instead of to a client. */
export function isBlockedByDelay({ to, key }: Wait): boolean {
  return to.id === delayId(key);
}

function ownerOf(party: LockWaiter | LockHolder): Owner {
  return { id: ownerId(party), name: party.name, flow: party.flow };
}

export class ListedLock {
  readonly waiters: readonly LockWaiter[];
  readonly #holders: readonly LockHolder[];
  readonly #key: string;
  readonly #blockers: Map<FullLockModeName, LockHolder[]> = new Map();
  #grants: Map<string, LockHolder> | null = null;
  #permitBlockers: LockHolder[] | null = null;

  constructor(lock: LockInfo, key: string) {
    this.waiters = lock.waiters;
    this.#holders = lock.holders;
    this.#key = key;
  }

  /** Returns the holders whose mode is incompatible with `mode`. */
  blockersOf(mode: FullLockModeName): readonly LockHolder[] {
    const blockers =
      this.#blockers.get(mode) ?? this.#holders.filter((holder) => !isCompatible(modeOf(mode), modeOf(holder.mode)));
    this.#blockers.set(mode, blockers);
    return blockers;
  }

  /**
   * Returns the holders that `waiter` waits for. For a semaphore they include the holders of its permits, which the search
   * for cycles ignores because the waiter does not need all of them to release (C24).
   */
  awaitedBy({ mode, permits }: LockWaiter): readonly LockHolder[] {
    if (permits === undefined) return this.blockersOf(mode);
    this.#permitBlockers ??= [...this.blockersOf(mode), ...this.#holders.filter((one) => one.permits !== undefined)];
    return this.#permitBlockers;
  }

  /**
   * Returns the grant that `waiter` already holds and wants to convert to another mode, or undefined if the request is
   * not a conversion.
   */
  grantOf(waiter: LockWaiter): LockHolder | undefined {
    if (waiter.holds === null) return undefined;
    this.#grants ??= new Map(this.#holders.map((holder) => [grantId(holder, holder.token), holder]));
    return this.#grants.get(grantId(waiter, waiter.holds));
  }

  /**
   * Returns true if `waiter` must wait for the request ahead of it in the queue. A mode conversion bypasses the queue,
   * unless it converts from the null mode.
   */
  isQueued(waiter: LockWaiter): boolean {
    return waiter.holds === null || this.grantOf(waiter)?.mode === 'null';
  }

  waitForHolder(waiter: LockWaiter, holder: LockHolder): Wait {
    const to = holder.abandonedForMs === null ? ownerOf(holder) : { id: delayId(this.#key), name: '', flow: 0 };
    return this.#wait(waiter, to, holder.mode, holder.heldMs);
  }

  waitBehind(waiter: LockWaiter, ahead: LockWaiter): Wait {
    return this.#wait(waiter, ownerOf(ahead), null, null);
  }

  #wait(waiter: LockWaiter, to: Owner, held: FullLockModeName | null, heldMs: number | null): Wait {
    return { from: ownerOf(waiter), to, key: this.#key, wanted: waiter.mode, waitedMs: waiter.waitedMs, held, heldMs };
  }
}
