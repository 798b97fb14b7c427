/**
 * Backs up a running cluster by exporting it and writing the exported pages as blocks of the backup file. A partition
 * whose export fails is exported again (S26).
 */
import { highU32, lowU32 } from '../../base/bytes.ts';
import { NO_REVISION } from '../../base/revision.ts';
import { parseRows } from '../../bulk/ndjson-rows.ts';
import { RowReader } from '../../bulk/rows.ts';
import type { ExportedPage } from '../../client/bulk/export.ts';
import type { BackupWriter } from '../../durable/backup-writer.ts';
import { KeyvalError } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import { type ExportJob, ExportRun, type PageTarget } from '../bulk/export-run.ts';
import { checkNoDataLoss, clusterStateOf } from './cluster-state.ts';
import { type BackupJob, beginBackup } from './job.ts';
import type { BackupOutput } from './output.ts';

/**
 * Writes a backup of the cluster. Returns true if it completed, or false if a signal interrupted it.
 * @throws KeyvalError if the export fails, or if restarts may have lost keys in the meantime.
 */
export async function backUpCluster(job: BackupJob & Omit<ExportJob, 'target'>): Promise<boolean> {
  const { client, output, timeoutMs, retryForMs } = job;
  const limits = { timeoutMs, retryForMs, signal: job.interruption.signal };
  const cluster = await clusterStateOf(client, limits);
  const writer = await beginBackup(job, cluster.id, client.partitions);
  if (!(await new ExportRun({ ...job, target: new BackupTarget(writer, output) }).run())) return false;
  await checkNoDataLoss(client, limits, cluster, 'the backup was aborted because keys might be missing; run it again');
  writer.finish();
  return true;
}

export class BackupTarget implements PageTarget {
  readonly before: PageTarget['before'] = { partitions: 0, rows: 0 };
  readonly #writer: BackupWriter;
  readonly #output: BackupOutput;
  #isPartitionStarted = false;

  constructor(writer: BackupWriter, output: BackupOutput) {
    this.#writer = writer;
    this.#output = output;
  }

  append(text: Uint8Array, { partition, revision }: Pick<ExportedPage, 'partition' | 'revision'>): Promise<void> {
    if (!this.#isPartitionStarted) {
      const state = { epoch: highU32(revision), operation: lowU32(revision) };
      this.#writer.partition(partition, state, systemClock.unixMs());
      this.#isPartitionStarted = true;
    }
    const { rows, errors } = parseRows(text);
    if (errors[0] !== undefined) {
      throw new KeyvalError(
        'KV_INTERNAL',
        `partition ${partition}: the node sent an invalid row: ${errors[0].message}`,
      );
    }
    for (const row = new RowReader(rows); row.next(); ) {
      const key = rows.subarray(row.keyStart, row.keyEnd);
      this.#writer.row(key, rows.subarray(row.valueStart, row.valueEnd), NO_REVISION, row.ttlMs);
    }
    return this.#output.drain();
  }

  rollBack(): Promise<boolean> {
    this.#isPartitionStarted = false;
    this.#writer.dropPartition();
    return this.#output.rollBack();
  }

  partitionDone(): Promise<void> {
    this.#isPartitionStarted = false;
    this.#writer.endPartition();
    return this.#output.commit();
  }
}
