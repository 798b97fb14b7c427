/** Formats tables and numbers for the chaos reports, and computes percentiles of small samples. */

/** Columns as wide as they need to be: the first to the left, the others to the right. */
export function tableText(heads: readonly string[], rows: readonly (readonly string[])[]): string {
  const all = [heads, ...rows];
  const widths = heads.map((_, column) => Math.max(...all.map((row) => (row[column] ?? '').length)));
  const cell = (text: string, column: number): string =>
    column === 0 ? text.padEnd(widths[column] ?? 0) : text.padStart(widths[column] ?? 0);
  return all.map((row) => row.map(cell).join('   ').trimEnd()).join('\n');
}

export function whole(number: number): string {
  return Math.round(number).toLocaleString('en');
}

/** Whole milliseconds; what never came is said so. */
export function milliseconds(ms: number): string {
  if (Number.isNaN(ms)) return '–';
  return ms === Number.POSITIVE_INFINITY ? 'never' : whole(ms);
}

export function percent(part: number, all: number): string {
  return all === 0 ? '–' : `${((part / all) * 100).toFixed(2)} %`;
}

export function count(number: number, noun: string): string {
  return `${whole(number)} ${noun}${number === 1 ? '' : 's'}`;
}

export interface Spread {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** Nearest rank: the smallest number that so many per cent do not exceed. Infinity is a number like any other. */
export function percentile(numbers: readonly number[], percent: number): number {
  const sorted = [...numbers].sort((a, b) => a - b);
  return sorted[Math.max(0, Math.ceil((percent / 100) * sorted.length) - 1)] ?? Number.NaN;
}

export function spreadOf(numbers: readonly number[]): Spread {
  return {
    count: numbers.length,
    p50: percentile(numbers, 50),
    p99: percentile(numbers, 99),
    max: percentile(numbers, 100),
  };
}
