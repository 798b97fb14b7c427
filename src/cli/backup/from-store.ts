/**
 * Backs up the durable stores (SQLite or PostgreSQL) of one cluster directly, whether or not it is running. Each
 * partition is buffered in memory, because its log position and integrity are known only after it has been read
 * completely (S25, S26).
 */

import { compareRanks } from '../../base/arrays.ts';
import { copyBytes, rangeStartsWith } from '../../base/bytes.ts';
import { counted } from '../../base/counted.ts';
import { compareRevisions } from '../../base/revision.ts';
import { WireRowWriter } from '../../base/wire-rows.ts';
import type { BackupWriter } from '../../durable/backup-writer.ts';
import {
  type ReadResult,
  type StoredCopy,
  StoreError,
  type StorePort,
  type Watermark,
} from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { KeyvalError } from '../../errors.ts';
import { haveSameOrigin, recoveriesOf } from '../../protocol/cluster-id.ts';
import { type BackupJob, beginBackup } from './job.ts';

export interface ReadableStore extends Pick<StorePort, 'name' | 'read'> {
  readonly cluster: string;
  readonly partitions: number;
  readonly copies: readonly StoredCopy[];
}

interface StoreJob extends BackupJob {
  readonly skipsDamaged: boolean;
}

interface Candidate extends StoredCopy {
  readonly store: ReadableStore;
}

interface IntactCopy {
  readonly partition: number;
  readonly mark: Watermark;
  readonly pages: readonly Uint8Array[];
}

const JOURNAL_ADVICE =
  'put the journal of this database next to it; if the journal is lost, you can back up the older data without the latest writes by detaching the journal from a copy of the database, as described under "Journal" in docs/internals/store-format.md';

/**
 * Writes a backup with the newest copy of each partition in `stores`, which must not be empty. Returns true if it
 * completed, or false if a signal interrupted it.
 * @throws KeyvalError KV_STORE if the stores do not belong together, a partition is damaged or none is usable, or
 *   StoreError if a store cannot be read.
 */
export async function backUpStores(stores: readonly ReadableStore[], job: StoreJob): Promise<boolean> {
  const { counters, interruption, note } = job;
  const { cluster, partitions } = commonOwnerOf(stores);
  counters.total = partitions;
  const writer = await beginBackup(job, cluster, partitions);
  const candidates = stores
    .flatMap((store) => store.copies.map((copy) => ({ ...copy, store })))
    .sort((one, other) => compareRanks(rankOf(one), rankOf(other)));
  let skipped = 0;
  for (const copies of Map.groupBy(candidates, ({ partition }) => partition).values()) {
    if (interruption.signal.aborted) return false;
    const copy = await readNewestCopy(copies, job);
    if (copy !== null) await writeCopy(writer, copy, job);
    else if (copies.some(({ mark }) => mark !== null)) skipped += 1;
  }
  const subject = stores.length === 1 ? 'the store holds' : 'the stores hold';
  if (counters.done === 0)
    throw new KeyvalError('KV_STORE', `${subject} no intact partition, so there is nothing to back up`);
  if (skipped > 0) note(`the backup lacks ${counted(skipped, 'damaged partition')} of ${partitions}`);
  const held = counters.done + skipped;
  if (held < partitions) {
    note(`${subject} only ${held} of ${counted(partitions, 'partition')}; pass --store once for each node's file`);
  }
  writer.finish();
  return true;
}

/**
 * Returns the cluster ID and partition count of the stores. A forced recovery changes the ID, so this is the latest one.
 * @throws KeyvalError KV_STORE if the stores belong to different clusters or have different partition counts.
 */
function commonOwnerOf(stores: readonly ReadableStore[]): Pick<ReadableStore, 'cluster' | 'partitions'> {
  const latest = stores.reduce((best, one) => (recoveriesOf(one.cluster) > recoveriesOf(best.cluster) ? one : best));
  const foreign = stores.find(
    ({ cluster, partitions }) => !haveSameOrigin(cluster, latest.cluster) || partitions !== latest.partitions,
  );
  if (foreign === undefined) return latest;
  const [one, other] = [latest, foreign].map(
    ({ name, cluster, partitions }) => `${name} belongs to cluster ${cluster} with ${counted(partitions, 'partition')}`,
  );
  throw new KeyvalError('KV_STORE', `${one}, but ${other}; pass only the stores of one cluster`);
}

/**
 * Returns the sort key of a copy: its partition, and then the newest copy first. As in a cluster's own load, a copy that
 * remains from an adopted cluster is obsolete once the store's cluster has written one.
 */
function rankOf({ partition, mark, store }: Candidate): number[] {
  if (mark === null) return [partition, 2, 0, 0, 0];
  return [partition, Number(!haveSameOrigin(mark.cluster, store.cluster)), -mark.epoch, -mark.operation, -mark.unixMs];
}

/**
 * Reads the first intact one of a partition's copies, which are sorted newest first. Returns null if there is none.
 * @throws KeyvalError KV_STORE if damage would cost writes and `--skip-damaged` is not set, or if a journal is missing.
 */
async function readNewestCopy(copies: readonly Candidate[], job: StoreJob): Promise<IntactCopy | null> {
  // The watermark of a truncated copy is too low, so the copy may be the newest wherever it is sorted.
  for (const copy of copies) if (copy.isTruncated) await readCopy(copy);
  const damaged: { readonly mark: Watermark | null; readonly text: string }[] = [];
  let intact: IntactCopy | null = null;
  for (const copy of copies) {
    const { partition, store } = copy;
    const { mark, damage, pages } = await readCopy(copy);
    if (damage !== null) {
      damaged.push({ mark: copy.mark, text: `partition ${partition} of ${store.name} is damaged: ${damage}` });
    } else if (mark !== null) {
      intact = { partition, mark, pages };
      break;
    }
  }
  for (const { mark, text } of damaged) {
    if (intact !== null && mark !== null && compareRevisions(intact.mark, mark) >= 0) {
      job.note(`${text}; using an equally recent copy`);
    } else if (job.skipsDamaged) {
      job.note(`${text}; ${intact === null ? 'skipping it' : 'using an older copy'}`);
    } else {
      const effect = intact === null ? 'backs up the other partitions' : 'uses an older copy from another store';
      throw new KeyvalError('KV_STORE', `${text}; --skip-damaged ${effect}`);
    }
  }
  return intact;
}

/**
 * Reads one copy into memory, and reports any damage in the result.
 * @throws KeyvalError KV_STORE if the store's journal is missing or damaged.
 */
async function readCopy({ store, partition }: Candidate): Promise<ReadResult & Pick<IntactCopy, 'pages'>> {
  const pages: Uint8Array[] = [];
  const { mark, damage } = await store
    .read(partition, (page) => void pages.push(page))
    .catch((error: unknown) => {
      if (error instanceof StoreError && error.category === 'damaged') return { mark: null, damage: error.message };
      throw error;
    });
  // Skipping would not help, because all partitions share the journal.
  if (damage !== null && store.copies.some(({ isTruncated }) => isTruncated))
    throw new KeyvalError('KV_STORE', `--store ${store.name}: ${damage}; ${JOURNAL_ADVICE}`);
  return { mark, damage, pages };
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
  for (const row = new RowReader(page); row.next();) {
    const { keyStart, keyEnd, end, deadlineMs } = row;
    if (!rangeStartsWith(page, keyStart, keyEnd, prefix)) continue;
    if (deadlineMs !== 0 && deadlineMs <= logMs) continue;
    const ttlMs = deadlineMs === 0 ? 0 : Math.ceil(deadlineMs - logMs);
    const at = rows.begin(keyEnd - keyStart, end - keyEnd, ttlMs, row.epoch, row.operation);
    copyBytes(page, keyStart, end, rows.bytes, at);
  }
  const count = rows.rows;
  writer.rows(rows.take(), count);
  return count;
}
