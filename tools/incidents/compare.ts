/** Plays the same stories on several sources, and finds the harm that rises repeatably. */
import { medianOf } from '../figures.ts';
import { type AnyStory, CLUSTERS, type Family, type Outcome } from './family.ts';
import type { Take } from './story/play.ts';

const NOISE_SHARE = 0.1;
/** A rise counts if it also appears in this many repetitions in a row. */
export const REPETITIONS = 4;

type Harm = Outcome['harm'];

/** An accepted rise of one harm. */
export interface Trade<S extends AnyStory = AnyStory> {
  /** The commit of the release that did better, as `--against` names it. */
  readonly release: string;
  readonly harm: string;
  /** Selects the stories that the trade concerns, as narrowly as possible. */
  appliesTo(story: S): boolean;
  /** The largest median rise for each event of a story that the reason explains. A trade must not hide another fault. */
  readonly riseMax: number;
  readonly reason: string;
}

export interface Player {
  readonly name: string;
  play(take: Take): Promise<Outcome>;
}

export interface Rise {
  readonly story: AnyStory;
  readonly release: string;
  readonly harm: string;
  /** The harm in each run of the story, on the judged source and on the release. */
  readonly runs: readonly (readonly [judged: number, release: number])[];
  readonly trade: Trade | null;
}

export interface Result {
  readonly family: Family;
  readonly story: AnyStory;
  readonly kind: string;
  /** The outcomes on the judged source and on each release, in that order. */
  readonly outcomes: readonly [Outcome, ...Outcome[]];
  readonly rises: readonly Rise[];
}

export interface Comparison {
  /** The default is the stories of a cluster. */
  readonly family?: Family;
  readonly judged: Player;
  readonly releases: readonly Player[];
  readonly trades: readonly Trade[];
  /** Skips the releases for a story whose harm is too small to be a rise. Its result then has only one outcome. */
  readonly isQuick?: boolean;
}

function hasRisen({ harms }: Family, harm: string, now: Harm, before: Harm): boolean {
  return (now[harm] ?? 0) > (before[harm] ?? 0) * (1 + NOISE_SHARE) + (harms[harm]?.noise ?? Infinity);
}

/** Returns true if the outcome may lack the harm of the last event, because a story stops when it is not normal. */
function mayBeCutShort({ events }: AnyStory, { problems }: Outcome): boolean {
  return problems.some(({ rule }) => rule === 'stalled' || (events.length > 1 && rule !== 'keys'));
}

/** Plays a story on all sources, and repeats it with other random numbers for as long as it does more harm. */
export async function compareStory(seed: number, comparison: Comparison): Promise<Result> {
  const { family = CLUSTERS as Family, judged, releases, trades, isQuick } = comparison;
  const story = family.draw(seed);
  const own: [Outcome, ...Outcome[]] = [await judged.play({ seed, variant: 0 })];
  const outcomes: [Outcome, ...Outcome[]] = [own[0]];
  const rises: Rise[] = [];
  const mayRise = Object.keys(family.harms).some((harm) => hasRisen(family, harm, own[0].harm, {}));
  for (const release of isQuick && !mayRise ? [] : releases) {
    let suspects = Object.keys(family.harms);
    const pairs: (readonly [Harm, Harm])[] = [];
    for (let variant = 0; variant <= REPETITIONS && suspects.length > 0; variant += 1) {
      const now = own[variant] ?? (await judged.play({ seed, variant }));
      own[variant] = now;
      const before = await release.play({ seed, variant });
      if (variant === 0) outcomes.push(before);
      pairs.push([now.harm, before.harm]);
      suspects = mayBeCutShort(story, before)
        ? []
        : suspects.filter((harm) => hasRisen(family, harm, now.harm, before.harm));
    }
    for (const harm of suspects) {
      const runs = pairs.map(([now, before]) => [now[harm] ?? 0, before[harm] ?? 0] as const);
      const medianRise = medianOf(runs.map(([now, before]) => now - before));
      const trade = trades
        .filter((one) => one.release === release.name && one.harm === harm && one.appliesTo(story))
        .find(({ riseMax }) => medianRise <= riseMax * story.events.length);
      rises.push({ story, release: release.name, harm, runs, trade: trade ?? null });
    }
  }
  return { family, story, kind: family.kindOf(story), outcomes, rises };
}

/** Returns true if the story did not end normally on the judged source, or has a rise that is not an accepted trade. */
export function hasFailed({ outcomes: [judged], rises }: Result): boolean {
  return judged.problems.length > 0 || rises.some(({ trade }) => trade === null);
}
