/**
 * Combines journal records into the net change of each partition, which is either written to the tables or laid over
 * their rows while they are read (S34).
 */
import { compareRevisions } from '../../base/revision.ts';
import type { StoredCopy, Watermark } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import type { TakePage } from './copy-scan.ts';
import type { JournalRecord } from './journal-format.ts';
import { type Changes, indexKey, putOf } from './tables.ts';

interface PartitionChanges {
  mark: Watermark;
  isChanged: boolean;
  /** Maps each changed key, as Latin-1 text, to the offset of its latest row in the journal. */
  readonly rows: Map<string, number>;
}

export class JournalChanges {
  /** Describes why the journal may lack writes, or is null if it is intact (S24). */
  damage: string | null = null;
  readonly #file: Buffer;
  readonly #partitions: Map<number, PartitionChanges> = new Map();

  /**
   * @param file The contents of the journal, of which the records are views.
   * @param copies The copies in the tables. Records of other partitions are ignored.
   */
  constructor(file: Buffer, copies: readonly StoredCopy[]) {
    this.#file = file;
    for (const { partition, mark } of copies)
      if (mark !== null) this.#partitions.set(partition, { mark, isChanged: false, rows: new Map() });
  }

  /** Adds the next record. As in any batch, a part counts only if it starts at its partition's watermark (S6). */
  add({ parts, rows }: JournalRecord): void {
    const row = new RowReader(rows);
    const offset = rows.byteOffset - this.#file.byteOffset;
    let hasRow = row.next();
    for (const { partition, from, to } of parts) {
      const changes = this.#partitions.get(partition);
      const isNext = changes !== undefined && compareRevisions(changes.mark, from) === 0;
      for (; hasRow && row.partition === partition; hasRow = row.next()) {
        if (!isNext) continue;
        changes.rows.set(this.#file.toString('latin1', offset + row.keyStart, offset + row.keyEnd), offset + row.start);
      }
      if (!isNext) continue;
      changes.mark = to;
      changes.isChanged = true;
    }
  }

  /** Returns `copy` with the watermark that it reaches through the journal. */
  advance(copy: StoredCopy): StoredCopy {
    const mark = this.#partitions.get(copy.partition)?.mark ?? null;
    return { ...copy, mark, ...(this.damage !== null && { isTruncated: true }) };
  }

  /** The new watermarks of the partitions that the journal changes. */
  get marks(): [partition: number, mark: Watermark][] {
    return [...this.#partitions].flatMap(([partition, { mark, isChanged }]) => (isChanged ? [[partition, mark]] : []));
  }

  /** Returns the changes to make to the rows of one partition. */
  changesOf(partition: number): Changes {
    const changes: Changes = { removals: [], puts: [] };
    this.#forEachRow(partition, (row) => {
      if (!row.isRemoval) changes.puts.push(putOf(row));
      else changes.removals.push({ partition, key: indexKey(row.bytes.subarray(row.keyStart, row.keyEnd)) });
    });
    return changes;
  }

  /**
   * Passes the rows of a partition to `take`: first the journal's own, and then those from `scan` that the journal
   * does not change. Returns the number of rows by which the journal makes the partition larger.
   */
  async overlay(partition: number, scan: (take: TakePage) => Promise<void>, take: TakePage): Promise<number> {
    const changed = this.#partitions.get(partition)?.rows;
    if (changed === undefined || changed.size === 0) return scan(take).then(() => 0);
    let replaced = 0;
    const rows: Uint8Array[] = [];
    this.#forEachRow(
      partition,
      ({ isRemoval, bytes, start, end }) => isRemoval || rows.push(bytes.subarray(start, end)),
    );
    // A page must own its buffer, and Buffer.concat may return a part of a shared one.
    if (rows.length > 0) await take(new Uint8Array(Buffer.concat(rows)));
    await scan((page) => {
      const text = Buffer.from(page.buffer, page.byteOffset, page.length);
      let length = 0;
      for (const row = new RowReader(page); row.next(); ) {
        if (changed.has(text.toString('latin1', row.keyStart, row.keyEnd))) replaced += 1;
        else {
          if (length < row.start) page.copyWithin(length, row.start, row.end);
          length += row.end - row.start;
        }
      }
      return length === 0 ? undefined : take(length === page.length ? page : new Uint8Array(page.subarray(0, length)));
    });
    return rows.length - replaced;
  }

  #forEachRow(partition: number, visit: (row: RowReader) => unknown): void {
    const { buffer, byteOffset, length } = this.#file;
    // Views of a plain Uint8Array are cheaper to create than those of a Buffer.
    const row = new RowReader(new Uint8Array(buffer, byteOffset, length));
    for (const at of this.#partitions.get(partition)?.rows.values() ?? []) {
      row.end = at;
      row.next();
      visit(row);
    }
  }
}
