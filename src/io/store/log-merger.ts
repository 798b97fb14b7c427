/**
 * Drives the merges of a SQLite store's change log from the main thread (S38). It requests one short slice at a time,
 * so that a batch never waits for more than one.
 */
import { withTimeout } from '../../waiting.ts';
import { systemTimers } from '../process/clock.ts';
import type { MergeProgress } from './messages.ts';

const POLL_MS = 200;

export class LogMerger {
  /** False if the store is known to have no log. */
  mayHaveLog = false;
  readonly #mergeSlice: (isFinal: boolean) => Promise<MergeProgress>;
  readonly #onError: (error: unknown) => void;
  #timer: NodeJS.Timeout | undefined;
  #state: 'idle' | 'running' | 'failed' | 'ended' = 'idle';

  constructor(mergeSlice: (isFinal: boolean) => Promise<MergeProgress>, onError: (error: unknown) => void) {
    this.#mergeSlice = mergeSlice;
    this.#onError = onError;
  }

  /** Merges until the log is gone or a merge fails. Call it after every write, with the write's `mayDefer`. */
  onWritten(mayDefer: boolean): void {
    this.mayHaveLog ||= mayDefer;
    if (!this.mayHaveLog || this.#state === 'running' || this.#state === 'ended') return;
    this.#state = 'running';
    this.#runLater();
  }

  /** Tries again after a failed merge, in case no write follows. */
  retry(): void {
    if (this.#state === 'failed') this.onWritten(false);
  }

  #runLater(): void {
    this.#timer = setTimeout(() => void this.#run(), POLL_MS).unref();
  }

  async #run(): Promise<void> {
    let progress: MergeProgress | 'failed' = 'more';
    try {
      while (progress === 'more' && this.#state === 'running') progress = await this.#mergeSlice(false);
    } catch (error) {
      progress = 'failed';
      this.#onError(error);
    }
    if (this.#state === 'ended') return;
    if (progress === 'later') return this.#runLater();
    this.mayHaveLog = progress === 'failed';
    this.#state = progress === 'failed' ? 'failed' : 'idle';
  }

  /** Merges the entire log, unless a slice fails or takes longer than `sliceMs`. The next start merges what is left. */
  async end(sliceMs: number): Promise<void> {
    this.#state = 'ended';
    clearTimeout(this.#timer);
    for (let hasMore = this.mayHaveLog; hasMore; ) {
      const slice = this.#mergeSlice(true).catch(() => undefined);
      hasMore = (await withTimeout(slice, { timers: systemTimers, ms: sliceMs })) === 'more';
    }
  }
}
