/** Reads the output of the stages of `.ci/run`. Unparsable output counts as a failure. */
import { stripVTControlCharacters } from 'node:util';

export interface Tally {
  readonly passed: number;
  readonly failed: number;
  /** The lines to repeat at the end of the run. */
  readonly closing: readonly string[];
}

const TITLES_MAX = 10;
const DETAIL_LINES_MAX = 40;

/**
 * Returns the beginning of ava's report on the failed tests, which follows the list of all tests. CI repeats it at the
 * very end, because a log viewer may show only the last lines.
 */
export function failureReport(output: string): string[] {
  const lines = lastStage(output);
  const titles = lines.filter((line) => line.trimStart().startsWith('✘')).slice(0, TITLES_MAX);
  const start = lines.findIndex((line) => line.trim() === '─');
  const details = titles.length === 0 || start < 0 ? [] : lines.slice(start + 1).filter((line) => line.trim() !== '');
  return [...titles, ...details.slice(0, DETAIL_LINES_MAX)];
}

/** Counts the steps in the output of tools/smoke.ts, which prints `✔` or `✘` for each. */
export function tallySmoke(output: string, exitCode: number): Tally {
  const lines = stripVTControlCharacters(output).split('\n');
  const [passed, failed] = [count(lines, '✔'), count(lines, '✘')];
  const isUnclear = (exitCode === 0) !== (failed === 0) || passed + failed === 0;
  return { passed, failed: isUnclear ? Math.max(failed, 1) : failed, closing: [] };
}

/** Counts the mutants of a slice. Those that a slow machine did not finish are listed, and count as neither. */
export function tallyMutants(output: string, exitCode: number): Tally {
  const closing = output.split('\n').filter((line) => line.endsWith('(unfinished at the time limit)'));
  return { ...tallySmoke(output, exitCode), closing };
}

/** Returns the lines of the last stage in the output of `npm test`. */
function lastStage(output: string): string[] {
  return (
    stripVTControlCharacters(output)
      .split(/^(?=── )/m)
      .at(-1) as string
  ).split('\n');
}

function count(lines: readonly string[], mark: string): number {
  return lines.filter((line) => line.trimStart().startsWith(mark)).length;
}
