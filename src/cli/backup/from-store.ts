/**
 * Backs up a durable store (SQLite or PostgreSQL) directly, whether or not its cluster is running. Each partition is
 * buffered in memory, because its log position and integrity are known only after it has been read completely (S25,
 * S26).
 */

import { bytesEqual, copyBytes } from '../../base/bytes.ts';
import { counted } from '../../base/counted.ts';
import { WireRowWriter } from '../../base/wire-rows.ts';
import type { BackupWriter } from '../../durable/backup-writer.ts';
import { type StoredCopy, StoreError, type StorePort, type Watermark } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { KeyvalError } from '../../errors.ts';
import { type BackupJob, beginBackup } from './job.ts';

export interface ReadableStore extends Pick<StorePort, 'read'> {
  readonly cluster: string;
  readonly partitions: number;
  readonly copies: readonly StoredCopy[];
}

interface StoreJob extends BackupJob {
  readonly skipsDamaged: boolean;
}

interface IntactCopy {
  readonly partition: number;
  readonly mark: Watermark;
  readonly pages: readonly Uint8Array[];
}

const JOURNAL_ADVICE =
  'put the journal of this database next to it; if the journal is lost, you can back up the older data without the latest writes by detaching the journal from a copy of the database, as described under "Journal" in docs/internals/store-format.md';

/**
 * Writes a backup of the durable store. Returns true if it completed, or false if a signal interrupted it.
 * @throws KeyvalError KV_STORE if a partition is damaged or none is usable, or StoreError if the store cannot be read.
 */
export async function backUpStore(store: ReadableStore, job: StoreJob): Promise<boolean> {
  const { counters, interruption, note } = job;
  counters.total = store.partitions;
  const writer = await beginBackup(job, store.cluster, store.partitions);
  for (const { partition } of store.copies) {
    if (interruption.signal.aborted) return false;
    const copy = await readCopy(store, partition, job);
    if (copy !== null) await writeCopy(writer, copy, job);
  }
  if (counters.done === 0)
    throw new KeyvalError('KV_STORE', 'the store contains no intact partition, so there is nothing to back up');
  if (counters.done < store.partitions) {
    note(
      `the store holds only ${counters.done} of ${counted(store.partitions, 'partition')}; back up the stores of the other nodes, too`,
    );
  }
  writer.finish();
  return true;
}

/**
 * Reads one partition from the durable store. Returns null if it is absent, or is damaged and `--skip-damaged` is set.
 */
async function readCopy(store: ReadableStore, partition: number, job: StoreJob): Promise<IntactCopy | null> {
  const pages: Uint8Array[] = [];
  const { mark, damage } = await store
    .read(partition, (page) => void pages.push(page))
    .catch((error: unknown) => {
      if (error instanceof StoreError && error.category === 'damaged') return { mark: null, damage: error.message };
      throw error;
    });
  if (damage === null) return mark === null ? null : { partition, mark, pages };
  const text = `partition ${partition} of the store is damaged: ${damage}`;
  // Skipping would not help, because all partitions share the journal.
  if (store.copies.some(({ isTruncated }) => isTruncated))
    throw new KeyvalError('KV_STORE', `${damage}; ${JOURNAL_ADVICE}`);
  if (!job.skipsDamaged) throw new KeyvalError('KV_STORE', `${text}; --skip-damaged backs up the other partitions`);
  job.note(`${text}; skipping it`);
  return null;
}

async function writeCopy(writer: BackupWriter, { partition, mark, pages }: IntactCopy, job: StoreJob): Promise<void> {
  const prefix = new TextEncoder().encode(job.prefix);
  if (mark.refused > 0)
    job.note(`partition ${partition} is missing ${counted(mark.refused, 'key')} that the store rejected`);
  writer.partition(partition, mark, mark.unixMs);
  for (const page of pages) {
    job.counters.rows += writeRows(writer, page, prefix, mark.logMs);
    await job.output.drain();
  }
  writer.endPartition();
  await job.output.commit();
  job.counters.done += 1;
}

/** Writes the rows that have the prefix and have not expired at the log time `logMs`. Returns their number. */
function writeRows(writer: BackupWriter, page: Uint8Array, prefix: Uint8Array, logMs: number): number {
  const rows = new WireRowWriter(page.length);
  for (const row = new RowReader(page); row.next(); ) {
    const { keyStart, keyEnd, end, deadlineMs } = row;
    if (keyEnd - keyStart < prefix.length || !bytesEqual(page, keyStart, prefix, 0, prefix.length)) continue;
    if (deadlineMs !== 0 && deadlineMs <= logMs) continue;
    const ttlMs = deadlineMs === 0 ? 0 : Math.ceil(deadlineMs - logMs);
    const at = rows.begin(keyEnd - keyStart, end - keyEnd, ttlMs, row.epoch, row.operation);
    copyBytes(page, keyStart, end, rows.bytes, at);
  }
  const count = rows.rows;
  writer.rows(rows.take(), count);
  return count;
}
