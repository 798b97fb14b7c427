/**
 * Drives a restore. A backup file is read twice, first only to validate it. A pipe can be read only once, so its blocks
 * are validated as they are restored (S26).
 */
import { copyBytes, rangeStartsWith } from '../../base/bytes.ts';
import { WireRowReader, WireRowWriter } from '../../base/wire-rows.ts';
import { type BackupContents, type BackupRows, type BackupVisitor, readBackup } from '../../durable/backup-reader.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { fileInfo, readChunksInPlace } from '../../io/fs/long-files.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { LoaderOptions } from '../bulk/attempts.ts';
import { countText, type ProgressCounters } from '../bulk/progress.ts';
import type { RecordFilter } from '../history/record-filter.ts';
import type { BytesClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { oneLine } from '../shared/output.ts';
import { clusterStateOf, DataLossWatch } from './cluster-state.ts';
import type { Restorer } from './restorer.ts';
import { type GuardOptions, RevisionGuard } from './revision-guard.ts';
import type { RowExpiry } from './row-expiry.ts';

export interface BackupSource {
  readonly name: string;
  /** The file size in bytes, or null for a pipe, which can be read only once. */
  readonly size: number | null;
  read(visitor: BackupVisitor): Promise<BackupContents>;
}

/**
 * Returns a reader for the backup at `path`, where `-` means standard input.
 * @throws KeyvalError KV_USAGE if the file does not exist or standard input is a terminal.
 */
export async function sourceAt(path: string): Promise<BackupSource> {
  if (path === '-') {
    const name = 'standard input';
    if (process.stdin.isTTY) throw usage(`${name} is a terminal; specify a file, or pipe in a backup`);
    return { name, size: null, read: (visitor) => readBackup(name, process.stdin, visitor) };
  }
  const info = await fileInfo(path);
  if (info === null) throw usage(`${path} does not exist`);
  const size = info.regular ? info.size : null;
  return { name: path, size, read: (visitor) => readBackup(path, readChunksInPlace(path), visitor) };
}

export interface RestoreJob {
  readonly source: BackupSource;
  /** Only keys that start with this prefix in the backup are restored. */
  readonly prefix: Uint8Array;
  /** The prefix that is prepended to every restored key (`--under`). */
  readonly under: Uint8Array;
  readonly acceptsLowerRevisions: boolean;
  readonly expiry: RowExpiry;
  readonly counters: ProgressCounters;
}

export interface CheckedBackup extends BackupContents {
  /** The number of keys that match the prefix, including expired keys. */
  readonly matching: number;
  /** The number of selected keys whose TTL has expired since the backup was made. */
  readonly expired: number;
  /** The reason why this machine's clock would make a restore fail, or null if the clock is plausible. */
  readonly clockProblem: string | null;
}

/**
 * Reads and validates the entire backup without restoring anything.
 * @throws KeyvalError KV_STORE if the backup is damaged, or KV_BAD_KEY if `--under` makes a key too long.
 */
export async function checkBackup(
  job: RestoreJob,
  partition: BackupVisitor['partition'] = () => undefined,
): Promise<CheckedBackup> {
  const { source, expiry } = job;
  let matching = 0;
  let expired = 0;
  let clockProblem: string | null = null;
  const contents = await source.read({
    partition: (saved, head) => {
      expiry.onPartition(saved, head);
      return partition(saved, head);
    },
    rows: (rows) => {
      const wanted = wantedRows(rows, job);
      matching += wanted.count;
      clockProblem ??= expiry.clockProblem(wanted);
      if (!wanted.hasTtls) return;
      for (const row = new WireRowReader(wanted.bytes); row.next();) if (expiry.remainingMs(row) === null) expired += 1;
    },
  });
  return { ...contents, matching, expired, clockProblem };
}

export async function restoreBackup(
  client: BytesClient,
  limits: LoaderOptions & Pick<GuardOptions, 'note'>,
  restorer: Restorer,
  records: RecordFilter,
  job: RestoreJob,
): Promise<BackupContents> {
  const { source, expiry, counters } = job;
  const cluster = await clusterStateOf(client, limits);
  using lossWatch = new DataLossWatch(client, limits, cluster);
  const guard = new RevisionGuard(client, cluster, { ...limits, acceptsLowerRevisions: job.acceptsLowerRevisions });
  const partition: BackupVisitor['partition'] = async (saved, head) => {
    // The rows in flight still need the age of their own partition.
    await restorer.settle();
    expiry.onPartition(saved, head);
    // With `--under`, the restored keys are new keys, so the backup's revisions are irrelevant.
    if (job.under.length === 0) guard.add(saved, head);
  };
  const rows: BackupVisitor['rows'] = async (found, offset) => {
    const wanted = await records.filterRows(wantedRows(found, job));
    rejectWrongClock(expiry.clockProblem(wanted));
    await guard.ensure();
    await restorer.restore(wanted);
    counters.rows += found.count;
    counters.done = offset;
  };
  if (source.size !== null) rejectWrongClock((await checkBackup(job, partition)).clockProblem);
  let contents: BackupContents;
  try {
    contents = await source.read({ partition, rows });
    await restorer.settle();
    // A partition without keys may have issued fencing tokens too.
    await guard.ensure();
  } catch (error) {
    await restorer.settle().catch(() => undefined);
    throw withRestoredCount(error, restorer.counts.restored);
  }
  await lossWatch.check('restored keys may be gone; run the restore again');
  return contents;
}

export function rejectWrongClock(problem: string | null): void {
  if (problem !== null) throw usage(problem);
}

function withRestoredCount(error: unknown, restored: number): unknown {
  if (!(error instanceof KeyvalError) || restored === 0) return error;
  const text = `${error.message} (the cluster retains the ${countText(restored, 'key')} already restored; run the restore again to add the rest)`;
  return new KeyvalError(error.code, text, { cause: error });
}

/**
 * Returns the rows that match the prefix, with `under` prepended to their keys.
 * @throws KeyvalError KV_BAD_KEY if a key becomes too long.
 */
export function wantedRows(rows: BackupRows, { prefix, under }: RestoreJob): BackupRows {
  if (prefix.length === 0 && under.length === 0) return rows;
  const { bytes } = rows;
  const wanted = new WireRowWriter();
  let hasTtls = false;
  for (const row = new WireRowReader(bytes); row.next();) {
    const { keyStart, keyEnd, valueEnd, ttlMs } = row;
    if (!rangeStartsWith(bytes, keyStart, keyEnd, prefix)) continue;
    const keyLength = under.length + keyEnd - keyStart;
    if (keyLength > KEY_BYTES_MAX) {
      const text = `key ${quoted(oneLine(row.key))} would have ${keyLength} bytes, more than ${KEY_BYTES_MAX}; shorten --under`;
      throw new KeyvalError('KV_BAD_KEY', text);
    }
    const at = wanted.begin(keyLength, valueEnd - keyEnd, ttlMs);
    copyBytes(under, 0, under.length, wanted.bytes, at);
    copyBytes(bytes, keyStart, valueEnd, wanted.bytes, at + under.length);
    hasTtls ||= ttlMs !== 0;
  }
  return { count: wanted.rows, bytes: wanted.take(), hasTtls };
}
