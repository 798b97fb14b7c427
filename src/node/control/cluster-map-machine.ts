/** The state machine that Raft replicates: the cluster map, changed by commands. What this folder needs of cluster/. */

import { smallestOf } from '../../base/arrays.ts';
import { SETTINGS_VERSION } from '../../base/versions.ts';
import { bootstrapMap } from '../../cluster/bootstrap-map.ts';
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../cluster/cluster-map-codec.ts';
import { applyCommand } from '../../cluster/reducer.ts';
import type { BootstrapSet } from '../../protocol/control-codec.ts';

export { applyCommand, decodeCommand, decodeMap, encodeCommand, encodeMap };

/** The first cluster map of a cluster: every founder makes the same one of the set it has promised. */
export function firstMap({ clusterId, foundedAtSeconds, settings, founders }: BootstrapSet): ClusterMap {
  const clusterVersion = smallestOf(founders.map(({ protocolVersion }) => protocolVersion));
  const members = founders.map(({ nodeId: id, incarnation, address, zone, role, protocolVersion }) => {
    return {
      id,
      incarnation,
      address,
      zone,
      role,
      protocolVersion: clusterVersion < SETTINGS_VERSION ? 1 : protocolVersion,
    };
  });
  // Version 1 does not tell what was asked for from what is usual.
  const { isOnLossAsked, ...chosen } = settings;
  const min = clusterVersion < SETTINGS_VERSION || founders.some(({ isMinAsked }) => isMinAsked) ? settings.min : 0;
  const onLoss = clusterVersion < SETTINGS_VERSION || isOnLossAsked ? settings.onLoss : 'auto';
  // Who belonged to a cluster and has its directory still founds none: theirs are all empty.
  const isNew =
    settings.isNew || (clusterVersion >= SETTINGS_VERSION && founders.every(({ isVolatile }) => !isVolatile));
  return bootstrapMap({ clusterId, foundedAtSeconds, ...chosen, min, onLoss, isNew, clusterVersion, members });
}
