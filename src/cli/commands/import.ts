/** `keyval import` loads keys from a file or from standard input into the cluster. */

import { counted } from '../../base/counted.ts';
import { ExitCode, KeyvalError } from '../../errors.ts';
import { fileInfo, readChunks } from '../../io/fs/long-files.ts';
import { parseReason } from '../../protocol/error-texts.ts';
import type { LoadFailure } from '../../protocol/load-codec.ts';
import { retryLimitsOf } from '../bulk/attempts.ts';
import { ChunkLoader, type ChunkOutcome } from '../bulk/chunk-loader.ts';
import { ImportProgressFile, importProgressPathOf } from '../bulk/import-progress.ts';
import { checkChunk, ImportRun } from '../bulk/import-run.ts';
import { Interruption } from '../bulk/interruption.ts';
import { type LineChunk, lineChunks, quoteLiteralValues } from '../bulk/line-chunks.ts';
import { OrderedLoader } from '../bulk/ordered-loader.ts';
import { countText, Progress, type ProgressCounters, summaryText } from '../bulk/progress.ts';
import { RateLimiter } from '../bulk/rate-limiter.ts';
import { RestartDetector } from '../bulk/restart-detector.ts';
import { type InputFormat, inputOptionTable, readInputOptions } from '../import/options.ts';
import { CONVERTED_BYTES_MAX, ImportSource } from '../import/source.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { withClient } from '../shared/connection.ts';
import { formatOf, printResult } from '../shared/output.ts';
import { note, unlessReaderGone } from '../shared/streams.ts';
import { usage, type Values } from '../shared/values.ts';

const DEFAULT_CONCURRENCY = 6;
const CONCURRENCY_MAX = 32;
const DEFAULT_ERRORS_MAX = 100;

const RESTART_CONSEQUENCE =
  'while rows were being stored, so rows that were already imported may be lost; import the file again from the start';

const TRUNCATED_ARRAY_ERROR = {
  code: 'KV_BAD_REQUEST',
  message: 'the array has no closing ]; the file is truncated and its remaining rows are missing',
} as const;

/**
 * Matches the JSON fields that are typical of Consul, etcd or `keyval scan` output. An error about one gets a hint
 * about `--format`, because users would otherwise delete the field and import values that are still base64-encoded.
 */
const OTHER_FORMAT_FIELD = /^(flags|header|kvs|create_revision|mod_revision|revision)$/i;
const OTHER_FORMAT_HINT =
  'this row seems to be in another format, whose values may be base64; import it with --format consul, etcd or listing';
/** A flat object that has a member named `key` or `value` is detected as a row, and fails on its other members. */
const FLAT_OBJECT_HINT = 'if the input is one object whose members are the keys, import it with --format json';

export const importCommand: Command = {
  name: 'import',
  operands: ['FILE'],
  summary: 'load keys from NDJSON, JSON, CSV, .env, Consul or etcd files',
  details: `Pass - as FILE to read standard input. The format is detected automatically unless you pass --format. Existing keys are overwritten.


The format ndjson has one key per line, {"key":"seat-1","value":"ada","ttlMs":60000}, or a JSON array of such rows; key64 and value64 hold base64. A value may also be a number or a boolean, which is stored as it is written. An invalid line is reported on standard error, and the other lines are stored. If a key appears twice, either line may win; with --concurrency 1 the last one does.


The other formats are json (one flat object, {"host":"db1","port":5432}), listing (keyval scan --output json or ndjson, and GET /kv/?values), consul (consul kv export), etcd (etcdctl get -w json), csv and tsv (the columns key and value, and optionally ttlMs), and env (NAME=VALUE lines).

Every format except ndjson is limited to ${CONVERTED_BYTES_MAX / 1024 / 1024} MiB and validated first: if it is malformed or ambiguous, nothing is stored. Standard error lists any input that was skipped.


FILE.import-progress records how far an interrupted import got, and --resume continues from there. If enough nodes restart to risk losing rows, the import fails with KV_RESTARTED. The exit code is 0 only if every row is stored.`,
  options: {
    ...inputOptionTable,
    rate: valueOption('maximum number of rows per second'),
    concurrency: valueOption(
      'number of chunks to write concurrently; 1 preserves the order of the lines',
      `${DEFAULT_CONCURRENCY}`,
    ),
    'max-errors': valueOption('number of invalid lines to tolerate before aborting', `${DEFAULT_ERRORS_MAX}`),
    'retry-for': valueOption('how long to retry writes that fail temporarily', '1m'),
    resume: flag('continue an interrupted import'),
    'dry-run': flag('validate the input without storing anything'),
  },
  examples: [
    ['keyval import backup.ndjson', 'import all keys in a file'],
    ['keyval import --resume backup.ndjson', 'continue an interrupted import'],
    [
      'set -o pipefail; gunzip -c users.ndjson.gz | keyval import --rate 20000 -',
      'import from a pipe at a limited rate',
    ],
    ['set -o pipefail; consul kv export | keyval import -', 'copy all keys from Consul'],
    ['keyval import --key-column sku --value-column price prices.csv', 'import two columns of a CSV file'],
    ['keyval import --dry-run backup.ndjson', 'list the invalid lines of a file'],
  ],
  run: ({ operands: [path = ''], values }) => run(path, values),
};

async function run(path: string, values: Values): Promise<number> {
  const stream = path === '-';
  const facts = stream ? null : await fileInfo(path);
  if (!stream && facts === null) throw usage(`${path} does not exist`);
  const file = facts?.regular === true ? facts : null;
  if (values.flag('resume') && file === null) throw usage(`--resume needs a regular file, got ${path}`);
  const dryRun = values.flag('dry-run');
  const onProgressError = (message: string): void =>
    progress.note(`keyval: ${message}; the import continues, but its progress is not saved for --resume`);
  const notes =
    file === null || dryRun ? null : await ImportProgressFile.open(path, file, values.flag('resume'), onProgressError);
  const before = notes?.note ?? { offset: 0, lines: 0, rows: 0, failed: 0 };
  const inputOptions = readInputOptions(values);
  // An import that was started as NDJSON is resumed as NDJSON, whatever the file looks like.
  const resumesNdjson = notes?.isThere === true && notes.note.conversion === undefined;
  const open = (start: number): AsyncIterable<Uint8Array> => (stream ? process.stdin : readChunks(path, start));
  const source = new ImportSource(
    { path, size: file?.size ?? null, open },
    { ...inputOptions, format: inputOptions.format ?? (resumesNdjson ? 'ndjson' : undefined) },
    (message) => (file === null ? progress.note(`keyval: ${message}`) : note(message)),
  );
  // A pipe is first read after connecting, so that a silent writer does not delay an error about the cluster.
  if (file !== null) await source.prepare();
  const converted = source.measureConversion();
  notes?.setConversion(converted?.digest ?? null);
  const total = converted?.bytes ?? file?.size ?? 0;
  const figures: ProgressCounters = {
    rows: before.rows,
    failed: before.failed,
    done: before.offset,
    total,
    unit: 'bytes',
  };
  const interruption = new Interruption();
  if (stream) interruption.signal.addEventListener('abort', () => process.stdin.destroy());
  const pace = new RateLimiter(values.wholeNumber('rate', 1));
  const text = source.read(before.offset);
  const chunks = lineChunks(text, { linesMax: pace.batchSize, offset: before.offset, firstLine: before.lines + 1 });
  const concurrency = values.wholeNumber('concurrency', 1, CONCURRENCY_MAX) ?? DEFAULT_CONCURRENCY;
  const progress = new Progress(dryRun ? 'check' : 'import', figures);
  const { reportFailure } = new LineErrors(
    values.wholeNumber('max-errors') ?? DEFAULT_ERRORS_MAX,
    figures,
    progress,
    source,
  );
  const runImport = (load: (chunk: LineChunk) => Promise<ChunkOutcome>): Promise<boolean> =>
    new ImportRun({
      chunks,
      load: (chunk) => load(quoteLiteralValues(chunk)),
      reportFailure,
      notes,
      pace,
      concurrency,
      figures,
      interruption,
    }).run();
  let isComplete = false;
  let cannotResume = false;
  try {
    isComplete = await (dryRun
      ? runImport(async (chunk) => checkChunk(chunk))
      : withClient(values, async (client) => {
          const { timeoutMs, retryForMs } = retryLimitsOf(values);
          const cluster = await RestartDetector.of(client, timeoutMs);
          notes?.begin(cluster);
          if (cluster.obstacle !== null) throw new KeyvalError('KV_RESTARTED', cluster.obstacle);
          await notes?.write();
          const options = { timeoutMs, retryForMs, signal: interruption.signal };
          const loader = concurrency === 1 ? new OrderedLoader(client, options) : new ChunkLoader(client, options);
          const work = (): Promise<boolean> => runImport((chunk) => loader.load(chunk));
          return cluster.during(work, interruption, RESTART_CONSEQUENCE, retryForMs);
        }));
  } catch (error) {
    cannotResume = error instanceof KeyvalError && (error.code === 'KV_RESTARTED' || error.code === 'KV_USAGE');
    throw error;
  } finally {
    progress[Symbol.dispose]();
    if (isComplete) await notes?.remove();
    else if (notes?.isThere === true && !cannotResume) progress.note(resumeHint(path, notes, values));
  }
  if (isComplete && source.isCutShort)
    reportFailure({ line: figures.rows + figures.failed + 1, ...TRUNCATED_ARRAY_ERROR });
  if (stream) process.stdin.destroy();
  await unlessReaderGone(printSummary(values, source.format, dryRun, isComplete, figures, before, progress));
  if (!isComplete && interruption.exitCode !== null) return interruption.exitCode;
  return isComplete && figures.failed === 0 ? ExitCode.ok : ExitCode.error;
}

/** Reports invalid input lines, and stops the import when their number exceeds `--max-errors`. */
class LineErrors {
  readonly #max: number;
  readonly #figures: ProgressCounters;
  readonly #progress: Progress;
  readonly #source: ImportSource;
  #hasHinted = false;
  #reported = 0;

  constructor(max: number, figures: ProgressCounters, progress: Progress, source: ImportSource) {
    this.#max = max;
    this.#figures = figures;
    this.#progress = progress;
    this.#source = source;
  }

  readonly reportFailure = ({ line, code, message }: LoadFailure): boolean => {
    this.#reported += 1;
    this.#figures.failed += 1;
    const reason = parseReason(code, message);
    const field = reason?.kind === 'unknown-field' ? reason.name : null;
    // The row parser accepts only strings, but the command also accepts the values that `quoteLiteralValues` converts.
    const problem = reason?.kind === 'value-not-string' ? `${message}, a number or a boolean` : message;
    this.#progress.note(`${this.#source.locate(line)}: ${code}: ${problem}`);
    if (!this.#hasHinted && field !== null && OTHER_FORMAT_FIELD.test(field)) {
      this.#hasHinted = true;
      this.#progress.note(`keyval: ${OTHER_FORMAT_HINT}`);
    } else if (line === 1 && field !== null) this.#progress.note(`keyval: ${FLAT_OBJECT_HINT}`);
    if (this.#reported <= this.#max) return true;
    this.#progress.note(
      `keyval: aborted after more than ${counted(this.#max, 'invalid line')}; raise --max-errors to allow more`,
    );
    return false;
  };
}

function resumeHint(path: string, { note: { lines, conversion } }: ImportProgressFile, values: Values): string {
  const given = Object.keys(inputOptionTable).filter((name) => values.isGiven(name));
  const repeat = given.length === 0 ? '' : `, with the same --${given.join(', --')}`;
  const done = countText(lines, conversion === undefined ? 'line' : 'row');
  return `keyval: ${done} of ${path} ${lines === 1 ? 'is' : 'are'} done (progress saved in ${importProgressPathOf(path)}); continue with: keyval import --resume ${path}${repeat}`;
}

async function printSummary(
  values: Values,
  format: InputFormat,
  dryRun: boolean,
  isComplete: boolean,
  { rows, failed }: ProgressCounters,
  before: { readonly rows: number; readonly failed: number },
  { elapsedMs }: Progress,
): Promise<void> {
  const verb = dryRun ? 'checked' : 'imported';
  const earlier = before.failed === 0 ? '' : ` (${countText(before.failed)} before)`;
  const failedText = `${countText(failed - before.failed)} failed${earlier}`;
  const text = `${verb} ${summaryText(rows - before.rows, elapsedMs)}, ${failedText}${isComplete ? '' : ', not complete'}`;
  const seconds = elapsedMs / 1000;
  const rowsPerSecond = Math.round((rows - before.rows) / seconds);
  await printResult(formatOf(values), { rows, failed, seconds, rowsPerSecond, complete: isComplete, format }, text);
}
