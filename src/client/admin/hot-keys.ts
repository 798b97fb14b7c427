/** Combines the hot (most frequently read) keys that the nodes report in their status. */
import { isCompleteDisplayText } from '../../protocol/deadlock-cycle.ts';
import type { HotKeyFacts } from '../../protocol/node-facts.ts';
import type { ClusterStatus } from './cluster-status.ts';

export type HotRow = HotKeyFacts & { readonly node: string };

/**
 * Returns one group per hot key, with a row for each node that reports it. Keys are sorted by total read rate, highest
 * first, and each key's primary is listed before the nodes that cache it.
 */
export function hotGroups({ nodes }: Pick<ClusterStatus, 'nodes'>): HotRow[][] {
  const rows = nodes.flatMap((node) =>
    node.state === 'up' ? (node.hot ?? []).map((facts) => ({ ...facts, node: node.endpoint })) : [],
  );
  rows.sort((one, other) => Number(one.role === 'copy') - Number(other.role === 'copy'));
  const groups = Map.groupBy(rows, ({ key, key64 = '' }) => `${key64} ${key}`);
  return [...groups.values()].sort((one, other) => totalReads(other) - totalReads(one));
}

export function totalReads(group: readonly HotRow[]): number {
  return group.reduce((sum, row) => sum + row.readsPerSecond, 0);
}

/** Returns the bytes of a hot key, or null if the node has reported only an altered form of it. */
export function exactKeyOf({ key, key64 }: HotKeyFacts): Buffer | null {
  if (key64 !== undefined) return Buffer.from(key64, 'base64');
  return isCompleteDisplayText(key) ? Buffer.from(key) : null;
}
