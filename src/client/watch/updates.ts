/** The options of a watch, and the updates that it yields. */
import type { KeyvalError } from '../../errors.ts';
import type { Key } from '../input/key-buffer.ts';

/** The options of `mirror`. They also apply to `watch`. */
export interface MirrorOptions {
  /** Ends the watch or mirror with KV_ABORTED. */
  readonly signal?: AbortSignal;
  /**
   * How long to wait for the first `synced` update, in milliseconds. The time in which your loop handles updates does
   * not count. By default, the keys may take any time to list, and an unavailable partition may delay the start for the
   * client's `timeoutMs`, or without a limit with `startOffline`. After the first `synced` update, an unavailable
   * partition causes a `stale` update and never an error.
   */
  readonly timeoutMs?: number;
}

/** The options of `watch`. Exactly one of `key` and `prefix` is required. */
export type WatchOptions = WatchFields &
  ({ readonly key: Key; readonly prefix?: never } | { readonly prefix: Key; readonly key?: never });

/** The fields of {@link WatchOptions}. */
interface WatchFields extends MirrorOptions {
  /** Watches this key. */
  readonly key?: Key;
  /** Watches all keys that start with this prefix. The empty prefix matches every key. */
  readonly prefix?: Key;
  /**
   * Resumes after the update with this cursor, which must come from a watch of the same key or prefix. Null and
   * undefined mean that there is no cursor.
   */
  readonly after?: string | null | undefined;
  /** Whether events include values. The default is true. */
  readonly values?: boolean;
}

/**
 * The reason for an event.
 *
 * - `write`: a client wrote the key.
 * - `list`: the key already existed when the keys were listed after a reset.
 * - `delete`: a client deleted the key.
 * - `expire`: the key's TTL ended.
 * - `evict`: the key was evicted before its TTL ended, because a node was near its memory limit.
 * - `release`: the key was ephemeral, and its lock was released or lost.
 * - `reset`: only in a mirror: the key no longer existed when the keys were listed after a reset.
 */
export type EventCause = 'write' | 'list' | 'delete' | 'expire' | 'evict' | 'release' | 'reset';

/** A change to one key. */
export interface WatchEvent<V> {
  /** Whether the key has a new value or no longer exists. */
  readonly type: 'put' | 'delete';
  /** The key decoded as UTF-8 text. */
  readonly key: string;
  /** The exact bytes of the key. Use them if keys may not be valid UTF-8. */
  readonly keyBytes: Uint8Array;
  /**
   * The new value. It is null for a delete and with `values: false`.
   * @throws KeyvalError `error` on access, if that is set. The watch itself continues.
   */
  readonly value: V | null;
  /**
   * Set if the event lacks its value, so check it before you read `value`. The code is KV_USAGE if the codec or schema
   * rejects the value. It is KV_TOO_LARGE for a value above 64 KiB, which you can read with `get`. The events of a
   * mirror include such values.
   */
  readonly error?: KeyvalError;
  /** The size of the new value in bytes. It is null for a delete and with `values: false`. */
  readonly size: number | null;
  /** The revision of the change. The changes of one transaction share a revision. */
  readonly revision: bigint;
  /** The reason for the event. */
  readonly cause: EventCause;
}

/**
 * The reason for a reset.
 *
 * - `start`: the watch has no complete state to resume from.
 * - `lagged`: the nodes no longer have the changes that the watch has not received.
 * - `data-loss`: the cluster has lost writes or is another cluster, so keys may have returned to earlier values.
 */
export type ResetReason = 'start' | 'lagged' | 'data-loss';

/**
 * An update of a watch. Pass its `cursor` as `after` to resume after it.
 *
 * - `reset`: drop your state. The existing keys follow as `changes`, and then `synced`. `isLagging` is set if the watch
 *   has repeatedly failed to get there, because the keys change faster than it is read.
 * - `changes`: apply the `events` in order. After `synced`, an update never contains only a part of a transaction.
 * - `synced`: your state is complete and live.
 * - `stale`: a partition is unavailable, so your state may be outdated. `synced` follows when it has recovered.
 */
export type WatchUpdate<V> =
  | { readonly type: 'reset'; readonly reason: ResetReason; readonly isLagging?: true; readonly cursor: string }
  | { readonly type: 'changes'; readonly events: readonly WatchEvent<V>[]; readonly cursor: string }
  | { readonly type: 'synced'; readonly cursor: string }
  | { readonly type: 'stale'; readonly cursor: string };
