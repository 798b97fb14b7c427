/**
 * The layout of a backup file. Numbers are big-endian. The file is written and read strictly in sequence,
 * so it can be streamed through a pipe.
 *
 *     file    "KVBACKUP" | format u16 | head | (partition | (rows | more…)… | end)… | finish
 *     block   kind u8 | length u32 | body | CRC-32 of kind, length and body, seeded with the previous block's CRC
 *
 * The CRC is zlib's, and the first block's seed is 0. A file without a `finish` block is truncated.
 *
 * The `head` block is a JSON object with `cluster` (the cluster ID), `partitions`, `prefix`, `begun` (Unix ms),
 * `version` and `ttlDowntime` (`count` if TTLs run from the timestamp of their partition). Readers ignore other fields.
 * Each partition appears at most once, in any order, with the revision and time of its snapshot.
 *
 * The body of a `rows` block has the layout of base/wire-rows.ts. Its last value may continue in `more` blocks. In a
 * backup of a running cluster below cluster version 5, or one that an older release made, the rows have revision 0, and
 * the partition's revision is an upper bound for theirs.
 */

export const MAGIC: Uint8Array = new TextEncoder().encode('KVBACKUP');
export const BACKUP_FORMAT = 1;
export const OPENING_BYTES = 10;

export const BlockKind = { head: 1, partition: 2, rows: 3, more: 4, end: 5, finish: 6 } as const;

export const BLOCK_HEAD_BYTES = 5;
export const CHECKSUM_BYTES = 4;
export const BODY_BYTES_MAX: number = 2 * 1024 * 1024;

/** The body size of a `partition` block: partition u16 | epoch u32 | operation u32 | Unix ms u48. */
export const PARTITION_BYTES = 16;
/** The body size of an `end` block, which holds the partition's key count as a u64. */
export const END_BYTES = 8;
/** The body size of the `finish` block: partition count u16 | key count u64 | SHA-256 of all preceding bytes. */
export const FINISH_BYTES = 42;

export interface BackupHead {
  readonly cluster: string;
  /** The number of partitions in the source cluster. The backup file may contain fewer. */
  readonly partitions: number;
  /** The key prefix that the backup was restricted to, or '' if it includes all keys. */
  readonly prefix: string;
  readonly begunMs: number;
  /** The version of keyval that wrote the file. */
  readonly version: string;
  /**
   * True if TTLs keep counting down from the time at which each partition was backed up. False in files from older
   * versions of keyval, whose TTLs resume when they are restored. `BackupWriter` defaults to true.
   */
  readonly countsDowntime?: boolean;
}
