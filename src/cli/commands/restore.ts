/** `keyval restore` writes the keys of a backup file to a cluster or a new durable store, or compares them. */

import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { counted } from '../../base/counted.ts';
import { isPartitionCount, SLOTS } from '../../base/hash-slot.ts';
import type { BackupContents } from '../../durable/backup-reader.ts';
import { ExitCode, usage } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import { Comparison, type Difference } from '../backup/comparison.ts';
import { DifferenceList } from '../backup/difference-list.ts';
import { checkBackup, type RestoreJob, restoreBackup, sourceAt } from '../backup/restore-run.ts';
import { Restorer } from '../backup/restorer.ts';
import { RowExpiry } from '../backup/row-expiry.ts';
import { type LoaderOptions, retryLimitsOf } from '../bulk/attempts.ts';
import { countText, Progress } from '../bulk/progress.ts';
import { RateLimiter } from '../bulk/rate-limiter.ts';
import { leftOutText, RecordFilter } from '../history/record-filter.ts';
import { TUNED_V8 } from '../node/v8-flags.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { openClient } from '../shared/connection.ts';
import { prefixOf, quoted } from '../shared/key.ts';
import { type Document, formatOf, printResult } from '../shared/output.ts';
import { noteSeparateClusters } from '../shared/separate-clusters.ts';
import { note, ReaderGone, unlessReaderGone } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

export const restore: Command = {
  name: 'restore',
  operands: ['FILE'],
  summary: 'restore keys from a backup without overwriting existing keys',
  details: `The entire FILE is verified before anything is written. Pass - to read standard input, which is verified as it is
read. The cluster may have a different number of partitions than the one that was backed up.

Existing keys are never overwritten, so you can interrupt a restore and run it again. Keys that exist with a different
value are reported, and the exit code is then 4. The time since the backup counts against TTLs, and expired keys are skipped.

--compare only reads. It lists the keys of FILE that are missing from the cluster or have a different value, and exits
with 4 if there are any. It does not compare TTLs, or list keys that exist only in the cluster.

With --store, no cluster is contacted. The command holds all keys in memory and writes a new store for a cluster to adopt.`,
  options: {
    under: valueOption('prepend this prefix to every restored key'),
    prefix: valueOption('restore only keys that start with this prefix'),
    'dry-run': flag('verify FILE and count its keys and those that match --prefix, without connecting to a cluster'),
    compare: flag('list the keys that are missing or different in the cluster, without writing'),
    'accept-lower-revisions': flag("continue if the cluster's revisions cannot be raised above the backup's"),
    'keep-expired': flag('restore every key with the TTL that it had in the backup, even if it has expired since'),
    rate: valueOption('maximum number of keys per second'),
    'retry-for': valueOption('how long to retry writes that fail temporarily', '1m'),
    store: valueOption('create this durable store instead of writing to a cluster: sqlite:PATH or postgres://…'),
    partitions: valueOption('number of partitions of the new store (requires --store)'),
  },
  examples: [
    ['keyval restore monday.kvb', 'restore all keys'],
    ['keyval restore --under monday/ monday.kvb', 'restore under a prefix, alongside the current keys'],
    ['keyval restore --dry-run monday.kvb', 'verify a backup file'],
    ['keyval restore --compare --prefix user: monday.kvb', 'list the keys that were deleted or changed since'],
    ['keyval restore --store sqlite:new.db --partitions 1 all.kvb', 'change the number of partitions'],
    ['set -o pipefail; gunzip -c users.kvb.gz | keyval restore -', 'restore from a pipe'],
  ],
  async run({ operands: [path = ''], values, format }) {
    adaptToSmallHeap();
    const action = actionOf(values);
    const prefix = prefixOf(values) ?? '';
    const source = await sourceAt(path);
    const job: RestoreJob = {
      source,
      prefix: Buffer.from(prefix),
      under: Buffer.from(values.text('under') ?? ''),
      acceptsLowerRevisions: values.flag('accept-lower-revisions'),
      expiry: new RowExpiry(values.flag('keep-expired'), systemClock.unixMs),
      counters: { rows: 0, failed: 0, done: 0, total: source.size ?? 0, unit: 'bytes' },
    };
    const result = await action(job, values);
    if (result === null) return ExitCode.conflict;
    const { contents, matching, document, text, exitCode, list } = result;
    const { partitions, head } = contents;
    if (matching === 0 && prefix !== '') {
      const scope = head.prefix === '' ? '' : `, which holds only the prefix ${quoted(head.prefix)}`;
      note(
        `--prefix ${quoted(prefix)} matches no key in ${source.name}${scope}; check the prefix, or use another backup`,
      );
    }
    if (job.expiry.warning !== null) note(job.expiry.warning);
    if (partitions < head.partitions)
      note(`${source.name} holds only ${partitions} of the ${counted(head.partitions, 'partition')} of its cluster`);
    const summary = { ...document, partitions, partitionsTotal: head.partitions };
    await unlessReaderGone(list?.finish(summary, text) ?? printResult(format, summary, text));
    return exitCode;
  },
};

interface Result {
  readonly contents: BackupContents;
  /** The number of keys that match `--prefix`, including expired keys. */
  readonly matching: number;
  readonly document: Document;
  readonly text: string;
  readonly exitCode: number;
  /** The listing that the summary completes, if the action has started one. */
  readonly list?: DifferenceList;
}

function actionOf(values: Values): (job: RestoreJob, values: Values) => Promise<Result | null> {
  if (values.flag('compare')) {
    for (const name of ['dry-run', 'store', 'partitions', 'accept-lower-revisions'])
      if (values.isGiven(name)) throw usage(`--${name} cannot be combined with --compare`);
    return compare;
  }
  if (values.isGiven('store') || values.isGiven('partitions')) return writeStore;
  return values.flag('dry-run') ? check : write;
}

function limitsOf(values: Values): LoaderOptions & { readonly rateLimiter: RateLimiter } {
  const rateLimiter = new RateLimiter(values.integerInRange('rate', 1));
  // This abort signal never fires. A restore needs no cleanup, so Ctrl-C simply ends the process.
  return { ...retryLimitsOf(values), rateLimiter, signal: new AbortController().signal };
}

async function check(job: RestoreJob): Promise<Result> {
  const contents = await checkBackup(job);
  const { keys, partitions, matching, expired, clockProblem } = contents;
  if (clockProblem !== null) note(clockProblem);
  const { cluster, prefix, begunMs, version } = contents.head;
  const begun = new Date(begunMs).toISOString();
  const held = `${countText(keys, 'key')}${prefix === '' ? '' : ` with prefix ${quoted(prefix)}`} in ${counted(partitions, 'partition')}`;
  const selected = job.prefix.length === 0 ? '' : `; --prefix matches ${countText(matching, 'key')}`;
  const text = `${job.source.name} is valid: ${held}, from cluster ${cluster} at ${begun}${selected}${expired === 0 ? '' : `; ${countText(expired)} of them expired since`}`;
  const document = { cluster, begun, version, prefix, keys, matching, expired };
  return { contents, matching, document, text, exitCode: ExitCode.ok };
}

/**
 * Compares the backup with the cluster, and lists the differences. Returns null if the reader of standard output closes
 * the pipe during the listing.
 */
async function compare(job: RestoreJob, values: Values): Promise<Result | null> {
  const limits = limitsOf(values);
  await using client = await openClient(values);
  using progress = new Progress('compare', job.counters);
  const list = new DifferenceList(formatOf(values));
  const report = (differences: readonly Difference[]): Promise<void> => {
    if (process.stdout.isTTY) progress.erase();
    return list.add(differences);
  };
  const records = new RecordFilter(client, limits);
  const comparison = new Comparison(client, job, { ...limits, records, report });
  const contents = await comparison.run().catch((error: unknown) => {
    if (error instanceof ReaderGone) return null;
    throw error;
  });
  if (contents === null) return null;
  const { missing, different, same, expired } = comparison.counts;
  const matching = missing + different + same + expired + records.count;
  const parts = [`${countText(missing)} missing`, `${countText(different)} different`, `${countText(same)} unchanged`];
  if (expired > 0) parts.push(`${countText(expired)} expired since the backup`);
  if (records.count > 0) parts.push(leftOutText(records.count));
  const text = `compared ${countText(matching, 'key')}: ${parts.join(', ')}`;
  const counts = { ...comparison.counts, ...(records.count > 0 && { leftOut: records.count }) };
  const document = { ...counts, skipped: contents.keys - matching, seconds: progress.elapsedMs / 1000 };
  const exitCode = missing + different === 0 ? ExitCode.ok : ExitCode.conflict;
  return { contents, matching, document, text, exitCode, list };
}

async function write(job: RestoreJob, values: Values): Promise<Result> {
  const limits = limitsOf(values);
  await using client = await openClient(values);
  await noteSeparateClusters(client);
  client.dispatcher.announcements.add('restore', Buffer.concat([job.under, job.prefix]), job.source.name);
  using progress = new Progress('restore', job.counters);
  const { expiry } = job;
  const options = { ...limits, note: (line: string) => progress.note(`keyval: ${line}`) };
  const restorer = new Restorer(client, { ...options, expiry });
  const records = new RecordFilter(client, limits);
  const contents = await restoreBackup(client, options, restorer, records, job).finally(() => {
    for (const line of restorer.jobs.describe()) options.note(line);
  });
  const { restored, same, different, expired, keptExpired } = restorer.counts;
  const matching = restored + same + different + expired + records.count;
  const skipped = contents.keys - matching;
  const seconds = progress.elapsedMs / 1000;
  const parts = [`restored ${countText(restored, 'key')} in ${seconds.toFixed(1)} s`];
  if (same > 0) parts.push(`${countText(same)} already present`);
  if (different > 0) parts.push(`${countText(different)} present with a different value`);
  if (expired > 0) parts.push(`${countText(expired)} expired and skipped (--keep-expired restores them)`);
  if (keptExpired > 0) parts.push(`${countText(keptExpired)} kept despite having expired`);
  if (records.count > 0) parts.push(leftOutText(records.count));
  if (skipped > 0) parts.push(`${countText(skipped)} excluded by --prefix`);
  const exitCode = different === 0 ? ExitCode.ok : ExitCode.conflict;
  const [schedules, oncePerJobs] = [[...restorer.jobs.schedules].sort(), [...restorer.jobs.oncePerJobs].sort()];
  const counts = { ...restorer.counts, ...(records.count > 0 && { leftOut: records.count }) };
  const document = { ...counts, skipped, seconds, schedules, oncePerJobs };
  return { contents, matching, document, text: parts.join(', '), exitCode };
}

async function writeStore(job: RestoreJob, values: Values): Promise<Result> {
  values.rejectRepeated('store', 'copy the new SQLite file to the other nodes');
  const url = values.text('store');
  const count = values.integerInRange('partitions', 1, SLOTS);
  if (url === undefined || count === undefined) throw usage('--store and --partitions must be given together');
  if (!isPartitionCount(count)) throw usage(`--partitions must be a power of two, got ${count}`);
  for (const name of ['dry-run', 'rate', 'retry-for', 'accept-lower-revisions'])
    if (values.isGiven(name)) throw usage(`--${name} cannot be combined with --store`);
  const { restoreToStore } = await import('../backup/to-store.ts');
  const { contents, ...document } = await restoreToStore(job, url, count);
  const { restored, expired, cluster } = document;
  const counts = `${countText(restored, 'key')}${expired === 0 ? '' : `, ${countText(expired)} expired and skipped`}`;
  const text = `restored ${counts}; start the nodes on this store with new state directories and --partitions ${count} --store-adopt ${cluster}`;
  return { contents, matching: restored + expired, document, text, exitCode: ExitCode.ok };
}

/** The workaround applies if V8's total heap limit, for both generations together, is below this size. */
const SMALL_HEAP_BYTES: number = 512 * 1024 * 1024;

/**
 * Works around a V8 slowdown when a restore runs with a low heap limit, such as `--max-old-space-size=96`. A restore
 * retains about 15 MiB regardless of the file size, but its many short-lived requests make the V8 of Node.js 26 grow
 * the young generation. Once the old generation is too small to absorb the young one, V8 runs full collections instead
 * of scavenges, which costs at least a quarter more CPU time.
 *
 * This function stops the young generation from growing. The affected V8 version rereads the flag each time, so it can
 * be set at run time.
 */
function adaptToSmallHeap(): void {
  if (process.versions.v8.startsWith(TUNED_V8) && getHeapStatistics().heap_size_limit < SMALL_HEAP_BYTES)
    setFlagsFromString('--semi-space-growth-factor=1');
}
