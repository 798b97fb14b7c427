/**
 * Layouts of the requests and replies that export a partition as pages of NDJSON and that compute digests.
 * docs/internals/protocol.md specifies them in full.
 */

/**
 * The body of XPRT, the request for one page of an export:
 *
 *   timeLeftMs u32 | flags u8 | partition u16 | snapshot u32 (0 opens a new snapshot) |
 *   rowsMax u32 (0 for as many rows as fit) | prefixLength u16 | prefix
 */
export const EXPORT_FLAGS = 4;
export const EXPORT_PARTITION = 5;
export const EXPORT_SNAPSHOT = 7;
export const EXPORT_ROWS_MAX = 11;
export const EXPORT_PREFIX_LENGTH = 15;
export const EXPORT_PREFIX = 17;
export const ExportFlag = {
  /** Ends the export early and releases its snapshot. */
  close: 1,
  /** Keeps the export's snapshot open without requesting a page. */
  keep: 2,
  /** In the first request, selects pages of packed rows (base/wire-rows.ts) instead of NDJSON. */
  packed: 4,
} as const;

/**
 * The body of XPRD, one page of an export:
 *
 *   flags u8 | revision u64 | partition u16 | snapshot u32 | length u32 | rows u32 | check 32 bytes | text …
 *
 * With the `fragmented` flag, the text follows in FRAG frames. That flag and `length` have the same positions as in a
 * GOTK reply.
 */
export const EXPORTED_FLAGS = 0;
export const EXPORTED_EPOCH = 1;
export const EXPORTED_PARTITION = 9;
export const EXPORTED_SNAPSHOT = 11;
export const EXPORTED_LENGTH = 15;
export const EXPORTED_ROWS = 19;
export const EXPORTED_CHECK = 23;
export const EXPORTED_TEXT = 55;
export const CHECK_BYTES = 32;
export const ExportedFlag = { last: 1, fragmented: 2 } as const;

/**
 * The body of HASH, the request for the digest of a value or a partition:
 *
 *   timeLeftMs u32 | kind u8 | partition u16 | revision u64 | keyLength u16 | key
 */
export const HASH_KIND = 4;
export const HASH_PARTITION = 5;
export const HASH_EPOCH = 7;
export const HASH_OPERATION = 11;
export const HASH_KEY_LENGTH = 15;
export const HASH_KEY = 17;
export const HashKind = {
  /** Requests the SHA-256 hash of the key's value. */
  value: 0,
  /** Requests the digest of a partition's contents at the given revision, or at the current revision if that is 0. */
  partition: 1,
} as const;

/**
 * The body of HSHD, the reply with a digest. `count` is the value's length in bytes or the partition's number of keys.
 *
 *   state u8 | revision u64 | count u48 | digest …
 */
export const HASHED_STATE = 0;
export const HASHED_EPOCH = 1;
export const HASHED_COUNT = 9;
export const HASHED_DIGEST = 15;
export const HashedState = {
  /** The key does not exist. */
  absent: 0,
  digest: 1,
  /** The replica is already past the requested revision. The reply contains its current revision. */
  passed: 2,
  /** The replica did not reach the requested revision in time. The reply contains its current revision. */
  notReached: 3,
} as const;
