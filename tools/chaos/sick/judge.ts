/** Computes the figures of one case of the sick scenario, and compares them with its target. */
import { count, digits, exceeds, milliseconds, percentile } from '../../figures.ts';

/** A gap above this is a stall. Waiting for the failure detector takes more than twice as long. */
const STALL_MS = 250;
const SLOWDOWN_MAX = 2;

/** What must hold while a fault lasts. No case may lose a write. */
export interface Target {
  readonly noFailedCall?: boolean;
  readonly noLostLock?: boolean;
  readonly noneSetAside?: boolean;
  /** From this time on, the p99 of puts is at most twice the healthy one. */
  readonly fastFromMs?: number;
  readonly noStallFromMs?: number;
  readonly readGapMs?: number;
  readonly writeGapMs?: number;
}

export interface Call {
  readonly kind: 'get' | 'put' | 'lock';
  readonly partition: number;
  /** When the call was due, counted from the start of its phase. */
  readonly startMs: number;
  readonly endMs: number;
  readonly error: string | null;
}

export interface Observations {
  /** The calls before the fault, and those during it. */
  readonly healthy: readonly Call[];
  readonly calls: readonly Call[];
  readonly lostLocks: number;
  readonly lostWrites: number;
  /** Describes each node that was set aside. */
  readonly setAside: readonly string[];
}

export interface Verdict {
  /** The figures, in the order of `FIGURE_HEADS`. */
  readonly figures: readonly string[];
  readonly misses: readonly string[];
}

export const FIGURE_HEADS: readonly string[] = [
  'healthy put',
  'put p50 / p99',
  'read gap',
  'write gap',
  'failed',
  'lost locks',
  'set aside',
];

export function judge(target: Target, { healthy, calls, lostLocks, lostWrites, setAside }: Observations): Verdict {
  const { fastFromMs, noStallFromMs, readGapMs = Infinity, writeGapMs = Infinity } = target;
  const fromMs = fastFromMs ?? noStallFromMs ?? 0;
  const settled = calls.filter(({ startMs }) => startMs >= fromMs);
  const errors = calls.flatMap(({ kind, error }) => (error === null ? [] : `${kind} ${error}`));
  const [healthyP99, p99] = [putMs(healthy, 99), putMs(settled, 99)];
  const readGap = longestGapMs(calls.filter(({ kind }) => kind === 'get'));
  const writeGap = longestGapMs(calls.filter(({ kind }) => kind !== 'get'));
  const stall = longestGapMs(settled);
  const since = `from ${fromMs / 1000} s on`;

  const misses: string[] = [];
  if (healthy.some(({ error }) => error !== null)) misses.push('calls failed before the fault');
  if (settled.length === 0) misses.push(`no call was made ${since}; raise --seconds`);
  if (lostWrites > 0) misses.push(`lost ${count(lostWrites, 'acknowledged write')}`);
  if (target.noLostLock && lostLocks > 0) misses.push(`lost ${count(lostLocks, 'lock')}`);
  if (target.noFailedCall && errors.length > 0)
    misses.push(`${count(errors.length, 'call')} failed (${[...new Set(errors)].join(', ')})`);
  if (target.noneSetAside && setAside.length > 0) misses.push(`false alarm: ${setAside.join(', ')}`);
  const limit = (what: string, ms: number, maxMs: number): void => {
    if (exceeds(ms, maxMs)) misses.push(`${what} is ${digits(ms)} ms, expected at most ${digits(maxMs)} ms`);
  };
  limit('the read gap', readGap, readGapMs);
  limit('the write gap', writeGap, writeGapMs);
  if (fastFromMs !== undefined) limit(`the put p99 ${since}`, p99, SLOWDOWN_MAX * healthyP99);
  if (noStallFromMs !== undefined) limit(`the gap ${since}`, stall, STALL_MS);

  const latencies = [healthy, settled].map(
    (some) => `${latencyText(putMs(some, 50))} / ${latencyText(putMs(some, 99))}`,
  );
  const gaps = [readGap, writeGap].map(milliseconds);
  return {
    figures: [...latencies, ...gaps, `${errors.length}`, `${lostLocks}`, setAside.join(', ') || 'none'],
    misses,
  };
}

/**
 * Returns the longest time from the start of a call until its partition next completed a call of that kind. A partition
 * that never did so has an infinite gap.
 */
export function longestGapMs(calls: readonly Call[]): number {
  let longestMs = 0;
  for (const group of Map.groupBy(calls, ({ kind, partition }) => `${kind} ${partition}`).values()) {
    const successes = group.flatMap(({ error, endMs }) => (error === null ? endMs : [])).sort((a, b) => a - b);
    let next = 0;
    for (const { startMs } of group.sort((a, b) => a.startMs - b.startMs)) {
      while ((successes[next] ?? Infinity) < startMs) next++;
      longestMs = Math.max(longestMs, (successes[next] ?? Infinity) - startMs);
    }
  }
  return longestMs;
}

/** Returns a percentile of the puts' latency, in which a failed put counts as infinitely slow. */
function putMs(calls: readonly Call[], percent: number): number {
  const puts = calls.filter(({ kind }) => kind === 'put');
  return percentile(
    puts.map(({ error, startMs, endMs }) => (error === null ? endMs - startMs : Infinity)),
    percent,
  );
}

function latencyText(ms: number): string {
  return ms < 10 ? ms.toFixed(1) : milliseconds(ms);
}
