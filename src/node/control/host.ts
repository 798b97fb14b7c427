/**
 * The interfaces between the control plane and the rest of the node, and the status that the control plane reports to
 * operators.
 */

import type { ClusterMap } from '../../cluster/cluster-map.ts';
import type { KeyvalError } from '../../errors.ts';
import type { NodeInCluster } from '../../protocol/cluster-facts.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import type { RoleName } from '../../raft/core.ts';
import type { NodePorts } from '../ports.ts';
import type { NodeSettings } from '../settings.ts';

export type ControlPorts = Pick<NodePorts, 'clock' | 'timers' | 'random' | 'log'>;

type CopiedSetting = 'cluster' | 'address' | 'zone' | 'partitions' | 'replicas' | 'maxLeaseMs' | 'onLoss' | 'isNew';

/** The identity and options with which this node was started. */
export interface ControlIdentity extends Pick<NodeSettings, CopiedSetting | 'own'> {
  readonly role: 'data' | 'witness';
  readonly incarnation: Uint8Array;
  /** The sorted addresses of all initial members (`--peers`), including this node. */
  readonly founders: readonly string[];
  /**
   * The number of nodes needed to bootstrap a cluster if `founders` is empty (`--expect`). 0 means that the node only
   * joins existing clusters.
   */
  readonly expect: number;
  readonly min: number;
}

/** The callbacks through which the control plane sends frames and notifies its node. */
export interface ControlHost {
  /** Sends one frame on the control connection to the node at `address`. Returns false if there is no connection. */
  send(address: string, opcode: number, encode: (frames: FrameWriter) => void): boolean;
  /** Returns the recent round-trip time to the node at `address`, or 0 if it is unknown. */
  roundTripMs(address: string): number;
  /** Called once for each change of the cluster map, in order, and once at startup if a map is already known. */
  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void;
  /** Called on a fatal error. The control plane has stopped, and the node should log the error and exit. */
  failed(error: KeyvalError): void;
}

/** Information about a peer from its login handshake. */
export interface PeerFacts {
  readonly nodeId: number;
  /** The ID of the peer's cluster, or '' if it has none yet. */
  readonly clusterId: string;
  readonly incarnation: Uint8Array;
  /** The newest protocol version that both nodes support. */
  readonly protocolVersion: number;
}

export interface ControlStatus extends Omit<NodeInCluster, 'address' | 'commander' | 'protocolVersion'> {
  readonly nodeId: number;
  readonly clusterId: string;
  readonly role: RoleName | 'none';
  /**
   * The address of the Raft leader, or '' if it is unknown. `voters` and `learners` are addresses too, or node IDs
   * where the address is unknown.
   */
  readonly leader: string;
  readonly voters: readonly string[];
  readonly learners: readonly string[];
  readonly applied: number;
  readonly logBytes: number;
  /**
   * The number of leader changes since this process started. `withoutLeaderMs` is the total time without a leader,
   * including any current outage.
   */
  readonly leaderChanges: number;
  readonly withoutLeaderMs: number;
}
