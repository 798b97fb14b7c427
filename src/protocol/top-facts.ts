/** The CLUS command `top`, with which a node counts its requests for a while and then reports the busiest sources. */

export const TOP_KINDS = ['reads', 'writes', 'locks', 'other'] as const;
export type TopKind = (typeof TOP_KINDS)[number];
export type TopCounts = Record<TopKind, number>;

export const TOP_ORDERS = ['all', 'reads', 'writes', 'locks'] as const;
export type TopOrder = (typeof TOP_ORDERS)[number];

export const TOP_DURATION_MS = { min: 100, default: 2000, max: 30_000 } as const;
export const TOP_LIMIT = { default: 10, max: 100 } as const;

export interface TopRequest {
  readonly durationMs: number;
  readonly by: TopOrder;
  /** The user whose permissions apply, if a gateway sends the request. It is ignored on a user's connection. */
  readonly user?: string;
  /** Identifies the sample for the command `top-stop` on the same connection. */
  readonly id?: number;
}

export interface TopClient {
  readonly protocol: 'native' | 'redis' | 'http';
  readonly user: string | null;
  readonly name: string;
  readonly host: string;
  /** The owner ID of a native client, which is the same on all of its connections. */
  readonly id: string | null;
}

export interface TopAnswer {
  readonly users: readonly ({ readonly user: string | null } & TopCounts)[];
  readonly clients: readonly (TopClient & TopCounts)[] | null;
  readonly keys: readonly ({ readonly key64: string; readonly truncated?: boolean } & TopCounts)[];
}

/** Returns up to `limit` rows that have requests of the kind `by`, the busiest first. */
export function busiest<Row extends TopCounts>(rows: readonly Row[], by: TopOrder, limit: number): Row[] {
  const countOf = (row: Row): number => (by === 'all' ? row.reads + row.writes + row.locks + row.other : row[by]);
  return rows
    .filter((row) => countOf(row) > 0)
    .sort((one, other) => countOf(other) - countOf(one))
    .slice(0, limit);
}

/**
 * Returns the rows that a node reports: the `limit` busiest by `by`, and the `limit` busiest by all requests. A row that
 * has no requests of the kind `by` on this node may have them on another, and its sum then needs these counts.
 */
export function rowsToReport<Row extends TopCounts>(rows: readonly Row[], by: TopOrder, limit: number): Row[] {
  return [...new Set([...busiest(rows, by, limit), ...busiest(rows, 'all', limit)])];
}
