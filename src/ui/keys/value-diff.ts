/** Compares two text values by lines and then by characters, within limits that keep the page responsive. */
import { diffChars, structuredPatch } from 'diff';
import { printable } from '../../base/printable.ts';
import { counted } from '../shared/format.ts';
import { formatJson } from './value-text.ts';

/** Each of the two comparisons gives up after this many changes or milliseconds. */
const LIMITS = { maxEditLength: 1000, timeout: 500 } as const;
/** A long unchanged part of a changed line shows only this many characters at each end. */
const CONTEXT_LENGTH = 200;

interface Part {
  /** The text of an `omitted` part states how many unchanged characters it replaces. */
  readonly kind: 'same' | 'changed' | 'omitted';
  readonly text: string;
}

interface Line {
  /** `@` denotes the heading of a hunk. */
  readonly sign: '-' | '+' | ' ' | '@';
  readonly parts: readonly Part[];
}

export interface Difference {
  /** The printable lines of a unified diff. */
  readonly lines: readonly Line[];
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
  return { lines: markChanges(lines), isJson };
}

/** Pairs each run of removed lines with the added lines after it, and marks the characters in which a pair differs. */
function markChanges(lines: readonly string[]): Line[] {
  const deadlineMs = Date.now() + LIMITS.timeout;
  const marked = lines.map((line) => ({ sign: line[0] as Line['sign'], parts: [partOf('same', line.slice(1))] }));
  const signs = marked.map(({ sign }) => sign).join('');
  for (const { 1: removed = '', 2: added = '', index } of signs.matchAll(/(-+)(\+*)/g))
    for (let from = index; from < index + Math.min(removed.length, added.length); from += 1) {
      const to = from + removed.length;
      const changes = compareLines(`${lines[from]}`.slice(1), `${lines[to]}`.slice(1), deadlineMs - Date.now());
      marked[from] = { sign: '-', parts: changes.filter((change) => !change.added).flatMap(toParts) };
      marked[to] = { sign: '+', parts: changes.filter((change) => !change.removed).flatMap(toParts) };
    }
  return marked;
}

type Change = { readonly value: string; readonly added?: boolean; readonly removed?: boolean };

/** Everything between the common start and end counts as changed if it is mostly different, or if time runs out. */
function compareLines(before: string, after: string, timeout: number): Change[] {
  const [from, to] = [[...before], [...after]];
  const shorter = Math.min(from.length, to.length);
  let [start, end] = [0, 0];
  while (start < shorter && from[start] === to[start]) start += 1;
  while (start + end < shorter && from.at(-1 - end) === to.at(-1 - end)) end += 1;
  const [removed = '', added = ''] = [from, to].map((line) => line.slice(start, line.length - end).join(''));
  const maxEditLength = Math.min(LIMITS.maxEditLength, Math.floor((removed.length + added.length) / 3));
  const middle = (timeout > 0 && diffChars(removed, added, { maxEditLength, timeout })) || [
    { value: removed, removed: true },
    { value: added, added: true },
  ];
  const [head, tail] = [from.slice(0, start).join(''), from.slice(from.length - end).join('')];
  return [{ value: head }, ...middle, { value: tail }].filter(({ value }) => value !== '');
}

function toParts({ value, added, removed }: Change): Part[] {
  if (added || removed) return [partOf('changed', value)];
  const characters = [...value];
  if (characters.length <= 3 * CONTEXT_LENGTH) return [partOf('same', value)];
  return [
    partOf('same', characters.slice(0, CONTEXT_LENGTH).join('')),
    partOf('omitted', `… ${counted(characters.length - 2 * CONTEXT_LENGTH, 'unchanged character')} …`),
    partOf('same', characters.slice(-CONTEXT_LENGTH).join('')),
  ];
}

function partOf(kind: Part['kind'], text: string): Part {
  return { kind, text: printable(text, 'lines') };
}
