/** Compares two text values line by line, within limits that keep the page responsive. */
import { structuredPatch } from 'diff';
import { printable } from '../../base/printable.ts';
import { formatJson } from './value-text.ts';

/** The comparison gives up after this many changed lines or milliseconds. */
const LIMITS = { maxEditLength: 1000, timeout: 500 } as const;

export interface Difference {
  /** The printable lines of a unified diff. Each starts with `-`, `+`, a space, or `@` for the heading of a hunk. */
  readonly lines: readonly string[];
  /** True if both values were indented as JSON first, because a stored document often has only one line. */
  readonly isJson: boolean;
}

/** Returns the changes from `before` to `after`, or null if there are too many. */
export function compareTexts(before: string, after: string): Difference | null {
  const [first, second] = [before, after].map((text) => (/^\s*[[{]/.test(text) ? formatJson(text) : null));
  const isJson = Boolean(first && second) && first !== second;
  const [from, to] = isJson ? [first, second] : [before, after];
  // With the added line feeds, a difference in the final one appears as an empty line.
  const patch = structuredPatch('', '', `${from}\n`, `${to}\n`, '', '', { context: 3, ...LIMITS });
  if (patch === undefined) return null;
  const lines = patch.hunks.flatMap(({ oldStart, lines }) => (oldStart > 1 ? [`@ line ${oldStart}`, ...lines] : lines));
  return { lines: lines.map((line) => printable(line, 'lines')), isJson };
}
