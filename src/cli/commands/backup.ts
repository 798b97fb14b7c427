/** `keyval backup` writes the keys of a running cluster, or of its durable store, to one checksummed file. */

import { counted } from '../../base/counted.ts';
import { StoreError } from '../../durable/store-port.ts';
import { redactStoreUrl } from '../../durable/store-url.ts';
import { ExitCode, KeyvalError, usage } from '../../errors.ts';
import { backUpCluster } from '../backup/from-cluster.ts';
import { backUpStores, type ReadableStore } from '../backup/from-store.ts';
import type { BackupJob } from '../backup/job.ts';
import { recordSuccess } from '../backup/metrics-file.ts';
import { retryLimitsOf } from '../bulk/attempts.ts';
import { Interruption } from '../bulk/interruption.ts';
import { BackupFile, StreamOutput } from '../bulk/output.ts';
import { countText, Progress, type ProgressCounters } from '../bulk/progress.ts';
import { RateLimiter } from '../bulk/rate-limiter.ts';
import type { Command, Invocation } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { prefixOf, quoted } from '../shared/key.ts';
import { printResult } from '../shared/output.ts';
import { noteSeparateClusters } from '../shared/separate-clusters.ts';
import { print, ReaderGone, unlessReaderGone } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

export const backup: Command = {
  name: 'backup',
  operands: ['FILE'],
  summary: 'save all keys to a checksummed file without blocking writes',
  details: `Each partition is saved as a consistent snapshot, including TTLs. Locks are not saved. FILE is created only once
the backup is complete and synced to disk, and only its owner can read it. Pass - to write to standard output.

Use keyval restore to load the backup. With --store, the cluster does not need to be running. Repeat
--store for the SQLite file of every node; the backup takes the newest copy of each partition.`,
  options: {
    prefix: valueOption('include only keys that start with this prefix'),
    force: flag('overwrite an existing FILE once the new file is complete'),
    'metrics-file': valueOption('after a complete backup, write its time and key count to this file for Prometheus'),
    rate: valueOption('maximum number of keys per second'),
    'retry-for': valueOption('how long to retry when a node does not reply', '1m'),
    store: valueOption('read from this durable store instead of a running cluster: sqlite:PATH or postgres://…'),
    'skip-damaged': flag('use an older copy of a damaged partition, or else skip it (requires --store)'),
  },
  examples: [
    ['keyval backup monday.kvb', 'back up all keys'],
    [
      'set -o pipefail; keyval backup --prefix user: - | gzip > users.kvb.gz',
      'save the keys with one prefix, compressed',
    ],
    ['keyval backup --store sqlite:a.db --store sqlite:b.db keys.kvb', 'back up the stores of two stopped nodes'],
  ],
  run,
};

async function run({ operands: [path = ''], values, format }: Invocation): Promise<number> {
  const urls = values.texts('store');
  validateArguments(path, urls.length > 0, values);
  const prefix = prefixOf(values) ?? '';
  const interruption = new Interruption();
  await using file = path === '-' ? null : await BackupFile.open(path, values.flag('force'));
  const output = file ?? new StreamOutput(printBlock);
  const counters: ProgressCounters = { rows: 0, failed: 0, done: 0, total: 0, unit: 'partitions' };
  using progress = new Progress('backup', counters);
  const note = (line: string): void => progress.note(`keyval: ${line}`);
  const job = { output, prefix, counters, interruption, note };
  const isComplete = await (urls.length === 0 ? fromCluster(job, values) : fromStores(urls, job, values)).catch(
    (error: unknown) => {
      if (interruption.signal.aborted) return false;
      throw error;
    },
  );
  if (!isComplete) {
    note('interrupted; no backup was created');
    return interruption.exitCode ?? ExitCode.error;
  }
  await output.complete();
  progress[Symbol.dispose]();
  const { rows: keys, done: partitions, total: partitionsTotal } = counters;
  const seconds = progress.elapsedMs / 1000;
  const text = `backed up ${countText(keys, 'key')} from ${counted(partitions, 'partition')} in ${seconds.toFixed(1)} s`;
  const isUnmatched = keys === 0 && prefix !== '';
  if (isUnmatched) note(`--prefix ${quoted(prefix)} matches no key, so the backup is empty`);
  if (path === '-') progress.note(text);
  else await unlessReaderGone(printResult(format, { file: path, keys, partitions, partitionsTotal, seconds }, text));
  const metricsPath = values.text('metrics-file');
  if (metricsPath !== undefined) {
    if (isUnmatched) note('--metrics-file was not updated, because the backup is empty');
    else if (partitions === partitionsTotal) await recordSuccess(metricsPath, path, keys);
    else note('--metrics-file was not updated, because the backup lacks partitions');
  }
  return ExitCode.ok;
}

async function printBlock(block: Uint8Array): Promise<void> {
  try {
    await print(block);
  } catch (error) {
    if (!(error instanceof ReaderGone)) throw error;
    throw new KeyvalError('KV_CLOSED', 'standard output was closed by its reader, so the backup is incomplete');
  }
}

function validateArguments(path: string, hasStore: boolean, values: Values): void {
  if (path === '') throw usage('FILE must not be empty; pass a file name, or - for standard output');
  if (path === '-' && process.stdout.isTTY)
    throw usage('cannot write a binary backup to a terminal; pass a file name or redirect standard output');
  if (!hasStore && values.flag('skip-damaged')) throw usage('--skip-damaged needs --store');
  const metricsPath = values.text('metrics-file');
  if (metricsPath !== undefined) values.rejectRepeated('prefix', 'take one backup for each prefix');
  if (metricsPath === '' || metricsPath === '-') throw usage('--metrics-file needs a file name, such as backup.prom');
  if (metricsPath !== undefined && values.flag('skip-damaged'))
    throw usage('--metrics-file cannot be combined with --skip-damaged, because such a backup may be incomplete');
  if (hasStore && (values.isGiven('rate') || values.isGiven('retry-for'))) {
    throw usage('--rate and --retry-for cannot be combined with --store');
  }
}

function fromCluster(job: BackupJob, values: Values): Promise<boolean> {
  const rateLimiter = new RateLimiter(values.integerInRange('rate', 1));
  const limits = retryLimitsOf(values);
  return withClient(values, async (client) => {
    await noteSeparateClusters(client);
    return await backUpCluster({ ...job, ...limits, client, rateLimiter });
  });
}

async function fromStores(urls: readonly string[], job: BackupJob, values: Values): Promise<boolean> {
  const { openStoreReader } = await import('../../io/store/store-reader.ts');
  const stores: (ReadableStore & { close(): Promise<void> })[] = [];
  try {
    for (const url of urls) {
      const reader = await openStoreReader(url, (message) => job.note(`--store: ${message}`));
      stores.push({ ...reader, name: redactStoreUrl(url) });
    }
    return await backUpStores(stores, { ...job, skipsDamaged: values.flag('skip-damaged') });
  } catch (error) {
    throw error instanceof StoreError ? new KeyvalError('KV_STORE', error.message, { cause: error }) : error;
  } finally {
    await Promise.all(stores.map((store) => store.close()));
  }
}
