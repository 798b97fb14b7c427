/**
 * Accounts for the merges of SQLite's change log (S38), without knowing when they are due. A merge cycle lasts until
 * every node has merged all chunks that its log had at the start.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { runLoops, startLoops } from '../../load.ts';
import { type Cost, costOf, LOOPS, type WriteSettings } from './puts.ts';
import type { FilledCluster, KeyvalCluster } from './systems.ts';

const POLL_MS = 200;
const GROWTH_MAX = 0.05;
/** The bytes that a put adds to the logs of three nodes: a header, a key and a value each. */
const LOG_BYTES_PER_PUT = 3 * (22 + 16 + 64);

interface Cycle {
  /** 1 if the cycle ended, and 0 if the observation ended first. */
  readonly cycles: number;
  readonly peakLogBytes: number;
}

/**
 * Resolves after one cycle, after `limitMs`, or when the logs have reached `bytesMax`. The caller provides the load.
 */
export async function watchCycle(cluster: KeyvalCluster, limitMs: number, bytesMax: number = Infinity): Promise<Cycle> {
  const lastIds = new Map<number, number>();
  const merged = new Set<number>();
  let peakLogBytes = 0;
  for (const endMs = performance.now() + limitMs; performance.now() < endMs; await delay(POLL_MS, 0, { ref: false })) {
    const logs = cluster.changeLogs();
    let bytes = 0;
    for (const [node, log] of logs.entries()) {
      for (const size of log?.sizes ?? []) bytes += size;
      if (log?.lastId && !lastIds.has(node)) lastIds.set(node, log.lastId);
      if ((log?.firstId ?? Infinity) > (lastIds.get(node) ?? Infinity)) merged.add(node);
    }
    peakLogBytes = Math.max(peakLogBytes, bytes);
    if (merged.size === logs.length) return { cycles: 1, peakLogBytes };
    if (bytes >= bytesMax) break;
  }
  return { cycles: 0, peakLogBytes };
}

/**
 * Measures puts at full load for one cycle. The first cycle of a cluster only serves to bring its logs to their usual
 * size.
 */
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

/**
 * Resolves once `windowMs` have passed and the logs are back at their size, so that the nodes have merged as much as
 * they were sent at `rate` puts per second. Gives up after `cycleLimitMs`. Returns the share of the puts by which the
 * logs grew.
 */
export async function watchBalance(
  cluster: KeyvalCluster,
  rate: number,
  { windowMs, cycleLimitMs }: WriteSettings,
): Promise<number> {
  const [startBytes, startMs] = [cluster.logBytes(), performance.now()];
  for (await delay(windowMs); ; await delay(POLL_MS)) {
    const elapsedMs = performance.now() - startMs;
    const growth = (cluster.logBytes() - startBytes) / ((LOG_BYTES_PER_PUT * rate * elapsedMs) / 1000);
    if (Math.abs(growth) <= GROWTH_MAX || elapsedMs >= cycleLimitMs) return growth;
  }
}
