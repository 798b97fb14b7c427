/** Formats the hot (most frequently read) keys of all nodes for `keyval status --hot`. */
import type { HotRow } from '../../client/admin/hot-keys.ts';
import { shortened, splitTable } from '../shared/table.ts';

export function hotText(rows: readonly HotRow[], width: number): string {
  if (rows.length === 0) return 'No hot keys: no key was read more than --hot-reads times in the last second.';
  const cells = rows.map(({ key, node, role, readsPerSecond, nodes, clients }) => [
    shortened(key),
    node,
    role,
    `${readsPerSecond}`,
    ...[nodes, clients].map((count) => (role === 'primary' ? `${count}` : '-')),
  ]);
  return splitTable([['KEY', 'NODE', 'ROLE', 'READS/S', 'NODE COPIES', 'NEAR CACHES'], ...cells], width);
}
