/**
 * Describes the keys of a request that has several, for the `keys` column of the operation table. Permissions, the
 * partition check, memory admission, expiry, ephemeral keys, store rejections, the guards of turns, and the client's
 * cache and call order all find a request's keys here, so a new request cannot miss one of them (C6).
 */

/** The payload of a multi-key request. It lists all keys, and the key in the header only selects the partition. */
export interface KeyList {
  /**
   * Returns a cursor over the keys of the payload that starts at `bytes[start]`. Other fields, such as a fence, may lie
   * between the payload and `limit`. The payload may not be validated yet, so the cursor must stop at a key that is
   * truncated. All callers share one cursor, which is valid only until the next call.
   */
  keysIn(bytes: Uint8Array, start: number, limit: number): KeyCursor;
  /** Returns whether `bytes[start, end)` is exactly one well-formed payload. */
  isValid(bytes: Uint8Array, start: number, end: number): boolean;
  /** Set if the apply function treats expired keys as absent. Otherwise the primary first logs their expiry (R23). */
  readonly checksExpiry?: boolean;
}

/** After each successful `next()`, the fields describe one use of a key. */
export interface KeyCursor {
  next(): boolean;
  readonly keyStart: number;
  readonly keyEnd: number;
  /** True if the outcome reveals something about the key, which requires the `read` permission. */
  readonly isRead: boolean;
  /** True if the request may change the key or publishes to it, which requires the `write` permission. */
  readonly isWrite: boolean;
  /** The maximum length of the value that the request stores at the key, or `NO_VALUE`. */
  readonly valueBytes: number;
  /** Set if that value can only replace one that is at least as long, so that it needs no memory (Y7). */
  readonly neverGrows?: boolean;
  /** Set if the key is the name of a channel (C31). */
  readonly isChannel?: boolean;
  /** Set if the apply function protects the key if it is ephemeral. Otherwise a write to it is rejected (C20). */
  readonly checksEphemeral?: boolean;
}

export const NO_VALUE = -1;

export function changesKey(key: KeyCursor): boolean {
  return key.isWrite && !key.isChannel;
}
