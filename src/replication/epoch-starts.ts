/**
 * Records the position at which each epoch starts in a partition's log, like Kafka's leader epoch cache (KIP-101). This
 * converts between log positions and revisions (epoch, operation). Only one primary appends in an epoch, so two logs
 * that contain the same revision are identical up to that entry.
 *
 * After a failover, the primary and a backup therefore usually find their last common entry with one message.
 */
import { assert } from '../base/assert.ts';
import { origins } from '../base/origins.ts';
import { NO_REVISION, type Revision } from '../base/revision.ts';

export interface EpochStart {
  readonly epoch: number;
  /** The log position of the epoch's first entry, which is called the barrier. */
  readonly start: number;
}

const NONE: EpochStart = { epoch: 0, start: 0 };

export class EpochStarts {
  /** Sorted by both epoch and start position. */
  #starts: EpochStart[] = [];
  /** Cached values from `#starts`, because they are needed for every entry. */
  #lastEpoch = 0;
  #lastStart = 0;
  #secondStart: number = Number.MAX_SAFE_INTEGER;

  get list(): readonly EpochStart[] {
    return this.#starts;
  }

  /** The epoch of the last log entry, or 0 if the log is empty. */
  get lastEpoch(): number {
    return this.#lastEpoch;
  }

  /**
   * Returns the operation number of the last entry of a log that ends before position `next`, or 0 if the log is empty.
   */
  lastOperation(next: number): number {
    return this.#lastEpoch === 0 ? 0 : next - this.#lastStart;
  }

  /** Returns true if the epoch is so old that its start is no longer recorded. Its entries are committed. */
  isForgotten(epoch: number): boolean {
    const oldest = this.#starts[0];
    return oldest !== undefined && epoch < oldest.epoch && oldest.start > origins.logPosition;
  }

  reset(starts: readonly EpochStart[]): void {
    this.#starts = [...starts];
    this.#updateCache();
  }

  #updateCache(): void {
    const { epoch, start } = this.#starts.at(-1) ?? NONE;
    this.#lastEpoch = epoch;
    this.#lastStart = start;
    this.#secondStart = this.#starts[1]?.start ?? Number.MAX_SAFE_INTEGER;
  }

  add(epoch: number, start: number): void {
    const last = this.#starts.at(-1);
    assert(
      last === undefined || (last.epoch < epoch && last.start < start),
      'epochs and their start positions must increase',
    );
    this.#starts.push({ epoch, start });
    this.#updateCache();
  }

  /** Removes the epochs that start at or after `position`, after the log was truncated there. */
  truncate(position: number): void {
    while ((this.#starts.at(-1)?.start ?? -1) >= position) this.#starts.pop();
    this.#updateCache();
  }

  /**
   * Discards the epochs that ended before the entry at `position - 1`. Those entries are committed and identical on all
   * replicas. The epoch of that one entry is retained, because the next entry refers to it as its predecessor.
   */
  forgetBefore(position: number): void {
    if (position <= this.#secondStart) return;
    while (this.#starts.length > 1 && (this.#starts[1] as EpochStart).start < position) this.#starts.shift();
    this.#updateCache();
  }

  /** Returns the revision of the entry at position `next - 1`, or NO_REVISION if there is none. */
  lastBefore(next: number): Revision {
    for (let index = this.#starts.length - 1; index >= 0; index -= 1) {
      const { epoch, start } = this.#starts[index] as EpochStart;
      if (start < next) return { epoch, operation: next - start };
    }
    return NO_REVISION;
  }

  /**
   * Returns the position just after the entry (epoch, operation), or -1 if the log does not contain that entry. `next`
   * is the end position of the log.
   */
  after(epoch: number, operation: number, next: number): number {
    if (epoch === 0) return origins.logPosition;
    for (let index = this.#starts.length - 1; index >= 0; index -= 1) {
      const one = this.#starts[index] as EpochStart;
      if (one.epoch > epoch) continue;
      if (one.epoch < epoch) return -1;
      const end = this.#starts[index + 1]?.start ?? next;
      return one.start + operation <= end ? one.start + operation : -1;
    }
    return -1;
  }

  /**
   * Returns the log's highest revision that is not greater than (epoch, operation). `next` is the end position of the
   * log. Used to find the last entry that two diverged logs have in common (R15).
   */
  lastNotAbove(epoch: number, operation: number, next: number): Revision {
    for (let index = this.#starts.length - 1; index >= 0; index -= 1) {
      const one = this.#starts[index] as EpochStart;
      if (one.epoch > epoch) continue;
      const end = this.#starts[index + 1]?.start ?? next;
      const held = end - one.start;
      return { epoch: one.epoch, operation: one.epoch === epoch ? Math.min(held, operation) : held };
    }
    return NO_REVISION;
  }
}
