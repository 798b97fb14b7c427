/**
 * Turns the nodes' cumulative counters into the rates and percentiles that the charts show.
 *
 * Each report is compared with the same node's previous one, on that node's clock, so a restart or a slow reply causes
 * no spike.
 *
 * The page retains the history, so that a node needs no timer and no memory for charts.
 */
import type { NodeReport, StatusDocument } from '../../documents/status-json.ts';
import type { CounterFacts, HistogramFacts } from '../../protocol/node-facts.ts';

export const HISTORY_MS: number = 5 * 60_000;
/** Reports that are further apart than this are not compared, and the charts show a gap between them. */
const GAP_MS = 5000;

export type Metric =
  | 'reads'
  | 'writes'
  | 'lockRequests'
  | 'errors'
  | 'latencyP50'
  | 'latencyP99'
  | 'waitP50'
  | 'waitP99'
  | 'locks'
  | 'waiters';

/** The cluster's figures at one time. Rates are per second and durations are in milliseconds. Unknown ones are absent. */
export type Sample = { readonly atMs: number } & { readonly [metric in Metric]?: number | undefined };

export interface History {
  readonly samples: readonly Sample[];
  /** The last report of each node, by address. */
  readonly reports: ReadonlyMap<string, NodeReport>;
}

type Status = Pick<StatusDocument, 'nodes' | 'partitions'>;

interface Interval {
  readonly seconds: number;
  readonly before: CounterFacts;
  readonly after: CounterFacts;
}

export const NO_HISTORY: History = { samples: [], reports: new Map() };

/**
 * Returns `history` with a sample for the reports that arrived at `atMs`. Each node is compared with its own previous
 * report on its own clock, so a node that restarts, disappears or returns causes no spike.
 */
export function extendHistory(history: History, status: Status, atMs: number): History {
  const reports = new Map(
    status.nodes.flatMap(({ address, report }) => (report === null ? [] : [[address, report] as const])),
  );
  const isRepeated = [...reports].some(([address, { incarnation, uptimeMs }]) => {
    const previous = history.reports.get(address);
    return previous?.incarnation === incarnation && previous.uptimeMs === uptimeMs;
  });
  if (isRepeated) return history;

  const intervals = [...reports].flatMap(([address, report]) => intervalOf(history.reports.get(address), report) ?? []);
  const rate = (name: 'reads' | 'writes' | 'lockRequests' | 'errors'): number | undefined =>
    sumOf(intervals, ({ before, after, seconds }) => (after[name] - before[name]) / seconds);
  const latency = mergeDifferences(intervals, 'latency');
  const waits = mergeDifferences(intervals, 'lockWaits');
  const counted = hasAllPrimaries(status) ? [...reports.values()] : [];
  const sample: Sample = {
    atMs,
    reads: rate('reads'),
    writes: rate('writes'),
    lockRequests: rate('lockRequests'),
    errors: rate('errors'),
    latencyP50: percentile(latency, 0.5),
    latencyP99: percentile(latency, 0.99),
    waitP50: percentile(waits, 0.5),
    waitP99: percentile(waits, 0.99),
    locks: sumOf(counted, ({ locks }) => locks),
    waiters: sumOf(counted, ({ waiters }) => waiters),
  };
  // The second condition keeps the samples in order if the browser's clock is set back.
  const retained = history.samples.filter((old) => old.atMs >= atMs - HISTORY_MS && old.atMs < atMs);
  const lastMs = retained.at(-1)?.atMs ?? atMs;
  const gap = atMs - lastMs > GAP_MS ? [{ atMs: lastMs + 1 }] : [];
  return { samples: [...retained, ...gap, sample], reports };
}

/** Returns true if every partition's primary has reported. Otherwise the totals of keys and locks are incomplete. */
export function hasAllPrimaries({ nodes, partitions }: Status): boolean {
  // The reports have their own counts, because a primary role can move between a report and the cluster map.
  return sumOf(nodes, ({ report }) => report?.primaries ?? 0) === partitions?.total;
}

function intervalOf(previous: NodeReport | undefined, current: NodeReport): Interval | null {
  if (previous?.incarnation !== current.incarnation) return null;
  const ms = current.uptimeMs - previous.uptimeMs;
  return ms > 0 && ms <= GAP_MS ? { seconds: ms / 1000, before: previous.counters, after: current.counters } : null;
}

/** Returns undefined if there are no items. */
function sumOf<T>(items: readonly T[], of: (item: T) => number): number | undefined {
  return items.length === 0 ? undefined : items.reduce((sum, item) => sum + of(item), 0);
}

/** Adds up the nodes' new observations. Nodes whose buckets differ from those of the first node are left out. */
function mergeDifferences(intervals: readonly Interval[], name: 'latency' | 'lockWaits'): HistogramFacts {
  const { boundsMs = [], counts = [] } = intervals[0]?.after[name] ?? {};
  const alike = intervals.filter(({ after }) => `${after[name].boundsMs}` === `${boundsMs}`);
  const added = (bucket: number): number =>
    sumOf(alike, ({ before, after }) => (after[name].counts[bucket] ?? 0) - (before[name].counts[bucket] ?? 0)) ?? 0;
  return { boundsMs, counts: counts.map((_, bucket) => added(bucket)) };
}

/**
 * Estimates a percentile by linear interpolation within its bucket, as Prometheus does. Returns the last bound if the
 * percentile is above it, and undefined if the histogram is empty.
 */
function percentile({ boundsMs, counts }: HistogramFacts, fraction: number): number | undefined {
  let rank = fraction * (sumOf(counts, (count) => count) ?? 0);
  for (const [bucket, count] of counts.entries()) {
    const lower = boundsMs[bucket - 1] ?? 0;
    if (count > 0 && rank <= count) return lower + ((boundsMs[bucket] ?? lower) - lower) * (rank / count);
    rank -= count;
  }
  return undefined;
}
