/**
 * Detects deadlocks in the lock reports that the primaries send, and chooses the waiting requests to abort (L10).
 *
 * No node sees all locks at the same instant, so a cycle in one round of reports may be a false positive. A second
 * round therefore starts after the first has ended. A wait or grant that appears in both rounds existed for the entire
 * time between them: a wait's identity is never reused, two waits never swap their order, and a grant under the same
 * token can only become weaker. A cycle in the intersection of both rounds is thus a real deadlock.
 */
import { isCompatible } from '../base/lock-mode.ts';
import { OwnerFilter } from '../base/owner-filter.ts';
import type { Steps } from '../base/steps.ts';
import type { ReportedLock, ReportedWait } from './messages.ts';
import { grantName, ownerName, WaitForGraph } from './wait-for-graph.ts';

/**
 * One waiting lock request in a deadlock cycle. It is blocked by the owner of the next wait in the cycle, and the last
 * wait is blocked by the owner of the first.
 */
export interface DeadlockedWait {
  readonly lock: ReportedLock;
  readonly wait: ReportedWait;
  /**
   * True if the next owner in the cycle blocks this wait only indirectly, by being ahead of it in the lock's queue or
   * by blocking a wait that is.
   */
  readonly isBehind: boolean;
}

/** A deadlock cycle. The most recent wait comes first and is the victim to abort. */
export type Deadlock = readonly DeadlockedWait[];

export interface Deadlocks {
  readonly deadlocks: readonly Deadlock[];
  /** False if the search reached a limit and left some cycles for the next search. */
  readonly isComplete: boolean;
}

/** The locks that are part of a cycle in one round, and the owners of the waits in those cycles. */
export interface Suspects {
  readonly locks: readonly ReportedLock[];
  readonly owners: OwnerFilter;
  /** The number of independent groups of cycles (strongly connected components). */
  readonly count: number;
}

/** The maximum number of waits that one deadlock search aborts. */
export const VICTIMS_MAX = 10_000;
/** The maximum number of vertices that one search revisits. Overlapping cycles are searched again after each victim. */
const REVISITS_MAX = 4_000_000;

/** Returns the locks and owners that form cycles in one round of reports. A second round must confirm these cycles. */
export function* findSuspects(locks: readonly ReportedLock[], afterMs: number): Steps<Suspects> {
  const graph = yield* WaitForGraph.of(locks, afterMs);
  const components = yield* graph.edges.components(graph.edges.vertices());
  const suspected: Set<ReportedLock> = new Set();
  const owners = new OwnerFilter();
  for (const component of components) {
    for (const vertex of component) {
      const wait = graph.waits[vertex] ?? null;
      if (wait === null) continue;
      suspected.add(graph.locks[vertex] as ReportedLock);
      owners.addOwner(wait);
      yield;
    }
  }
  return { locks: [...suspected], owners, count: components.length };
}

/** Returns the waits to abort, each with its cycle, so that no cycle of waits older than `afterMs` remains. */
export function* findDeadlocks(locks: readonly ReportedLock[], afterMs: number): Steps<Deadlocks> {
  const graph = yield* WaitForGraph.of(locks, afterMs);
  const deadlocks: Deadlock[] = [];
  // What remains of a component is appended to this list, so a large component cannot delay the first victim of
  // another.
  const components = yield* graph.edges.components(graph.edges.vertices());
  let revisits = 0;
  let isComplete = true;
  for (const component of components) {
    if (deadlocks.length === VICTIMS_MAX) return { deadlocks, isComplete: false };
    const victim = youngestIn(graph, component);
    deadlocks.push(yield* deadlockOf(graph, yield* graph.edges.shortestCycle(victim, component)));
    for (const rest of yield* graph.edges.components(component.filter((vertex) => vertex !== victim))) {
      if (revisits + rest.length > REVISITS_MAX) isComplete = false;
      else {
        revisits += rest.length;
        components.push(rest);
      }
    }
  }
  return { deadlocks, isComplete };
}

/**
 * Returns the vertex of the most recent wait in a component. Ties go to the higher vertex, which is later in the queue.
 */
function youngestIn({ waits }: WaitForGraph, component: readonly number[]): number {
  let youngest = -1;
  let youngestMs = Number.POSITIVE_INFINITY;
  for (const vertex of component) {
    const waitsMs = waits[vertex]?.waitsMs;
    if (waitsMs === undefined || waitsMs > youngestMs || (waitsMs === youngestMs && vertex < youngest)) continue;
    youngest = vertex;
    youngestMs = waitsMs;
  }
  return youngest;
}

function* deadlockOf({ waits, locks }: WaitForGraph, cycle: readonly number[]): Steps<Deadlock> {
  const vertices = cycle.filter((vertex) => waits[vertex] !== null);
  const deadlock: DeadlockedWait[] = [];
  for (const [index, vertex] of vertices.entries()) {
    const lock = locks[vertex] as ReportedLock;
    const wait = waits[vertex] as ReportedWait;
    const next = waits[vertices[(index + 1) % vertices.length] as number] as ReportedWait;
    deadlock.push({ lock, wait, isBehind: !isBlockedBy(lock, wait, next) });
    yield;
  }
  return deadlock;
}

function isBlockedBy({ grants }: ReportedLock, { mode }: ReportedWait, by: ReportedWait): boolean {
  return grants.some(
    (grant) => grant.flow === by.flow && !isCompatible(mode, grant.mode) && ownerName(grant) === ownerName(by),
  );
}

/** Returns the waits and grants that appear in both rounds of reports. */
export function* intersectReports(
  first: readonly ReportedLock[],
  second: readonly ReportedLock[],
): Steps<ReportedLock[]> {
  const before: Map<string, ReportedLock> = new Map();
  for (const lock of first) {
    for (const wait of lock.waits) {
      before.set(waitName(lock, wait), lock);
      yield;
    }
  }
  const locks: ReportedLock[] = [];
  for (const lock of second) {
    const waits = yield* filtered(lock.waits, (wait) => before.has(waitName(lock, wait)));
    const [one] = waits;
    if (one === undefined) continue;
    const known: Set<string> = new Set();
    for (const grant of (before.get(waitName(lock, one)) as ReportedLock).grants) {
      known.add(grantName(grant, grant));
      yield;
    }
    locks.push({ ...lock, waits, grants: yield* filtered(lock.grants, (grant) => known.has(grantName(grant, grant))) });
  }
  return locks;
}

function* filtered<T>(entries: readonly T[], isWanted: (entry: T) => boolean): Steps<T[]> {
  const wanted: T[] = [];
  for (const entry of entries) {
    if (isWanted(entry)) wanted.push(entry);
    yield;
  }
  return wanted;
}

function waitName({ partition }: ReportedLock, { epoch, operation, sequence }: ReportedWait): string {
  return `${partition} ${epoch} ${operation} ${sequence}`;
}
