/** `keyval export` writes all keys and values of the cluster as NDJSON. */

import { counted } from '../../base/counted.ts';
import { ExitCode, KeyvalError, usage } from '../../errors.ts';
import { followLink } from '../../io/fs/long-files.ts';
import { retryLimitsOf } from '../bulk/attempts.ts';
import { ExportRun } from '../bulk/export-run.ts';
import { ExportTarget, partialOf, progressPathOf } from '../bulk/export-target.ts';
import { Interruption } from '../bulk/interruption.ts';
import { NOTES_ONLY, Progress, type ProgressCounters, summaryText } from '../bulk/progress.ts';
import { RateLimiter } from '../bulk/rate-limiter.ts';
import { RestartDetector } from '../bulk/restart-detector.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { type BytesClient, withClient } from '../shared/connection.ts';
import { prefixOf } from '../shared/key.ts';
import { type Format, formatOf, printResult } from '../shared/output.ts';
import { ReaderGone, unlessReaderGone } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

const RESTART_CONSEQUENCE =
  'while keys were being exported, so the output would mix data from before and after the restart; start the export again, with --force if it goes to a file';

export const exportCommand: Command = {
  name: 'export',
  operands: ['FILE'],
  optionalOperands: 1,
  summary: 'write all keys and values as NDJSON',
  details: `Writes one line per key to FILE or standard output: {"key":"seat-1","value":"ada","ttlMs":60000}. Binary keys and
values are base64-encoded in key64 and value64. Each partition is exported as a consistent snapshot without blocking writes.

Output goes to FILE.partial until it is complete. FILE.progress records how far an interrupted export got, and --resume
continues from there. If enough nodes restart during the export to risk losing keys, it fails with KV_RESTARTED. The
exit code is 0 only if every key was written.`,
  options: {
    prefix: valueOption('include only keys that start with this prefix'),
    rate: valueOption('maximum number of rows per second'),
    resume: flag('continue an interrupted export'),
    force: flag('overwrite an existing FILE once the new file is complete'),
    'retry-for': valueOption('how long to retry when a node does not reply', '1m'),
  },
  examples: [
    ['keyval export backup.ndjson', 'export all keys to a file'],
    ['keyval export --resume backup.ndjson', 'continue an interrupted export'],
    [
      'set -o pipefail; keyval export --prefix user: | gzip > users.ndjson.gz',
      'save the keys with one prefix, compressed',
    ],
  ],
  async run({ operands: [path], values }) {
    const file = path === undefined || path === '-' ? null : path;
    if (file === null && (values.flag('resume') || values.flag('force'))) {
      throw usage('--resume and --force need a FILE; they do not work with standard output');
    }
    return withClient(values, (client) => run(client, file, values));
  },
};

async function run(client: BytesClient, file: string | null, values: Values): Promise<number> {
  const prefix = prefixOf(values) ?? '';
  const rateLimiter = new RateLimiter(values.integerInRange('rate', 1));
  const format = formatOf(values);
  const { timeoutMs, retryForMs } = retryLimitsOf(values);
  const cluster = await RestartDetector.of(client, timeoutMs);
  const life = cluster.identity;
  const force = values.flag('force');
  const fresh = { partitions: 0, partitionsTotal: client.partitions, prefix, rows: 0, bytes: 0, life, force };
  const written = file === null ? null : await followLink(file);
  const target =
    written === null
      ? new ExportTarget(fresh)
      : await ExportTarget.open(written, fresh, { resume: values.flag('resume') });
  cluster.adopt(target.before.life);
  const counters: ProgressCounters = { rows: 0, failed: 0, done: 0, total: 0, unit: 'partitions' };
  const interruption = new Interruption();
  // Hide the progress line when the rows go to the terminal, because the two would be interleaved.
  const progress = new Progress('export', counters, file === null && process.stdout.isTTY ? NOTES_ONLY : undefined);
  const note = (line: string): void => progress.note(`keyval: ${line}`);
  const job = { client, target, prefix, rateLimiter, timeoutMs, retryForMs, counters, interruption, note };
  let isComplete = false;
  let wasRestarted = false;
  try {
    isComplete = await cluster.during(() => new ExportRun(job).run(), interruption, RESTART_CONSEQUENCE, null);
  } catch (error) {
    wasRestarted = error instanceof KeyvalError && error.code === 'KV_RESTARTED';
    if (!(error instanceof ReaderGone)) throw error;
    note(
      `standard output was closed; ${counters.done} of ${counted(counters.total, 'partition was', 'partitions were')} written`,
    );
  } finally {
    progress[Symbol.dispose]();
    await target.close(isComplete);
    if (!isComplete && !wasRestarted && written !== null) note(resumeHint(written, counters));
  }
  if (!isComplete) return interruption.exitCode ?? ExitCode.error;
  await unlessReaderGone(printSummary(format, file, counters, target.before.rows, progress));
  return ExitCode.ok;
}

function resumeHint(file: string, { done, total }: ProgressCounters): string {
  return `${done} of ${counted(total, 'partition is', 'partitions are')} in ${partialOf(file)} (progress saved in ${progressPathOf(file)}); continue with: keyval export --resume ${file}`;
}

async function printSummary(
  format: Format,
  file: string | null,
  { rows, total }: ProgressCounters,
  rowsBefore: number,
  progress: Progress,
): Promise<void> {
  const { elapsedMs } = progress;
  const text = `exported ${summaryText(rows - rowsBefore, elapsedMs)} from ${counted(total, 'partition')}`;
  if (file === null) return progress.note(text);
  const document = { file, rows, partitions: total, seconds: elapsedMs / 1000 };
  await printResult(format, document, rowsBefore === 0 ? text : `${text}, ${rows} in ${file}`);
}
