/** Builds the identity that a node presents to its peers and to its own control plane. */
import type { PeerIdentity } from './connection/peer-hello.ts';
import type { ControlPlane } from './control/control-plane.ts';
import type { ControlIdentity } from './control/host.ts';
import type { NodeSettings } from './settings.ts';

/**
 * Returns the node's identity and its configured cluster settings. `control` is null while the control plane is being
 * constructed.
 */
export function identityOf(
  settings: NodeSettings,
  incarnation: Uint8Array,
  control: ControlPlane | null,
): PeerIdentity & ControlIdentity {
  const { nodeId = 0, clusterId = '', clusterMap = null } = control ?? {};
  const { address, members, partitions, replicas, cluster, zone, isWitness, maxLeaseMs, onLoss, isNew, own } = settings;
  const role = isWitness ? 'witness' : 'data';
  const configured = { partitions, replicas, min: settings.minInSync, maxLeaseMs, onLoss, isNew, own };
  const clusterVersion = clusterMap?.settings.clusterVersion ?? 1;
  return {
    address,
    nodeId,
    clusterId,
    clusterVersion,
    members,
    founders: members,
    expect: settings.expect ?? 0,
    cluster,
    zone,
    role,
    incarnation,
    ...configured,
  };
}
