/**
 * Imports one chunk of NDJSON lines into the cluster. Lines that fail with a transient error are retried, which is safe
 * because storing a row is idempotent. Invalid lines are reported with their line number in the file.
 */
import { pushAll } from '../../base/arrays.ts';
import { parseRows } from '../../bulk/ndjson-rows.ts';
import { KeyvalError } from '../../errors.ts';
import { receivedError } from '../../protocol/error-texts.ts';
import { LOAD_FAILURES_MAX } from '../../protocol/limits.ts';
import type { LoadFailure, LoadResult } from '../../protocol/load-codec.ts';
import type { BytesClient } from '../shared/connection.ts';
import { Attempts, isTransient, type LoaderOptions, linesText, reportsRestart } from './attempts.ts';
import { endOfLine, type LineChunk } from './line-chunks.ts';
import { putEachRow } from './ordered-loader.ts';

/** The number of rows stored from a chunk, and the lines that failed permanently, sorted by 1-based line number. */
export interface ChunkOutcome {
  readonly rows: number;
  readonly failures: readonly LoadFailure[];
  /** The number of saved versions that were left out (Q15). */
  readonly leftOut?: number;
}

/** A line that has not been stored yet. */
interface Line {
  /** The 1-based line number in the file. */
  readonly number: number;
  readonly text: Uint8Array;
}

export class ChunkLoader {
  readonly #client: Pick<BytesClient, 'load' | 'put'>;
  readonly #options: LoaderOptions;

  constructor(client: Pick<BytesClient, 'load' | 'put'>, options: LoaderOptions) {
    this.#client = client;
    this.#options = options;
  }

  /**
   * Stores the rows of a chunk and returns the outcome.
   * @throws KeyvalError if a request fails permanently, the retry period ends or the signal is aborted.
   */
  load(chunk: LineChunk): Promise<ChunkOutcome> {
    if (!chunk.long) return this.#loadLines(chunk);
    // The line is too long for a LOAD request. An ephemeral key rejects only its own line (C20).
    return putEachRow(this.#client, this.#options, parseRows(chunk.text, chunk.firstLine), ['KV_FENCED']);
  }

  async #loadLines(chunk: LineChunk): Promise<ChunkOutcome> {
    const attempts = new Attempts(this.#options);
    const first = await this.#loadText(attempts, textOf(chunk), chunk.text);
    const leftOut = first.leftOut === undefined ? {} : { leftOut: first.leftOut };
    if (first.failed === 0) return { rows: first.rows, failures: [], ...leftOut };
    const restarted = first.failures.map(errorOf).find(reportsRestart);
    if (restarted !== undefined) await attempts.wait(textOf(chunk), restarted);
    const known = allFailures(chunk, first);
    const rejected = known.filter(({ code }) => !isTransient(code));
    if (rejected.length < first.failed) {
      const why = retryCauseOf(first.failures);
      pushAll(rejected, await this.#retryLines(attempts, linesToRetry(chunk, first, known), why));
    }
    rejected.sort((a, b) => a.line - b.line);
    return { rows: first.rows + first.failed - rejected.length, failures: rejected, ...leftOut };
  }

  /**
   * Retries lines until each is either stored or rejected permanently, and returns the rejections. Lines are sent in
   * batches small enough for the node to list every failure. Later rounds therefore resend only failed lines, and every
   * stored row counts as progress.
   */
  async #retryLines(attempts: Attempts, lines: readonly Line[], why: KeyvalError | undefined): Promise<LoadFailure[]> {
    const rejected: LoadFailure[] = [];
    let left = lines;
    for (let failure = why; left.length > 0;) {
      if (failure !== undefined) await attempts.wait(numbersOf(left), failure);
      const failed: Line[] = [];
      for (let at = 0; at < left.length; at += LOAD_FAILURES_MAX) {
        const portion = left.slice(at, at + LOAD_FAILURES_MAX);
        const failures = await this.#loadPortion(attempts, portion);
        for (const found of failures) {
          const line = portion[found.line - 1] as Line;
          if (isTransient(found.code)) failed.push(line);
          else rejected.push({ ...found, line: line.number });
        }
        failure = retryCauseOf(failures) ?? failure;
        if (failed.length > 0 && failure !== undefined && attempts.isExhausted)
          await attempts.wait(numbersOf(left), failure);
      }
      left = failed;
    }
    return rejected;
  }

  async #loadPortion(attempts: Attempts, portion: readonly Line[]): Promise<readonly LoadFailure[]> {
    const text = Buffer.concat(portion.map((line) => line.text));
    const { rows, failed, failures } = await this.#loadText(attempts, numbersOf(portion), text);
    if (failures.length < failed)
      throw new KeyvalError('KV_INTERNAL', `a node reported only ${failures.length} of ${failed} failures`);
    if (rows > 0) attempts.recordProgress();
    return failures;
  }

  #loadText(attempts: Attempts, lines: string, text: Uint8Array): Promise<LoadResult> {
    return attempts.run(lines, (options) => this.#client.load(text, options));
  }
}

function textOf({ firstLine, lines }: LineChunk): string {
  return linesText(firstLine, firstLine + lines - 1);
}

function numbersOf(lines: readonly Line[]): string {
  return linesText((lines[0] as Line).number, (lines.at(-1) as Line).number);
}

/** Picks the transient failure to report as the reason for a retry, preferring any error over a plain timeout. */
function retryCauseOf(failures: readonly LoadFailure[]): KeyvalError | undefined {
  const transient = failures.filter(({ code }) => isTransient(code));
  const failure = transient.find(({ code }) => code !== 'KV_DEADLINE') ?? transient[0];
  return failure && errorOf(failure);
}

function errorOf({ code, message }: LoadFailure): KeyvalError {
  return receivedError(code, message);
}

/**
 * Returns the known failures with line numbers relative to the file. If the node truncated its failure list, the chunk
 * is parsed locally to find the invalid lines.
 */
function allFailures({ text, firstLine }: LineChunk, { failed, failures }: LoadResult): LoadFailure[] {
  if (failed > failures.length) return [...parseRows(text, firstLine, Number.POSITIVE_INFINITY).errors];
  return failures.map((failure) => ({ ...failure, line: firstLine + failure.line - 1 }));
}

/**
 * Returns the lines to retry: those that failed with a transient error or, if the node truncated its failure list, all
 * lines that are not known to be invalid.
 */
function linesToRetry(chunk: LineChunk, { failed, failures }: LoadResult, known: readonly LoadFailure[]): Line[] {
  const named = new Set(known.map(({ line }) => line));
  const permanent = new Set(known.filter(({ code }) => !isTransient(code)).map(({ line }) => line));
  const allKnown = failed === failures.length;
  return linesOf(chunk).filter(({ number }) => (!allKnown || named.has(number)) && !permanent.has(number));
}

function linesOf({ text, firstLine, lines }: LineChunk): Line[] {
  let start = 0;
  return Array.from({ length: lines }, (_, at) => {
    const end = endOfLine(text, start);
    const line = { number: firstLine + at, text: text.subarray(start, end) };
    start = end;
    return line;
  });
}
