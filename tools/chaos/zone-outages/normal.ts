/** Judges whether a cluster with two data zones is back to normal after an outage. */
import type { PartitionFacts } from '../../../src/protocol/cluster-facts.ts';

const REPLICAS = 3;
const ZONES = 2;
const MIB = 1024 * 1024;

export interface NodeView {
  readonly address: string;
  readonly zone: string;
  /** Why the node is not ready, or null if it is. */
  readonly problem: string | null;
  readonly usedBytes: number;
}

export interface ClusterView {
  readonly nodes: readonly NodeView[];
  readonly partitions: readonly Pick<PartitionFacts, 'partition' | 'primary' | 'inSync' | 'target'>[];
}

export function fullestBytes({ nodes }: ClusterView): number {
  return Math.max(...nodes.map(({ usedBytes }) => usedBytes));
}

function replicasOn(address: string, { partitions }: ClusterView): number {
  return partitions.filter(({ inSync }) => inSync.includes(address)).length;
}

/** Returns the size of a partition, as the highest memory usage per replica of any data node. */
function partitionBytes(view: ClusterView): number {
  const sizes = view.nodes.flatMap(({ address, usedBytes }) => {
    const replicas = replicasOn(address, view);
    return replicas === 0 ? [] : [usedBytes / replicas];
  });
  return Math.max(...sizes);
}

/**
 * Describes why the cluster is not normal, or returns null if it is.
 * @param previous the view of a few seconds ago, since which nothing may have moved
 * @param baseline the view before the first outage, which the fullest node may exceed by the size of one partition
 */
export function abnormalityOf(view: ClusterView, previous: ClusterView, baseline: ClusterView): string | null {
  const unready = view.nodes.find(({ problem }) => problem !== null);
  if (unready !== undefined) return `${unready.address} is not ready: ${unready.problem}`;
  for (const [at, { partition, primary, inSync, target }] of view.partitions.entries()) {
    const zones = new Set(inSync.map((address) => view.nodes.find((node) => node.address === address)?.zone));
    if (inSync.length < REPLICAS) return `partition ${partition} has ${inSync.length} of ${REPLICAS} replicas in sync`;
    if (zones.size < ZONES) return `all in-sync replicas of partition ${partition} are in zone ${[...zones]}`;
    const earlier = previous.partitions[at];
    const isSettled = [target, earlier?.inSync ?? []].every(
      (other) => `${other.toSorted()}` === `${inSync.toSorted()}`,
    );
    if (!isSettled || primary !== earlier?.primary) return `partition ${partition} is still moving`;
  }
  const [usedBytes, allowedBytes] = [fullestBytes(view), fullestBytes(baseline) + partitionBytes(baseline)];
  if (usedBytes <= allowedBytes) return null;
  const [used, allowed] = [usedBytes, allowedBytes].map((bytes) => (bytes / MIB).toFixed(1));
  const counts = view.nodes.map(({ address }) => replicasOn(address, view)).join(', ');
  return `the fullest node uses ${used} MiB, expected at most ${allowed} MiB; the nodes have ${counts} replicas`;
}
