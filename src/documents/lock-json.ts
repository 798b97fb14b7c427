/** The JSON documents of the routes under `/locks`. Times are durations in milliseconds, and tokens are decimal strings. */
import type { LockHolder, LockInfo, LockList, LockWaiter, PastLoss } from '../client/admin/lock-admin.ts';
import type { KeyName } from '../protocol/lock-facts.ts';

export type HolderDocument = Omit<LockHolder, 'token'> & { readonly token: string };
export type WaiterDocument = Omit<LockWaiter, 'holds'> & { readonly holds: string | null };
export type LossDocument = Omit<PastLoss, 'token'> & { readonly token: string };

export type LockKind = 'lock' | 'semaphore' | 'leader' | 'registration' | 'barrier';

/** A lock's key, or only its start if `isKeyTruncated` is true. `keyBytes` is the length of the complete key. */
export type ListedKey = KeyName & { readonly keyBytes: number; readonly isKeyTruncated: boolean };

export type LockDocument = ListedKey &
  Pick<LockInfo, 'partition' | 'limit' | 'permitsHeld' | 'holderCount' | 'waiterCount'> & {
    readonly kind: LockKind;
    readonly holders: readonly HolderDocument[];
    readonly waiters: readonly WaiterDocument[];
  };

/** The partitions and nodes that are missing from a listing. */
export interface MissingDocument {
  readonly silentPartitions: number;
  readonly errors: readonly { readonly endpoint: string; readonly code: string; readonly message: string }[];
}

export interface LockListDocument extends MissingDocument {
  readonly locks: readonly LockDocument[];
  /** The number of matching locks, including those beyond the limit. */
  readonly matching: number;
  /** True if matching locks are or may be missing, for any reason. */
  readonly truncated: boolean;
  /** The number of locks on older nodes that could not be searched completely. */
  readonly unsearched: number;
}

export type LockStateDocument = KeyName & {
  readonly partition: number;
  readonly lock: LockDocument | null;
  readonly losses: readonly LossDocument[];
  readonly lossesKnownMs: number;
};

export type BrokenLockDocument = KeyName & {
  readonly broken: readonly LossDocument[];
  readonly lock: LockDocument | null;
};

export interface OwnerDocument {
  /** Identifies one flow of one session. */
  readonly id: string;
  readonly name: string;
  readonly flow: number;
}

/** An edge of the wait-for graph. */
export type WaitDocument = ListedKey & {
  readonly kind: LockKind;
  readonly from: OwnerDocument;
  /** The holder or the request ahead in the queue, or null if a lock-delay blocks the lock. */
  readonly to: OwnerDocument | null;
  readonly wanted: LockWaiter['mode'];
  /** The mode in which `to` holds the lock, and for how long. Both are null if `to` is ahead in the queue. */
  readonly held: LockHolder['mode'] | null;
  readonly heldMs: number | null;
  readonly waitedMs: number;
  /** The 1-based index in `cycles` of the cycle that contains this edge, or null. */
  readonly cycle: number | null;
};

export interface WaitGraphDocument extends MissingDocument {
  /** The edges of the cycles in their order, then the first edges of every lock, then the others. */
  readonly waits: readonly WaitDocument[];
  /** The number of edges, including those beyond the limit. */
  readonly waitCount: number;
  /** The cycles that have an edge in `waits`, each with its total number of edges. */
  readonly cycles: readonly { readonly length: number; readonly isCertain: boolean }[];
  readonly cycleCount: number;
  /** False if some locks, holders or waiters could not be read, so that cycles may be missing. */
  readonly isComplete: boolean;
}

export function holderDocument({ token, ...holder }: LockHolder): HolderDocument {
  return { ...holder, token: `${token}` };
}

export function waiterDocument({ holds, ...waiter }: LockWaiter): WaiterDocument {
  return { ...waiter, holds: holds === null ? null : `${holds}` };
}

export function lossDocument({ token, ...loss }: PastLoss): LossDocument {
  return { ...loss, token: `${token}` };
}

export function missingNodes({ silentPartitions, errors }: LockList): MissingDocument {
  return {
    silentPartitions,
    errors: errors.map(({ endpoint, error: { code, message } }) => ({ endpoint, code, message })),
  };
}
