/**
 * Shows the progress of a long command as a single line on standard error, redrawn a few times per second. Warnings are
 * printed above it. If standard error is not a terminal, only the warnings are printed.
 */

import { counted } from '../../base/counted.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { printable } from '../../base/printable.ts';
import { bytesText } from '../../base/quantities.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { durationText } from '../shared/table.ts';

export interface Terminal {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(text: string): unknown;
}

/** An output that prints warnings to standard error but never shows the progress line, even on a terminal. */
export const NOTES_ONLY: Terminal = { write: (text) => process.stderr.write(text) };

const PERIOD_MS = 250;
const ERASE = '\r\u001b[K';
const BAR_LENGTH = 12;

/** The counters shown in the progress line. The running command updates them. */
export interface ProgressCounters {
  rows: number;
  /** True if batches were abandoned in flight, so that more than `rows` may have been stored. */
  isLowerBound?: boolean;
  failed: number;
  /** The saved versions that an import has left out (Q15). */
  leftOut?: number;
  /** The number of bytes, rows or partitions processed so far, depending on `unit`. */
  done: number;
  /** The total number of bytes, rows or partitions, or 0 if it is unknown. */
  total: number;
  readonly unit: 'bytes' | 'rows' | 'partitions';
}

export class Progress {
  readonly #counters: ProgressCounters;
  readonly #verb: string;
  readonly #terminal: Terminal;
  readonly #startedAtMs: number = systemClock.monotonicMs();
  readonly #doneAtStart: number;
  readonly #rowsAtStart: number;
  #timer: TimerHandle | null = null;

  constructor(verb: string, counters: ProgressCounters, terminal: Terminal = process.stderr) {
    this.#verb = verb;
    this.#counters = counters;
    this.#terminal = terminal;
    this.#doneAtStart = counters.done;
    this.#rowsAtStart = counters.rows;
    if (terminal.isTTY === true) this.#show();
  }

  get elapsedMs(): number {
    return systemClock.monotonicMs() - this.#startedAtMs;
  }

  #show(): void {
    const elapsedMs = this.elapsedMs;
    const rate = ((this.#counters.rows - this.#rowsAtStart) / Math.max(1, elapsedMs)) * 1000;
    const text = progressText(this.#verb, this.#counters, rate, this.#leftMs(elapsedMs));
    this.#terminal.write(ERASE + text.slice(0, (this.#terminal.columns ?? 80) - 1));
    this.#timer = systemTimers.after(PERIOD_MS, () => this.#show());
  }

  #leftMs(elapsedMs: number): number | null {
    const { done, total } = this.#counters;
    const since = done - this.#doneAtStart;
    return total === 0 || since <= 0 ? null : (elapsedMs / since) * Math.max(0, total - done);
  }

  /** Prints a message above the progress line, with control characters escaped. */
  note(line: string): void {
    this.#terminal.write(`${this.#terminal.isTTY === true ? ERASE : ''}${printable(line)}\n`);
  }

  /** Erases the progress line until its next update, so that standard output can use the same terminal. */
  erase(): void {
    if (this.#timer !== null) this.#terminal.write(ERASE);
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
    this.erase();
    this.#timer = null;
  }
}

export function progressText(
  verb: string,
  counters: ProgressCounters,
  rowsPerSecond: number,
  leftMs: number | null,
): string {
  const { rows, failed, done, total, unit } = counters;
  const share = total === 0 ? 0 : Math.min(1, done / total);
  const parts = total === 0 ? [verb] : [`${verb} ${barText(share)} ${Math.floor(share * 100)} %`];
  if (unit === 'bytes') parts.push(total === 0 ? bytesText(done) : `${bytesText(done)} of ${bytesText(total)}`);
  parts.push(countText(rows, 'row'), `${countText(Math.round(rowsPerSecond), 'row')}/s`);
  if (failed > 0) parts.push(`${countText(failed)} failed`);
  if (leftMs !== null) parts.push(`${durationText(leftMs)} left`);
  return parts.join('  ');
}

function barText(share: number): string {
  const full = Math.floor(share * BAR_LENGTH);
  return `[${'#'.repeat(full)}${'.'.repeat(BAR_LENGTH - full)}]`;
}

/** Formats a count with thousands separators, and with a noun if one is given, such as `1 row` or `1,200 rows`. */
export function countText(count: number, noun?: string): string {
  const digits = count.toLocaleString('en');
  return noun === undefined ? digits : counted(count, noun).replace(`${count}`, digits);
}

/** Formats a summary such as `300,000 rows in 2.4 s (125,000 rows/s)`. */
export function summaryText(rows: number, elapsedMs: number): string {
  const seconds = elapsedMs / 1000;
  const rate = Math.round(rows / Math.max(0.001, seconds));
  return `${countText(rows, 'row')} in ${seconds.toFixed(1)} s (${countText(rate, 'row')}/s)`;
}
