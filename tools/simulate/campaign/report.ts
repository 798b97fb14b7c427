/**
 * Formats the results of a campaign: the seeds for each dimension, the events, the lines that no seed reached, and the
 * failures.
 */
import { counted } from '../../../src/base/counted.ts';
import { type Happening, happenings } from '../../../src/testing/world/counters.ts';
import { tableText } from '../../figures.ts';
import type { ByFile } from './coverage.ts';
import type { Tally } from './tally.ts';

const byNumber = new Intl.Collator('en', { numeric: true }).compare;

/**
 * @param code The line of every statement that a seed could reach.
 * @param filesMax The number of files whose unreached lines are listed.
 */
export function formatTally(tally: Tally, code: ByFile, filesMax: number): string {
  const { seeds, cpuSeconds, dimensions, unreached } = tally;
  const values = Object.entries(dimensions).map(([dimension, counts]) => {
    const names = Object.keys(counts).sort(byNumber);
    return `  ${dimension}: ${names.map((name) => `${name} (${counts[name]})`).join(', ')}`;
  });
  const events = Object.entries(happenings).map(([name, text]) => {
    const event = tally.events?.[name as Happening];
    return [text, `${event?.times ?? 0}`, `${event?.seeds ?? 0}`];
  });
  const count = (lists: ByFile, paths: string[]): string => `${paths.flatMap((path) => lists[path] ?? []).length}`;
  const folders = [...Map.groupBy(Object.keys(code), (path) => path.split('/', 2).join('/'))];
  const files = Object.entries(unreached)
    .filter(([, indexes]) => indexes.length > 0)
    .sort(([, one], [, other]) => other.length - one.length)
    .map(([path, indexes]) => `  ${path} (${indexes.length}): ${rangesText(indexes, code[path] ?? [])}`);
  const failures = Object.entries(tally.failures).map(
    ([seed, failure]) => `${failure}\n  npm run simulate -- --replay ${seed} --brief`,
  );
  return [
    ['Seeds for each dimension:', ...values.sort()].join('\n'),
    tableText(['what happened', 'times', 'seeds'], events),
    tableText(
      ['folder', 'statements', 'never reached'],
      folders.map(([folder, paths]) => [folder, count(code, paths), count(unreached, paths)]),
    ),
    [
      'Lines with statements that no seed reached:',
      ...files.slice(0, filesMax),
      ...(files.length > filesMax ? [`  --all-lines lists the other ${files.length - filesMax} files.`] : []),
    ].join('\n'),
    ...failures,
    `${counted(seeds - failures.length, 'seed')} passed and ${failures.length} failed, in ${Math.round(cpuSeconds)} s of processor time.`,
  ].join('\n\n');
}

/** Describes statements by their lines, and joins consecutive ones into ranges, such as `3-9, 14`. */
function rangesText(indexes: readonly number[], lines: readonly number[]): string {
  const runs = [...Map.groupBy(indexes, (index, at) => index - at).values()];
  return runs
    .map((run) => [...new Set([run[0], run.at(-1)].map((index) => lines[index as number]))].join('-'))
    .join(', ');
}
