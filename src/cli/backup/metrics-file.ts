/** Records the time and size of a successful backup for the textfile collector of Prometheus's node_exporter. */
import { resolve } from 'node:path';
import { printable } from '../../base/printable.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { fileInfo, followLink, isSameFile, writeAtomically } from '../../io/fs/long-files.ts';
import { systemClock } from '../../io/process/clock.ts';

const TIME_METRIC = 'keyval_backup_last_success_timestamp_seconds';
const KEYS_METRIC = 'keyval_backup_keys';
/**
 * The permissions of the metrics file. It must be readable by all, because node_exporter runs under its own account and
 * backup scripts often set a strict umask.
 */
const READABLE_BY_ALL = 0o644;

/**
 * Replaces the metrics file at `path`. The path is checked only now, so that broken monitoring never prevents a backup.
 * @throws KeyvalError if the file cannot be written, or is the backup at `backupPath`.
 */
export async function recordSuccess(path: string, backupPath: string, keys: number): Promise<void> {
  // node_exporter drops a series that another file already has, so the path identifies the job. The backup's name often
  // contains a date. The help texts must not change, because they must agree with the files of other releases.
  const labels = `{metrics_file=${JSON.stringify(printable(resolve(path), 'exact'))}}`;
  const text = `# HELP ${TIME_METRIC} Unix time at which the last successful backup finished.
# TYPE ${TIME_METRIC} gauge
${TIME_METRIC}${labels} ${Math.floor(systemClock.unixMs() / 1000)}
# HELP ${KEYS_METRIC} Keys in the last successful backup.
# TYPE ${KEYS_METRIC} gauge
${KEYS_METRIC}${labels} ${keys}
`;
  try {
    if ((await fileInfo(path))?.regular === false) throw usage(`${path} is not a regular file; specify a .prom file`);
    if (await isSameFile(path, backupPath === '-' ? '/dev/stdout' : backupPath))
      throw usage(`${path} is the backup itself; specify another file`);
    await writeAtomically(await followLink(path), text, READABLE_BY_ALL);
  } catch (cause) {
    if (!(cause instanceof KeyvalError)) throw cause;
    const message = `the backup is complete, but --metrics-file was not updated: ${cause.message}`;
    throw new KeyvalError(cause.code, message, { cause });
  }
}
