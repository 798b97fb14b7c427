/** Derives the first cluster map from the proposal that the initial members have agreed on. */

import { smallestOf } from '../../base/arrays.ts';
import { SETTINGS_VERSION } from '../../base/versions.ts';
import { bootstrapMap } from '../../cluster/bootstrap-map.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { BootstrapSet } from '../../protocol/control-codec.ts';

/** Builds the first cluster map from the agreed bootstrap proposal. Every initial member computes the same map. */
export function firstMap({ clusterId, foundedAtSeconds, settings, founders }: BootstrapSet): ClusterMap {
  const clusterVersion = smallestOf(founders.map(({ protocolVersion }) => protocolVersion));
  const members = founders.map(({ nodeId: id, incarnation, address, zone, role, protocolVersion }) => ({
    id,
    incarnation,
    address,
    zone,
    role,
    protocolVersion: clusterVersion < SETTINGS_VERSION ? 1 : protocolVersion,
  }));
  // Cluster version 1 does not distinguish configured values from defaults.
  const { isOnLossAsked, ...chosen } = settings;
  const min = clusterVersion < SETTINGS_VERSION || founders.some(({ isMinAsked }) => isMinAsked) ? settings.min : 0;
  const onLoss = clusterVersion < SETTINGS_VERSION || isOnLossAsked ? settings.onLoss : 'auto';
  // A node with an earlier cluster in its state directory never bootstraps. So if all initial members have state
  // directories, they were empty and the cluster is new.
  const isNew =
    settings.isNew || (clusterVersion >= SETTINGS_VERSION && founders.every(({ isVolatile }) => !isVolatile));
  return bootstrapMap({ clusterId, foundedAtSeconds, ...chosen, min, onLoss, isNew, clusterVersion, members });
}
