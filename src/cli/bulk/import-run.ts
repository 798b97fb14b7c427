/** Drives an import: loads several chunks concurrently, but reports failures and records progress in file order. */
import { parseRows } from '../../bulk/ndjson-rows.ts';
import { KeyvalError } from '../../errors.ts';
import type { LoadFailure } from '../../protocol/load-codec.ts';
import type { ChunkOutcome } from './chunk-loader.ts';
import type { ImportProgressFile } from './import-progress.ts';
import type { Interruption } from './interruption.ts';
import { endOfLine, type LineChunk, quoteLiteralValues } from './line-chunks.ts';
import type { ProgressCounters } from './progress.ts';
import type { RateLimiter } from './rate-limiter.ts';

export interface ImportJob {
  readonly chunks: AsyncIterable<LineChunk>;
  readonly load: (chunk: LineChunk) => Promise<ChunkOutcome>;
  /**
   * Reports a line that cannot be stored; called in file order. Returns false to stop the import after too many errors.
   */
  readonly reportFailure: (failure: LoadFailure, chunk: LineChunk) => boolean;
  /** The progress file, or null if the import cannot be resumed, for example because it reads from a pipe. */
  readonly progressFile: ImportProgressFile | null;
  readonly rateLimiter: RateLimiter;
  readonly concurrency: number;
  readonly counters: ProgressCounters;
  readonly interruption: Interruption;
}

/** The limits for the chunks that are started while an earlier chunk is still incomplete. */
const PENDING_MAX = 128;
const PENDING_BYTES_MAX: number = 64 * 1024 * 1024;
const SPACE = 0x20;

interface PendingChunk {
  readonly chunk: LineChunk;
  outcome: ChunkOutcome | null;
}

export class ImportRun {
  readonly #job: ImportJob;
  /** The chunks that have been started but not yet recorded as progress, in file order. */
  readonly #pending: PendingChunk[] = [];
  readonly #loads: Set<Promise<void>> = new Set();
  #pendingBytes = 0;
  #failure: unknown = null;
  #hasTooManyErrors = false;

  constructor(job: ImportJob) {
    this.#job = job;
  }

  /**
   * Runs the import. Returns true if every line was stored or reported as invalid, or false if it was interrupted.
   * @throws KeyvalError if the input cannot be read or a chunk cannot be loaded.
   */
  async run(): Promise<boolean> {
    const { chunks, rateLimiter, concurrency, interruption, progressFile } = this.#job;
    const { signal } = interruption;
    try {
      for await (const chunk of chunks) {
        await rateLimiter.take(chunk.lines, signal);
        const isFull = (): boolean =>
          this.#loads.size >= concurrency ||
          this.#pending.length >= PENDING_MAX ||
          this.#pendingBytes >= PENDING_BYTES_MAX;
        while (isFull() && !signal.aborted) await Promise.race(this.#loads);
        if (signal.aborted) break;
        this.#startLoad(chunk);
      }
    } catch (error) {
      // After an abort, a read error only means that the input was closed.
      if (!signal.aborted) this.#failure ??= error;
    }
    await Promise.all(this.#loads);
    if (signal.aborted || this.#failure !== null) await progressFile?.write();
    if (this.#failure !== null) throw this.#failure;
    return !signal.aborted;
  }

  #startLoad(chunk: LineChunk): void {
    const entry: PendingChunk = { chunk, outcome: null };
    this.#pending.push(entry);
    this.#pendingBytes += chunk.text.length;
    const load = this.#load(entry).finally(() => this.#loads.delete(load));
    this.#loads.add(load);
  }

  async #load(entry: PendingChunk): Promise<void> {
    const { load, counters, interruption } = this.#job;
    try {
      const outcome = await load(quoteLiteralValues(entry.chunk));
      entry.outcome = outcome;
      counters.rows += outcome.rows;
      counters.leftOut = (counters.leftOut ?? 0) + (outcome.leftOut ?? 0);
      counters.done += counters.unit === 'bytes' ? entry.chunk.text.length : entry.chunk.lines;
      await this.#advance();
    } catch (error) {
      counters.isLowerBound = true;
      if (interruption.signal.aborted && error instanceof KeyvalError) return;
      this.#failure ??= error;
      interruption.stop();
    }
  }

  /** Reports failures and records progress for all completed chunks that precede the first incomplete chunk. */
  async #advance(): Promise<void> {
    const { progressFile, interruption } = this.#job;
    for (let first = this.#pending[0]; first !== undefined; first = this.#pending[0]) {
      const { chunk, outcome } = first;
      if (outcome === null || this.#hasTooManyErrors) return;
      this.#pending.shift();
      this.#pendingBytes -= chunk.text.length;
      const last = this.#reportFailures(outcome.failures, chunk);
      if (last === null) await progressFile?.advance(chunk.end, chunk.lines, outcome.rows, outcome.failures.length);
      else {
        interruption.stop();
        await progressFile?.advance(...progressUpTo(chunk, outcome.failures, last));
      }
    }
  }

  /** Reports the failures in order. Returns the failure that reached the error limit, or null if none did. */
  #reportFailures(failures: readonly LoadFailure[], chunk: LineChunk): LoadFailure | null {
    for (const failure of failures) {
      if (this.#job.reportFailure(failure, chunk)) continue;
      this.#hasTooManyErrors = true;
      return failure;
    }
    return null;
  }
}

/**
 * Returns the progress made in a chunk up to and including the line of the failure `last`: the offset after that line
 * and the numbers of lines, stored rows and failures.
 */
function progressUpTo(
  { text, firstLine, end }: LineChunk,
  failures: readonly LoadFailure[],
  last: LoadFailure,
): [offset: number, lines: number, rows: number, failed: number] {
  const lines = last.line - firstLine + 1;
  const failed = failures.indexOf(last) + 1;
  let bytes = 0;
  let filled = 0;
  for (let left = lines; left > 0; left -= 1) {
    const lineEnd = endOfLine(text, bytes);
    if (text.subarray(bytes, lineEnd).some((byte) => byte > SPACE)) filled += 1;
    bytes = lineEnd;
  }
  return [end - text.length + bytes, lines, filled - failed, failed];
}

/** Validates the lines of a chunk without storing anything. */
export function checkChunk({ text, firstLine }: LineChunk): ChunkOutcome {
  const { count, errors } = parseRows(text, firstLine, Number.POSITIVE_INFINITY);
  return { rows: count, failures: errors };
}
