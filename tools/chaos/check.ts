/**
 * Represents the result of one pass/fail check in a chaos or upgrade test, and formats a list of results as a table.
 */
import { tableText } from '../figures.ts';

export interface Check {
  readonly what: string;
  readonly found: string;
  readonly held: boolean;
}

const CHARACTERS_MAX = 300;

/** Returns a check that passes if the list of problems is empty. */
export function expectNone(what: string, found: readonly string[]): Check {
  const first = found[0]?.replaceAll(/\s+/g, ' ').slice(0, CHARACTERS_MAX) ?? 'none';
  const rest = found.length > 1 ? ` (and ${found.length - 1} more)` : '';
  return { what, found: `${first}${rest}`, held: found.length === 0 };
}

/** Like `expectNone`, but the check also fails if `tried`, the number of things that it examined, is 0. */
export function expectNoneAmong(tried: number, what: string, found: readonly string[]): Check {
  return expectNone(what, tried > 0 ? found : [...found, 'nothing was tried']);
}

export function checkTable(title: string, checks: readonly Check[]): string {
  const rows = checks.map(({ what, found, held }) => [what, held ? 'yes' : 'NO', found]);
  return tableText([title, 'held', 'found'], rows);
}
