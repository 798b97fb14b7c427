/**
 * Lays out a directed graph on a grid, from left to right. Each connected component gets its own rows. Edges run only
 * through the gaps between columns and rows, so they never cross a box.
 *
 * If the grid is too wide for the window, it is transposed: its columns run down the page, and its first row, which has
 * the leading cycle, is at the left edge.
 */
import { smallestOf } from '../../base/arrays.ts';

export const BOX_WIDTH = 184;
export const BOX_HEIGHT = 46;
const COLUMN_GAP = 52;
const ROW_GAP = 22;
const MARGIN = 28;
/** A picture is shrunk by at most this factor, so that its text stays readable. */
const SCALE_MIN = 0.8;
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
  /** True if the edges lead down instead of to the right. */
  readonly isTransposed: boolean;
}

interface Vertex {
  readonly id: string;
  readonly successors: Vertex[];
  readonly predecessors: Vertex[];
  /** The successors without those that close a cycle. */
  readonly forward: Vertex[];
  column: number;
}

/**
 * Places the vertices of `links` for a window that is `widthMax` pixels wide. Vertices of earlier links come first, so a
 * leading cycle forms one line. `scale` is the factor by which to shrink the picture.
 */
export function layOut(links: readonly Link[], widthMax: number): Layout & { readonly scale: number } {
  const components = componentsOf(verticesOf(links)).map((component) => {
    assignColumns(component);
    return assignRows(component);
  });
  const across = place(components, false);
  const layout = across.width * SCALE_MIN <= widthMax ? across : place(components, true);
  const scale = widthMax / layout.width;
  return { ...layout, scale: scale >= SCALE_MIN ? Math.min(1, scale) : 1 };
}

/** Converts rows and columns to pixels. Components are stacked from top to bottom in either direction. */
function place(components: readonly ReadonlyMap<Vertex, number>[], isTransposed: boolean): Layout {
  const boxes: Map<string, Point> = new Map();
  let [width, height] = [0, 0];
  for (const rows of components) {
    const top = height + MARGIN;
    for (const [{ id, column }, row] of rows) {
      const x = MARGIN + (isTransposed ? row * (BOX_WIDTH + ROW_GAP) : column * (BOX_WIDTH + COLUMN_GAP));
      const y = top + (isTransposed ? column * (BOX_HEIGHT + COLUMN_GAP) : row * (BOX_HEIGHT + ROW_GAP));
      boxes.set(id, { x, y });
      width = Math.max(width, x + BOX_WIDTH + MARGIN);
      height = Math.max(height, y + BOX_HEIGHT + MARGIN);
    }
  }
  return { boxes, width, height, isTransposed };
}

/** Returns the SVG path from the box at `from` to the box at `to`. */
export function pathBetween(from: Point, to: Point, isTransposed: boolean): string {
  // The path is computed from left to right, and each of its points is transposed back if necessary.
  const [start, end] = [from, to].map(({ x, y }) => (isTransposed ? { x: y, y: x } : { x, y })) as [Point, Point];
  const [length, breadth] = isTransposed ? [BOX_HEIGHT, BOX_WIDTH] : [BOX_WIDTH, BOX_HEIGHT];
  const at = (x: number, y: number): string => (isTransposed ? `${y} ${x}` : `${x} ${y}`);
  const [startX, startY, endY, stubX] = [start.x + length, start.y + breadth / 2, end.y + breadth / 2, end.x - STUB];
  const [first, last] = [`M${at(startX, startY)}`, `${at(stubX, endY)}L${at(end.x, endY)}`];
  if (end.x - startX !== COLUMN_GAP) {
    const laneY = end.y - ROW_GAP / 2;
    return `${first}L${at(startX + STUB, startY)} ${at(startX + STUB, laneY)} ${at(stubX, laneY)} ${last}`;
  }
  const middle = (startX + stubX) / 2;
  return `${first}C${at(middle, startY)} ${at(middle, endY)} ${last}`;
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
