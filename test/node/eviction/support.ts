/** Helpers for tests of eviction on a simulated cluster. */
import type { ExecutionContext } from 'ava';
import { defaultSettings } from '../../../src/node/settings.ts';
import { nodeOf } from '../support/coordination.ts';
import { type Setup, type StoredCluster, scenario } from '../support/stored-cluster.ts';

export const MIB: number = 1024 * 1024;
export const LIMIT: number = 2 * MIB;
export const HOUR_MS = 3_600_000;

export type Policy = 'lru' | 'ttl';

/** Returns the setup of three nodes that were started with `--eviction`. */
export function cacheWith(eviction: Policy): Setup {
  const clusterMap = { ...defaultSettings, maxLeaseMs: 10_000, own: { ...defaultSettings.own, eviction } };
  return { memoryBytesMax: LIMIT, partitions: 4, clusterMap };
}

/** Declares a scenario once for each policy, on the nodes of `cacheWith` with the changes in `setup`. */
export function cacheScenario(
  title: string,
  setup: Setup,
  body: (t: ExecutionContext, cluster: StoredCluster, eviction: Policy) => Promise<void>,
): void {
  for (const eviction of ['lru', 'ttl'] as const)
    scenario(`eviction=${eviction}: ${title}`, { ...cacheWith(eviction), ...setup }, (t, c) => body(t, c, eviction));
}

export function withoutLimits(c: StoredCluster): void {
  for (const seat of c.seats) seat.memoryBytesMax = 0;
}

export interface Flood {
  readonly prefix?: string;
  readonly valueBytes?: number;
  readonly ttlMs?: number;
  readonly loops?: number;
}

/** Writes `bytes` in keys with a TTL, and returns their number. It rejects if any write fails. */
export async function flood(c: StoredCluster, bytes: number, options: Flood = {}): Promise<number> {
  const { prefix = 'cache/', valueBytes = 8000, ttlMs = HOUR_MS, loops = 16 } = options;
  const { client } = c;
  const value = 'v'.repeat(valueBytes);
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next * valueBytes < bytes) await client.put(`${prefix}${next++}`, value, { ttlMs });
  };
  await Promise.all(Array.from({ length: loops }, loop));
  return next;
}

export async function keysOf(c: StoredCluster, prefix = ''): Promise<string[]> {
  return Object.keys(await c.content())
    .filter((key) => key.startsWith(prefix))
    .sort();
}

export function evictedKeys(c: StoredCluster): number {
  return c.seats.reduce((sum, { node }) => sum + (node?.dataPlane.evictor.evictedKeys ?? 0), 0);
}

/** Returns the highest usage of any node, as a share of its limit. */
export function fullest(c: StoredCluster): number {
  const memories = c.seats.filter(({ node }) => node !== null).map((seat) => nodeOf(seat).context.memory);
  return Math.max(...memories.map(({ chargedBytes, limits }) => chargedBytes / limits.writes));
}
