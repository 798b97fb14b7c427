/**
 * Accounts for the merges of SQLite's change log (S38), without knowing when they are due. A merge cycle lasts until
 * every node has merged all chunks that its log had at the start.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { medianOf } from '../../figures.ts';
import { runLoops, startLoops } from '../../load.ts';
import { type Cost, column, costOf, LOOPS, type WriteSettings } from './puts.ts';
import type { FilledCluster, KeyvalCluster } from './systems.ts';

const POLL_MS = 200;
/** What a put adds to the logs of three nodes: a header, a key and a value each. */
const LOG_BYTES_PER_PUT = 3 * (22 + 16 + 64);

interface Cycle {
  /** 1 if the cycle ended, and 0 if the observation ended first. */
  readonly cycles: number;
  readonly peakLogBytes: number;
  /** The puts that were seen to reach the logs. A batch stores only the last put of each key. */
  readonly loggedPuts: number;
}

/** Resolves after one cycle, after `limitMs`, or when the logs have reached `bytesMax`. The caller provides the load. */
export async function watchCycle(cluster: KeyvalCluster, limitMs: number, bytesMax: number = Infinity): Promise<Cycle> {
  const lastIds = new Map<number, number>();
  const merged = new Set<number>();
  let [peakLogBytes, loggedPuts, previous] = [0, 0, cluster.changeLogs()];
  for (const endMs = performance.now() + limitMs; performance.now() < endMs; await delay(POLL_MS, 0, { ref: false })) {
    const logs = cluster.changeLogs();
    let bytes = 0;
    for (const [node, log] of logs.entries()) {
      for (const [partition, size] of log?.sizes.entries() ?? []) {
        bytes += size;
        loggedPuts += Math.max(0, size - (previous[node]?.sizes[partition] ?? 0)) / LOG_BYTES_PER_PUT;
      }
      if (log?.lastId && !lastIds.has(node)) lastIds.set(node, log.lastId);
      if ((log?.firstId ?? Infinity) > (lastIds.get(node) ?? Infinity)) merged.add(node);
    }
    previous = logs;
    peakLogBytes = Math.max(peakLogBytes, bytes);
    if (merged.size === logs.length) return { cycles: 1, peakLogBytes, loggedPuts };
    if (bytes >= bytesMax) break;
  }
  return { cycles: 0, peakLogBytes, loggedPuts };
}

/** Measures puts at full load for one cycle. The first cycle of a cluster only serves to bring its logs to their usual size. */
export async function measureCycle(
  { cluster, put }: FilledCluster,
  { warmUpMs, cycleLimitMs }: WriteSettings,
  loops: number = LOOPS,
): Promise<Cost & Cycle> {
  await runLoops({ loops, durationMs: warmUpMs }, put);
  const cycle = watchCycle(cluster, cycleLimitMs);
  const cost = await costOf(cluster.pids, () => cycle.then(startLoops(loops, put).stop));
  return { ...cost, ...(await cycle) };
}

/** The cost at full load, with the observed cycle if the system has a change log. */
export type FullCost = Cost & Partial<Cycle>;
type MergeCost = Pick<Cost, 'micros' | 'bytes'>;

/** Estimates the cost of merging one put: its cost over complete cycles, less that of serving it and writing it once. */
export function estimateMergeCost(cycles: readonly FullCost[], withoutStore: readonly Cost[]): MergeCost {
  const perLoggedPut = (name: keyof MergeCost): number => {
    const serving = medianOf(column(withoutStore, name));
    return medianOf(cycles.map((cost) => ((cost[name] - serving) * cost.calls) / (cost.loggedPuts || cost.calls)));
  };
  return {
    micros: Math.max(0, perLoggedPut('micros')),
    bytes: Math.max(0, perLoggedPut('bytes') - LOG_BYTES_PER_PUT),
  };
}

/**
 * Corrects a measurement that is shorter than a cycle. Logs that grew are charged for the merges that they postponed,
 * and logs that shrank are credited. `unmerged` is their net growth as a share of the puts.
 */
export async function chargeForGrowth<C extends Cost>(
  cluster: KeyvalCluster,
  merge: MergeCost,
  measure: () => Promise<C>,
): Promise<C & { readonly unmerged: number }> {
  const before = cluster.logBytes();
  const cost = await measure();
  const unmerged = (cluster.logBytes() - before) / LOG_BYTES_PER_PUT / cost.calls;
  return {
    ...cost,
    unmerged,
    micros: cost.micros + unmerged * merge.micros,
    bytes: cost.bytes + unmerged * merge.bytes,
  };
}
