/** Formats the hot (most frequently read) keys of all nodes for `keyval status --hot`. */
import type { ClusterStatus } from '../../client/admin/cluster-status.ts';
import type { HotKeyFacts } from '../../protocol/node-facts.ts';
import { shortened, table } from '../shared/table.ts';

export type HotRow = HotKeyFacts & { readonly node: string };

/**
 * Returns one row per hot key and node. Keys are sorted by total read rate, highest first, and each key's primary is
 * listed before the nodes that cache it.
 */
export function hotRows({ nodes }: ClusterStatus): HotRow[] {
  const rows = nodes.flatMap((node) =>
    node.state === 'up' ? (node.hot ?? []).map((facts) => ({ ...facts, node: node.endpoint })) : [],
  );
  rows.sort((one, other) => Number(one.role === 'copy') - Number(other.role === 'copy'));
  const reads = (group: HotRow[]): number => group.reduce((sum, row) => sum + row.readsPerSecond, 0);
  return [...Map.groupBy(rows, ({ key }) => key).values()].sort((one, other) => reads(other) - reads(one)).flat();
}

export function hotText(rows: readonly HotRow[]): string {
  if (rows.length === 0) return 'No hot keys: no key was read more than --hot-reads times in the last second.';
  const cells = rows.map(({ key, node, role, readsPerSecond, nodes, clients }) => [
    shortened(key),
    node,
    role,
    `${readsPerSecond}`,
    ...[nodes, clients].map((count) => (role === 'primary' ? `${count}` : '-')),
  ]);
  return table([['KEY', 'NODE', 'ROLE', 'READS/S', 'NODE COPIES', 'NEAR CACHES'], ...cells]);
}
