/**
 * The layout of a backup file (docs/operations/backup.md). Numbers are big-endian. Nothing points back, so it goes through a pipe.
 *
 *     file    "KVBACKUP" | format u16 | head | (partition | (rows | more…)… | end)… | finish
 *     block   kind u8 | length u32 | body | CRC-32 of kind, length and body, begun with that of the block before
 */

export const MAGIC: Uint8Array = new TextEncoder().encode('KVBACKUP');
export const BACKUP_FORMAT = 1;
export const OPENING_BYTES = 10;

export const BlockKind = { head: 1, partition: 2, rows: 3, more: 4, end: 5, finish: 6 } as const;

export const BLOCK_HEAD_BYTES = 5;
export const CHECKSUM_BYTES = 4;
export const BODY_BYTES_MAX: number = 2 * 1024 * 1024;

/** partition u16 | epoch u32 | operation u32 | Unix ms u48 */
export const PARTITION_BYTES = 16;
/** key length u16 | value length u32 | epoch u32 | operation u32 | ms to live u48 (0: no end); then key and value */
export const ROW_HEAD_BYTES = 20;
/** keys u64 */
export const END_BYTES = 8;
/** partitions u16 | keys u64 | SHA-256 of the file up to this block */
export const FINISH_BYTES = 42;

export interface BackupHead {
  readonly cluster: string;
  /** Of the cluster; the file may hold fewer. */
  readonly partitions: number;
  /** Only keys that begin with it were taken. */
  readonly prefix: string;
  readonly begunMs: number;
  /** Of the program that wrote the file. */
  readonly version: string;
  /**
   * The TTLs of a partition keep running from its Unix time. False in files of older programs, whose TTLs resume at the restore.
   * The writer's default is true.
   */
  readonly countsDowntime?: boolean;
}
