/** Statistics, number formats and tables for the reports of all tools, and a description of the machine. */
import { cpus, loadavg, release, totalmem, type } from 'node:os';

export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

/** Returns the median and the range. Throws if there are no values. */
export function spreadOf(values: readonly number[]): Spread {
  const sorted = values.toSorted((a, b) => a - b);
  const [min, max] = [sorted[0], sorted.at(-1)];
  if (min === undefined || max === undefined) throw new RangeError('a median needs at least one value, got none');
  const [lower, upper] = [sorted[(sorted.length - 1) >> 1], sorted[sorted.length >> 1]] as [number, number];
  return { median: (lower + upper) / 2, min, max };
}

export function medianOf(values: readonly number[]): number {
  return spreadOf(values).median;
}

/** Divides each value by the reference value from the same round, so that a slowdown of the machine cancels out. */
export function ratiosOf(figures: readonly number[], references: readonly number[]): number[] {
  return figures.map((figure, round) => figure / (references[round] as number));
}

/** Returns the smallest value that `percent` per cent of the values do not exceed (nearest rank), or NaN if there are none. */
export function percentile(values: readonly number[], percent: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.max(0, Math.ceil((percent / 100) * sorted.length) - 1)] ?? Number.NaN;
}

/** Returns true if `value` is above `limit`, or if either is NaN, which means that nothing was measured. */
export function exceeds(value: number, limit: number): boolean {
  return !(value <= limit);
}

export interface Percentiles {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

export function percentilesOf(values: readonly number[]): Percentiles {
  const [p50, p99, max] = [percentile(values, 50), percentile(values, 99), percentile(values, 100)];
  return { count: values.length, p50, p99, max };
}

/** Formats the median, minimum and maximum, as in `1.20 (1.06–1.33)`. */
export function spreadText({ median, min, max }: Spread, text: (value: number) => string = digits): string {
  return `${text(median)} (${text(min)}–${text(max)})`;
}

/** Formats three significant digits, but never drops a digit before the decimal point: 0.123, 4.56, 78.9, 1,234. */
export function digits(value: number): string {
  const after = value < 1 ? 3 : value < 10 ? 2 : value < 100 ? 1 : 0;
  return value.toLocaleString('en', { minimumFractionDigits: after, maximumFractionDigits: after });
}

/** Formats the nearest integer with thousands separators. */
export function rounded(value: number): string {
  return Math.round(value).toLocaleString('en');
}

/** Formats a duration as an integer. Infinity means that the event never happened, and NaN that nothing was measured. */
export function milliseconds(ms: number): string {
  if (Number.isNaN(ms)) return '–';
  return ms === Number.POSITIVE_INFINITY ? 'never' : rounded(ms);
}

export function percent(part: number, all: number): string {
  return all === 0 ? '–' : `${((part / all) * 100).toFixed(2)} %`;
}

/** Formats a number with its noun in the singular or plural. */
export function count(number: number, noun: string): string {
  return `${rounded(number)} ${noun}${number === 1 ? '' : 's'}`;
}

/** Formats a plain-text table for the terminal. The first column is left-aligned, and the others are right-aligned. */
export function tableText(heads: readonly string[], rows: readonly (readonly string[])[]): string {
  const all = [heads, ...rows];
  const widths = heads.map((_, column) => Math.max(...all.map((row) => (row[column] ?? '').length)));
  const cell = (text: string, column: number): string =>
    column === 0 ? text.padEnd(widths[column] ?? 0) : text.padStart(widths[column] ?? 0);
  return all.map((row) => row.map(cell).join('   ').trimEnd()).join('\n');
}

/** Formats a Markdown table with text left-aligned and numbers right-aligned. Returns '' if there are no rows. */
export function table(columns: readonly string[], rows: readonly (readonly string[])[]): string {
  if (rows.length === 0) return '';
  const widths = columns.map((column, at) => Math.max(3, column.length, ...rows.map((row) => row[at]?.length ?? 0)));
  const isNumber = columns.map((_, at) => rows.every((row) => /^$|^[\d.]/.test(row[at] ?? '')));
  const line = (cells: readonly string[]): string => {
    const padded = widths.map((width, at) =>
      isNumber[at] ? (cells[at] ?? '').padStart(width) : (cells[at] ?? '').padEnd(width),
    );
    return `| ${padded.join(' | ')} |`;
  };
  const rule = widths.map((width, at) => (isNumber[at] ? `${'-'.repeat(width - 1)}:` : '-'.repeat(width)));
  return [line(columns), line(rule), ...rows.map(line)].join('\n');
}

/** The environment variable that holds the simulated round-trip time, so that every report states it. */
export const ROUND_TRIP_VARIABLE = 'SIMULATED_ROUND_TRIP_MS';

export interface Machine {
  readonly cores: number;
  readonly processor: string;
  readonly memoryBytes: number;
  readonly system: string;
  readonly node: string;
  /** The load average of the last minute. */
  readonly load: number;
}

export function currentMachine(): Machine {
  const roundTripMs = process.env[ROUND_TRIP_VARIABLE];
  return {
    cores: cpus().length,
    processor: cpus()[0]?.model.trim() ?? 'unknown',
    memoryBytes: totalmem(),
    system: `${type()} ${release()}${roundTripMs ? ` with a simulated round trip of ${roundTripMs} ms` : ''}`,
    node: process.version,
    load: loadavg()[0] ?? 0,
  };
}

export function machineText({ cores, processor, node, system, load }: Machine): string {
  return `${cores} cores (${processor}), Node.js ${node}, ${system}, load ${load.toFixed(1)} at the start.`;
}
