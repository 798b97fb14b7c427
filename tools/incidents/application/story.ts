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
  | 'scaling down'
  /** One job raises a fatal error, whose handler closes the client and exits. A supervisor restarts the process. */
  | 'fatal job'
  /** The same happens, but the job's callback stops at its signal instead of hanging. */
  | 'fatal job that stops'
  /** Nothing fails, but the processes follow each other's runs of many schedules. */
  | 'long runs'
  /** Two thirds of the processes break, and are restarted at the end. */
  | 'broken majority'
  /** Only the bad items fail. */
  | 'nothing else';

export interface Story {
  readonly seed: number;
  readonly processes: number;
  readonly work: 'schedules' | 'items';
  /** The number of schedules or items. */
  readonly count: number;
  readonly intervalMs: number;
  readonly atMostOnce: boolean;
  /** The delay of all retries, or null for the default delays. */
  readonly retryDelayMs: number | null;
  /** How long a scheduled run takes. A run that takes time checks its signal at its start, and then finishes. */
  readonly runMs: number;
  /** The number of items that fail in every process, throughout the story. */
  readonly badItems: number;
  /** How long the callback of an item takes to fail, as with a timeout. */
  readonly failureMs: number;
  /** The simulator has a network and a memory limit. Only the clock of `testCluster` can skip hours. */
  readonly stage: 'simulator' | 'test clock';
  readonly events: readonly [{ readonly type: EventType; readonly ms: number; readonly addsProcess: boolean }];
}

export interface Harm {
  /** The occurrences during and just after the event that no run has completed. */
  readonly lostRuns: number;
  readonly repeatedRuns: number;
  readonly lateRuns: number;
  /** The starts of a fatal job, each of which takes down a process. */
  readonly fatalStarts: number;
  /** The working callbacks of items that were stopped in a live process, from the start of the event. */
  readonly stoppedRuns: number;
  /** The time for which an average good item had no working callback. */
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
const FEW_COUNTS: Weighted<number> = [
  [1, 4],
  [5, 5],
  [30, 6],
];
const COUNTS: Weighted<number> = [...FEW_COUNTS, [200, 1], [2000, 1]];
const BAD_ITEMS: Weighted<number> = [
  [1, 2],
  [4, 1],
];
const FAILURES_MS: Weighted<number> = [
  [0, 2],
  [10_000, 1],
  [30_000, 1],
];
const SIMULATED_MS: Weighted<number> = [
  [4000, 1],
  [30_000, 2],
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
/** The events that need one kind of work. */
const OWN_EVENTS: Readonly<Record<Story['work'], Weighted<EventType>>> = {
  schedules: [
    ['fatal job', 1],
    ['fatal job that stops', 1],
    ['long runs', 1],
  ],
  items: [
    ['broken majority', 3],
    ['nothing else', 1],
  ],
};
/** The set-up of long runs. It has more schedules than a client watches. */
const LONG_RUNS = { count: 100, callsMax: 300, runMs: 20_000 } as const;
const SHORT_DELAY_MS = 500;
/** The time from the first start of a fatal job until its repair. */
const FATAL_MS = 5 * MINUTE_MS;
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
  const work = random.float() < 0.6 ? 'schedules' : 'items';
  const type = pick(random, [...EVENTS, ...OWN_EVENTS[work]]);
  const isFatal = type === 'fatal job' || type === 'fatal job that stops';
  const counts = isFatal ? FEW_COUNTS : COUNTS.filter(([count]) => count > 1 || type !== 'nothing else');
  const count = type === 'long runs' ? LONG_RUNS.count : pick(random, counts);
  const sizes = PROCESSES.filter(([size]) => size > 1 || type !== 'broken majority');
  const processes = Math.min(pick(random, sizes), (type === 'long runs' ? LONG_RUNS.callsMax : CALLS_MAX) / count);
  const intervals = INTERVALS_MS.filter(
    (ms) => (count * processes * MINUTE_MS) / ms <= RUNS_PER_MINUTE_MAX && (!isFatal || ms >= MINUTE_MS),
  );
  const intervalMs = type === 'long runs' ? MINUTE_MS : (intervals[random.below(intervals.length)] as number);
  const isFrequent = work === 'schedules' && intervalMs < MINUTE_MS;
  const needsNode = isFrequent || count >= MANY || type === 'cluster outage' || type === 'long runs';
  const stage = needsNode ? 'simulator' : 'test clock';
  const itemsMs = pick(random, [
    [MINUTE_MS, 1],
    [30 * MINUTE_MS, count > 30 ? 0 : 2],
  ]);
  const longMs = work === 'items' ? itemsMs : isFatal ? FATAL_MS : 2 * intervalMs;
  const ms = type === 'long runs' ? intervalMs : needsNode ? pick(random, SIMULATED_MS) : longMs;
  const addsProcess = type === 'database outage' && random.float() < 0.5;
  const atMostOnce = work === 'schedules' && type !== 'long runs' && random.float() < 0.3;
  const hasShortDelays = type === 'long runs' || (work === 'schedules' && !atMostOnce && random.float() < 0.25);
  // On the test clock, no time would pass while the story waits for a process to stop.
  const stopsDuringRuns = isFrequent && ['deployment', 'scaling down'].includes(type);
  const runMs = type === 'long runs' ? LONG_RUNS.runMs : stopsDuringRuns ? Math.min(intervalMs / 2, RUN_MS_MAX) : 0;
  const hasBadItems = work === 'items' && (type === 'nothing else' || random.float() < 0.5);
  return {
    seed,
    processes,
    work,
    count,
    intervalMs,
    atMostOnce,
    retryDelayMs: hasShortDelays ? SHORT_DELAY_MS : null,
    runMs,
    badItems: hasBadItems ? Math.min(pick(random, BAD_ITEMS), Math.floor(count / 3)) : 0,
    failureMs: work === 'items' && !needsNode ? pick(random, FAILURES_MS) : 0,
    stage,
    events: [{ type, ms, addsProcess }],
  };
}

export function kindOf({ work, intervalMs, badItems, events: [{ type }] }: Story): string {
  const isFrequent = work === 'schedules' && intervalMs < MINUTE_MS;
  return `${type}, ${isFrequent ? 'frequent ' : ''}${badItems > 0 ? 'bad ' : ''}${work}`;
}

export function describeStory(story: Story): string {
  const { processes, work, count, intervalMs, atMostOnce, retryDelayMs, runMs, badItems, failureMs, stage } = story;
  const [{ type, ms, addsProcess }] = story.events;
  const setUp = [
    `processes=${processes}`,
    `${work}=${count}${work === 'items' ? '' : ` every ${intervalMs / 1000} s`}`,
    atMostOnce && 'atMostOnce',
    retryDelayMs !== null && `retries after ${retryDelayMs / 1000} s`,
    runMs > 0 && `runs of ${runMs / 1000} s`,
    badItems > 0 && `${badItems} bad`,
    failureMs > 0 && `failures after ${failureMs / 1000} s`,
    stage,
  ];
  return `${setUp.filter(Boolean).join(', ')}: ${type} for ${ms / 1000} s${addsProcess ? ', then another process' : ''}`;
}
