/**
 * Restores a backup into a new durable store with any number of partitions. The rows are grouped by their new partition
 * in memory, so the entire backup is verified before the store is created (S26).
 */
import { randomBytes } from 'node:crypto';
import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import { CLOCK_EPOCH_MAX, type Revision } from '../../base/revision.ts';
import { WireRowReader, WireRowWriter } from '../../base/wire-rows.ts';
import type { BackupContents } from '../../durable/backup-reader.ts';
import { PAGE_BYTES, RowWriter } from '../../durable/stored-rows.ts';
import { KeyvalError } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import { NewStore } from '../../io/store/new-store.ts';
import { note } from '../shared/streams.ts';
import { type RestoreJob, rejectWrongClock, wantedRows } from './restore-run.ts';

/** The rows of one new partition. Their TTLs count from the start of the restore, which is log time 0. */
interface Group {
  readonly pages: Uint8Array[];
  readonly writer: WireRowWriter;
  keys: number;
}

/**
 * Writes the store at `url`. In the result, `cluster` is the ID that `--store-adopt` takes.
 * @throws KeyvalError KV_STORE if the backup is damaged or lacks partitions, or if the store exists or fails.
 */
export async function restoreToStore(
  job: RestoreJob,
  url: string,
  partitions: number,
): Promise<{ contents: BackupContents; cluster: string; restored: number; expired: number }> {
  const { source, expiry } = job;
  const store = new NewStore(url, (message) => note(`--store: ${message}`));
  const groups = Array.from({ length: partitions }, (): Group => ({ pages: [], writer: new WireRowWriter(), keys: 0 }));
  const unixMs = systemClock.unixMs();
  let epoch = Math.floor(unixMs / 1000);
  let expired = 0;
  const contents = await source.read({
    partition: (saved, head) => {
      expiry.onPartition(saved, head);
      epoch = Math.max(epoch, saved.epoch + 1);
    },
    rows: (found) => {
      const wanted = wantedRows(found, job);
      rejectWrongClock(expiry.clockProblem(wanted));
      const elapsedMs = Math.max(0, systemClock.unixMs() - unixMs);
      for (const row = new WireRowReader(wanted.bytes); row.next();) {
        const ttlMs = expiry.keepsExpired ? row.ttlMs : expiry.remainingMs(row);
        if (ttlMs === null) expired += 1;
        else addRow(groups, row, ttlMs === 0 ? 0 : Math.ceil(ttlMs + elapsedMs));
      }
    },
  });
  if (contents.partitions < contents.head.partitions) {
    const problem = `${source.name} holds only ${contents.partitions} of ${contents.head.partitions} partitions`;
    throw new KeyvalError('KV_STORE', `${problem}; back up the stores of all nodes, or restore into a running cluster`);
  }
  if (epoch > CLOCK_EPOCH_MAX) {
    const advice = 'check the clock, or restore it into a running cluster with --accept-lower-revisions';
    throw new KeyvalError('KV_STORE', `the revisions in ${source.name} are too high to continue from; ${advice}`);
  }
  const cluster = randomBytes(8).toString('hex');
  const mark = { cluster, epoch, operation: 1, position: 1, logMs: 0, unixMs, refused: 0 };
  const marks = groups.map(({ keys }) => ({ ...mark, keys }));
  await store.write(cluster, marks, storedPages(groups, mark));
  return { contents, cluster, restored: groups.reduce((sum, { keys }) => sum + keys, 0), expired };
}

function addRow(groups: readonly Group[], { bytes, keyStart, keyEnd, valueEnd }: WireRowReader, ttlMs: number): void {
  const group = groups[partitionOfSlot(hashSlot(bytes, keyStart, keyEnd), groups.length)] as Group;
  group.writer.append(bytes, keyStart, keyEnd, valueEnd, ttlMs);
  group.keys += 1;
  if (group.writer.length >= PAGE_BYTES) group.pages.push(group.writer.take().slice());
}

function* storedPages(groups: readonly Group[], { epoch, operation }: Revision): Generator<Uint8Array, void> {
  const rows = new RowWriter();
  for (const [partition, { pages, writer }] of groups.entries()) {
    rows.partition = partition;
    for (const page of [...pages, writer.take()]) {
      for (const row = new WireRowReader(page); row.next();)
        rows.entry(page, row.keyStart, row.keyEnd, page, row.keyEnd, row.valueEnd, epoch, operation, row.ttlMs);
      yield rows.take();
    }
  }
}
