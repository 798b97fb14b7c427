/** For each writer, the number up to which all its writes were seen: held, or beaten by a later one (V14). */
import { hashOf, plus } from '../checksum.ts';

/** Of writers without an entry, the latest so many are remembered (V15). */
export const IDLE_WRITERS_MAX = 20_000;

export interface WriterProgress {
  readonly writer: number;
  readonly upTo: number;
  /** Its highest stamp: all members forget the same writers first. */
  readonly lastMs: number;
}

interface Row extends WriterProgress {
  upTo: number;
  lastMs: number;
  highest: number;
  /** Some number below `gapBelow` has been missing since `gapMs`. */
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
    return this.progress().reduce((sum, { writer, upTo }) => plus(sum, hashOf('', writer, upTo)), 0);
  }

  /** Since when a number is missing, at the longest; Infinity: none is. */
  get oldestGapMs(): number {
    let oldestMs = Infinity;
    for (const row of this.#rows.values()) if (row.gapBelow > row.upTo) oldestMs = Math.min(oldestMs, row.gapMs);
    return oldestMs;
  }

  /** One write, which may lie beyond a gap. */
  saw(writer: number, number: number, timeMs: number, nowMs: number): void {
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
