/** The public option, event and result types of the Vine API. */

/** The result of a read: `T` from a member in this process, or `Promise<T>` from `kv.vine`, which queries a node. */
export type Answer<T, IsRemote extends boolean> = IsRemote extends true ? Promise<T> : T;

/** A member of the gossip group, as returned by `members()` and passed to `member` listeners. */
export interface VineMember {
  /** The member's name. For a cluster node, this is the node's address. */
  readonly name: string;
  /** A random hexadecimal ID of the member's process. It changes on every restart. */
  readonly incarnation: string;
  /** The `IP:port` addresses that the member advertises. */
  readonly addresses: readonly string[];
  /**
   * The member's state. It is `suspect` after a failed probe, `dead` if it did not refute the suspicion in time, and
   * `left` after a graceful shutdown.
   */
  readonly state: 'alive' | 'suspect' | 'dead' | 'left';
  /** True for the vine's own member. On `kv.vine`, true for the node that the client is using. */
  readonly isSelf: boolean;
}

/** Describes the write that a `data` listener is called for. */
export interface VineChange {
  /** The key that was written or deleted. */
  readonly key: string;
  /** The name of the member that made the write. */
  readonly origin: string;
  /** The time of the write in Unix milliseconds, on the clock that the members agree on. */
  readonly timeMs: number;
}

/** A listener for one key. `value` is undefined if the key was deleted. */
export type KeyListener<T = unknown> = (value: T | undefined, change: VineChange) => unknown;

/**
 * The values of one key. Await it to get the value as soon as the key exists. Iterate over it with `for await` to get
 * the current value and then newer ones, with undefined for a deletion, until the vine ends.
 */
export interface KeyValues<T = unknown>
  extends Pick<Promise<T>, 'then' | 'catch' | 'finally'>,
    AsyncIterable<T | undefined> {}

/** Options that turn `get`, `set` or `delete` into a quorum call. Pass `{}` to use the defaults. */
export interface QuorumOptions {
  /** The number of members that act as the key's replicas. Default: 3. */
  readonly n?: number;
  /** The number of replicas that must reply to a read, from 1 to `n`. Default: a majority of `n`. */
  readonly r?: number;
  /** The number of replicas that must store a write, from 1 to `n`. Default: a majority of `n`. */
  readonly w?: number;
  /** How long to wait for the quorum, in milliseconds. Default: 1,000. `kv.vine` waits at most 60,000. */
  readonly timeoutMs?: number;
}

/** The options of `ready()`. */
export interface VineReadyOptions {
  /** How long to wait before rejecting with KV_DEADLINE, in milliseconds. Default: no limit. */
  readonly timeoutMs?: number;
}

/** The options of `election()`. All voters must pass the same `topic`, `total` and `min`. */
export interface ElectionOptions {
  /** The name that identifies the election, 1 to 256 bytes. */
  readonly topic: string;
  /** The number of voters, from 1 to 5,000. Only the first `total` votes count. */
  readonly total: number;
  /**
   * The number of identical votes that decide the election. It must be more than half of `total`. Default: the smallest
   * majority.
   */
  readonly min?: number;
  /**
   * When the election ends if no value has won. Either a deadline (a Date, a date string or Unix milliseconds) or a
   * duration (milliseconds, or a string such as `'30s'`), at most about three years away. Default: one minute.
   */
  readonly expire?: Date | string | number;
}

/** The details of a decided election, passed to the `quorum` listener. */
export interface ElectionResult {
  /** The names of the voters that voted for the winning value. */
  readonly voters: readonly string[];
  /** A fencing token for the action, or undefined if the election ran without a cluster. */
  readonly token: bigint | undefined;
}

/** The events of a vine, with the signatures of their listeners. */
export interface VineEvents {
  /** Emitted for the current value of every key and then for each change. `value` is undefined for a deletion. */
  data: (key: string, value: unknown, change: VineChange) => unknown;
  /** An alias of `data`. */
  gossip: VineEvents['data'];
  /** Emitted when another member joins (`alive`), fails (`dead`) or shuts down (`left`). */
  member: (member: VineMember) => unknown;
  /**
   * Emitted at the voter that is chosen to act on an election's result. The action counts as complete when the promise
   * returned by the listener settles. If this voter fails before then, another voter receives the event.
   */
  quorum: (topic: string, value: unknown, result: ElectionResult) => unknown;
  /** Emitted when an election's time runs out without a quorum. */
  expire: (topic: string) => unknown;
  /**
   * Emitted for background failures and for errors thrown by other listeners. If there is no `error` listener, the
   * error becomes an uncaught exception.
   */
  error: (error: Error) => unknown;
}
