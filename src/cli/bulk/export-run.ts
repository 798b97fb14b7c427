/**
 * Exports all partitions in order. If the export of a partition fails, for example because its node stopped or dropped
 * the snapshot, the partial output is rolled back and that partition is exported again.
 */
import type { ExportedPage, ExportOptions } from '../../client/bulk/export.ts';
import { ExitCode, KeyvalError } from '../../errors.ts';
import type { BytesClient } from '../shared/connection.ts';
import { Failure } from '../shared/failure.ts';
import { Attempts, isTransient } from './attempts.ts';
import type { ExportTarget } from './export-target.ts';
import type { Interruption } from './interruption.ts';
import type { ProgressCounters } from './progress.ts';
import type { RateLimiter } from './rate-limiter.ts';

/** The destination to which an export writes its pages of rows. */
export interface PageTarget extends Pick<ExportTarget, 'rollBack' | 'partitionDone'> {
  readonly before: Pick<ExportTarget['before'], 'partitions' | 'rows'>;
  append(text: Uint8Array, of: Pick<ExportedPage, 'partition' | 'revision'>): Promise<void>;
}

export interface ExportJob {
  readonly client: BytesClient;
  readonly target: PageTarget;
  /** Starts the export of one partition. The default is `client.exportPartition`. */
  readonly pagesOf?: (partition: number, options: ExportOptions) => AsyncIterable<ExportedPage>;
  readonly prefix: string;
  readonly rateLimiter: RateLimiter;
  readonly timeoutMs: number;
  readonly retryForMs: number;
  readonly counters: ProgressCounters;
  readonly interruption: Interruption;
  /** Prints a warning about an error that is being retried. */
  readonly note: (line: string) => void;
}

/** The number of upcoming partitions whose first page is prefetched. */
const PREFETCH_PARTITIONS = 3;

type Pages = AsyncIterator<ExportedPage>;
interface StartedExport {
  readonly pages: Pages;
  readonly first: Promise<IteratorResult<ExportedPage>>;
}

export class ExportRun {
  readonly #job: ExportJob;
  readonly #started: Map<number, StartedExport> = new Map();

  constructor(job: ExportJob) {
    this.#job = job;
  }

  /**
   * Runs the export. Returns true if it completed, or false if a signal interrupted it.
   * @throws KeyvalError if a partition cannot be exported.
   */
  async run(): Promise<boolean> {
    const { client, target, counters, interruption } = this.#job;
    counters.total = client.partitions;
    counters.done = target.before.partitions;
    counters.rows = target.before.rows;
    try {
      for (; counters.done < client.partitions; counters.done += 1) {
        if (interruption.signal.aborted) return false;
        await target.partitionDone(await this.#exportPartition(counters.done));
      }
      return true;
    } catch (error) {
      if (interruption.signal.aborted) return false;
      throw withExitCode(error);
    } finally {
      for (const { pages } of this.#started.values()) await pages.return?.().catch(() => undefined);
    }
  }

  /** Exports one partition, with retries, and returns its number of rows. */
  async #exportPartition(partition: number): Promise<number> {
    const { counters, target, note, interruption, retryForMs, timeoutMs } = this.#job;
    const attempts = new Attempts({ retryForMs, timeoutMs, signal: interruption.signal });
    const rowsBefore = counters.rows;
    for (;;) {
      try {
        await this.#writePages(partition, attempts.requestMs);
        return counters.rows - rowsBefore;
      } catch (error) {
        if (!(error instanceof KeyvalError) || !canRestart(error) || interruption.signal.aborted) throw error;
        if (attempts.isExhausted) throw error;
        if (!(await target.rollBack())) throw truncatedOutputError(partition, error);
        counters.rows = rowsBefore;
        // The node's message for a lost export tells the caller to start again, which this loop already does.
        const reason = error.code === 'KV_NOT_FOUND' ? 'the node no longer has this export open' : error.message;
        note(`retrying partition ${partition} from its start after ${error.code}: ${reason}`);
        await attempts.backOff();
      }
    }
  }

  async #writePages(partition: number, timeoutMs: number): Promise<void> {
    const { counters, target, rateLimiter, interruption } = this.#job;
    this.#prefetch(partition, timeoutMs);
    const { pages, first } = this.#started.get(partition) as StartedExport;
    this.#started.delete(partition);
    try {
      for (let page = await first; page.done !== true;) {
        await rateLimiter.take(page.value.rows, interruption.signal);
        if (interruption.signal.aborted) throw new KeyvalError('KV_ABORTED', 'the export was interrupted');
        // The node prepares the next page while this one is written.
        const next = requestNext(pages);
        await target.append(page.value.text, page.value);
        counters.rows += page.value.rows;
        page = await next;
      }
    } finally {
      await pages.return?.();
    }
  }

  #prefetch(partition: number, timeoutMs: number): void {
    const { client, rateLimiter, prefix, pagesOf = client.exportPartition.bind(client) } = this.#job;
    const ahead = rateLimiter.limited ? 0 : PREFETCH_PARTITIONS;
    for (let next = partition; next <= partition + ahead && next < client.partitions; next += 1) {
      if (this.#started.has(next)) continue;
      const pageRows = rateLimiter.limited ? { pageRows: rateLimiter.batchSize } : {};
      const pages = pagesOf(next, { prefix, timeoutMs, ...pageRows })[Symbol.asyncIterator]();
      this.#started.set(next, { pages, first: requestNext(pages) });
    }
  }
}

/** Requests the next page ahead of time. A failure is handled later, when the page is awaited. */
function requestNext(pages: Pages): Promise<IteratorResult<ExportedPage>> {
  const page = pages.next();
  page.catch(() => undefined);
  return page;
}

/** Returns the error for a partition whose partial output cannot be rolled back, because it went to a pipe. */
function truncatedOutputError(partition: number, error: KeyvalError): KeyvalError {
  const text = `partition ${partition}: ${error.message}; the output is incomplete and ends within this partition`;
  return new KeyvalError(error.code, text, { cause: error });
}

/** Gives KV_NOT_FOUND the general error exit code, because here it means an expired export, not a missing key. */
function withExitCode(error: unknown): unknown {
  const isLost = error instanceof KeyvalError && error.code === 'KV_NOT_FOUND';
  return isLost ? new Failure(error, ExitCode.error) : error;
}

/**
 * Returns true if the partition can be exported again: the error is transient, or the node dropped the export's state.
 */
function canRestart(error: KeyvalError): boolean {
  return isTransient(error.code) || error.code === 'KV_NOT_FOUND';
}
