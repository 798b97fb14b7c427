/** Formats the results of `npm run incidents`. */
import { rounded, tableText } from '../figures.ts';
import type { Result, Rise } from './compare.ts';
import type { Harm, Outcome } from './story/play.ts';
import { describeStory } from './story/story.ts';
import { PRESENT } from './subject.ts';

const HARMS: Readonly<Record<keyof Harm, { readonly name: string; readonly unit: number }>> = {
  failedCalls: { name: 'failed calls', unit: 1 },
  lostLocks: { name: 'lost locks', unit: 1 },
  lostKeys: { name: 'lost keys', unit: 1 },
  longestWaitMs: { name: 'longest waits (s)', unit: 1000 },
  copiedBytes: { name: 'copied (MiB)', unit: 2 ** 20 },
  recoveryMs: { name: 'until normal (s)', unit: 1000 },
};
const FIELDS = Object.keys(HARMS) as (keyof Harm)[];

export function harmText(harm: Harm): string {
  return FIELDS.map((field) => `${HARMS[field].name}: ${+(harm[field] / HARMS[field].unit).toFixed(1)}`).join(', ');
}

/** Formats the totals for each kind of story. Each cell has one figure for each of the `sources`. */
export function totalsText(results: readonly Result[], sources: readonly string[]): string {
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
    ...FIELDS.map((field) => columnOf(({ harm }) => harm[field] / HARMS[field].unit)),
  ];
  const heads = ['kind', 'stories', 'not normal', ...FIELDS.map((field) => HARMS[field].name)];
  const rows = groups.map(([kind, some], row) => [
    kind,
    rounded(some.length),
    ...columns.map((cells) => `${cells[row]}`),
  ]);
  return `Totals on ${sources.join(' / ')}:\n\n${tableText(heads, rows)}`;
}

function riseText({ harm, release, runs, trade }: Rise): string {
  const figures = runs.map(([now, before]) => `${before} to ${now}`).join(', ');
  return `${HARMS[harm].name} rise since ${release}: ${figures}${trade === null ? '' : ` (accepted: ${trade.reason})`}`;
}

/** Describes a story's problems and rises, with the command that replays it. Returns null if it has neither. */
export function findingText({ story, outcomes, rises }: Result, sources: readonly string[]): string | null {
  const [{ problems, harm }] = outcomes;
  if (problems.length === 0 && rises.length === 0) return null;
  const alike = sources.filter((_, source) => source > 0 && outcomes[source]?.problems[0] !== undefined);
  const lines = [
    ...problems.map(({ rule, text }) => `not normal (${rule}): ${text}`),
    ...(problems.length > 0 && alike.length > 0 ? [`it does not end normally on ${alike.join(', ')} either`] : []),
    ...rises.map(riseText),
    harmText(harm),
    `npm run incidents -- --replay ${story.seed}${sources[0] === PRESENT ? '' : ` --source ${sources[0]}`}`,
  ];
  return [`Story ${story.seed}: ${describeStory(story)}`, ...lines].join('\n  ');
}
