/** Formats the results of a campaign: the seeds for each dimension, the lines that no seed reached, and the failures. */
import { tableText } from '../../figures.ts';
import type { Lines } from './coverage.ts';
import type { Tally } from './tally.ts';

const byNumber = new Intl.Collator('en', { numeric: true }).compare;

/**
 * @param code All lines that a seed could reach.
 * @param filesMax The number of files whose unreached lines are listed.
 */
export function formatTally(tally: Tally, code: Lines, filesMax: number): string {
  const { seeds, cpuSeconds, dimensions, unreached } = tally;
  const values = Object.entries(dimensions).map(([dimension, counts]) => {
    const names = Object.keys(counts).sort(byNumber);
    return `  ${dimension}: ${names.map((name) => `${name} (${counts[name]})`).join(', ')}`;
  });
  const count = (lines: Lines, paths: string[]): string => `${paths.flatMap((path) => lines[path] ?? []).length}`;
  const folders = [...Map.groupBy(Object.keys(code), (path) => path.split('/', 2).join('/'))];
  const files = Object.entries(unreached)
    .filter(([, lines]) => lines.length > 0)
    .sort(([, one], [, other]) => other.length - one.length)
    .map(([path, lines]) => `  ${path} (${lines.length}): ${rangesText(lines, code[path] ?? [])}`);
  const failures = Object.entries(tally.failures).map(
    ([seed, failure]) => `${failure}\n  npm run simulate -- --replay ${seed} --brief`,
  );
  return [
    ['Seeds for each dimension:', ...values.sort()].join('\n'),
    tableText(
      ['folder', 'lines of code', 'never reached'],
      folders.map(([folder, paths]) => [folder, count(code, paths), count(unreached, paths)]),
    ),
    [
      'Lines that no seed reached:',
      ...files.slice(0, filesMax),
      ...(files.length > filesMax ? [`  --all-lines lists the other ${files.length - filesMax} files.`] : []),
    ].join('\n'),
    ...failures,
    `${seeds - failures.length} seeds passed and ${failures.length} failed, in ${Math.round(cpuSeconds)} s of processor time.`,
  ].join('\n\n');
}

/** Joins lines into ranges, such as `3-9, 14`. A range continues across the lines that are not in `code`. */
function rangesText(lines: readonly number[], code: readonly number[]): string {
  const runs = Map.groupBy(lines, (line, index) => code.indexOf(line) - index);
  return [...runs.values()].map((run) => (run.length === 1 ? run[0] : `${run[0]}-${run.at(-1)}`)).join(', ');
}
