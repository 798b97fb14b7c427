/** The parameters and setup shared by backups of a running cluster and backups of a durable store. */
import { BackupWriter } from '../../durable/backup-writer.ts';
import { systemClock } from '../../io/process/clock.ts';
import { version } from '../../version.ts';
import type { Interruption } from '../bulk/interruption.ts';
import type { Output } from '../bulk/output.ts';
import type { ProgressCounters } from '../bulk/progress.ts';

export interface BackupJob {
  readonly output: Output;
  readonly prefix: string;
  /** The progress counters: keys written, partitions written and the total number of partitions. */
  readonly counters: ProgressCounters;
  readonly interruption: Interruption;
  readonly note: (line: string) => void;
}

/** Writes the header of the backup file and returns the writer for its partitions. */
export async function beginBackup(
  { output, prefix }: Pick<BackupJob, 'output' | 'prefix'>,
  cluster: string,
  partitions: number,
): Promise<BackupWriter> {
  const head = { cluster, partitions, prefix, begunMs: systemClock.unixMs(), version };
  const writer = new BackupWriter(head, (block) => output.add(block));
  await output.commit();
  return writer;
}
