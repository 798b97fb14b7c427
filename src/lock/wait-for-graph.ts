/**
 * Builds the wait-for graph for deadlock detection from the locks that the primaries report (L10). The owner of a lock
 * request is a flow, which is a sequential task within a client, so a cycle of waits is a deadlock. Three kinds of
 * auxiliary vertex keep the number of edges linear in the number of grants and waits:
 *
 *     wait     ─► holders of its lock and mode, and the queue ahead of it
 *     holders  ─► owner of each grant that is incompatible with the mode
 *     queue    ─► the previous wait (its holders if that wait is not a vertex), and the queue ahead of it
 *     owner    ─► each of its waits
 *
 * A wait gets a vertex if its owner is known and it has lasted long enough. Removing that vertex yields the graph in
 * which the wait has been aborted, because the queue vertices keep later waits connected to earlier ones.
 */
import { Digraph } from '../base/digraph.ts';
import { isCompatible } from '../base/lock-mode.ts';
import type { Steps } from '../base/steps.ts';
import type { ReportedGrant, ReportedLock, ReportedWait } from './messages.ts';

const NONE = -1;
const OWNER_DIGITS = 16;

/** Returns a string that identifies a lock owner by client and flow. Sessions of one client share an ID prefix. */
export function ownerName({ session, flow }: Pick<ReportedGrant, 'session' | 'flow'>): string {
  return `${session.slice(0, OWNER_DIGITS)} ${flow}`;
}

/**
 * Returns a string that identifies a grant of a lock. The fencing token alone is not enough, because requests that are
 * granted together share it.
 */
export function grantName(
  token: Pick<ReportedGrant, 'epoch' | 'operation'>,
  owner: ReportedGrant | ReportedWait,
): string {
  return `${token.epoch} ${token.operation} ${owner.session} ${owner.flow}`;
}

/** The working state for one lock while its edges are added to the graph. */
interface LockEdges {
  readonly lock: ReportedLock;
  /** For each requested mode, the vertex that represents the holders that conflict with it. */
  readonly holders: (number | undefined)[];
  /**
   * The granted modes by grant name, since one flow can hold a lock several times under one token. Null if the lock has
   * no pending conversions.
   */
  readonly modes: Map<string, Set<number>> | null;
}

export class WaitForGraph {
  readonly edges: Digraph = new Digraph();
  /** The wait that each vertex represents, or null for an auxiliary vertex. */
  readonly waits: (ReportedWait | null)[] = [];
  /** The lock that each vertex belongs to, or null for an owner vertex. */
  readonly locks: (ReportedLock | null)[] = [];
  /**
   * The vertices of the owners that hold a reported lock, by client and flow. Other owners are unreachable and need no
   * vertex.
   */
  readonly #owners: Map<string, Map<number, number>> = new Map();
  /** The inner maps of `#owners` by full session ID, so that a lookup does not have to build a string. */
  readonly #flowsBySession: Map<string, Map<number, number>> = new Map();

  /** Builds the graph of the waits in `locks` that have lasted at least `afterMs`. */
  static *of(locks: readonly ReportedLock[], afterMs: number): Steps<WaitForGraph> {
    const graph = new WaitForGraph();
    for (const { grants } of locks) {
      for (const grant of grants) {
        const flows = graph.#flowsOf(grant.session);
        if (!flows.has(grant.flow)) flows.set(grant.flow, graph.#add(null, null));
        yield;
      }
    }
    for (const lock of locks) yield* graph.#addLock(lock, afterMs);
    return graph;
  }

  #flowsOf(session: string): Map<number, number> {
    let flows = this.#flowsBySession.get(session);
    if (flows === undefined) {
      const client = session.slice(0, OWNER_DIGITS);
      flows = this.#owners.get(client) ?? new Map();
      this.#owners.set(client, flows);
      this.#flowsBySession.set(session, flows);
    }
    return flows;
  }

  #add(lock: ReportedLock | null, wait: ReportedWait | null): number {
    this.locks.push(lock);
    this.waits.push(wait);
    return this.edges.addVertex();
  }

  *#addLock(lock: ReportedLock, afterMs: number): Steps<void> {
    const { edges } = this;
    const modes = lock.waits.some(({ converts }) => converts !== null) ? new Map<string, Set<number>>() : null;
    const state: LockEdges = { lock, holders: [], modes };
    if (modes !== null) {
      for (const grant of lock.grants) {
        const name = grantName(grant, grant);
        modes.set(name, (modes.get(name) ?? new Set<number>()).add(grant.mode));
        yield;
      }
    }
    let queue = NONE;
    let previous = NONE;
    for (const wait of lock.waits) {
      const holders = yield* this.#holdersFor(state, wait);
      if (previous !== NONE) {
        const longer = this.#add(lock, null);
        if (queue !== NONE) edges.addEdge(longer, queue);
        edges.addEdge(longer, previous);
        queue = longer;
      }
      previous = holders;
      if (wait.flow > 0 && wait.waitsMs >= afterMs) previous = this.#addWait(lock, wait, queue, holders);
      yield;
    }
  }

  #addWait(lock: ReportedLock, wait: ReportedWait, queue: number, holders: number): number {
    const vertex = this.#add(lock, wait);
    if (queue !== NONE) this.edges.addEdge(vertex, queue);
    this.edges.addEdge(vertex, holders);
    const owner = this.#flowsOf(wait.session).get(wait.flow);
    if (owner !== undefined) this.edges.addEdge(owner, vertex);
    return vertex;
  }

  /**
   * Returns the vertex for the holders that block `wait`. A conversion that conflicts with its own grant gets a
   * separate vertex that excludes that grant. A lock has only a few such conversions, because the lock table rejects
   * conversions that block each other.
   */
  *#holdersFor({ lock, holders, modes }: LockEdges, wait: ReportedWait): Steps<number> {
    const own = wait.converts === null ? '' : grantName(wait.converts, wait);
    const isShared = modes === null || [...(modes.get(own) ?? [])].every((mode) => isCompatible(wait.mode, mode));
    const known = holders[wait.mode];
    if (isShared && known !== undefined) return known;
    const vertex = this.#add(lock, null);
    if (isShared) holders[wait.mode] = vertex;
    for (const grant of lock.grants) {
      if (!isCompatible(wait.mode, grant.mode) && (isShared || grantName(grant, grant) !== own))
        this.edges.addEdge(vertex, this.#flowsOf(grant.session).get(grant.flow) as number);
      yield;
    }
    return vertex;
  }
}
