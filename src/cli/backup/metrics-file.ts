/** Records the time of a successful backup for the textfile collector of Prometheus's node_exporter. */
import { KeyvalError, usage } from '../../errors.ts';
import { fileInfo, followLink, isSameFile, writeAtomically } from '../../io/fs/long-files.ts';
import { systemClock } from '../../io/process/clock.ts';

const METRIC = 'keyval_backup_last_success_timestamp_seconds';
/**
 * The permissions of the metrics file. It must be readable by all, because node_exporter runs under its own account and
 * backup scripts often set a strict umask.
 */
const READABLE_BY_ALL = 0o644;

/**
 * Replaces the metrics file at `path`. The path is checked only now, so that broken monitoring never prevents a backup.
 * @throws KeyvalError if the file cannot be written, or is the backup at `backupPath`.
 */
export async function recordSuccess(path: string, backupPath: string): Promise<void> {
  const text = `# HELP ${METRIC} Unix time at which the last successful backup finished.
# TYPE ${METRIC} gauge
${METRIC} ${Math.floor(systemClock.unixMs() / 1000)}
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
