/** What a backup of a cluster and one of a store have in common. */
import { BackupWriter } from '../../durable/backup-writer.ts';
import { systemClock } from '../../io/process/clock.ts';
import { version } from '../../version.ts';
import type { Interruption } from '../bulk/interruption.ts';
import type { Figures } from '../bulk/progress.ts';
import type { BackupOutput } from './output.ts';

export interface BackupJob {
  readonly output: BackupOutput;
  readonly prefix: string;
  /** Keys and partitions written, and the partitions of the cluster. */
  readonly figures: Figures;
  readonly interruption: Interruption;
  readonly note: (line: string) => void;
}

/** Writes the head of the file. */
export async function beginBackup(
  { output, prefix }: Pick<BackupJob, 'output' | 'prefix'>,
  cluster: string,
  partitions: number,
): Promise<BackupWriter> {
  const head = { cluster, partitions, prefix, begunMs: systemClock.unixMs(), version };
  const writer = new BackupWriter(head, (block) => output.add(block));
  await output.keep();
  return writer;
}
