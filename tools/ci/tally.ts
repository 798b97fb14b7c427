/**
 * Counts the passed and failed tests in the output of `npm test` and of the smoke test. If tests failed, ava's summary
 * omits the number that passed, so the passed tests are counted individually. Unparsable output counts as a failure,
 * and so does a test that was skipped for lack of a program that CI could install.
 */
import { stripVTControlCharacters } from 'node:util';
import { findSkips, isAvoidable } from '../test/skips.ts';

export interface Tally {
  readonly passed: number;
  readonly failed: number;
  /** ava's summary lines, followed by one line for each skipped test that counts as a failure. */
  readonly closing: readonly string[];
}

/** Matches the lines of ava's summary that count failures. */
const badLine =
  /^\s*(\d+) (?:tests? failed|hooks? failed|known failures?|unhandled rejections?|uncaught exceptions?|tests? remained pending after a timeout)/;
const passedLine = /^\s*(\d+) tests? passed/;
const otherLine = /^\s*\d+ tests? (?:skipped|todo)/;
const TITLES_MAX = 10;
const DETAIL_LINES_MAX = 40;

/** Counts the tests, given the complete output of `npm test` and its exit code. */
export function tallyTests(output: string, exitCode: number): Tally {
  const stages = stagesOf(output);
  const isCounted = ([heading]: string[], at: number): boolean =>
    at === stages.length - 1 || /\(ava\)/.test(`${heading}`);
  const counted = stages.filter(isCounted);
  const closing = counted
    .flat()
    .filter((line) => [badLine, passedLine, otherLine].some((pattern) => pattern.test(line)));
  const stated = sum(lastStage(output), passedLine);
  const passed = counted.reduce((total, lines) => total + Math.max(sum(lines, passedLine), count(lines, '✔')), 0);
  const failed = sum(closing, badLine);
  const isUnclear = closing.length === 0 || (exitCode === 0) !== (failed === 0) || (exitCode === 0 && stated === 0);
  const avoidable = findSkips(output).filter(isAvoidable);
  closing.push(
    ...avoidable.map(({ title, missing }) => `  CI must not skip this test: ${title} (${missing.join(', ')} missing)`),
  );
  return { passed, failed: (isUnclear ? Math.max(failed, 1) : failed) + avoidable.length, closing };
}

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
  const { passed, failed } = tallySmoke(output, exitCode);
  const closing = output.split('\n').filter((line) => line.endsWith('(unfinished at the time limit)'));
  return { passed, failed: exitCode === 0 && closing.length > 0 ? 0 : failed, closing };
}

/** Splits the output of `npm test` into the lines of each stage, which start with its heading. */
function stagesOf(output: string): string[][] {
  return stripVTControlCharacters(output)
    .split(/^(?=── )/m)
    .map((stage) => stage.split('\n'));
}

function lastStage(output: string): string[] {
  return stagesOf(output).at(-1) as string[];
}

function sum(lines: readonly string[], pattern: RegExp): number {
  return lines.reduce((total, line) => total + Number(pattern.exec(line)?.[1] ?? 0), 0);
}

function count(lines: readonly string[], mark: string): number {
  return lines.filter((line) => line.trimStart().startsWith(mark)).length;
}
