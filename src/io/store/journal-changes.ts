/** Combines journal records into each partition's latest watermark and changed rows (S34). */
import { compareRevisions } from '../../base/revision.ts';
import type { StoredCopy, Watermark } from '../../durable/store-port.ts';
import { splitByPartition } from '../../durable/stored-rows.ts';
import type { JournalRecord } from './journal-format.ts';

interface PartitionChanges {
  mark: Watermark;
  isChanged: boolean;
  readonly chunks: Uint8Array[];
}

export class JournalChanges {
  /** Describes why the journal may lack writes, or is null if it is intact (S24). */
  damage: string | null = null;
  readonly #partitions: Map<number, PartitionChanges> = new Map();

  /** @param copies The copies in the tables. Records of other partitions are ignored. */
  constructor(copies: readonly StoredCopy[]) {
    for (const { partition, mark } of copies)
      if (mark !== null) this.#partitions.set(partition, { mark, isChanged: false, chunks: [] });
  }

  /** Adds the next record. As in any batch, a part counts only if it starts at its partition's watermark (S6). */
  add({ parts, rows }: JournalRecord): void {
    if (!parts.some(({ partition }) => this.#partitions.has(partition))) return;
    const runs = splitByPartition(rows).reverse();
    for (const { partition, from, to } of parts) {
      const run = runs.at(-1)?.partition === partition ? runs.pop() : undefined;
      const changes = this.#partitions.get(partition);
      if (changes === undefined || compareRevisions(changes.mark, from) !== 0) continue;
      if (run !== undefined) changes.chunks.push(run.rows);
      changes.mark = to;
      changes.isChanged = true;
    }
  }

  /** Returns `copy` with the watermark that it reaches through the journal. */
  advance(copy: StoredCopy): StoredCopy {
    const mark = this.#partitions.get(copy.partition)?.mark ?? null;
    return { ...copy, mark, ...(this.damage !== null && { isTruncated: true, journalDamage: this.damage }) };
  }

  /** The new watermarks of the partitions that the journal changes. */
  get marks(): [partition: number, mark: Watermark][] {
    return [...this.#partitions].flatMap(([partition, { mark, isChanged }]) => (isChanged ? [[partition, mark]] : []));
  }

  /** Returns the rows that the journal has for a partition, oldest first. */
  chunksOf(partition: number): readonly Uint8Array[] {
    return this.#partitions.get(partition)?.chunks ?? [];
  }
}
