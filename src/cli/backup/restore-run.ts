/** S26: a restore from start to end. A file is read twice, first only to check it; a pipe is checked block by block as it is restored. */
import { bytesEqual } from '../../base/bytes.ts';
import { type BackupContents, type BackupRow, type BackupVisitor, readBackup } from '../../durable/backup-reader.ts';
import { KeyvalError } from '../../errors.ts';
import { fileFacts, readPieces } from '../../io/fs/long-files.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { LoaderOptions } from '../bulk/attempts.ts';
import { countText, type Figures } from '../bulk/progress.ts';
import type { BytesClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { oneLine } from '../shared/output.ts';
import { usage } from '../shared/values.ts';
import { clusterStateOf, mustHaveLasted } from './cluster-state.ts';
import type { Restorer } from './restorer.ts';
import { type GuardOptions, RevisionGuard } from './revision-guard.ts';
import type { RowExpiry } from './row-expiry.ts';

export interface BackupSource {
  readonly name: string;
  /** Null: a pipe, which can be read once. */
  readonly size: number | null;
  read(visitor: BackupVisitor): Promise<BackupContents>;
}

/** @throws KeyvalError KV_USAGE */
export async function sourceAt(path: string): Promise<BackupSource> {
  if (path === '-') {
    const name = 'standard input';
    if (process.stdin.isTTY) throw usage(`${name} is a terminal; name a file, or pipe a backup in`);
    return { name, size: null, read: (visitor) => readBackup(name, process.stdin, visitor) };
  }
  const facts = await fileFacts(path);
  if (facts === null) throw usage(`${path} is not there`);
  const size = facts.regular ? facts.size : null;
  return { name: path, size, read: (visitor) => readBackup(path, readPieces(path, 0), visitor) };
}

export interface RestoreJob {
  readonly source: BackupSource;
  /** Only keys of the file that begin with it. */
  readonly prefix: Uint8Array;
  /** Put before every key. */
  readonly under: Uint8Array;
  readonly acceptsLowerRevisions: boolean;
  readonly expiry: RowExpiry;
  readonly figures: Figures;
}

export interface CheckedBackup extends BackupContents {
  /** The wanted keys whose TTL has run out since the backup. */
  readonly expired: number;
  /** Why a restore on this machine would be rejected; null if it would not. */
  readonly clockProblem: string | null;
}

/** Reads the file to its end and writes nothing. @throws KeyvalError KV_STORE, KV_BAD_KEY */
export async function checkBackup(
  job: RestoreJob,
  partition: BackupVisitor['partition'] = () => undefined,
): Promise<CheckedBackup> {
  const { source, expiry } = job;
  let expired = 0;
  let clockProblem: string | null = null;
  const contents = await source.read({
    partition: (saved, head) => {
      expiry.onPartition(saved, head);
      partition(saved, head);
    },
    rows: (rows) => {
      const wanted = wantedRows(rows, job);
      clockProblem ??= expiry.clockProblem(wanted);
      expired += wanted.filter((row) => expiry.remainingMs(row) === null).length;
    },
  });
  return { ...contents, expired, clockProblem };
}

export async function restoreBackup(
  client: BytesClient,
  limits: LoaderOptions & Pick<GuardOptions, 'note'>,
  restorer: Restorer,
  job: RestoreJob,
): Promise<BackupContents> {
  const { source, expiry, figures } = job;
  const cluster = await clusterStateOf(client, limits);
  const guard = new RevisionGuard(client, cluster, { ...limits, acceptsLowerRevisions: job.acceptsLowerRevisions });
  const partition: BackupVisitor['partition'] = (saved, head) => {
    expiry.onPartition(saved, head);
    // Under a prefix they are other keys, which never had the revisions of the backup.
    if (job.under.length === 0) guard.add(saved, head);
  };
  const rows: BackupVisitor['rows'] = async (found, offset) => {
    const wanted = wantedRows(found, job);
    rejectWrongClock(expiry.clockProblem(wanted));
    await guard.ensure();
    await restorer.restore(wanted);
    figures.rows += found.length;
    figures.done = offset;
  };
  if (source.size !== null) rejectWrongClock((await checkBackup(job, partition)).clockProblem);
  let contents: BackupContents;
  try {
    contents = await source.read({ partition, rows });
    // A partition without keys may have issued fencing tokens too.
    await guard.ensure();
  } catch (error) {
    throw halfway(error, restorer.counts.restored);
  }
  await mustHaveLasted(client, limits, cluster, 'restored keys may be gone; run the restore again');
  return contents;
}

function rejectWrongClock(problem: string | null): void {
  if (problem !== null) throw usage(problem);
}

function halfway(error: unknown, restored: number): unknown {
  if (!(error instanceof KeyvalError) || restored === 0) return error;
  const text = `${error.message} (${countText(restored)} keys were restored before and stay; another restore adds the rest)`;
  return new KeyvalError(error.code, text, { cause: error });
}

/** With the keys that they are to have. @throws KeyvalError KV_BAD_KEY */
function wantedRows(rows: readonly BackupRow[], { prefix, under }: RestoreJob): readonly BackupRow[] {
  const wanted = rows.filter(({ key }) => key.length >= prefix.length && bytesEqual(key, 0, prefix, 0, prefix.length));
  if (under.length === 0) return wanted;
  return wanted.map((row) => {
    const key = Buffer.concat([under, row.key]);
    if (key.length <= KEY_BYTES_MAX) return { ...row, key };
    const text = `key ${quoted(oneLine(row.key))} would have ${key.length} bytes, more than ${KEY_BYTES_MAX}; shorten --under`;
    throw new KeyvalError('KV_BAD_KEY', text);
  });
}
