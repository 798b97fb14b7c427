/**
 * The types of the administration requests (CLUS) that inspect and break locks, and of their replies (L14). They are
 * sent as JSON, and later versions may add fields. Fencing tokens are decimal strings, and sessions are hexadecimal
 * prefixes of their ids. Times are durations in milliseconds, so that no clocks need to be compared.
 *
 * A listing starts at the cursor `{"partition":0,"slot":0}`, and restarts after KV_NOT_FOUND. A client that queries all
 * nodes can use `walked` to detect a partition that moved and was reported twice or not at all.
 *
 * Only the key's primary serves `lock` and `break-lock`; other nodes reply with MOVD. `break-lock` names tokens, so a
 * repeated request receives the same reply and cannot affect a later holder. The tokens from before and after a
 * conversion both match. It fails with KV_NOT_HELD unless the lock is held, or was recently broken, with one of them.
 */

/** A key, given as a string or, if it is not valid UTF-8, as base64. */
export type KeyName = { readonly key: string } | { readonly key64: string };

/**
 * The position at which a listing of locks continues. A position within a partition is valid only in the epoch that
 * produced it.
 */
export interface LocksCursor {
  /** The number of the partition in which the listing continues. */
  readonly partition: number;
  /** The slot in the partition's lock table at which the listing continues. */
  readonly slot: number;
  /** The partition's epoch when the cursor was produced. A first request omits it. */
  readonly epoch?: number;
}

export type LockRequest =
  /** Lists one page of the locks in the partitions for which the node is primary. */
  | {
      readonly command: 'locks';
      readonly from: LocksCursor;
      /** The maximum number of locks to return. Locks with the most waiters come first, then those held longest. */
      readonly limit: number;
      /** Selects only the locks whose key starts with this prefix. */
      readonly prefix?: KeyName;
      /** Selects only the locks that this `LockSearch` finds. */
      readonly search?: string;
      /**
       * Selects only the locks that have waiters. They are returned unsorted, each with up to NAMED_PER_LOCK_MAX
       * holders and waiters.
       */
      readonly waited?: boolean;
      /** Returns all selected locks in the form that `waited` uses, regardless of `limit`. */
      readonly detailed?: boolean;
    }
  /** Inspects one lock. With `page`, the reply is `{ page }`. */
  | { readonly command: 'lock'; readonly name: KeyName; readonly page?: LockPageRequest }
  /** Forcibly releases the lock for the holders that have these fencing tokens. */
  | { readonly command: 'break-lock'; readonly name: KeyName; readonly tokens: readonly string[] };

/** A request for one page of a lock's holders or waiters. */
export interface LockPageRequest {
  readonly list: 'holders' | 'waiters';
  /** The `next` cursor of the previous page. Omit it to request the first page. */
  readonly from?: string;
}

/** One page of a lock's holders or waiters. */
export interface LockPage {
  /** HolderFacts or WaiterFacts, in the order of the list. */
  readonly entries: readonly OwnerFacts[];
  /**
   * True if the page starts at the head of the list. If the request had a `from` cursor, that cursor was no longer
   * valid, and the caller must discard the previous pages.
   */
  readonly isFirst: boolean;
  /** The cursor for the next page, or null on the last page. */
  readonly next: string | null;
}

/** The maximum number of fencing tokens in one request to break a lock. */
export const BROKEN_TOKENS_MAX = 100;
/**
 * The maximum number of holders and of waiters that a reply lists for one lock. The counts in the reply include all.
 */
export const NAMED_PER_LOCK_MAX = 100;
/** The maximum number of holders shown for each lock in a listing of many locks. */
export const HOLDERS_LISTED_MAX = 4;
/** The maximum number of locks in one reply. */
export const LOCKS_LISTED_MAX = 1000;
/** The maximum key length in a listing of locks. Longer keys are truncated. */
export const KEY_LISTED_BYTES_MAX = 1024;

/**
 * The number of hex digits of a session id that are shown: enough to distinguish sessions, but not to impersonate one.
 */
export const SESSION_SHOWN_DIGITS = 16;

/** Describes a client that holds a lock or is waiting for it. */
export interface OwnerFacts {
  /**
   * The hexadecimal prefix of the session id. Empty if the session has ended and only its lock-delay remains (see
   * `abandonedForMs`).
   */
  readonly session: string;
  /** The client's name, which identifies its host and process. */
  readonly name: string;
  /**
   * The remote address of the client's latest connection to the primary, or null if there is no open, direct
   * connection.
   */
  readonly from: string | null;
  /**
   * The id of the flow (a sequential task within the session) that made the request, or 0 if the client did not specify
   * one.
   */
  readonly flow: number;
  /** The lock mode, from 0 (null) to 5 (exclusive). See lock-mode.ts. */
  readonly mode: number;
  /** The label that the client gave its lock request, or '' if it gave none. */
  readonly label: string;
  /** The number of permits, if the request is for a semaphore. */
  readonly permits?: number;
  /** The limit that the caller passed, if the request is for a semaphore. */
  readonly limit?: number;
}

/** Describes a holder of a lock. */
export interface HolderFacts extends OwnerFacts {
  /** The holder's fencing token, as a decimal string. */
  readonly token: string;
  /** How long the lock has been held. */
  readonly heldMs: number;
  /** The duration of the session's lease, or null if the session has ended. */
  readonly leaseMs: number | null;
  /** The remaining time of the session's lease according to the primary, or null if the session has ended. */
  readonly leaseLeftMs: number | null;
  /** The lock-delay that the holder requested: how long the key stays locked if the holder's lease expires. */
  readonly delayMs: number;
  /** The remaining lock-delay if the holder has lost the lock, or null if the lock is still held. */
  readonly abandonedForMs: number | null;
}

/** Describes a request that is waiting for a lock. */
export interface WaiterFacts extends OwnerFacts {
  /** How long the request has been waiting. */
  readonly waitedMs: number;
  /** The waiter's fencing token if it already holds the lock and is converting to another mode. Null otherwise. */
  readonly holds: string | null;
}

/** Describes one lock, with its holders and waiters. */
export type LockFacts = KeyName & {
  /** The number of the partition that contains the lock. */
  readonly partition: number;
  /** The full length of the key. A listing truncates keys that are longer than `KEY_LISTED_BYTES_MAX`. */
  readonly keyBytes: number;
  /** The highest limit among the holders and waiters, if the lock is used as a semaphore. */
  readonly limit?: number;
  /** The number of permits that all holders have together, if the lock is used as a semaphore. */
  readonly permitsHeld?: number;
  /** Present if the holder has stored an ephemeral key under the lock's key, as a leader or a registration does. */
  readonly hasEphemeralKey?: true;
  /** The holders of the lock. The list may be truncated. */
  readonly holders: readonly HolderFacts[];
  /** The total number of holders, including any that `holders` omits. */
  readonly holderCount: number;
  /** The waiting requests in the order in which they will be served: mode conversions first, then new requests. */
  readonly waiters: readonly WaiterFacts[];
  /** The total number of waiters, including any that `waiters` omits. */
  readonly waiterCount: number;
};

/** One page of a node's listing of locks. */
export interface LocksAnswer {
  /** The locks that matched the request, up to its `limit`. */
  readonly locks: readonly LockFacts[];
  /** The number of examined locks that matched the request, including those omitted because of `limit`. */
  readonly matching: number;
  /** The number of partitions that were scanned to the end for this reply. */
  readonly partitions: number;
  /** The partitions that were examined, each with its number of matching locks. */
  readonly walked: readonly (readonly [partition: number, matching: number])[];
  /** Present if the node has applied the request's `search`. */
  readonly searched?: true;
  /** The cursor for the next page, or null on the last page. */
  readonly next: LocksCursor | null;
}

/**
 * The reason why a holder lost a lock:
 *
 *   expired       the session was not renewed within its lease
 *   closed        the session was closed while it held the lock
 *   given-back    the client found that its lease had expired, and released the lock
 *   broken        an operator forcibly released the lock, or another client stole it
 *   delay-ended   an operator ended the lock-delay of a lock that was already lost
 */
export type LossFactsCause = 'expired' | 'closed' | 'given-back' | 'broken' | 'delay-ended';

/** Describes one occasion on which a holder lost a lock. */
export interface LossFacts {
  /** The reason why the holder lost the lock. */
  readonly cause: LossFactsCause;
  /** The number of milliseconds since the lock was lost. */
  readonly lostMs: number;
  /** The hexadecimal prefix of the holder's session id. */
  readonly session: string;
  /** The holder's client name. */
  readonly name: string;
  /** The holder's fencing token, as a decimal string. */
  readonly token: string;
  /** The mode in which the lock was held, from 0 (null) to 5 (exclusive). */
  readonly mode: number;
  /** The id of the sequential task within the session that held the lock, or 0 if unspecified. */
  readonly flow: number;
  /** The label that the holder gave its lock request, or '' if it gave none. */
  readonly label: string;
  /** How long the lock had been held when it was lost. */
  readonly heldMs: number;
  /** The lock-delay: how long the key stayed locked after the loss. */
  readonly delayMs: number;
  /** The name of the client that broke the lock or ended its lock-delay, or '' if the loss had another cause. */
  readonly by: string;
}

/** The reply to a request that inspects one lock. */
export interface LockAnswer {
  /** The current state of the lock, or null if it is not held. */
  readonly lock: LockFacts | null;
  /** The number of the partition that contains the lock's key. */
  readonly partition: number;
  /** The most recent occasions on which a holder lost this lock, newest first. */
  readonly losses: readonly LossFacts[];
  /** How far back the partition's history of lost locks is complete, in milliseconds. */
  readonly lossesKnownMs: number;
}

/** The reply to a request that forcibly releases a lock. */
export interface BrokenAnswer {
  /** The grants that were forcibly released. */
  readonly broken: readonly LossFacts[];
  /** The state of the lock after it was broken, or null if it is no longer held. */
  readonly lock: LockFacts | null;
}

/** Formats a 64-bit fencing token as a decimal string. */
export function tokenText(epoch: number, operation: number): string {
  return `${(BigInt(epoch) << 32n) | BigInt(operation >>> 0)}`;
}
