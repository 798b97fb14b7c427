/** Detects that a SQLite store writes far more than its data changes, which `store-merge=size` would avoid. */
import type { ExcessWrites } from '../../protocol/node-facts.ts';
import { textOf } from '../process/proc-files.ts';

export const SAMPLE_MS = 60_000;
/** The bytes of each commit that do not count as excess, because a commit writes a few pages with any setting. */
const COMMIT_BYTES = 32 * 1024;
/** The smallest excess in one sample that is worth reporting. It corresponds to about 20 GB a day. */
const EXCESS_BYTES_MIN = 14_000_000;
/**
 * The ratio of written to changed bytes above which a sample can be excessive. Imports and large values stay below it,
 * because they fill the pages that they write.
 */
const FACTOR_MIN = 15;
/** The numbers of consecutive samples that start and end a report. They differ so that it does not flap. */
const SAMPLES_TO_START = 5;
const SAMPLES_TO_END = 60;

/** What the store's thread has written during `SAMPLE_MS`. */
export interface WriteSample {
  readonly bytes: number;
  readonly commits: number;
}

/** Returns how many bytes the calling thread has written since its start, or 0 on systems other than Linux. */
export function bytesWrittenByThread(): number {
  return Number(/^wchar: (\d+)$/m.exec(textOf('/proc/thread-self/io'))?.[1] ?? 0);
}

export class WriteMeter {
  /** The size of the rows that the store has received since the last sample. */
  changedBytes = 0;
  /** The figures of the latest excessive sample, or null if there is nothing to report. */
  excess: ExcessWrites | null = null;
  #excessiveSamples = 0;
  #normalSamples = 0;

  onSample({ bytes, commits }: WriteSample): void {
    const { changedBytes } = this;
    this.changedBytes = 0;
    const limit = commits * COMMIT_BYTES + Math.max(EXCESS_BYTES_MIN, FACTOR_MIN * changedBytes);
    const isExcessive = changedBytes > 0 && bytes >= limit;
    this.#excessiveSamples = isExcessive ? this.#excessiveSamples + 1 : 0;
    this.#normalSamples = isExcessive ? 0 : this.#normalSamples + 1;
    if (this.#normalSamples >= SAMPLES_TO_END) this.excess = null;
    if (this.#excessiveSamples < SAMPLES_TO_START) return;
    this.excess = { bytesPerSecond: Math.round((1000 * bytes) / SAMPLE_MS), factor: Math.round(bytes / changedBytes) };
  }
}
