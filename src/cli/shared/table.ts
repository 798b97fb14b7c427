/** Formats tables and durations for human-readable output. */
import stringWidth from 'string-width';
import { printable } from '../../base/printable.ts';
import { terminalWidth } from './streams.ts';

/** The largest part of a line that the first column of a split table may take. */
const NAME_SHARE_MAX = 0.6;
const GAP = 2;
const INDENT = '  ';
const PIPED_WIDTH = 100;
const WIDTH_MIN = 20;

/** Returns the width for `splitTable` and `wrapLines`: that of the terminal, or 100 columns for a pipe or a file. */
export function reportWidth(): number {
  const width = terminalWidth();
  return Number.isFinite(width) ? Math.max(WIDTH_MIN, width) : PIPED_WIDTH;
}

/** Text with the number of terminal columns that it occupies. Measuring text other than ASCII is slow, so it is done once. */
interface Measured {
  readonly text: string;
  readonly width: number;
}

function measure(cells: readonly (readonly string[])[]): Measured[][] {
  return cells.map((row) => row.map((cell) => printable(cell)).map((text) => ({ text, width: stringWidth(text) })));
}

/** Returns the text of a table, and the width of its longest line without trailing spaces. */
function layOut(rows: readonly (readonly Measured[])[]): Measured {
  const widths: number[] = [];
  for (const row of rows)
    for (const [at, cell] of row.slice(0, -1).entries()) widths[at] = Math.max(widths[at] ?? 0, cell.width);
  let widest = 0;
  const lines = rows.map((row) => {
    let line = '';
    let lineWidth = 0;
    for (const [at, { text, width }] of row.entries()) {
      const padding = at === row.length - 1 ? 0 : (widths[at] as number) - width + GAP;
      if (text !== '') widest = Math.max(widest, lineWidth + width);
      line += text + ' '.repeat(padding);
      lineWidth += width + padding;
    }
    return line;
  });
  return { text: lines.join('\n'), width: widest };
}

/**
 * Formats rows as left-aligned columns separated by two spaces. The last column is not padded. Control characters in
 * cells are escaped.
 */
export function table(cells: readonly (readonly string[])[]): string {
  return layOut(measure(cells)).text;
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
  let visibleRows = measure(rows);
  let fitted = layOut(visibleRows);
  const dropped: string[] = [];
  for (const heading of optionalColumns) {
    if (fitted.width <= width) break;
    const column = visibleRows[0]?.findIndex(({ text }) => text === heading) ?? -1;
    if (column < 0) continue;
    visibleRows = visibleRows.map((row) => row.filter((_, at) => at !== column));
    fitted = layOut(visibleRows);
    dropped.push(heading);
  }
  return dropped.length === 0
    ? fitted.text
    : `${fitted.text}\n(terminal too narrow for ${dropped.join(', ')}; see \`--output json\`)`;
}

/**
 * Formats a table that fits `width` without dropping a column. The columns that do not fit continue in further tables,
 * each of which repeats the first column. The first row holds the headings.
 */
export function splitTable(cells: readonly (readonly string[])[], width: number): string {
  const rows = measure(cells);
  const unsplit = layOut(rows);
  if (unsplit.width <= width) return unsplit.text;
  const blank = { text: '', width: 0 };
  const names = rows.map(([name = blank]) => name);
  // Names that would leave little space for the other columns get lines of their own.
  const hasNameLines = names.some((name) => name.width > NAME_SHARE_MAX * width);
  const partOf = (from: number, to: number): Measured =>
    layOut(rows.map((row, at) => [hasNameLines ? blank : (names[at] as Measured), ...row.slice(from, to)]));
  const columns = cells[0]?.length ?? 0;
  const parts: string[] = [];
  for (let from = 1, to = 2; from < columns; from = to, to += 1) {
    while (to < columns && partOf(from, to + 1).width <= width) to += 1;
    const lines = partOf(from, to).text.split('\n');
    parts.push(lines.map((line, at) => (hasNameLines ? `${names[at]?.text}\n${line}` : line)).join('\n'));
  }
  return parts.join('\n\n');
}

/**
 * Breaks the lines that are longer than `width` at spaces, and indents their continuations. A word is split only if it
 * is longer than a line.
 */
export function wrapLines(text: string, width: number): string {
  const lines: string[] = [];
  for (const line of printable(text, 'lines').split('\n')) {
    let rest = [...line];
    while (rest.length > width) {
      const space = rest.lastIndexOf(' ', width);
      const end = space > INDENT.length ? space : width;
      lines.push(rest.slice(0, end).join('').trimEnd());
      rest = [...INDENT, ...rest.slice(end).join('').trimStart()];
    }
    lines.push(rest.join(''));
  }
  return lines.join('\n');
}

/** Joins the paragraphs that are not empty, with a blank line between them. */
export function joinParagraphs(paragraphs: readonly string[]): string {
  return paragraphs.filter((paragraph) => paragraph !== '').join('\n\n');
}

const CELL_LENGTH_MAX = 64;

/** Truncates long text with `…`, so that one table cell does not push the other columns off the screen. */
export function shortened(text: string): string {
  const characters = [...text.slice(0, 2 * CELL_LENGTH_MAX + 1)];
  return characters.length > CELL_LENGTH_MAX ? `${characters.slice(0, CELL_LENGTH_MAX - 1).join('')}…` : text;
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
