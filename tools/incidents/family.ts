/**
 * Defines the families of stories that `npm run incidents` compares: those of a cluster, with or without quotas, and
 * those of an application.
 */
import * as application from './application/story.ts';
import type { Trade } from './compare.ts';
import * as quotas from './quotas/story.ts';
import type { Harm, Take } from './story/play.ts';
import { describeStory, drawStory, kindOf, type Story } from './story/story.ts';

export interface AnyStory {
  readonly seed: number;
  readonly events: readonly unknown[];
}

export interface Outcome<H extends string = string> {
  readonly harm: Readonly<Record<H, number>>;
  /** The reasons why the story did not end normally. It is empty if the story did. */
  readonly problems: readonly { readonly rule: string; readonly text: string }[];
  readonly timeline?: readonly string[];
}

export interface Measure {
  readonly name: string;
  /** The divisor for the figures in reports. */
  readonly unit: number;
  /** If it is set, the harm must not rise by more than this difference, which chance alone often causes. */
  readonly noise?: number;
}

export interface Family<S extends AnyStory = AnyStory, H extends string = string> {
  /** The value of `--stories`. */
  readonly name: string;
  /** The folders with the code that draws, plays and judges a story. */
  readonly folders: readonly string[];
  readonly harms: Readonly<Record<H, Measure>>;
  /** The rises of harm since the newest release that were accepted in exchange for something else. */
  readonly trades: readonly Trade<S>[];
  /** Explains the lines of a timeline. */
  readonly legend: string;
  draw(seed: number): S;
  kindOf(story: S): string;
  describe(story: S): string;
  /** Imports the checkout in `root`, and returns a function that plays a story on it. Call it once per process. */
  load(root: string): Promise<(take: Take) => Promise<Outcome<H>>>;
}

export const CLUSTERS: Family<Story, keyof Harm> = {
  name: 'clusters',
  folders: ['story'],
  harms: {
    // An outage that ends half a second later fails two more calls, and a full cache evicts a few keys more or less.
    failedCalls: { name: 'failed calls', unit: 1, noise: 2 },
    lostLocks: { name: 'lost locks', unit: 1, noise: 0 },
    lostKeys: { name: 'lost keys', unit: 1, noise: 2 },
    longestWaitMs: { name: 'longest waits (s)', unit: 1000 },
    copiedBytes: { name: 'copied (MiB)', unit: 2 ** 20 },
    recoveryMs: { name: 'until normal (s)', unit: 1000 },
  },
  trades: [],
  legend: "Each node has its name and zone, '!' if it is not ready, its memory, and its in-sync/assigned replicas.",
  draw: drawStory,
  kindOf,
  describe: describeStory,
  async load(root) {
    const source = await (await import('./story/source.ts')).loadSource(root);
    const { play } = await import('./story/play.ts');
    return (take) => play(source, drawStory(take.seed), take);
  },
};

export const QUOTAS: Family<Story> = {
  ...CLUSTERS,
  name: 'quotas',
  folders: ['quotas', 'story'],
  harms: {
    ...CLUSTERS.harms,
    quotaEvictions: { name: 'quota evictions', unit: 1 },
    quotaRejections: { name: 'quota rejections', unit: 1 },
  },
  trades: [],
  draw: quotas.drawStory,
  async load(root) {
    const source = await (await import('./story/source.ts')).loadSource(root);
    const { play } = await import('./story/play.ts');
    const { StoryQuotas } = await import('./quotas/quotas.ts');
    return async (take) => {
      const story = quotas.drawStory(take.seed);
      const outcome = await play(source, story, take, (stage) => new StoryQuotas(stage, story));
      return { ...outcome, harm: { ...outcome.harm } };
    };
  },
};

export const APPLICATIONS: Family<application.Story, keyof application.Harm> = {
  name: 'applications',
  folders: ['application', 'story'],
  harms: {
    lostRuns: { name: 'lost runs', unit: 1, noise: 0 },
    repeatedRuns: { name: 'repeated runs', unit: 1, noise: 0 },
    lateRuns: { name: 'late runs', unit: 1 },
    fatalStarts: { name: 'fatal starts', unit: 1, noise: 0 },
    stoppedRuns: { name: 'stopped runs', unit: 1, noise: 5 },
    unservedMs: { name: 'unserved (s)', unit: 1000, noise: 5000 },
    unevenMs: { name: 'uneven (s)', unit: 1000 },
    queries: { name: 'queries', unit: 1, noise: 2 },
    failedCalls: { name: 'failed calls', unit: 1, noise: 0 },
    requests: { name: 'requests (k)', unit: 1000, noise: 2000 },
    watches: { name: 'watches', unit: 1 },
    memoryBytes: { name: 'memory (MiB)', unit: 2 ** 20 },
  },
  trades: [],
  legend: 'Each line has the completed runs so far, and the items of each live process.',
  draw: application.drawStory,
  kindOf: application.kindOf,
  describe: application.describeStory,
  load: async (root) => (await import('./application/play.ts')).loadPlayer(root),
};

export const FAMILIES: readonly Family[] = [CLUSTERS, QUOTAS, APPLICATIONS];
