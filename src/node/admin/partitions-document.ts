/** Builds the response to `GET /partitions` from a cluster map. */
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { outOfSyncOf } from '../../cluster/electorate.ts';
import type { PartitionDocument, PartitionsDocument } from '../../documents/status-json.ts';
import type { ControlStatus } from '../control/host.ts';
import { addressOf, partitionFacts, stateOf } from './cluster-facts.ts';

export interface PartitionSelection {
  readonly offset: number;
  readonly limit: number;
  /** If true, selects only the partitions that lack a primary or a replica. */
  readonly isUnhealthyOnly: boolean;
}

export function partitionsDocument(
  clusterMap: ClusterMap,
  { leader }: ControlStatus,
  { offset, limit, isUnhealthyOnly }: PartitionSelection,
): PartitionsDocument {
  const matching = [...clusterMap.partitions.keys()].filter(
    (index) => !isUnhealthyOnly || isUnhealthy(clusterMap, clusterMap.partitions[index] as MapPartition),
  );
  return {
    mapVersion: clusterMap.version,
    isMapOutdated: leader === '',
    total: matching.length,
    partitions: matching.slice(offset, offset + limit).map((index) => partitionDocument(clusterMap, index)),
  };
}

function isUnhealthy(clusterMap: ClusterMap, partition: MapPartition): boolean {
  return partition.target.some((slot) => !partition.isr.includes(slot)) || stateOf(clusterMap, partition) !== 'ok';
}

function partitionDocument(clusterMap: ClusterMap, index: number): PartitionDocument {
  const entry = clusterMap.partitions[index] as MapPartition;
  const summary = partitionFacts(clusterMap, index);
  const outOfSync = entry.primary === NO_MEMBER ? [] : outOfSyncOf(clusterMap, entry);
  const catchingUp = outOfSync.map((slot) => addressOf(clusterMap, slot));
  const missing = summary.target.filter(
    (address) => !summary.inSync.includes(address) && !catchingUp.includes(address),
  );
  return { ...summary, catchingUp, missing };
}
