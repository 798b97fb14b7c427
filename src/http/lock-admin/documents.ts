/** Converts the results of lock administration to the JSON documents of the routes under `/locks`. */

import { ELECTION_PREFIX } from '../../base/protected-keys.ts';
import type { LockInfo, LockList } from '../../client/admin/lock-admin.ts';
import { isBlockedByDelay, type Wait } from '../../client/admin/waits/listed-lock.ts';
import { cycleOf, uncertaintyOf, type WaitGraph, waitGraph } from '../../client/admin/waits/wait-graph.ts';
import type { Key } from '../../client/input/key-buffer.ts';
import {
  holderDocument,
  type ListedKey,
  type LockDocument,
  type LockKind,
  type LockListDocument,
  missingNodes,
  type WaitDocument,
  type WaitGraphDocument,
  waiterDocument,
} from '../../documents/lock-json.ts';
import { keyNameOf } from '../../node/admin/lock-facts.ts';
import { KEY_LISTED_BYTES_MAX } from '../../protocol/lock-facts.ts';

/** Every lock gets this many edges before any lock gets more, so that one long queue does not hide the other locks. */
const EDGES_PER_ROUND = 8;

export function lockDocument(lock: LockInfo): LockDocument {
  const { key, hasEphemeralKey: _, holders, waiters, ...rest } = lock;
  return {
    ...listedKey(key, lock.keyBytes, Number.POSITIVE_INFINITY),
    kind: kindOf(lock),
    ...rest,
    holders: holders.map(holderDocument),
    waiters: waiters.map(waiterDocument),
  };
}

function listedKey(key: Key, keyBytes: number, bytesMax: number): ListedKey {
  const bytes = (typeof key === 'string' ? Buffer.from(key) : key).subarray(0, bytesMax);
  return { ...keyNameOf(bytes), keyBytes, isKeyTruncated: bytes.length < keyBytes };
}

/**
 * A leader is the holder of a lock that has an ephemeral key (C23), whatever its label. Registrations and barriers use
 * ephemeral keys too, but always set their own label. The winner of a vine election is a leader too.
 */
function kindOf({ key, limit, hasEphemeralKey, holders: [first] }: LockInfo): LockKind {
  if (limit !== undefined) return 'semaphore';
  if (first?.label === 'election' && typeof key === 'string' && key.startsWith(ELECTION_PREFIX)) return 'leader';
  if (!hasEphemeralKey) return 'lock';
  if (first?.label === 'register') return 'registration';
  return first?.label === 'barrier' ? 'barrier' : 'leader';
}

export function listDocument(list: LockList): LockListDocument {
  const { locks, matching, truncated, unsearched = 0 } = list;
  return { locks: locks.map(lockDocument), matching, truncated, unsearched, ...missingNodes(list) };
}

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
    ...listedKey(lock.key, lock.keyBytes, KEY_LISTED_BYTES_MAX),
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
