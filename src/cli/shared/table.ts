/** Formats tables, byte sizes and durations for human-readable output. */
import { printable } from '../../base/printable.ts';
import { terminalWidth } from './streams.ts';

/**
 * Formats rows as left-aligned columns separated by two spaces. The last column is not padded. Control characters in
 * cells are escaped.
 */
export function table(cells: readonly (readonly string[])[]): string {
  const rows = cells.map((row) => row.map((cell) => printable(cell)));
  const widths: number[] = [];
  for (const row of rows)
    for (const [at, cell] of row.slice(0, -1).entries()) widths[at] = Math.max(widths[at] ?? 0, cell.length);
  return rows
    .map((row) => row.map((cell, at) => (at === row.length - 1 ? cell : cell.padEnd(widths[at] ?? 0))).join('  '))
    .join('\n');
}

/**
 * Formats a table that fits the terminal. While the table is wider than `width`, the columns in `optionalColumns` are
 * dropped in that order, and a footer lists the dropped columns. The first row holds the headings.
 */
export function fittedTable(
  rows: readonly (readonly string[])[],
  optionalColumns: readonly string[],
  width: number = terminalWidth(),
): string {
  let visibleRows = rows;
  let text = table(visibleRows);
  const dropped: string[] = [];
  for (const heading of optionalColumns) {
    if (widthOf(text) <= width) break;
    const column = visibleRows[0]?.indexOf(heading) ?? -1;
    if (column < 0) continue;
    visibleRows = visibleRows.map((row) => row.filter((_, at) => at !== column));
    text = table(visibleRows);
    dropped.push(heading);
  }
  return dropped.length === 0
    ? text
    : `${text}\n(terminal too narrow for ${dropped.join(', ')}; see \`--output json\`)`;
}

function widthOf(text: string): number {
  return text.split('\n').reduce((widest, line) => Math.max(widest, line.trimEnd().length), 0);
}

const CELL_LENGTH_MAX = 64;

/** Truncates long text with `…`, so that one table cell does not push the other columns off the screen. */
export function shortened(text: string): string {
  const characters = [...text.slice(0, 2 * CELL_LENGTH_MAX + 1)];
  return characters.length > CELL_LENGTH_MAX ? `${characters.slice(0, CELL_LENGTH_MAX - 1).join('')}…` : text;
}

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'] as const;
const STEP = 1024;

/** Formats a byte count with a binary unit, for example 794640 as `776.0 KiB`. */
export function bytesText(bytes: number): string {
  let size = bytes;
  let unit = 0;
  while (size >= STEP && unit < UNITS.length - 1) {
    size /= STEP;
    unit += 1;
  }
  return `${unit === 0 ? size : size.toFixed(1)} ${UNITS[unit]}`;
}

const SPANS = [
  ['d', 86_400],
  ['h', 3600],
  ['m', 60],
  ['s', 1],
] as const;

/** Formats a duration with its two most significant units, for example 184000 as `3m 4s`. */
export function durationText(ms: number): string {
  let seconds = Math.floor(ms / 1000);
  const parts: string[] = [];
  for (const [unit, size] of SPANS) {
    const count = Math.floor(seconds / size);
    seconds -= count * size;
    if (count > 0 || parts.length > 0) parts.push(`${count}${unit}`);
  }
  return parts.slice(0, 2).join(' ') || '0s';
}
