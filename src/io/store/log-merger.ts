/**
 * Drives the merges of a SQLite store's change log from the main thread (S38). It requests one short slice at a time,
 * so that a batch never waits for more than one.
 */
import { MERGE_BY_SIZE } from '../../base/merge-delay.ts';
import { withTimeout } from '../../waiting.ts';
import { systemTimers } from '../process/clock.ts';
import type { MergeProgress } from './messages.ts';

const POLL_MS = 200;
/** The pause between a write and the next slice, if the log is merged by size and had little to do. */
const IDLE_MS = 2000;
const RETRY_MS = 5000;
/** A closing store gives up after this time, which leaves room in a stop timeout of 120 s, or after this many failures. */
const END_MS = 60_000;
const END_FAILURES_MAX = 3;
/**
 * The time after the start during which loads may pause the merges, as a share of `store-merge`. It is limited so that
 * new rows are still merged in time.
 */
const PAUSE_SHARE = 1 / 2;

type MergeSlice = (deferMs: number, isPaused: boolean) => Promise<MergeProgress>;

export class LogMerger {
  /** False if the store had no log when it was opened, and no batch has allowed one since. */
  isNeeded = false;
  /** Returns true while the node loads partitions, which the worker thread reads between the slices. */
  isLoading: () => boolean = () => false;
  readonly #startedMs: number = performance.now();
  readonly #mergeSlice: MergeSlice;
  readonly #onError: (error: unknown) => void;
  #deferMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #state: 'idle' | 'running' | 'ended' = 'idle';
  #pauseMs: number = POLL_MS;

  constructor(mergeSlice: MergeSlice, onError: (error: unknown) => void) {
    this.#mergeSlice = mergeSlice;
    this.#onError = onError;
  }

  get deferMs(): number {
    return this.#deferMs;
  }

  get #isPaused(): boolean {
    return performance.now() - this.#startedMs < this.#deferMs * PAUSE_SHARE && this.isLoading();
  }

  /** Applies the setting `store-merge`. A log that was merged by size is then drained, even if no write follows. */
  setDelay(deferMs: number): void {
    if (this.#deferMs === MERGE_BY_SIZE && deferMs !== MERGE_BY_SIZE) this.start();
    this.#deferMs = deferMs;
  }

  /** Merges until nothing can become due without a write, or a merge fails. Call it after every write. */
  start(): void {
    if (!this.isNeeded || this.#state !== 'idle') return;
    this.#state = 'running';
    this.#timer = setTimeout(() => void this.#run(), this.#pauseMs).unref();
  }

  /** Tries again after a failed merge, in case no write follows. */
  retry(): void {
    if (this.#pauseMs === RETRY_MS) this.start();
  }

  async #run(): Promise<void> {
    let progress: MergeProgress = 'more';
    try {
      let slices = 0;
      for (; progress === 'more' && this.#state === 'running'; slices += 1)
        progress = await this.#mergeSlice(this.#deferMs, this.#isPaused);
      this.#pauseMs = this.#deferMs === MERGE_BY_SIZE && slices === 1 ? IDLE_MS : POLL_MS;
    } catch (error) {
      this.#pauseMs = RETRY_MS;
      this.#onError(error);
    }
    if (this.#state === 'running') this.#state = 'idle';
    if (progress === 'later' || (progress === 'idle' && this.#deferMs !== MERGE_BY_SIZE)) this.start();
  }

  /**
   * Merges the entire log, and returns null. Otherwise it returns the reason why a part is left for the next start. A
   * log that is merged by size stays, because every restart would otherwise rewrite the tables.
   */
  async end(sliceMs: number): Promise<string | null> {
    this.#state = 'ended';
    clearTimeout(this.#timer);
    if (!this.isNeeded || this.#deferMs === MERGE_BY_SIZE) return null;
    for (let failures = 0, untilMs = performance.now() + END_MS; performance.now() < untilMs;) {
      try {
        const progress = await withTimeout(this.#mergeSlice(0, false), { timers: systemTimers, ms: sliceMs });
        if (progress === undefined) break;
        if (progress !== 'more') return progress === 'done' ? null : 'a part of it is damaged';
      } catch (error) {
        if (++failures === END_FAILURES_MAX) return (error as Error).message;
      }
    }
    return 'the disk is too slow';
  }
}
