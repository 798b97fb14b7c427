/**
 * Determines which partitions accept writes, according to their primaries. `keyval status` and `keyval cluster` both
 * report this.
 */
import { largestOf } from '../../base/arrays.ts';
import type { ClusterStatus, NodeStatus } from '../../client/admin/cluster-status.ts';

export type UpNode = Extract<NodeStatus, { state: 'up' }>;

export function upNodes({ nodes }: ClusterStatus): UpNode[] {
  return nodes.filter((node) => node.state === 'up');
}

/** Counts all partitions, and those whose primary replies and accepts writes. If no node replies, none is serving. */
export function countPartitions(found: ClusterStatus): { total: number; serving: number } {
  const up = upNodes(found);
  const total = largestOf(
    up.map(({ partitions }) => partitions.total),
    1,
  );
  return { total, serving: up.reduce((sum, { partitions }) => sum + partitions.serving, 0) };
}

/** Returns why a node rejects some writes, or null if it accepts all. */
export function obstacleText({ endpoint, obstacle }: UpNode): string | null {
  return obstacle === null ? null : `${endpoint} rejects some writes: ${obstacle}`;
}
