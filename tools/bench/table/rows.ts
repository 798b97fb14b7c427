/** Lists the rows of the table, and selects them by name. */
import { usage } from '../../options.ts';
import type { Row } from './row.ts';
import { adapterRows } from './rows/adapters.ts';
import { httpRows } from './rows/http.ts';
import { keyRows } from './rows/keys.ts';
import { messageRows } from './rows/messages.ts';
import { idleRow, programRows } from './rows/programs.ts';
import { recipeRows } from './rows/recipes.ts';
import { redisRows } from './rows/redis.ts';

/** The idle row needs empty servers, and the programs leave large data sets behind, so they are first and last. */
export const ROWS: readonly Row[] = [
  idleRow,
  ...keyRows,
  ...httpRows,
  ...redisRows,
  ...messageRows,
  ...recipeRows,
  ...adapterRows,
  ...programRows,
];

/**
 * Returns the rows whose names match any of the regular expressions, or all rows if there is none.
 *
 * @throws KeyvalError KV_USAGE if a pattern is invalid or matches no row
 */
export function selectRows(patterns: readonly string[]): readonly Row[] {
  if (patterns.length === 0) return ROWS;
  const selected = new Set(patterns.flatMap(findRows));
  return ROWS.filter((row) => selected.has(row));
}

function findRows(pattern: string): Row[] {
  let expression: RegExp;
  try {
    expression = new RegExp(pattern);
  } catch {
    throw usage(`a pattern must be a regular expression, got '${pattern}'`);
  }
  const found = ROWS.filter(({ name }) => expression.test(name));
  if (found.length === 0) throw usage(`no row matches '${pattern}'; --list prints the names of the rows`);
  return found;
}
