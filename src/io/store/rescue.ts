/**
 * Saves stored rows that are newer than a given revision to a backup file before the store overwrites or deletes them
 * (S19). The file is synced before the rows are touched.
 */

import { appendFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { compareRevisions, type Revision } from '../../base/revision.ts';
import { BackupWriter } from '../../durable/backup-writer.ts';
import { type Rescue, type StoredCopy, StoreError } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { describeFileError } from '../fs/file-errors.ts';
import { syncFileNow } from '../fs/sync-file.ts';
import type { TakePage } from './copy-scan.ts';
import type { StoreSettings } from './messages.ts';

/**
 * Writes the stored rows of `copy` that are newer than `above` to a backup file. Returns a description of the file, or
 * an empty array if there are no such rows. The caller must have started a transaction. The file name is derived from
 * the copy's watermark, so a retried batch does not create a second file.
 */
export async function rescue(
  scan: (partition: number, take: TakePage) => Promise<unknown>,
  copy: StoredCopy | undefined,
  above: Revision | null,
  partitions: number,
  { rescueFolder: folder, version }: StoreSettings,
): Promise<Rescue[]> {
  if (above === null || !copy?.mark) return [];
  const { partition, mark } = copy;
  const name = `rescued-${mark.cluster}-${partition}-${mark.epoch}-${mark.operation}`.replaceAll(/[^\w-]/g, '_');
  const file = join(folder, `${name}.backup`);
  const part = `${file}.part`;
  let rows = 0;
  try {
    rmSync(part, { force: true });
    const head = { cluster: mark.cluster, partitions, prefix: '', begunMs: mark.unixMs, version };
    const writer = new BackupWriter(head, (bytes) => appendFileSync(part, bytes, { mode: 0o600 }));
    writer.partition(partition, mark, mark.unixMs);
    await scan(partition, (bytes) => {
      for (const row = new RowReader(bytes); row.next();) {
        if (compareRevisions(row, above) <= 0) continue;
        const ttlMs = row.deadlineMs === 0 ? 0 : Math.max(1, row.deadlineMs - mark.logMs);
        writer.row(bytes.subarray(row.keyStart, row.keyEnd), bytes.subarray(row.keyEnd, row.end), row, ttlMs);
        rows += 1;
      }
    });
    if (rows === 0) return [];
    writer.endPartition();
    writer.finish();
    syncFileNow(part, 'r+');
    renameSync(part, file);
    syncFileNow(folder, 'r');
    return [{ partition, rows, file }];
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause;
    throw new StoreError(
      'transient',
      `cannot save the newer rows of partition ${partition} to a backup file: ${describeFileError(folder, cause)}`,
    );
  } finally {
    rmSync(part, { force: true });
  }
}
