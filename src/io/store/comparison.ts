/**
 * Compares a partition's in-memory state with its stored rows, to find the rows that must be written and the stale rows
 * that must be deleted (S3). It indexes the revision and checksum of each stored key, but not its value.
 */
import { hashBytes } from '../../base/bytes.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { checksumOf } from './key-rows.ts';

/**
 * The index is sharded over this many Maps, because a Map holds at most 2^24 entries and a partition may have more
 * keys.
 */
const SHARDS = 16;

export class Comparison {
  /** Maps each stored key to the index in `#rowInfo` at which its epoch, operation and checksum start. */
  readonly #indexes: Map<string, number>[] = Array.from({ length: SHARDS }, () => new Map());
  readonly #rowInfo: number[] = [];
  #page: Uint8Array | null = null;
  #buffer: Buffer = Buffer.alloc(0);

  /** Adds a page of intact stored rows to the index. */
  add(rows: Uint8Array): void {
    for (const row = new RowReader(rows); row.next(); ) {
      this.#indexFor(row).set(this.#keyOf(row), this.#rowInfo.length);
      this.#rowInfo.push(row.epoch, row.operation, checksumOf(row));
    }
  }

  /** Records that the row's key exists in memory. Returns true if the store already has an identical row. */
  match(row: RowReader): boolean {
    const rowInfo = this.#rowInfo;
    const at = this.#indexFor(row).get(this.#keyOf(row));
    if (at === undefined) return false;
    const isSame =
      rowInfo[at] === row.epoch && rowInfo[at + 1] === row.operation && rowInfo[at + 2] === checksumOf(row);
    rowInfo[at] = -1;
    return isSame;
  }

  /** Yields the stored keys that were never passed to `match`, and thus no longer exist in memory. */
  *staleKeys(): Generator<Uint8Array> {
    for (const index of this.#indexes) {
      for (const [key, at] of index) if (this.#rowInfo[at] !== -1) yield Buffer.from(key, 'latin1');
    }
  }

  #indexFor({ bytes, keyStart, keyEnd }: RowReader): Map<string, number> {
    return this.#indexes[hashBytes(bytes, keyStart, keyEnd) & (SHARDS - 1)] as Map<string, number>;
  }

  #keyOf({ bytes, keyStart, keyEnd }: RowReader): string {
    if (bytes !== this.#page) this.#buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#page = bytes;
    return this.#buffer.toString('latin1', keyStart, keyEnd);
  }
}
