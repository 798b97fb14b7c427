/** Builds the wait-for graph, in which an edge leads from a waiter to a holder or waiter that blocks it. */
import type { LockInfo } from '../lock-admin.ts';
import { ListedLock, type Wait } from './listed-lock.ts';
import { cyclesIn } from './wait-cycles.ts';

/**
 * If more holders than this block a mode, only the first waiter in that mode gets edges to them. The graph then has a
 * linear number of edges. Cycles are searched among all edges, and the edges of a cycle are always listed.
 */
export const HOLDERS_REPEATED_MAX = 8;

export interface WaitGraph {
  readonly waits: readonly Wait[];
  /** The number of edges omitted from `waits` because the same holders are already listed for an earlier waiter. */
  readonly repeatedEdges: number;
  /** The edges of each cycle. There is one cycle for each group of owners that wait for each other. */
  readonly cycles: readonly (readonly Wait[])[];
  /** Maps the `edgeId` of each edge in a cycle to the 1-based number of that cycle. */
  readonly cycleNumbers: ReadonlyMap<string, number>;
  /** The time that it took to read the locks from the cluster, in milliseconds. */
  readonly readMs: number;
}

/** Returns the graph of `listed`. `nameOf` returns the text that identifies a lock in the edges. */
export function waitGraph(
  listed: readonly LockInfo[],
  nameOf: (lock: LockInfo, index: number) => string,
  readMs = 0,
): WaitGraph {
  const locks = listed.map((lock, index) => new ListedLock(lock, nameOf(lock, index)));
  const cycles = cyclesIn(locks);
  const cycleNumbers = new Map(cycles.flatMap((cycle, at) => cycle.map((wait) => [edgeId(wait), at + 1] as const)));
  const waits: Wait[] = [];
  let repeatedEdges = 0;
  for (const lock of locks) repeatedEdges += addEdges(lock, waits);
  if (repeatedEdges > 0 && cycles.length > 0) {
    const unlisted = new Map(cycles.flat().map((wait) => [edgeId(wait), wait]));
    for (const wait of waits) unlisted.delete(edgeId(wait));
    for (const wait of unlisted.values()) waits.push(wait);
    repeatedEdges -= unlisted.size;
  }
  return { waits, repeatedEdges, cycles, cycleNumbers, readMs };
}

/** Returns the 1-based number of the cycle that contains the edge `wait`, or 0 if the edge is not in a cycle. */
export function cycleOf({ cycleNumbers }: WaitGraph, wait: Wait): number {
  return cycleNumbers.size === 0 ? 0 : (cycleNumbers.get(edgeId(wait)) ?? 0);
}

function edgeId({ from, to, key, held }: Wait): string {
  return `${from.id}\n${to.id}\n${held}\n${key}`;
}

/** Appends the edges of `lock` to `waits`. Returns the number of edges omitted because of HOLDERS_REPEATED_MAX. */
function addEdges(lock: ListedLock, waits: Wait[]): number {
  const listedModes: Set<string> = new Set();
  let repeated = 0;
  for (const [at, waiter] of lock.waiters.entries()) {
    const blockers = lock.awaitedBy(waiter);
    if (blockers.length > HOLDERS_REPEATED_MAX && listedModes.has(waiter.mode)) repeated += blockers.length;
    else {
      const own = lock.grantOf(waiter);
      for (const holder of blockers) if (holder !== own) waits.push(lock.waitForHolder(waiter, holder));
      listedModes.add(waiter.mode);
    }
    const ahead = lock.waiters[at - 1];
    if (ahead !== undefined && lock.isQueued(waiter)) waits.push(lock.waitBehind(waiter, ahead));
  }
  return repeated;
}

/**
 * Returns why `cycle` may not be a deadlock, or null if it certainly is one. The locks are not read atomically, so a
 * cycle is certain only if all its waits and grants existed before the read started.
 */
export function uncertaintyOf(cycle: readonly Wait[], { readMs }: WaitGraph): string | null {
  if (cycle.some(({ from }) => from.flow === 0)) return 'a session takes locks outside flows, so it may not be blocked';
  const isRecent = cycle.some(({ waitedMs, heldMs }) => Math.min(waitedMs, heldMs ?? waitedMs) < readMs);
  return isRecent ? 'these locks changed recently, so run the command again' : null;
}
