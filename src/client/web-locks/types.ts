/** The public types of the Web Locks API. They are compatible with the DOM types, but do not depend on them. */

/** A Web Lock has either one `exclusive` holder or any number of `shared` holders. */
export type WebLockMode = 'exclusive' | 'shared';

/** The options of `WebLockManager.request`. As in a browser, unknown options are ignored. */
export interface WebLockOptions {
  /** The lock mode. The default is `exclusive`. */
  mode?: WebLockMode | undefined;
  /** Whether to call the callback with null instead of waiting if the lock is not available. The default is false. */
  ifAvailable?: boolean | undefined;
  /**
   * Whether to take the lock from its holders, ahead of all waiting requests. It requires the `admin` permission. The
   * default is false.
   */
  steal?: boolean | undefined;
  /** Aborts the request while it is waiting. It has no effect once the callback has been called. */
  signal?: AbortSignal | undefined;
}

/** A granted Web Lock. It can be passed as the `fence` of a write to a key that has the hash tag of its scope. */
export interface WebLock {
  /** The name that was requested. */
  readonly name: string;
  /** The mode that was requested. */
  readonly mode: WebLockMode;
  /** The key of the underlying lock: the scope's prefix followed by the escaped name. */
  readonly key: string;
  /** The key of the lock with its namespace's prefix, which identifies the lock to an external resource. */
  readonly fullKey: string;
  /** The fencing token. Shared holders that were granted together have the same token. */
  readonly token: bigint;
  /** Aborts with an `AbortError` when the lock is stolen or lost. A normal release does not abort it. */
  readonly signal: AbortSignal;
}

/** Runs while the lock is held. It receives null only if `ifAvailable` was set and the lock was not available. */
export type WebLockCallback<T> = (lock: WebLock | null) => T;

/** Describes a holder of a Web Lock or a waiting request. */
export interface WebLockInfo {
  /** The name of the lock. */
  name: string;
  /** The mode that is held or requested. */
  mode: WebLockMode;
  /** Identifies the client. `keyval locks show` prints it as the session. */
  clientId: string;
}

/** The result of `WebLockManager.query`. */
export interface WebLockSnapshot {
  /** The holders of all locks in the scope. */
  held: WebLockInfo[];
  /** The waiting requests. Those for the same name are in queue order. */
  pending: WebLockInfo[];
}
