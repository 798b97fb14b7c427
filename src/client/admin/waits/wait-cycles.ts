/**
 * Finds the cycles of the wait-for graph in linear time. The search uses shared vertices, so that N waiters and M
 * holders need N + M edges and not N × M:
 *
 *     owner ─► each of its waits ─► the wait ahead of it, and the holders that block its mode ─► their owners
 */
import { Digraph } from '../../../base/digraph.ts';
import { finish } from '../../../base/steps.ts';
import type { LockHolder, LockWaiter } from '../lock-admin.ts';
import { grantId, type ListedLock, ownerId, type Wait } from './listed-lock.ts';

type Vertex =
  | { readonly kind: 'owner'; readonly flow: number }
  | { readonly kind: 'wait'; readonly lock: ListedLock; readonly waiter: LockWaiter }
  | { readonly kind: 'holder'; readonly holder: LockHolder }
  | { readonly kind: 'group' };

const GROUP: Vertex = { kind: 'group' };

/**
 * The holders that block one mode of a lock. The prefix and suffix chains (`upTo` and `from`) let a waiter reach all
 * holders except itself with only two edges.
 */
interface Blockers {
  /** Maps the `selfId` of each holder to its index in `upTo` and `from`. */
  readonly indexes: ReadonlyMap<string, number>;
  /**
   * `upTo[i]` is a vertex that leads to holders 0 to i. `from[i]` is a vertex that leads to holder i and all later
   * holders.
   */
  readonly upTo: readonly number[];
  readonly from: readonly number[];
}

/**
 * Returns one cycle for each group of lock owners that wait for each other. Cycles made only of flows (tasks within a
 * session) are preferred, because a cycle through a session that does not use flows may not be a deadlock.
 */
export function cyclesIn(locks: readonly ListedLock[]): Wait[][] {
  return new CycleSearch(locks).cycles();
}

/**
 * Returns an ID that is equal for a waiter and the holder that must not count as blocking it. A conversion is not
 * blocked by the grant that it converts, and a session that does not use flows is never considered to block itself.
 */
function selfId(party: LockHolder | LockWaiter, token: bigint | null): string {
  return party.flow === 0 ? ownerId(party) : grantId(party, token);
}

class CycleSearch {
  readonly #graph: Digraph = new Digraph();
  readonly #vertices: Vertex[] = [];
  readonly #owners: Map<string, number> = new Map();

  constructor(locks: readonly ListedLock[]) {
    for (const { waiters } of locks) {
      for (const waiter of waiters) {
        const id = ownerId(waiter);
        if (!this.#owners.has(id)) this.#owners.set(id, this.#add({ kind: 'owner', flow: waiter.flow }));
      }
    }
    for (const lock of locks) this.#addLock(lock);
  }

  /** Adds a vertex with an edge to each defined element of `targets`, and returns the vertex number. */
  #add(vertex: Vertex, targets: readonly (number | undefined)[] = []): number {
    const added = this.#graph.addVertex();
    this.#vertices.push(vertex);
    for (const target of targets) if (target !== undefined) this.#graph.addEdge(added, target);
    return added;
  }

  #addLock(lock: ListedLock): void {
    const byMode: Map<string, Blockers> = new Map();
    let previous: number | undefined;
    for (const waiter of lock.waiters) {
      const blockers = byMode.get(waiter.mode) ?? this.#addBlockers(lock.blockersOf(waiter.mode));
      byMode.set(waiter.mode, blockers);
      const self = blockers.indexes.get(selfId(waiter, waiter.holds));
      const holders = self === undefined ? [blockers.from[0]] : [blockers.upTo[self - 1], blockers.from[self + 1]];
      previous = this.#add({ kind: 'wait', lock, waiter }, [lock.isQueued(waiter) ? previous : undefined, ...holders]);
      this.#graph.addEdge(this.#owners.get(ownerId(waiter)) as number, previous);
    }
  }

  /**
   * Adds vertices for the holders that block a lock mode. Holders that are not waiting for any lock are skipped,
   * because they cannot be part of a cycle.
   */
  #addBlockers(holders: readonly LockHolder[]): Blockers {
    const indexes: Map<string, number> = new Map();
    const vertices: number[] = [];
    for (const holder of holders) {
      const owner = holder.abandonedForMs === null ? this.#owners.get(ownerId(holder)) : undefined;
      const id = selfId(holder, holder.token);
      if (owner === undefined || indexes.has(id)) continue;
      indexes.set(id, vertices.length);
      vertices.push(this.#add({ kind: 'holder', holder }, [owner]));
    }
    return { indexes, upTo: this.#addChain(vertices), from: this.#addChain(vertices.toReversed()).reverse() };
  }

  #addChain(vertices: readonly number[]): number[] {
    const chain: number[] = [];
    for (const vertex of vertices) chain.push(chain.length === 0 ? vertex : this.#add(GROUP, [chain.at(-1), vertex]));
    return chain;
  }

  cycles(): Wait[][] {
    const graph = this.#graph;
    const isOfFlows = (vertex: number): boolean => {
      const one = this.#vertices[vertex] as Vertex;
      return one.kind !== 'owner' || one.flow !== 0;
    };
    return finish(graph.components(graph.vertices()))
      .flatMap((component) => {
        const ofFlows = finish(graph.components(component.filter(isOfFlows)));
        return ofFlows.length > 0 ? ofFlows : [component];
      })
      .map((component) => ({ component, start: component.reduce((one, other) => Math.min(one, other)) }))
      .sort((one, other) => one.start - other.start)
      .map(({ component, start }) => this.#waitsOf(finish(graph.shortestCycle(start, component))));
  }

  /**
   * Converts a cycle of vertices to wait-for edges. The cycle starts with an owner, because owners have the lowest
   * vertex numbers, so each wait vertex is followed by a wait or a holder vertex.
   */
  #waitsOf(cycle: readonly number[]): Wait[] {
    const steps = cycle.map((vertex) => this.#vertices[vertex] as Vertex).filter(({ kind }) => kind !== 'group');
    return steps.flatMap((step, at) => {
      const next = steps[at + 1];
      if (step.kind !== 'wait') return [];
      if (next?.kind === 'holder') return step.lock.waitForHolder(step.waiter, next.holder);
      return next?.kind === 'wait' ? step.lock.waitBehind(step.waiter, next.waiter) : [];
    });
  }
}
