/** Builds cluster maps for tests, and the status that the control plane reports for them. */

import { bootstrapMap } from '../../src/cluster/bootstrap-map.ts';
import type { ClusterMap, MapMember, MapPartition } from '../../src/cluster/cluster-map.ts';
import type { ControlStatus } from '../../src/node/control/host.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';

export interface MapSketch {
  readonly addresses: readonly string[];
  readonly partitions?: number;
  readonly replicas?: number;
  readonly min?: number;
  /** Addresses of members that are witnesses. */
  readonly witnesses?: readonly string[];
}

/** Returns a cluster map as it is immediately after a bootstrap in 2023. */
export function mapOf({ addresses, partitions = 4, replicas = 3, min = 2, witnesses = [] }: MapSketch): ClusterMap {
  return bootstrapMap({
    clusterId: 'c1u573r',
    clusterName: 'keyval',
    clusterVersion: PROTOCOL_VERSION,
    foundedAtSeconds: 1_700_000_000,
    partitions,
    replicas,
    min,
    maxLeaseMs: 60_000,
    onLoss: 'stop',
    isNew: true,
    members: addresses.map((address, index) => ({
      id: index + 1,
      incarnation: `${index + 1}`.padStart(16, '0'),
      address,
      zone: '',
      protocolVersion: PROTOCOL_VERSION,
      role: witnesses.includes(address) ? 'witness' : 'data',
    })),
  });
}

/** Returns a copy of the map with changes to one member. */
export function withMember(clusterMap: ClusterMap, slot: number, changes: Partial<MapMember>): ClusterMap {
  const members = clusterMap.members.map((member) => (member?.slot === slot ? { ...member, ...changes } : member));
  return { ...clusterMap, version: clusterMap.version + 1, members };
}

/** Returns a copy of the map with changes to one partition. */
export function withPartition(clusterMap: ClusterMap, partition: number, changes: Partial<MapPartition>): ClusterMap {
  const version = clusterMap.version + 1;
  const partitions = clusterMap.partitions.map((entry, index) =>
    index === partition ? { ...entry, version, ...changes } : entry,
  );
  return { ...clusterMap, version, partitions };
}

/** The status of a follower in a cluster whose first member is the leader and whose first three members vote. */
export function controlOf(clusterMap: ClusterMap | null, changes: Partial<ControlStatus> = {}): ControlStatus {
  const addresses =
    clusterMap === null ? [] : clusterMap.members.flatMap((member) => (member === null ? [] : [member.address]));
  return {
    nodeId: 1,
    clusterId: clusterMap?.settings.clusterId ?? '',
    state: clusterMap === null ? 'founding' : 'member',
    waitsFor: '',
    directory: '/var/lib/keyval',
    role: 'follower',
    term: 3,
    leader: addresses[0] ?? '',
    voters: addresses.slice(0, 3),
    learners: addresses.slice(3),
    bookVersion: clusterMap?.version ?? 0,
    commit: 41,
    applied: 41,
    lastIndex: 42,
    lastTerm: 3,
    logBytes: 4096,
    leaderChanges: 1,
    withoutLeaderMs: 0,
    ...changes,
  };
}
