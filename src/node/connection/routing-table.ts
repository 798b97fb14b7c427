/** Builds the routing table, from which clients learn the primary of each partition. */
import { type ClusterMap, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { routingOf } from '../../cluster/electorate.ts';
import type { RoutingTable } from '../../protocol/hello-codec.ts';
import type { NodeSettings } from '../settings.ts';

/**
 * Builds the routing table for the node in member slot `self`. Without a cluster map, the table lists the configured
 * initial members and no primaries.
 */
export function tableOf(
  clusterMap: ClusterMap | null,
  self: number,
  { members, partitions, address }: NodeSettings,
): RoutingTable {
  if (clusterMap === null) {
    const primaries = new Uint16Array(partitions).fill(NO_MEMBER);
    return { version: 0, partitions, self: members.indexOf(address), members, primaries };
  }
  const { version, addresses, primaries } = routingOf(clusterMap);
  return { version, partitions: primaries.length, self, members: addresses, primaries };
}
