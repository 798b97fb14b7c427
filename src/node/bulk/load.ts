/** Tracks one LOAD request: its remaining rows, the number of writes in flight, and the rows that failed. */
import { WireRowReader } from '../../base/wire-rows.ts';
import { type LineError, lineOf, type ParsedRows, parseRows, slotOf } from '../../bulk/ndjson-rows.ts';
import { type BatchLimits, type RowBatch, RowBatcher } from '../../bulk/row-batches.ts';
import type { Code } from '../../errors.ts';
import { LOAD_FAILURES_MAX } from '../../protocol/limits.ts';
import type { LoadResult } from '../../protocol/load-codec.ts';
import type { Connection } from '../connection/connection.ts';

/** The amount of text that the main thread parses in one step, which takes about half a millisecond. */
const PARSE_STEP_BYTES: number = 32 * 1024;
/** The number of rows that are grouped into batches in one step, which takes about as long. */
const BATCH_STEP_ROWS = 4096;
/** The factor by which a batch's buffer exceeds the mean size of a batch, so that few buffers have to grow. */
const BATCH_HEADROOM = 1.5;
const NEWLINE = 0x0a;
const EMPTY = new Uint8Array(0);

export class Load {
  readonly to: Connection;
  readonly messageId: number;
  /** The monotonic time in milliseconds after which no more rows are started. */
  readonly untilMs: number;
  /** The memory in bytes that the request's chunk holds. */
  readonly bytes: number;
  /** The number of writes in flight. */
  inFlight = 0;
  /** True while the request is queued to have more of its rows started. */
  waiting = false;
  #text: Uint8Array;
  #textAt = 0;
  #nextLine = 1;
  #rows: WireRowReader = new WireRowReader(EMPTY);
  #hasRows = false;
  /** Collects the rows of several steps, because one step has only a few rows for each partition. */
  #batcher: RowBatcher | null = null;
  /** The batches that have not been started, last one first. */
  #batches: RowBatch[] = [];
  /** The number of records of histories that were left out (Q15). */
  leftOut = 0;
  #written = 0;
  #failed = 0;
  #abandoned = false;
  readonly #failures: LineError[] = [];

  /**
   * @param text The NDJSON to parse incrementally on the main thread. It is empty if a worker thread parses the chunk.
   */
  constructor(to: Connection, messageId: number, untilMs: number, bytes: number, text: Uint8Array) {
    this.to = to;
    this.messageId = messageId;
    this.untilMs = untilMs;
    this.bytes = bytes;
    this.#text = text;
  }

  /**
   * Accepts parsed rows and records their parse errors. Ignores rows that a worker thread delivers after the request
   * was abandoned.
   */
  take({ rows, errors, failed }: ParsedRows): void {
    if (this.#abandoned) return;
    this.#rows = new WireRowReader(rows);
    this.#hasRows = rows.length > 0;
    this.#failed += failed;
    for (const error of errors) this.#recordError(error);
  }

  /**
   * Returns the next batch of rows. Parses at most one more block of text, so a null result means the end only if
   * `hasMore` is false.
   */
  next(limits: BatchLimits): RowBatch | null {
    if (this.#batches.length === 0) {
      if (!this.#hasRows && this.#hasText) this.#parseStep();
      if (this.#hasRows) this.#batchStep(limits);
      const isComplete = !this.#hasRows && !this.#hasText;
      if (isComplete || this.#batcher?.hasFullBatch) this.#closeBatches();
    }
    return this.#batches.pop() ?? null;
  }

  /** True if there may be rows that have not been started. */
  get hasMore(): boolean {
    return this.#batches.length > 0 || this.#hasRows || this.#hasText;
  }

  get #hasText(): boolean {
    return this.#textAt < this.#text.length;
  }

  #batchStep(limits: BatchLimits): void {
    const row = this.#rows;
    const bytesLeft = row.bytes.length - row.valueEnd + this.#text.length - this.#textAt;
    this.#batcher ??= new RowBatcher(limits, (BATCH_HEADROOM * bytesLeft) / limits.partitions);
    const batcher = this.#batcher;
    for (let left = BATCH_STEP_ROWS; left > 0 && row.next(); left -= 1) batcher.add(row, slotOf(row), lineOf(row));
    this.#hasRows = !row.isAtEnd;
  }

  #closeBatches(): void {
    if (this.#batcher !== null) this.#batches = this.#batcher.finish().reverse();
    this.#batcher = null;
  }

  #parseStep(): void {
    const text = this.#text;
    const start = this.#textAt;
    const newline = text.lastIndexOf(NEWLINE, start + PARSE_STEP_BYTES);
    const found = newline >= start ? newline : text.indexOf(NEWLINE, start);
    const end = found < 0 || start + PARSE_STEP_BYTES >= text.length ? text.length : found + 1;
    const parsed = parseRows(text.subarray(start, end), this.#nextLine, LOAD_FAILURES_MAX - this.#failures.length);
    this.#textAt = end;
    this.#nextLine += parsed.lines;
    this.take(parsed);
  }

  /** Records that `rows` rows were written. */
  written(rows: number): void {
    this.#written += rows;
  }

  /**
   * Fails all parsed rows that have not been started. If there are none, parses the next block of text and fails its
   * rows.
   */
  failRows(code: Code, message: string): void {
    this.#closeBatches();
    if (this.#batches.length === 0 && !this.#hasRows && this.#hasText) this.#parseStep();
    for (const { lines } of this.#batches.splice(0).reverse()) for (const line of lines) this.fail(line, code, message);
    while (this.#rows.next()) this.fail(lineOf(this.#rows), code, message);
    this.#hasRows = false;
  }

  /** Discards all rows that have not been started. Called when the client has disconnected. */
  abandon(): void {
    this.#abandoned = true;
    this.#text = EMPTY;
    this.#rows = new WireRowReader(EMPTY);
    this.#hasRows = false;
    this.#batcher = null;
    this.#batches = [];
  }

  /** Records that a row failed or has an unknown outcome. */
  fail(line: number, code: Code, message: string): void {
    this.#failed += 1;
    this.#recordError({ line, code, message });
  }

  #recordError(error: LineError): void {
    if (this.#failures.length < LOAD_FAILURES_MAX) this.#failures.push(error);
  }

  get result(): LoadResult {
    const failures = this.#failures.sort((a, b) => a.line - b.line);
    return { rows: this.#written, failed: this.#failed, failures, leftOut: this.leftOut };
  }
}
