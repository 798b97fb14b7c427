/**
 * Statistics and formatting shared by the benchmarks: medians with their range, Markdown tables, and a description of
 * the machine.
 */
import { cpus, loadavg, release, totalmem, type } from 'node:os';

export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

/** Of at least one value. */
export function spreadOf(values: readonly number[]): Spread {
  const sorted = values.toSorted((a, b) => a - b);
  const [min, max] = [sorted[0], sorted.at(-1)];
  if (min === undefined || max === undefined) throw new RangeError('the spread of nothing');
  const [lower, upper] = [sorted[(sorted.length - 1) >> 1], sorted[sorted.length >> 1]] as [number, number];
  return { median: (lower + upper) / 2, min, max };
}

/** What so large a share of the values does not exceed; 0 where there are none. */
export function quantile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? 0;
}

/** `1.20 (1.06–1.33)`: the median, the least and the greatest. */
export function spreadText({ median, min, max }: Spread, text: (value: number) => string = digits): string {
  return `${text(median)} (${text(min)}–${text(max)})`;
}

/** Three digits that count, and all before the point: 0.123, 4.56, 78.9, 1,234. */
export function digits(value: number): string {
  const after = value < 1 ? 3 : value < 10 ? 2 : value < 100 ? 1 : 0;
  return value.toLocaleString('en', { minimumFractionDigits: after, maximumFractionDigits: after });
}

/** In Markdown, columns as wide as their widest cell: text to the left, numbers to the right. Nothing without rows. */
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

export interface Machine {
  readonly cores: number;
  readonly processor: string;
  readonly memoryBytes: number;
  readonly system: string;
  readonly node: string;
  /** Average number of processes that wanted to run in the last minute. */
  readonly load: number;
}

export function machineFacts(): Machine {
  return {
    cores: cpus().length,
    processor: cpus()[0]?.model.trim() ?? 'unknown',
    memoryBytes: totalmem(),
    system: `${type()} ${release()}`,
    node: process.version,
    load: loadavg()[0] ?? 0,
  };
}

export function machineText({ cores, processor, node, system, load }: Machine): string {
  return `${cores} cores (${processor}), Node.js ${node}, ${system}, load ${load.toFixed(1)} at the start.`;
}
