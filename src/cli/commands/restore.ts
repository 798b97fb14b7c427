/** `keyval restore` writes the keys of a backup file to a cluster, or to a new durable store. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { counted } from '../../base/counted.ts';
import { isPartitionCount, SLOTS } from '../../base/hash-slot.ts';
import type { BackupContents } from '../../durable/backup-reader.ts';
import { ExitCode, usage } from '../../errors.ts';
import { systemClock } from '../../io/process/clock.ts';
import { checkBackup, type RestoreJob, restoreBackup, sourceAt } from '../backup/restore-run.ts';
import { Restorer } from '../backup/restorer.ts';
import { RowExpiry } from '../backup/row-expiry.ts';
import { retryLimitsOf } from '../bulk/attempts.ts';
import { countText, Progress } from '../bulk/progress.ts';
import { RateLimiter } from '../bulk/rate-limiter.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { openClient } from '../shared/connection.ts';
import { quoted } from '../shared/key.ts';
import { type Document, printResult } from '../shared/output.ts';
import { note, unlessReaderGone } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

export const restore: Command = {
  name: 'restore',
  operands: ['FILE'],
  summary: 'restore keys from a backup without overwriting existing keys',
  details: `The entire FILE is verified before anything is written. Pass - to read standard input, which is verified as it is
read. The cluster may have a different number of partitions than the one that was backed up.

Existing keys are never overwritten, so you can interrupt a restore and run it again. Keys that exist with a different
value are reported, and the exit code is then 4. The time since the backup counts against TTLs, and expired keys are skipped.

With --store, no cluster is contacted. The command holds all keys in memory and writes a new store for a cluster to adopt.`,
  options: {
    under: valueOption('prepend this prefix to every restored key'),
    prefix: valueOption('restore only keys that start with this prefix'),
    'dry-run': flag('verify FILE and summarize its contents, without connecting to a cluster'),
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
    ['keyval restore --store sqlite:new.db --partitions 1 all.kvb', 'change the number of partitions'],
    ['set -o pipefail; gunzip -c users.kvb.gz | keyval restore -', 'restore from a pipe'],
  ],
  async run({ operands: [path = ''], values, format }) {
    adaptToSmallHeap();
    const source = await sourceAt(path);
    const job: RestoreJob = {
      source,
      prefix: Buffer.from(values.text('prefix') ?? ''),
      under: Buffer.from(values.text('under') ?? ''),
      acceptsLowerRevisions: values.flag('accept-lower-revisions'),
      expiry: new RowExpiry(values.flag('keep-expired'), systemClock.unixMs),
      counters: { rows: 0, failed: 0, done: 0, total: source.size ?? 0, unit: 'bytes' },
    };
    const withoutStore = values.flag('dry-run') ? check : write;
    const action = values.isGiven('store') || values.isGiven('partitions') ? writeStore : withoutStore;
    const { contents, document, text, exitCode } = await action(job, values);
    const { partitions, head } = contents;
    if (job.expiry.warning !== null) note(job.expiry.warning);
    if (partitions < head.partitions)
      note(`${source.name} holds only ${partitions} of the ${counted(head.partitions, 'partition')} of its cluster`);
    await unlessReaderGone(printResult(format, { ...document, partitions, partitionsTotal: head.partitions }, text));
    return exitCode;
  },
};

interface Result {
  readonly contents: BackupContents;
  readonly document: Document;
  readonly text: string;
  readonly exitCode: number;
}

async function check(job: RestoreJob): Promise<Result> {
  const contents = await checkBackup(job);
  const { keys, partitions, expired, clockProblem } = contents;
  if (clockProblem !== null) note(clockProblem);
  const { cluster, prefix, begunMs, version } = contents.head;
  const begun = new Date(begunMs).toISOString();
  const held = `${countText(keys, 'key')}${prefix === '' ? '' : ` with prefix ${quoted(prefix)}`} in ${counted(partitions, 'partition')}`;
  const text = `${job.source.name} is valid: ${held}, from cluster ${cluster} at ${begun}${expired === 0 ? '' : `; ${countText(expired)} of them expired since`}`;
  return { contents, document: { cluster, begun, version, prefix, keys, expired }, text, exitCode: ExitCode.ok };
}

async function write(job: RestoreJob, values: Values): Promise<Result> {
  const rateLimiter = new RateLimiter(values.integerInRange('rate', 1));
  // This abort signal never fires. A restore needs no cleanup, so Ctrl-C simply ends the process.
  const limits = { ...retryLimitsOf(values), signal: new AbortController().signal };
  await using client = await openClient(values);
  client.dispatcher.announcements.add('restore', Buffer.concat([job.under, job.prefix]), job.source.name);
  using progress = new Progress('restore', job.counters);
  const { expiry } = job;
  const options = { ...limits, note: (line: string) => progress.note(`keyval: ${line}`) };
  const restorer = new Restorer(client, { ...options, rateLimiter, expiry });
  const contents = await restoreBackup(client, options, restorer, job);
  const { restored, same, different, expired, keptExpired } = restorer.counts;
  const skipped = contents.keys - restored - same - different - expired;
  const seconds = progress.elapsedMs / 1000;
  const parts = [`restored ${countText(restored, 'key')} in ${seconds.toFixed(1)} s`];
  if (same > 0) parts.push(`${countText(same)} already present`);
  if (different > 0) parts.push(`${countText(different)} present with a different value`);
  if (expired > 0) parts.push(`${countText(expired)} expired and skipped (--keep-expired restores them)`);
  if (keptExpired > 0) parts.push(`${countText(keptExpired)} kept despite having expired`);
  if (skipped > 0) parts.push(`${countText(skipped)} excluded by --prefix`);
  const exitCode = different === 0 ? ExitCode.ok : ExitCode.conflict;
  const document = { restored, same, different, expired, keptExpired, skipped, seconds };
  return { contents, document, text: parts.join(', '), exitCode };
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
  const text = `restored ${counts}; start the nodes on this store with empty state directories and --partitions ${count} --store-adopt ${cluster}`;
  return { contents, document, text, exitCode: ExitCode.ok };
}

const AFFECTED_V8 = '13.6.';
/** The workaround applies if V8's total heap limit, for both generations together, is below this size. */
const SMALL_HEAP_BYTES: number = 512 * 1024 * 1024;

/**
 * Works around a V8 slowdown when a restore runs with a low heap limit, such as `--max-old-space-size=96`. A restore
 * retains about 15 MiB regardless of the file size, but its many short-lived requests make the V8 of Node.js 24 grow
 * the young generation to 128 MiB. Once the old generation is too small to absorb the young one, V8 runs a full
 * collection instead of every scavenge, which quadruples the CPU time.
 *
 * This function stops the young generation from growing. The affected V8 version rereads the flag each time, so it can
 * be set at run time.
 */
function adaptToSmallHeap(): void {
  if (process.versions.v8.startsWith(AFFECTED_V8) && getHeapStatistics().heap_size_limit < SMALL_HEAP_BYTES)
    setFlagsFromString('--semi-space-growth-factor=1');
}
