/**
 * Decides whether data fits a balanced placement. It uses none of the cluster's placement code, so that a fault in that
 * code cannot excuse itself.
 *
 * In a balanced placement, each partition has `replicas` replicas, or one on every node if there are fewer nodes. They
 * span as many zones as possible (H15), and the nodes' replica counts are as even as the zones allow. The cluster
 * balances counts and ignores sizes, so the data fits only if each node could hold its share of the largest partitions.
 */

export interface FitNode {
  /** The node's zone. An empty string means that the node is a zone of its own. */
  readonly zone: string;
  /** The memory that the node's replicas may use. */
  readonly capacityBytes: number;
}

/** Returns true if every balanced placement of partitions with these sizes stays within each node's capacity. */
export function fitsBalancedPlacement(
  partitionBytes: readonly number[],
  replicas: number,
  nodes: readonly FitNode[],
): boolean {
  const largestFirst = partitionBytes.toSorted((one, other) => other - one);
  const shares = balancedShares(partitionBytes.length, replicas, nodes);
  const bytesOf = (share: number): number => largestFirst.slice(0, share).reduce((sum, bytes) => sum + bytes, 0);
  return nodes.length > 0 && nodes.every(({ capacityBytes }, at) => bytesOf(shares[at] as number) <= capacityBytes);
}

/** Returns for each node the most replicas that it has in any balanced placement. */
export function balancedShares(
  partitions: number,
  replicas: number,
  nodes: readonly Pick<FitNode, 'zone'>[],
): number[] {
  const copies = Math.min(replicas, nodes.length);
  const sizes = nodes.map(({ zone }) => (zone === '' ? 1 : nodes.filter((other) => other.zone === zone).length));
  const zones = Math.round(sizes.reduce((sum, size) => sum + 1 / size, 0));
  // With enough zones, a zone has at most one replica of each partition. Otherwise it has at least one.
  const shareAt = (level: number, zoneSize: number): number =>
    zones >= copies ? Math.min(level, partitions / zoneSize) : Math.max(level, partitions / zoneSize);
  const totalAt = (level: number): number => sizes.reduce((sum, size) => sum + shareAt(level, size), 0);
  // Raises the replica count of all nodes together until every replica has a node. The margin absorbs rounding errors.
  let level = 0;
  while (totalAt(level) < partitions * copies - 1e-6) level += 1;
  return sizes.map((size) => Math.ceil(shareAt(level, size)));
}
