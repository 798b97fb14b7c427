/**
 * Backs up a running cluster by exporting it and writing the exported pages as blocks of the backup file. A partition
 * whose export fails is exported again (S26).
 */
import { highU32, lowU32 } from '../../base/bytes.ts';
import { WireRowReader } from '../../base/wire-rows.ts';
import { type ExportedPage, type ExportOptions, exportPartition } from '../../client/bulk/export.ts';
import type { BackupWriter } from '../../durable/backup-writer.ts';
import { KeyvalError } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import { ExportFlag } from '../../protocol/export-codec.ts';
import { type ExportJob, ExportRun, type PageTarget } from '../bulk/export-run.ts';
import type { Output } from '../bulk/output.ts';
import { clusterStateOf, DataLossWatch } from './cluster-state.ts';
import { type BackupJob, beginBackup } from './job.ts';

/** The timeout of the requests that only keep an export open. */
const KEEP_TIMEOUT_MS = 10_000;

/**
 * Writes a backup of the cluster. Returns true if it completed, or false if a signal interrupted it.
 * @throws KeyvalError if the export fails, or if restarts may have lost keys in the meantime.
 */
export async function backUpCluster(job: BackupJob & Omit<ExportJob, 'target'>): Promise<boolean> {
  const { client, output, timeoutMs, retryForMs } = job;
  const limits = { timeoutMs, retryForMs, signal: job.interruption.signal };
  const cluster = await clusterStateOf(client, limits);
  using lossWatch = new DataLossWatch(client, limits, cluster);
  const writer = await beginBackup(job, cluster.id, client.partitions);
  const pagesOf = (partition: number, options: ExportOptions): AsyncIterable<ExportedPage> =>
    exportPartition(client.dispatcher, partition, options, deadlineOf, ExportFlag.packed);
  if (!(await new ExportRun({ ...job, pagesOf, target: new BackupTarget(writer, output) }).run())) return false;
  await lossWatch.check('the backup was aborted because keys might be missing; run it again');
  writer.finish();
  return true;
}

function deadlineOf({ timeoutMs = KEEP_TIMEOUT_MS }: ExportOptions): number {
  return systemClock.monotonicMs() + timeoutMs;
}

/** Writes pages of packed rows (base/wire-rows.ts) to a backup. */
export class BackupTarget implements PageTarget {
  readonly before: PageTarget['before'] = { partitions: 0, rows: 0 };
  readonly #writer: BackupWriter;
  readonly #output: Output;
  #isPartitionStarted = false;

  constructor(writer: BackupWriter, output: Output) {
    this.#writer = writer;
    this.#output = output;
  }

  append(rows: Uint8Array, { partition, revision }: Pick<ExportedPage, 'partition' | 'revision'>): Promise<void> {
    if (!this.#isPartitionStarted) {
      const state = { epoch: highU32(revision), operation: lowU32(revision) };
      this.#writer.partition(partition, state, systemClock.unixMs());
      this.#isPartitionStarted = true;
    }
    const row = new WireRowReader(rows);
    let count = 0;
    while (row.next()) count += 1;
    if (!row.isAtEnd)
      throw new KeyvalError(
        'KV_INTERNAL',
        `partition ${partition}: the node sent an invalid row: it is truncated or has an empty key`,
      );
    this.#writer.rows(rows, count);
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
