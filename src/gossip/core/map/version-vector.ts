/**
 * The version vector of the gossiped map. For each writer, it records the sequence number up to which this member has
 * seen every write, whether the write is still in the map or has been superseded (V14).
 */
import { addToChecksum, hashOf } from '../checksum.ts';

/** How many writers with no remaining entries the version vector retains. The most recent ones are kept (V15). */
export const IDLE_WRITERS_MAX = 20_000;

export interface WriterProgress {
  readonly writer: number;
  readonly upTo: number;
  /**
   * The time of the writer's latest write. Idle writers are evicted in this order, so all members evict the same ones.
   */
  readonly lastMs: number;
}

interface Row extends WriterProgress {
  upTo: number;
  lastMs: number;
  highest: number;
  /** If greater than `upTo`, some sequence number below this one has been missing since the monotonic time `gapMs`. */
  gapBelow: number;
  gapMs: number;
  entries: number;
}

export class VersionVector {
  readonly #rows = new Map<number, Row>();

  upTo(writer: number): number {
    return this.#rows.get(writer)?.upTo ?? 0;
  }

  progress(): WriterProgress[] {
    return [...this.#rows.values()]
      .filter(({ upTo }) => upTo > 0)
      .map(({ writer, upTo, lastMs }) => ({ writer, upTo, lastMs }));
  }

  get sum(): number {
    return this.progress().reduce((sum, { writer, upTo }) => addToChecksum(sum, hashOf('', writer, upTo)), 0);
  }

  /**
   * The monotonic time at which the oldest open gap in any writer's sequence appeared, or Infinity if there is no gap.
   */
  get oldestGapMs(): number {
    let oldestMs = Infinity;
    for (const row of this.#rows.values()) if (row.gapBelow > row.upTo) oldestMs = Math.min(oldestMs, row.gapMs);
    return oldestMs;
  }

  /**
   * Records one write. The writer's position advances only if `number` is the next in sequence; otherwise there is a
   * gap.
   */
  recordWrite(writer: number, number: number, timeMs: number, nowMs: number): void {
    const row = this.#row(writer);
    row.highest = Math.max(row.highest, number);
    this.advance({ writer, upTo: number === row.upTo + 1 ? number : 0, lastMs: timeMs }, nowMs);
  }

  advance({ writer, upTo, lastMs }: WriterProgress, nowMs: number): void {
    const row = this.#row(writer);
    row.upTo = Math.max(row.upTo, upTo);
    row.lastMs = Math.max(row.lastMs, lastMs);
    if (row.gapBelow > row.upTo) return;
    row.gapBelow = row.highest;
    row.gapMs = nowMs;
  }

  countEntries(writer: number, more: number): void {
    this.#row(writer).entries += more;
  }

  shiftTimes(byMs: number): void {
    for (const row of this.#rows.values()) row.lastMs += byMs;
  }

  forgetIdle(own: number): void {
    if (this.#rows.size <= IDLE_WRITERS_MAX) return;
    const idle = [...this.#rows.values()].filter(({ writer, entries }) => entries === 0 && writer !== own);
    for (const { writer } of idle.sort((a, b) => b.lastMs - a.lastMs).slice(IDLE_WRITERS_MAX))
      this.#rows.delete(writer);
  }

  #row(writer: number): Row {
    let row = this.#rows.get(writer);
    if (row === undefined) {
      row = { writer, upTo: 0, lastMs: 0, highest: 0, gapBelow: 0, gapMs: 0, entries: 0 };
      this.#rows.set(writer, row);
    }
    return row;
  }
}
