/**
 * The wire format of a partition snapshot, which transfers the committed state to another replica (R21).
 *
 * A snapshot is a sequence of *slices*, and each slice holds complete *parts*. The checksums of the slices are chained.
 * A slice that is corrupt, missing, duplicated or from another snapshot is therefore detected on arrival, and the last
 * checksum covers all slices. Numbers are big-endian.
 *
 *     slice            checksum u32 | sequence u32 | parts …
 *                      The checksum is the CRC-32 of the rest of the slice, seeded with the previous checksum.
 *                      The sequence starts at 0.
 *     part             tag u8 | length u32 | body
 *
 *      1 head          version u8 | partition u16 | epoch u32 | operation u32 | position u48 | timeMs u48 |
 *                      last outcome (epoch u32, operation u32, payload u32 u32) | per epoch (epoch u32, start u48)
 *     16 base          Only in a differential snapshot (S36): the sum of all buckets of the digest u32 u32 |
 *                      one bit per bucket, lowest first. The snapshot has the keys of the buckets whose bit is set.
 *      2 freeSlots     The free session slots, u32 each. They are reused from the end of the list.
 *      3 session       slot u32 | epoch u32 | operation u32 | lowest unanswered sequence u32 | leaseMs u32 |
 *                      session ID 16 bytes | name
 *     23 user          Follows a session of a user: the user's ID u32
 *      4 record        The outcome of a request of the preceding session, retained for retries:
 *                      offset from the lowest unanswered sequence u16 | status u8 | epoch u32 | operation u32 |
 *                      payload u32 u32
 *     24 reply         Replaces part 4 for a read (R30):
 *                      offset from the lowest unanswered sequence u16 | the body of its GOTK
 *      5 lock          key
 *      6 request       A request for the preceding lock, in queue order with the holders first:
 *                      number u32 | state u8 (RequestState) | session slot u32 (2^32 − 1 if none) | sequence u32 |
 *                      token u32 u32 | sinceMs u48 | mode u8 | flow u32 | delayMs u32 | untilMs u48 | label
 *     19 permits       Follows a request for permits: limit u16 | permits u16 | its slots, u16 each, unless it waits
 *     12 conversion    A mode conversion by a holder of the preceding lock, in queue order. Conversions from
 *                      the null mode appear among the waiting requests:
 *                      number u32 | former u8 (1 for the previous mode, 0 for the awaited mode) | mode u8 |
 *                      sequence u32 | token u32 u32 | sinceMs u48
 *     13 held          Request numbers, u32 each: each session's locks in the order in which they were granted.
 *      7 waits         Request numbers, u32 each: each session's waits in the order in which they started.
 *      8 freeRequests  The free request numbers, u32 each. They are reused from the end of the list.
 *     14 losses        Starts the history of lost locks: total count u48 | log time since which it is complete u48
 *     15 loss          One of the most recently lost locks, oldest first:
 *                      cause u8 | atMs u48 | key length u16 | token u32 u32 | mode u8 | flow u32 | sinceMs u48 |
 *                      delayMs u32 | has session u8 | session ID 16 bytes, if present | name text16 |
 *                      label text16 | by text16 | first bytes of the key
 *     17 earlyLocks    Empty. Present if every lock request so far has skipped the grace period (C22).
 *     18 feed          `RangeKind` u8 | revision of the latest change u32 u32 | [owner u32] | key, channel or prefix
 *     20 unsettled     If the cluster has a store (S37): settled position u48 |
 *                      age of the oldest later change in ms u48 |
 *                      position after which all changed keys are listed u48 |
 *                      position of the last change u48
 *     21 changedKeys   Follows part 20 in `through` mode. For each key: `hashBytes` u32 | position of its change u48
 *     22 changedNames  Follows if a key has changed, and covers the names of those keys: prefix length u8 |
 *                      for each name: position of its change u48 | length u8 | name. A name of the prefix length
 *                      stands for all keys that start with it.
 *      9 entry         key length u16 | value length u32 | epoch u32 | operation u32 | deadlineMs u64 | key | value
 *                      The deadline is in log time. It is 0 without a TTL, and 2^53 − 1 for an ephemeral key.
 *     10 more          Further bytes of the preceding entry's value, if it did not fit into one slice.
 *     11 end           The counts: sessions u32 | locks u32 | waits u32 | keys u32
 *                      In a differential snapshot, `keys` includes those that the receiver retains from its base copy.
 *
 * Parts appear in the order listed, and sessions in any order among themselves. Session slots and request numbers are
 * preserved, including their free lists, because the results of later log entries refer to them. The slots of keys and
 * locks are not preserved, because no log entry's effect depends on them.
 */
import { KeyvalError } from '../../errors.ts';

export const FORMAT_VERSION = 2;
export const SLICE_HEAD_BYTES = 8;
export const PART_HEAD_BYTES = 5;

export const Part = {
  head: 1,
  freeSlots: 2,
  session: 3,
  record: 4,
  lock: 5,
  request: 6,
  waits: 7,
  freeRequests: 8,
  entry: 9,
  more: 10,
  end: 11,
  conversion: 12,
  held: 13,
  losses: 14,
  loss: 15,
  base: 16,
  earlyLocks: 17,
  feed: 18,
  permits: 19,
  unsettled: 20,
  changedKeys: 21,
  changedNames: 22,
  user: 23,
  reply: 24,
} as const;

export const RequestState = { granted: 0, waiting: 1, abandoned: 2 } as const;
export const NO_SESSION = 0xffff_ffff;

/** This and the following constants are the sizes of the fixed-length fields in the body of each kind of part. */
export const HEAD_BYTES = 39;
export const BASE_BYTES = 8;
export const EPOCH_BYTES = 10;
export const SESSION_BYTES = 36;
export const RECORD_BYTES = 19;
export const REQUEST_BYTES = 42;
export const CONVERSION_BYTES = 24;
export const FEED_PART_BYTES = 9;
export const UNSETTLED_BYTES = 24;
export const CHANGED_KEY_BYTES = 10;
export const CHANGED_NAME_BYTES = 7;
export const ENTRY_BYTES = 22;
export const END_BYTES = 16;

/** The size of a session ID, which is 32 hexadecimal digits as text. */
export const SESSION_ID_BYTES = 16;
/** The maximum number of entries in one list part. Longer lists are split into several parts. */
export const LIST_PART_MAX = 32;
/** The same limit for `changedKeys` parts. */
export const CHANGED_KEYS_PART_MAX = 1024;

/**
 * Rejects the snapshot with the reason `text` unless the condition is true.
 * @throws KeyvalError KV_BAD_FRAME if the condition is false.
 */
export function expect(condition: boolean, text: string): asserts condition {
  if (!condition)
    throw new KeyvalError('KV_BAD_FRAME', `invalid partition snapshot: ${text}; the snapshot must be sent again`);
}
