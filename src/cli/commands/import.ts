/** `keyval import` loads keys from a file, standard input or a Redis server into the cluster. */
import { counted } from '../../base/counted.ts';
import { mebibytesText } from '../../base/quantities.ts';
import { redactCredentials } from '../../base/secret.ts';
import { type Code, ExitCode, KeyvalError, usage } from '../../errors.ts';
import { fileInfo, namesIn, readChunks } from '../../io/fs/long-files.ts';
import { parseReason } from '../../protocol/error-texts.ts';
import { retryLimitsOf } from '../bulk/attempts.ts';
import { ChunkLoader } from '../bulk/chunk-loader.ts';
import { ImportProgressFile, importProgressPathOf } from '../bulk/import-progress.ts';
import { checkChunk, type ImportJob, ImportRun } from '../bulk/import-run.ts';
import { Interruption } from '../bulk/interruption.ts';
import { lineChunks } from '../bulk/line-chunks.ts';
import { OrderedLoader } from '../bulk/ordered-loader.ts';
import { countText, Progress, type ProgressCounters, summaryText } from '../bulk/progress.ts';
import { RateLimiter } from '../bulk/rate-limiter.ts';
import { RestartDetector } from '../bulk/restart-detector.ts';
import { leftOutText, RecordFilter } from '../history/record-filter.ts';
import { type InputFormat, inputOptionTable, readInputOptions } from '../import/options.ts';
import { Assessment, type Conclusion, conclusionText } from '../import/redis/assessment.ts';
import { rejectRedisFiles } from '../import/redis/files.ts';
import { isRedisUrl, readRedisOptions, redisOptionTable } from '../import/redis/options.ts';
import { RedisSource } from '../import/redis/source.ts';
import { checkTarget } from '../import/redis/target.ts';
import { CONVERTED_BYTES_MAX, ImportSource } from '../import/source.ts';
import type { Command } from '../shared/command.ts';
import { flag, valueOption } from '../shared/command-line.ts';
import { type BytesClient, withClient } from '../shared/connection.ts';
import { formatOf, printReport } from '../shared/output.ts';
import { note, unlessReaderGone } from '../shared/streams.ts';
import type { Values } from '../shared/values.ts';

const DEFAULT_CONCURRENCY = 6;
const CONCURRENCY_MAX = 32;
const DEFAULT_ERRORS_MAX = 100;

const RESTART_CONSEQUENCE =
  'while rows were being stored, so rows that were already imported may be lost; repeat the import from the start';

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
  summary: 'load keys from Redis, NDJSON, JSON, CSV, .env, Consul or etcd',
  details: `Pass - as FILE to read standard input. The format is detected automatically unless you pass --format. Existing keys are overwritten.


The format ndjson has one key per line, {"key":"seat-1","value":"ada","ttlMs":60000}, or a JSON array of such rows; key64 and value64 hold base64. A value may also be a number or a boolean, which is stored as it is written. An invalid line is reported on standard error, and the other lines are stored. If a key appears twice, either line may win; with --concurrency 1 the last one does.


The other formats are json (one flat object, {"host":"db1","port":5432}), listing (keyval scan --output json or ndjson, and GET /kv/?values), consul (consul kv export), etcd (etcdctl get -w json), csv and tsv (the columns key and value, and optionally ttlMs), and env (NAME=VALUE lines).

Every format except ndjson is limited to ${mebibytesText(CONVERTED_BYTES_MAX)} and validated first: if it is malformed or ambiguous, nothing is stored. Standard error lists any input that was skipped.


If FILE is redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss:// for TLS, the import copies that database's strings, hashes, lists, sets and sorted sets with their TTLs. It only reads the server, and can be repeated. It takes no snapshot, so stop the writers first. Each skipped key is listed on standard error and counts as an invalid line. With --dry-run, it also gives a verdict on whether the application can move, from the server's command statistics, configuration and keys. The verdict does not affect the exit code.


FILE.import-progress records how far an interrupted import got, and --resume continues from there. If enough nodes restart to risk losing rows, the import fails with KV_RESTARTED. The exit code is 0 only if no row has failed.`,
  options: {
    ...inputOptionTable,
    ...redisOptionTable,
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
    ['keyval import --redis-database 1 redis://localhost/0', 'copy database 0 of a Redis server into database 1'],
    ['set -o pipefail; consul kv export | keyval import -', 'copy all keys from Consul'],
    ['keyval import --key-column sku --value-column price prices.csv', 'import two columns of a CSV file'],
    ['keyval import --dry-run backup.ndjson', 'list the invalid lines of a file'],
  ],
  run: ({ operands: [path = ''], values }) => run(path, values),
};

interface Input {
  readonly source: ImportSource | RedisSource;
  /** The progress file, or null if the import cannot be resumed. */
  readonly progressFile: ImportProgressFile | null;
  /** The number of bytes to import, or 0 if it is unknown. */
  readonly totalBytes: number;
}

/**
 * Opens the input and its progress file. `warn` prints a line once the import has started.
 * @throws KeyvalError if the input does not exist, is malformed or cannot be resumed.
 */
async function openInput(path: string, values: Values, warn: (message: string) => void): Promise<Input> {
  if (isRedisUrl(path)) {
    const fileOptions = Object.keys(inputOptionTable).filter((name) => name !== 'force');
    rejectOptions(values, [...fileOptions, 'resume'], 'files');
    return { source: new RedisSource(await readRedisOptions(path, values)), progressFile: null, totalBytes: 0 };
  }
  const stream = path === '-';
  const info = stream ? null : await fileInfo(path);
  if (!stream && info === null) throw usage(`${redactCredentials(path)} does not exist`);
  const file = info?.regular === true ? info : null;
  const inputOptions = readInputOptions(values);
  if (!stream && !file?.size)
    rejectRedisFiles(Buffer.alloc(0), inputOptions.redisDatabase, [path, ...(await namesIn(path))]);
  if (values.flag('resume') && file === null) throw usage(`--resume needs a regular file, got ${path}`);
  const onProgressError = (message: string): void =>
    warn(`${message}; the import continues, but its progress is not saved for --resume`);
  const progressFile =
    file === null || values.flag('dry-run')
      ? null
      : await ImportProgressFile.open(path, file, values.flag('resume'), onProgressError);
  // An import that was started as NDJSON is resumed as NDJSON, whatever the file looks like.
  const resumesNdjson = progressFile?.exists === true && progressFile.state.conversion === undefined;
  const open = (start: number): AsyncIterable<Uint8Array> => (stream ? process.stdin : readChunks(path, start));
  const source = new ImportSource(
    { path, size: file?.size ?? null, open },
    { ...inputOptions, format: inputOptions.format ?? (resumesNdjson ? 'ndjson' : undefined) },
    file === null ? warn : note,
  );
  // A pipe is first read after connecting, so that a silent writer does not delay an error about the cluster.
  if (file !== null) await source.prepare();
  rejectOptions(values, Object.keys(redisOptionTable), 'a redis:// URL');
  const converted = source.measureConversion();
  progressFile?.setConversion(converted?.digest ?? null);
  return { source, progressFile, totalBytes: converted?.bytes ?? file?.size ?? 0 };
}

function rejectOptions(values: Values, names: readonly string[], input: string): void {
  const name = names.find((option) => values.isGiven(option));
  if (name !== undefined) throw usage(`--${name} applies only to ${input}; omit it`);
}

async function run(path: string, values: Values): Promise<number> {
  const stream = path === '-';
  const dryRun = values.flag('dry-run');
  const warn = (line: string): void => progress.note(`keyval: ${line}`);
  const { source, progressFile, totalBytes } = await openInput(path, values, warn);
  const isRedis = source instanceof RedisSource;
  const before = progressFile?.state ?? { offset: 0, lines: 0, rows: 0, failed: 0 };
  const counters: ProgressCounters = {
    rows: before.rows,
    failed: before.failed,
    done: before.offset,
    total: totalBytes,
    unit: isRedis ? 'rows' : 'bytes',
  };
  const interruption = new Interruption();
  if (stream) interruption.signal.addEventListener('abort', () => process.stdin.destroy());
  const rateLimiter = new RateLimiter(values.integerInRange('rate', 1));
  const onSkipped = (location: string, code: Code, message: string): void => {
    counters.done += 1;
    if (!report(location, { code, message })) interruption.stop();
  };
  const assessment = isRedis && dryRun ? new Assessment() : undefined;
  const text = isRedis
    ? source.read({
        counters,
        signal: interruption.signal,
        keysMax: rateLimiter.batchSize,
        assessment,
        warn,
        onSkipped,
      })
    : source.read(before.offset);
  const chunks = lineChunks(text, {
    linesMax: rateLimiter.batchSize,
    offset: before.offset,
    firstLine: before.lines + 1,
  });
  const concurrency = values.integerInRange('concurrency', 1, CONCURRENCY_MAX) ?? DEFAULT_CONCURRENCY;
  const progress: Progress = new Progress(dryRun ? 'check' : 'import', counters);
  const errorsMax = values.integerInRange('max-errors') ?? DEFAULT_ERRORS_MAX;
  const report = errorReporter(errorsMax, counters, progress, isRedis ? 'skipped key' : 'invalid line');
  const reportFailure: ImportJob['reportFailure'] = (failure, chunk) =>
    report(source.locate(failure.line, chunk), failure);
  const job = { chunks, reportFailure, progressFile, rateLimiter, concurrency, counters, interruption };
  let isComplete = false;
  let cannotResume = false;
  try {
    isComplete = await (dryRun
      ? new ImportRun({ ...job, load: async (chunk) => checkChunk(chunk) }).run()
      : withClient(values, (client) => {
          client.dispatcher.announcements.add(
            'import',
            isRedis ? redactCredentials(path).replace(/[?#].*/s, '') : path,
          );
          return importInto(client, job, values, source, warn);
        }));
  } catch (error) {
    cannotResume = error instanceof KeyvalError && (error.code === 'KV_RESTARTED' || error.code === 'KV_USAGE');
    throw error;
  } finally {
    progress[Symbol.dispose]();
    if (isComplete) await progressFile?.remove();
    else if (progressFile?.exists === true && !cannotResume) progress.note(resumeHint(path, progressFile, values));
    else if (isRedis && !dryRun && counters.rows > 0) warn('the copy is incomplete; it is safe to repeat the import');
  }
  if (isComplete && !isRedis && source.isCutShort)
    report(source.locate(counters.rows + counters.failed + (counters.leftOut ?? 0) + 1), TRUNCATED_ARRAY_ERROR);
  if (stream) process.stdin.destroy();
  const conclusion = assessment?.conclude(counters.failed, isComplete);
  await unlessReaderGone(
    printSummary(values, source.format, dryRun, isComplete, counters, before, progress, conclusion),
  );
  if (!isComplete && interruption.exitCode !== null) return interruption.exitCode;
  return isComplete && counters.failed === 0 ? ExitCode.ok : ExitCode.error;
}

/** Runs the import against a cluster, and fails it if restarts may have lost rows. */
async function importInto(
  client: BytesClient,
  job: Omit<ImportJob, 'load'>,
  values: Values,
  source: Input['source'],
  warn: (text: string) => void,
): Promise<boolean> {
  const { progressFile, concurrency, interruption } = job;
  const options = { ...retryLimitsOf(values), signal: interruption.signal };
  if (source instanceof RedisSource) await checkTarget(client, source.targetDatabase, options, warn);
  const cluster = await RestartDetector.of(client, options.timeoutMs);
  progressFile?.begin(cluster);
  if (cluster.restartMessage !== null) throw new KeyvalError('KV_RESTARTED', cluster.restartMessage);
  await progressFile?.write();
  const loader = concurrency === 1 ? new OrderedLoader(client, options) : new ChunkLoader(client, options);
  const records = new RecordFilter(client, options);
  const load: ImportJob['load'] = async (chunk) => {
    const { leftOut = 0, ...filtered } = await records.filterChunk(chunk);
    // A node also leaves out the records under policies that the user may not see.
    const outcome = await loader.load(filtered);
    return { ...outcome, leftOut: leftOut + (outcome.leftOut ?? 0) };
  };
  const run = new ImportRun({ ...job, load });
  return cluster.during(() => run.run(), interruption, RESTART_CONSEQUENCE, options.retryForMs);
}

/**
 * Returns a function that reports a line or key that failed, and returns false once there are more than `max` of them.
 */
function errorReporter(
  max: number,
  counters: ProgressCounters,
  progress: Progress,
  noun: string,
): (location: string, failure: { line?: number; code: Code; message: string }) => boolean {
  let hasHinted = false;
  let reported = 0;
  return (location, { line, code, message }) => {
    reported += 1;
    counters.failed += 1;
    const reason = parseReason(code, message);
    const field = reason?.kind === 'unknown-field' ? reason.name : null;
    // The row parser accepts only strings, but the command also accepts the values that `quoteLiteralValues` converts.
    const problem = reason?.kind === 'value-not-string' ? `${message}, a number or a boolean` : message;
    progress.note(`${location}: ${code}: ${problem}`);
    if (!hasHinted && field !== null && OTHER_FORMAT_FIELD.test(field)) {
      hasHinted = true;
      progress.note(`keyval: ${OTHER_FORMAT_HINT}`);
    } else if (line === 1 && field !== null) progress.note(`keyval: ${FLAT_OBJECT_HINT}`);
    if (reported <= max) return true;
    progress.note(`keyval: aborted after more than ${counted(max, noun)}; raise --max-errors to allow more`);
    return false;
  };
}

function resumeHint(path: string, { state: { lines, conversion } }: ImportProgressFile, values: Values): string {
  const given = Object.keys(inputOptionTable).filter((name) => values.isGiven(name));
  const repeat = given.length === 0 ? '' : `, with the same --${given.join(', --')}`;
  const done = countText(lines, conversion === undefined ? 'line' : 'row');
  return `keyval: ${done} of ${path} ${lines === 1 ? 'is' : 'are'} done (progress saved in ${importProgressPathOf(path)}); continue with: keyval import --resume ${path}${repeat}`;
}

async function printSummary(
  values: Values,
  format: InputFormat | 'redis',
  dryRun: boolean,
  isComplete: boolean,
  { rows, failed, isLowerBound, leftOut }: ProgressCounters,
  before: { readonly rows: number; readonly failed: number },
  { elapsedMs }: Progress,
  conclusion: Conclusion | undefined,
): Promise<void> {
  const verb = dryRun ? 'checked' : `imported${isLowerBound ? ' at least' : ''}`;
  const earlier = before.failed === 0 ? '' : ` (${countText(before.failed)} before)`;
  const failedText = `${countText(failed - before.failed)} failed${earlier}${leftOut ? `, ${leftOutText(leftOut)}` : ''}`;
  const text = `${verb} ${summaryText(rows - before.rows, elapsedMs)}, ${failedText}${isComplete ? '' : ', not complete'}`;
  const seconds = elapsedMs / 1000;
  const rowsPerSecond = Math.round((rows - before.rows) / seconds);
  const document = { rows, failed, seconds, rowsPerSecond, complete: isComplete, format, ...conclusion };
  if (leftOut) Object.assign(document, { leftOut });
  await printReport(formatOf(values), document, conclusion ? `${text}\n${conclusionText(conclusion)}` : text);
}
