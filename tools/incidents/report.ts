/** Formats the results of `npm run incidents`. */
import { rounded, tableText } from '../figures.ts';
import type { Result, Rise } from './compare.ts';
import { CLUSTERS, type Family, type Outcome } from './family.ts';
import { PRESENT } from './subject.ts';

export function harmText({ harms }: Family, harm: Outcome['harm']): string {
  return Object.entries(harms)
    .map(([field, { name, unit }]) => `${name}: ${+((harm[field] ?? 0) / unit).toFixed(1)}`)
    .join(', ');
}

/** Formats the totals for each kind of story. Each cell has one figure for each of the `sources`. */
export function totalsText(results: readonly Result[], sources: readonly string[]): string {
  const harms = Object.entries(results[0]?.family.harms ?? {});
  const kinds = [...Map.groupBy(results, ({ kind }) => kind)].sort(([one], [other]) => one.localeCompare(other));
  const groups = [...kinds, ['all', results] as const];
  const columnOf = (figureOf: (outcome: Outcome) => number): string[] => {
    const totalOf = (some: readonly Result[], source: number): string =>
      rounded(some.reduce((sum, { outcomes }) => sum + figureOf(outcomes[source] as Outcome), 0));
    return groups.map(([, some]) =>
      sources.map((_, source) => totalOf(some, source).padStart(totalOf(results, source).length)).join(' / '),
    );
  };
  const columns = [
    columnOf(({ problems }) => Number(problems.length > 0)),
    ...harms.map(([field, { unit }]) => columnOf(({ harm }) => (harm[field] ?? 0) / unit)),
  ];
  const heads = ['kind', 'stories', 'not normal', ...harms.map(([, { name }]) => name)];
  const rows = groups.map(([kind, some], row) => [
    kind,
    rounded(some.length),
    ...columns.map((cells) => `${cells[row]}`),
  ]);
  return `Totals on ${sources.join(' / ')}:\n\n${tableText(heads, rows)}`;
}

function riseText({ harms }: Family, { harm, release, runs, trade }: Rise): string {
  const figures = runs.map(([now, before]) => `${Math.round(before)} to ${Math.round(now)}`).join(', ');
  return `${harms[harm]?.name} rise since ${release}: ${figures}${trade === null ? '' : ` (accepted: ${trade.reason})`}`;
}

/** Describes a story's problems and rises, with the command that replays it. Returns null if it has neither. */
export function findingText({ family, story, outcomes, rises }: Result, sources: readonly string[]): string | null {
  const [{ problems, harm }] = outcomes;
  if (problems.length === 0 && rises.length === 0) return null;
  const alike = sources.filter((_, source) => source > 0 && outcomes[source]?.problems[0] !== undefined);
  const lines = [
    ...problems.map(({ rule, text }) => `not normal (${rule}): ${text}`),
    ...(problems.length > 0 && alike.length > 0 ? [`it does not end normally on ${alike.join(', ')} either`] : []),
    ...rises.map((rise) => riseText(family, rise)),
    harmText(family, harm),
    `npm run incidents --${family === CLUSTERS ? '' : ` --stories ${family.name}`} --replay ${story.seed}${sources[0] === PRESENT ? '' : ` --source ${sources[0]}`}`,
  ];
  return [`Story ${story.seed}: ${family.describe(story)}`, ...lines].join('\n  ');
}
