/**
 * A directed graph whose vertices are the integers from 0, with searches for cycles. Each search takes time linear in
 * the vertices and edges that it covers, uses no recursion, and can be paused. Only one search may run at a time.
 *
 * Strongly connected components: R. Tarjan, Depth-First Search and Linear Graph Algorithms, SIAM J. Comput. 1 (1972).
 */
import type { Steps } from './steps.ts';

const NONE = -1;
/** A search yields after this many steps. */
const STEPS_PER_YIELD = 16;
/**
 * Special values in `#order`. OUTSIDE marks a vertex that is not part of the current search, and UNVISITED one that the
 * search has not reached yet.
 */
const OUTSIDE = 0;
const UNVISITED = -1;

export class Digraph {
  /** The head of each vertex's edge list, which is its most recently added edge. */
  readonly #firstEdge: number[] = [];
  // These arrays are indexed by edge.
  readonly #nextEdge: number[] = [];
  readonly #target: number[] = [];
  // The per-vertex state of the current search. Between searches, every element of `#order` is OUTSIDE.
  #order: Int32Array = new Int32Array(0);
  #low: Int32Array = new Int32Array(0);
  #cursor: Int32Array = new Int32Array(0);

  get size(): number {
    return this.#firstEdge.length;
  }

  /** Adds a vertex and returns it. */
  addVertex(): number {
    return this.#firstEdge.push(NONE) - 1;
  }

  /** Adds an edge between two different vertices. */
  addEdge(from: number, to: number): void {
    this.#nextEdge.push(this.#firstEdge[from] as number);
    this.#firstEdge[from] = this.#target.push(to) - 1;
  }

  /** Returns all vertices. */
  vertices(): number[] {
    return this.#firstEdge.map((_, vertex) => vertex);
  }

  #select(vertices: readonly number[]): void {
    if (this.#order.length < this.size) {
      this.#order = new Int32Array(this.size);
      this.#low = new Int32Array(this.size);
      this.#cursor = new Int32Array(this.size);
    }
    for (const vertex of vertices) this.#order[vertex] = UNVISITED;
  }

  /** Returns the strongly connected components of the subgraph on `vertices` that contain a cycle. */
  *components(vertices: readonly number[]): Steps<number[][]> {
    this.#select(vertices);
    const [order, low, cursor] = [this.#order, this.#low, this.#cursor];
    const components: number[][] = [];
    const stack: number[] = [];
    const path: number[] = [];
    let steps = 0;
    for (const root of vertices) {
      if (order[root] === UNVISITED) path.push(root);
      while (path.length > 0) {
        steps += 1;
        if (steps % STEPS_PER_YIELD === 0) yield;
        const vertex = path[path.length - 1] as number;
        if (order[vertex] === UNVISITED) {
          order[vertex] = steps;
          low[vertex] = steps;
          cursor[vertex] = this.#firstEdge[vertex] as number;
          stack.push(vertex);
        }
        const edge = cursor[vertex] as number;
        if (edge === NONE) {
          this.#leave(path, stack, components);
          continue;
        }
        cursor[vertex] = this.#nextEdge[edge] as number;
        const next = this.#target[edge] as number;
        if (order[next] === UNVISITED) path.push(next);
        else if (order[next] !== OUTSIDE) low[vertex] = Math.min(low[vertex] as number, order[next] as number);
      }
    }
    return components;
  }

  /**
   * Backtracks from the last vertex of `path`. If that vertex is the root of a component, takes the component off
   * `stack`.
   */
  #leave(path: number[], stack: number[], components: number[][]): void {
    const low = this.#low;
    const vertex = path.pop() as number;
    if (low[vertex] !== this.#order[vertex]) {
      const parent = path[path.length - 1] as number;
      low[parent] = Math.min(low[parent] as number, low[vertex] as number);
    } else if (stack[stack.length - 1] === vertex) {
      this.#order[stack.pop() as number] = OUTSIDE;
    } else {
      const members = stack.splice(stack.lastIndexOf(vertex));
      for (const member of members) this.#order[member] = OUTSIDE;
      components.push(members);
    }
  }

  /**
   * Returns a shortest cycle through `start`, beginning with `start`. `component` is a result of `components` that
   * contains it.
   */
  *shortestCycle(start: number, component: readonly number[]): Steps<number[]> {
    this.#select(component);
    const [order, parents] = [this.#order, this.#cursor];
    const queue = [start];
    for (let index = 0; order[start] === UNVISITED; index += 1) {
      if ((index + 1) % STEPS_PER_YIELD === 0) yield;
      const vertex = queue[index] as number;
      for (let edge = this.#firstEdge[vertex] as number; edge !== NONE; edge = this.#nextEdge[edge] as number) {
        const next = this.#target[edge] as number;
        if (order[next] !== UNVISITED) continue;
        order[next] = OUTSIDE;
        parents[next] = vertex;
        queue.push(next);
      }
    }
    for (const vertex of component) order[vertex] = OUTSIDE;
    const cycle: number[] = [];
    for (let vertex = parents[start] as number; vertex !== start; vertex = parents[vertex] as number)
      cycle.push(vertex);
    cycle.push(start);
    return cycle.reverse();
  }
}
