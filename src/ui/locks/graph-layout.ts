/**
 * Lays out a directed graph on a grid, from left to right. Each connected component gets its own rows. Edges run only
 * through the gaps between columns and rows, so they never cross a box.
 */
import { largestOf, smallestOf } from '../../base/arrays.ts';

export const BOX_WIDTH = 184;
export const BOX_HEIGHT = 46;
const COLUMN_GAP = 88;
const ROW_GAP = 22;
const MARGIN = 28;
/** How far an edge that does not lead to the next column runs straight out of and into its boxes. */
const STUB = 18;

export interface Link {
  readonly from: string;
  readonly to: string;
}

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Layout {
  /** The top left corner of each vertex's box. */
  readonly boxes: ReadonlyMap<string, Point>;
  readonly width: number;
  readonly height: number;
}

interface Vertex {
  readonly id: string;
  readonly successors: Vertex[];
  readonly predecessors: Vertex[];
  /** The successors without those that close a cycle. */
  readonly forward: Vertex[];
  column: number;
}

/** Places the vertices of `links`. Vertices of earlier links are placed higher, so a leading cycle forms one row. */
export function layOut(links: readonly Link[]): Layout {
  const boxes: Map<string, Point> = new Map();
  let top = MARGIN;
  let width = 0;
  for (const component of componentsOf(verticesOf(links))) {
    assignColumns(component);
    const rows = assignRows(component);
    for (const [{ id, column }, row] of rows) {
      const x = MARGIN + column * (BOX_WIDTH + COLUMN_GAP);
      boxes.set(id, { x, y: top + row * (BOX_HEIGHT + ROW_GAP) });
      width = Math.max(width, x + BOX_WIDTH + MARGIN);
    }
    top += (largestOf(rows.values()) + 1) * (BOX_HEIGHT + ROW_GAP) + ROW_GAP;
  }
  return { boxes, width, height: top - ROW_GAP };
}

/** Returns the SVG path from the right side of the box at `from` to the left side of the box at `to`. */
export function pathBetween(from: Point, to: Point): string {
  const [startX, startY, endY] = [from.x + BOX_WIDTH, from.y + BOX_HEIGHT / 2, to.y + BOX_HEIGHT / 2];
  if (to.x - startX !== COLUMN_GAP)
    return `M${startX} ${startY}h${STUB}V${to.y - ROW_GAP / 2}H${to.x - STUB}V${endY}H${to.x}`;
  const middle = startX + (COLUMN_GAP - STUB) / 2;
  return `M${startX} ${startY}C${middle} ${startY} ${middle} ${endY} ${to.x - STUB} ${endY}H${to.x}`;
}

function verticesOf(links: readonly Link[]): Vertex[] {
  const vertices: Map<string, Vertex> = new Map();
  const vertexOf = (id: string): Vertex => {
    const vertex = vertices.get(id) ?? { id, successors: [], predecessors: [], forward: [], column: 0 };
    vertices.set(id, vertex);
    return vertex;
  };
  for (const link of links) {
    const [from, to] = [vertexOf(link.from), vertexOf(link.to)];
    from.successors.push(to);
    to.predecessors.push(from);
  }
  return [...vertices.values()];
}

/** Returns the connected components, each with its vertices in their original order. */
function componentsOf(vertices: readonly Vertex[]): Vertex[][] {
  const components: Vertex[][] = [];
  const seen: Set<Vertex> = new Set();
  for (const start of vertices) {
    if (seen.has(start)) continue;
    const reached = new Set([start]);
    for (const vertex of reached) {
      seen.add(vertex);
      for (const next of [...vertex.successors, ...vertex.predecessors]) reached.add(next);
    }
    components.push(vertices.filter((vertex) => reached.has(vertex)));
  }
  return components;
}

/** Puts each vertex to the right of its predecessors, and then moves it as close to its successors as possible. */
function assignColumns(component: readonly Vertex[]): void {
  const finished: Set<Vertex> = new Set();
  const entered: Set<Vertex> = new Set();
  const visit = (vertex: Vertex): void => {
    if (entered.has(vertex)) return;
    entered.add(vertex);
    for (const next of vertex.successors) {
      visit(next);
      if (finished.has(next)) vertex.forward.push(next);
    }
    finished.add(vertex);
  };
  component.forEach(visit);
  for (const { forward, column } of [...finished].reverse())
    for (const next of forward) next.column = Math.max(next.column, column + 1);
  for (const vertex of finished)
    if (vertex.forward.length > 0) vertex.column = smallestOf(vertex.forward.map(({ column }) => column)) - 1;
}

/** Gives each vertex the first free row of its column that is not above its first placed neighbour. */
function assignRows(component: readonly Vertex[]): Map<Vertex, number> {
  const rows: Map<Vertex, number> = new Map();
  const freeRows: number[] = [];
  for (const vertex of component) {
    const neighbour = [...vertex.predecessors, ...vertex.successors].find((other) => rows.has(other));
    const row = Math.max(freeRows[vertex.column] ?? 0, (neighbour && rows.get(neighbour)) ?? 0);
    rows.set(vertex, row);
    freeRows[vertex.column] = row + 1;
  }
  return rows;
}
