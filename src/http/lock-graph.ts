/** Builds the response to `GET /locks/graph` from a listing of the locks that have waiters. */

import type { LockInfo, LockList } from '../client/admin/lock-admin.ts';
import { isBlockedByDelay, type Wait } from '../client/admin/waits/listed-lock.ts';
import { cycleOf, uncertaintyOf, type WaitGraph, waitGraph } from '../client/admin/waits/wait-graph.ts';
import { kindOf, listedKey, missingNodes, type WaitDocument, type WaitGraphDocument } from '../documents/lock-json.ts';
import { KEY_LISTED_BYTES_MAX } from '../protocol/lock-facts.ts';

/** Every lock gets this many edges before any lock gets more, so that one long queue does not hide the other locks. */
const EDGES_PER_ROUND = 8;

/** Returns the wait-for graph of `list` with at most `limit` edges. `readMs` is how long it took to read the list. */
export function graphDocument(list: LockList, readMs: number, limit: number): WaitGraphDocument {
  const locks = list.locks.toSorted((one, other) => longestWaitMs(other) - longestWaitMs(one));
  const graph = waitGraph(locks, (_, index) => `${index}`, readMs);
  const waits = selectWaits(graph, limit).map((wait) => waitDocument(wait, locks[Number(wait.key)] as LockInfo, graph));
  const lastCycle = waits.findLast(({ cycle }) => cycle !== null)?.cycle ?? 0;
  return {
    waits,
    waitCount: graph.waits.length,
    cycles: graph.cycles
      .slice(0, lastCycle)
      .map((cycle) => ({ length: cycle.length, isCertain: uncertaintyOf(cycle, graph) === null })),
    cycleCount: graph.cycles.length,
    isComplete: !list.truncated,
    ...missingNodes(list),
  };
}

function longestWaitMs({ waiters: [first] }: LockInfo): number {
  return first?.waitedMs ?? 0;
}

/** Returns up to `limit` edges: those of the cycles, and then those of each lock in rounds. */
function selectWaits(graph: WaitGraph, limit: number): Wait[] {
  const counts: Map<string, number> = new Map();
  const rounds: Wait[][] = [];
  for (const wait of graph.waits) {
    const count = counts.get(wait.key) ?? 0;
    if (count >= limit || cycleOf(graph, wait) !== 0) continue;
    counts.set(wait.key, count + 1);
    const round = Math.floor(count / EDGES_PER_ROUND);
    rounds[round] ??= [];
    rounds[round].push(wait);
  }
  return [...graph.cycles, ...rounds].flat().slice(0, limit);
}

function waitDocument(wait: Wait, lock: LockInfo, graph: WaitGraph): WaitDocument {
  const { from, to, wanted, held, heldMs, waitedMs } = wait;
  return {
    ...listedKey(lock, KEY_LISTED_BYTES_MAX),
    kind: kindOf(lock),
    from,
    to: isBlockedByDelay(wait) ? null : to,
    wanted,
    held,
    heldMs,
    waitedMs,
    cycle: cycleOf(graph, wait) || null,
  };
}
