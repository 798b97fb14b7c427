/** Defines the story of an application, which has schedules or distributed items and one routine event. */
import { Prng } from '../../../src/base/prng.ts';
import { pick, type Weighted } from '../story/story.ts';

export type EventType =
  | 'deployment'
  | 'broken canary'
  | 'stalled rollout'
  | 'crash loop'
  | 'database outage'
  | 'cluster outage'
  | 'scaling up'
  | 'scaling down';

export interface Story {
  readonly seed: number;
  readonly processes: number;
  readonly work: 'schedules' | 'items';
  /** The number of schedules or items. */
  readonly count: number;
  readonly intervalMs: number;
  readonly atMostOnce: boolean;
  /** How long a scheduled run takes. A run that takes time checks its signal at its start, and then finishes. */
  readonly runMs: number;
  /** The simulator has a network and a memory limit. Only the clock of `testCluster` can skip hours. */
  readonly stage: 'simulator' | 'test clock';
  readonly events: readonly [{ readonly type: EventType; readonly ms: number; readonly addsProcess: boolean }];
}

export interface Harm {
  /** The occurrences during and just after the event that no run has completed. */
  readonly lostRuns: number;
  readonly repeatedRuns: number;
  readonly lateRuns: number;
  /** The time for which an average item had no working callback. */
  readonly unservedMs: number;
  /** The time after the event for which a process had far more than its share of the items. */
  readonly unevenMs: number;
  /** The queries of the cache's source. */
  readonly queries: number;
  readonly failedCalls: number;
  readonly requests: number;
  /** The open watches at the end of the story. */
  readonly watches: number;
  /** The node's memory at the end of the story. Only the simulator reports it. */
  readonly memoryBytes: number;
}

const MINUTE_MS = 60_000;
const PROCESSES: Weighted<number> = [
  [1, 2],
  [2, 3],
  [3, 6],
  [4, 4],
  [8, 2],
  [24, 1],
];
const COUNTS: Weighted<number> = [
  [1, 4],
  [5, 5],
  [30, 6],
  [200, 1],
  [2000, 1],
];
const INTERVALS_MS: readonly number[] = [100, 1000, 10_000, MINUTE_MS, 60 * MINUTE_MS, 1440 * MINUTE_MS];
const EVENTS: Weighted<EventType> = [
  ['deployment', 2],
  ['broken canary', 2],
  ['stalled rollout', 2],
  ['crash loop', 1],
  ['database outage', 3],
  ['cluster outage', 1],
  ['scaling up', 1],
  ['scaling down', 1],
];
/** The limits that keep a story cheap: of the schedules or items in all processes, and of their runs per minute. */
const CALLS_MAX = 8000;
const RUNS_PER_MINUTE_MAX = 4000;
/** The longest run. It ends well within the timeout of `close`. */
const RUN_MS_MAX = 3000;
/** From this number of schedules or items, a story needs the memory limit of the simulator. */
const MANY = 1000;

/** Returns the story of a seed. It does not depend on the release that plays the story. */
export function drawStory(seed: number): Story {
  const random = new Prng(seed);
  const count = pick(random, COUNTS);
  const processes = Math.min(pick(random, PROCESSES), CALLS_MAX / count);
  const work = random.float() < 0.6 ? 'schedules' : 'items';
  const intervals = INTERVALS_MS.filter((ms) => (count * processes * MINUTE_MS) / ms <= RUNS_PER_MINUTE_MAX);
  const intervalMs = intervals[random.below(intervals.length)] as number;
  const type = pick(random, EVENTS);
  const isFrequent = work === 'schedules' && intervalMs < MINUTE_MS;
  const stage = isFrequent || count >= MANY || type === 'cluster outage' ? 'simulator' : 'test clock';
  const longMs =
    work === 'schedules'
      ? 2 * intervalMs
      : pick(random, [
          [MINUTE_MS, 1],
          [30 * MINUTE_MS, count > 30 ? 0 : 1],
        ]);
  const ms =
    stage === 'simulator'
      ? pick(random, [
          [4000, 1],
          [30_000, 2],
        ])
      : longMs;
  const addsProcess = type === 'database outage' && random.float() < 0.5;
  const atMostOnce = work === 'schedules' && random.float() < 0.3;
  // On the test clock, no time would pass while the story waits for a process to stop.
  const stopsDuringRuns = isFrequent && ['deployment', 'scaling down'].includes(type);
  const runMs = stopsDuringRuns ? Math.min(intervalMs / 2, RUN_MS_MAX) : 0;
  return { seed, processes, work, count, intervalMs, atMostOnce, runMs, stage, events: [{ type, ms, addsProcess }] };
}

export function kindOf({ work, intervalMs, events: [{ type }] }: Story): string {
  return `${type}, ${work === 'schedules' && intervalMs < MINUTE_MS ? 'frequent schedules' : work}`;
}

export function describeStory({
  processes,
  work,
  count,
  intervalMs,
  atMostOnce,
  runMs,
  stage,
  events: [event],
}: Story): string {
  const times = work === 'items' ? '' : ` every ${intervalMs / 1000} s${atMostOnce ? ', atMostOnce' : ''}`;
  const runs = runMs > 0 ? `, runs of ${runMs / 1000} s` : '';
  const after = event.addsProcess ? ', then another process' : '';
  return `processes=${processes}, ${work}=${count}${times}${runs}, ${stage}: ${event.type} for ${event.ms / 1000} s${after}`;
}
