/**
 * Writes a backup file (backup-format.ts) block by block. The writer never reuses a buffer that it has passed to the
 * `out` callback, so the callback may retain it.
 */
import { createHash, type Hash } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { assert } from '../base/assert.ts';
import { writeU16, writeU32, writeU48 } from '../base/bytes.ts';
import type { Revision } from '../base/revision.ts';
import { WIRE_ROW_HEAD_BYTES, WireRowReader } from '../base/wire-rows.ts';
import {
  BACKUP_FORMAT,
  type BackupHead,
  BLOCK_HEAD_BYTES,
  BlockKind,
  BODY_BYTES_MAX,
  CHECKSUM_BYTES,
  END_BYTES,
  FINISH_BYTES,
  MAGIC,
  OPENING_BYTES,
  PARTITION_BYTES,
} from './backup-format.ts';

/** The body size up to which single rows are collected in one block. It is large enough for the longest possible key. */
const ROWS_BYTES = 256 * 1024;

export class BackupWriter {
  readonly #out: (bytes: Uint8Array) => void;
  readonly #rows: Uint8Array = new Uint8Array(ROWS_BYTES);
  #rowsLength = 0;
  #hash: Hash = createHash('sha256');
  #checksum = 0;
  /**
   * The partition being written, or null. Holds its key count so far, and the file's hash and CRC from before the
   * partition started, which `dropPartition` restores.
   */
  #current: { keys: number; readonly hash: Hash; readonly checksum: number } | null = null;
  #partitions = 0;
  #keys = 0;

  constructor(
    { cluster, partitions, prefix, begunMs, version, countsDowntime = true }: BackupHead,
    out: (bytes: Uint8Array) => void,
  ) {
    this.#out = out;
    const opening = new Uint8Array(OPENING_BYTES);
    opening.set(MAGIC);
    writeU16(opening, MAGIC.length, BACKUP_FORMAT);
    this.#emit(opening);
    const ttl = countsDowntime ? { ttlDowntime: 'count' } : {};
    const head = JSON.stringify({ cluster, partitions, prefix, begun: Math.floor(begunMs), version, ...ttl });
    this.#writeBlock(BlockKind.head, new TextEncoder().encode(head));
  }

  /**
   * Starts a partition, whose rows are its state at `revision` as of the time `unixMs`. Each partition may be written
   * at most once.
   */
  partition(partition: number, revision: Revision, unixMs: number): void {
    assert(this.#current === null, 'backup: the previous partition must be ended before the next one starts');
    this.#current = { keys: 0, hash: this.#hash.copy(), checksum: this.#checksum };
    const body = new Uint8Array(PARTITION_BYTES);
    writeU16(body, 0, partition);
    writeU32(body, 2, revision.epoch);
    writeU32(body, 6, revision.operation);
    writeU48(body, 10, Math.floor(unixMs));
    this.#writeBlock(BlockKind.partition, body);
  }

  /** Adds a key to the current partition. `ttlMs` is the remaining TTL, or 0 if the key does not expire. */
  row(key: Uint8Array, value: Uint8Array, revision: Revision, ttlMs: number): void {
    assert(this.#current !== null, 'backup: a partition must be started before rows are added');
    this.#current.keys += 1;
    if (this.#rowsLength + WIRE_ROW_HEAD_BYTES + key.length + value.length > ROWS_BYTES) this.#flushRows();
    const rows = this.#rows;
    const at = this.#rowsLength;
    writeU16(rows, at, key.length);
    writeU32(rows, at + 2, value.length);
    writeU32(rows, at + 6, revision.epoch);
    writeU32(rows, at + 10, revision.operation);
    writeU48(rows, at + 14, Math.ceil(ttlMs));
    rows.set(key, at + WIRE_ROW_HEAD_BYTES);
    const valueAt = at + WIRE_ROW_HEAD_BYTES + key.length;
    const first = value.subarray(0, ROWS_BYTES - valueAt);
    rows.set(first, valueAt);
    this.#rowsLength = valueAt + first.length;
    if (first.length === value.length) return;
    this.#flushRows();
    for (let from = first.length; from < value.length; from += BODY_BYTES_MAX) {
      this.#writeBlock(BlockKind.more, value.subarray(from, from + BODY_BYTES_MAX));
    }
  }

  /**
   * Adds `count` valid rows in the layout of base/wire-rows.ts to the current partition. The caller must not
   * modify them afterwards, because they are passed to `out` without being copied.
   */
  rows(rows: Uint8Array, count: number): void {
    assert(this.#current !== null, 'backup: a partition must be started before rows are added');
    if (rows.length > BODY_BYTES_MAX) {
      for (const row = new WireRowReader(rows); row.next();) this.row(row.key, row.value, row, row.ttlMs);
    } else if (count > 0) {
      this.#flushRows();
      this.#current.keys += count;
      const head = new Uint8Array(BLOCK_HEAD_BYTES);
      const checksum = new Uint8Array(CHECKSUM_BYTES);
      head[0] = BlockKind.rows;
      writeU32(head, 1, rows.length);
      this.#checksum = crc32(rows, crc32(head, this.#checksum));
      writeU32(checksum, 0, this.#checksum);
      for (const part of [head, rows, checksum]) this.#emit(part);
    }
  }

  endPartition(): void {
    assert(this.#current !== null, 'backup: a partition must be started before it is ended');
    this.#flushRows();
    const body = new Uint8Array(END_BYTES);
    writeU48(body, 2, this.#current.keys);
    this.#writeBlock(BlockKind.end, body);
    this.#partitions += 1;
    this.#keys += this.#current.keys;
    this.#current = null;
  }

  /**
   * Abandons the partition being written, if any. The caller must discard all bytes that were passed to `out` since
   * that partition started.
   */
  dropPartition(): void {
    if (this.#current === null) return;
    this.#hash = this.#current.hash;
    this.#checksum = this.#current.checksum;
    this.#rowsLength = 0;
    this.#current = null;
  }

  finish(): void {
    assert(this.#current === null, 'backup: the last partition must be ended before the file is finished');
    const body = new Uint8Array(FINISH_BYTES);
    writeU16(body, 0, this.#partitions);
    writeU48(body, 4, this.#keys);
    body.set(this.#hash.copy().digest(), 10);
    this.#writeBlock(BlockKind.finish, body);
  }

  #flushRows(): void {
    if (this.#rowsLength > 0) this.#writeBlock(BlockKind.rows, this.#rows.subarray(0, this.#rowsLength));
    this.#rowsLength = 0;
  }

  #writeBlock(kind: number, body: Uint8Array): void {
    const end = BLOCK_HEAD_BYTES + body.length;
    const block = new Uint8Array(end + CHECKSUM_BYTES);
    block[0] = kind;
    writeU32(block, 1, body.length);
    block.set(body, BLOCK_HEAD_BYTES);
    this.#checksum = crc32(block.subarray(0, end), this.#checksum);
    writeU32(block, end, this.#checksum);
    this.#emit(block);
  }

  #emit(bytes: Uint8Array): void {
    this.#hash.update(bytes);
    this.#out(bytes);
  }
}
