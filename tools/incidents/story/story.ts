/** Defines a story, which is a cluster's set-up with one or two routine events, and draws one from a seed. */
import { Prng } from '../../../src/base/prng.ts';
import { DEFAULT_STORE, type StoreOptions } from '../../../src/testing/store/machine-store.ts';

/** In a layout, this character is a witness, `NO_ZONE` is a data node without a zone, and any other names a zone. */
export const WITNESS = 'W';
export const NO_ZONE = '-';

/** `power-off` differs from `kill` in that peers see no connection close, and unsynced files are lost. */
export type Outage = 'pause' | 'kill' | 'power-off' | 'cut' | 'stop' | 'wipe';

/** `victim` selects a data node, modulo their number. For a zone, it selects that node's zone. */
export type StoryEvent =
  | { readonly type: 'node' | 'zone'; readonly victim: number; readonly outage: Outage; readonly seconds: number }
  | { readonly type: 'stalls'; readonly victim: number; readonly stallMs: number }
  | { readonly type: 'add' | 'replace'; readonly victim: number }
  | { readonly type: 'roll' };

export interface Story {
  readonly seed: number;
  /** The nodes, with one character for each. */
  readonly layout: string;
  readonly replicas: number;
  readonly partitions: number;
  readonly store: StoreOptions | null;
  readonly eviction: 'none' | 'lru' | 'ttl';
  /** The percentage of its limit that the fullest node uses. A full cache is filled until it evicts keys. */
  readonly memory: number | 'full';
  /** The data node whose memory limit differs from that of the others, and the factor by which it does. */
  readonly unequal: { readonly node: number; readonly factor: number } | null;
  readonly roundTripMs: number;
  readonly events: readonly StoryEvent[];
  /** The prefixes between which the values are divided. By default, their keys start with a hash tag. */
  readonly prefixes?: readonly string[];
  /**
   * True if each release runs with its own defaults. Otherwise a release without the default store gets an equivalent
   * named one, and a cluster of two data nodes has `--min 1`, as in the manual.
   */
  readonly usesDefaults?: boolean | undefined;
}

export type Weighted<T> = readonly (readonly [choice: T, weight: number])[];

/** The layouts of docs/operations/cluster.md. The largest are rare, because their heartbeats cost the most CPU time. */
export const LAYOUTS: Weighted<string> = [
  ['-', 2],
  ['--W', 3],
  ['---', 6],
  ['----', 3],
  ['-----', 10],
  ['------', 1],
  ['aab', 1],
  ['aabb', 1],
  ['abW', 2],
  ['aabbW', 8],
  ['aaabbbW', 1],
  ['abc', 3],
  ['aabc', 2],
  ['aabbc', 1],
  ['aabbcc', 1],
];
/** Many partitions cost CPU time. They are worth it where replicas move, because a few large ones hide an imbalance. */
const PARTITIONS: Readonly<Record<'moving' | 'fixed', Weighted<number>>> = {
  moving: [
    [1, 1],
    [8, 2],
    [32, 5],
  ],
  fixed: [
    [1, 3],
    [8, 8],
    [32, 1],
  ],
};
const STORES: Weighted<StoreOptions | null> = [
  [null, 6],
  [DEFAULT_STORE, 22],
  [{ kind: 'local', mode: 'behind' }, 2],
  [{ kind: 'local', mode: 'through' }, 1],
  [{ kind: 'shared', mode: 'behind' }, 1],
  [{ kind: 'shared', mode: 'through' }, 1],
];
const EVICTION: Weighted<Story['eviction']> = [
  ['none', 15],
  ['lru', 4],
  ['ttl', 1],
];
const MEMORY: Weighted<number> = [
  [10, 1],
  [30, 1],
  [55, 2],
  [70, 6],
  [80, 4],
  [84, 2],
];
const ROUND_TRIPS_MS: Weighted<number> = [
  [0.5, 5],
  [2, 3],
  [12, 2],
];
const OUTAGES: readonly Outage[] = ['pause', 'kill', 'power-off', 'cut', 'stop', 'wipe'];
/** An outage is long if it lasts for the default `replace-after`, after which the cluster replaces a node. */
const LONG_SECONDS = 60;
const SHORT_OUTAGES: Weighted<number> = [
  [2, 4],
  [4, 4],
  [8, 2],
  [15, 2],
  [35, 1],
];
const LONG_OUTAGES: Weighted<number> = [
  [65, 3],
  [90, 1],
];

export function pick<T>(random: Prng, choices: Weighted<T>): T {
  const tickets = choices.flatMap(([choice, weight]) => new Array<T>(weight).fill(choice));
  return tickets[random.below(tickets.length)] as T;
}

export function dataNodesOf(layout: string): string[] {
  return [...layout].filter((node) => node !== WITNESS);
}

/** Returns the number of zones that hold data, which is 0 in a layout without zones. */
function dataZonesOf(layout: string): number {
  return new Set(dataNodesOf(layout).filter((node) => node !== NO_ZONE)).size;
}

/** Returns the story of a seed. It does not depend on the release that plays the story. */
export function drawStory(seed: number): Story {
  const random = new Prng(seed);
  const layout = pick(random, LAYOUTS);
  const nodes = dataNodesOf(layout).length;
  const eviction = pick(random, EVICTION);
  const isUnequal = nodes > 1 && random.float() < 0.15;
  const replicas = pick(random, [
    [2, 4],
    [3, 14],
    [4, nodes >= 4 && dataZonesOf(layout) === 2 ? 3 : 0],
    [5, nodes >= 5 ? 1 : 0],
  ]);
  const hasSpare = nodes > replicas;
  const events = Array.from({ length: random.float() < 0.2 ? 2 : 1 }, () => drawEvent(random, layout, hasSpare));
  const isMoving = hasSpare && events.some((event) => event.type === 'zone' || isLong(event));
  return {
    seed,
    layout,
    replicas,
    partitions: pick(random, PARTITIONS[isMoving ? 'moving' : 'fixed']),
    store: pick(random, STORES),
    eviction,
    memory: eviction !== 'none' && random.float() < 0.35 ? 'full' : pick(random, MEMORY),
    unequal: isUnequal ? { node: random.below(nodes), factor: random.float() < 0.5 ? 0.75 : 1.5 } : null,
    roundTripMs: pick(random, ROUND_TRIPS_MS),
    events,
  };
}

function isLong(event: StoryEvent): boolean {
  return 'outage' in event && event.seconds >= LONG_SECONDS;
}

/** Draws an event. Long outages are more frequent if there is a spare node, on which replicas can be rebuilt. */
function drawEvent(random: Prng, layout: string, hasSpare: boolean): StoryEvent {
  const zones = dataZonesOf(layout);
  const type = pick<StoryEvent['type']>(random, [
    ['node', zones > 0 ? 5 : 12],
    ['zone', zones > 0 ? 7 : 0],
    ['roll', 2],
    ['stalls', 1],
    ['add', layout.length > 1 ? 1 : 0],
    ['replace', 2],
  ]);
  if (type === 'roll') return { type };
  const victim = random.below(840);
  if (type === 'add' || type === 'replace') return { type, victim };
  if (type === 'stalls') return { type, victim, stallMs: random.float() < 0.5 ? 250 : 900 };
  // Wiping the only node, or a zone with the majority of the voters, destroys the cluster, which is not routine.
  const mayHoldMajority = layout.length === 1 || (type === 'zone' && zones === 2 && !layout.includes(WITNESS));
  const outages = OUTAGES.filter((outage) => outage !== 'wipe' || !mayHoldMajority);
  const longShare = type === 'node' && hasSpare ? 0.45 : 0.05;
  const seconds = pick(random, random.float() < longShare ? LONG_OUTAGES : SHORT_OUTAGES);
  return { type, victim, outage: outages[random.below(outages.length)] as Outage, seconds };
}

const EVENT_NAMES = { roll: 'rolling restart', stalls: 'stalls', add: 'added node', replace: 'replaced node' } as const;

function nameOf(event: StoryEvent): string {
  if (!('outage' in event)) return EVENT_NAMES[event.type];
  return `${isLong(event) ? 'long' : 'short'} ${event.type} outage`;
}

/** Returns the name of the group in whose totals the story is counted, such as `short zone outage, cache`. */
export function kindOf({ events, eviction }: Story): string {
  const name = events.length > 1 ? 'two events' : events.map(nameOf).join();
  return eviction === 'none' ? name : `${name}, cache`;
}

export function describeEvent(event: StoryEvent): string {
  if ('outage' in event) return `${event.outage} a ${event.type} for ${event.seconds} s`;
  return event.type === 'stalls' ? `stalls of ${event.stallMs} ms` : nameOf(event);
}

/** Describes a story in one line. */
export function describeStory(story: Story): string {
  const { layout, replicas, partitions, store, eviction, memory, unequal, roundTripMs, events } = story;
  const setUp = [
    `nodes ${layout}`,
    `replicas=${replicas}`,
    `partitions=${partitions}`,
    memory === 'full' ? 'full' : `${memory} % full`,
    ...(eviction === 'none' ? [] : [`eviction=${eviction}`]),
    ...(store === null ? ['no store'] : [store.isDefault ? 'default store' : `${store.kind} store (${store.mode})`]),
    ...(unequal === null ? [] : [`limit of n${unequal.node + 1} × ${unequal.factor}`]),
    `round trip ${roundTripMs} ms`,
  ];
  return `${setUp.join(', ')}: ${events.map(describeEvent).join(', then ')}`;
}
