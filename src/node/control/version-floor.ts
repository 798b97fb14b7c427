/**
 * Decides whether a node whose cluster map is missing or below the oldest supported version must exit, or may raise the
 * version (H38). A raise would stop the running nodes of an older release, which may have the only copies of the keys.
 */
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { allMembers } from '../../cluster/electorate.ts';
import { oldHoldError, oldReleaseError } from '../../cluster/old-versions.ts';
import type { Code, KeyvalError } from '../../errors.ts';
import { isFromOldNode } from '../../protocol/error-texts.ts';
import type { LinkedPeers } from './linked-peers.ts';

/** These rejections come from a running node that may be the member, and do not reveal its version or its hold. */
const INCONCLUSIVE: readonly Code[] = ['KV_TLS', 'KV_UNAUTHORIZED', 'KV_OVERLOADED', 'KV_STOPPING'];

export class VersionFloor {
  readonly #peers: LinkedPeers;
  readonly #address: string;
  /** The rejection of the last failed dial of each address, or null if no node replied. */
  readonly #failedDials: Map<string, KeyvalError | null> = new Map();

  /** @param address this node's own address */
  constructor(peers: LinkedPeers, address: string) {
    this.#peers = peers;
    this.#address = address;
  }

  /** Records the failure of one of this node's own dials. Incoming logins do not count, because anybody can claim a version. */
  onDialFailed(address: string, rejection: KeyvalError | null): void {
    if (rejection !== null && INCONCLUSIVE.includes(rejection.code)) this.#failedDials.delete(address);
    else this.#failedDials.set(address, rejection);
  }

  /**
   * Returns the error with which this node must exit, or null if no running member is too old or holds an old version.
   * Without a map, every peer counts as a member.
   */
  conflict(clusterMap: ClusterMap | null): KeyvalError | null {
    const isMember = (address: string): boolean => clusterMap?.members.some((one) => one?.address === address) ?? true;
    for (const [address, rejection] of this.#failedDials) {
      const isOld = rejection !== null && isFromOldNode(rejection) && this.#peers.at(address) === null;
      if (isOld && isMember(address)) return oldReleaseError(address);
    }
    for (const { address, incarnation } of this.#peers.all) {
      const error = oldHoldError(address, incarnation);
      if (error !== null && isMember(address)) return error;
    }
    return null;
  }

  /**
   * Returns true if every other member is connected or could not be reached. Call it only without a `conflict`. A follower also needs the map to list an
   * unreachable member as down, because the leader may be a node of 0.5.0 that still serves together with it.
   */
  mayRaise(clusterMap: ClusterMap, isLeader: boolean): boolean {
    return allMembers(clusterMap).every(({ address, health }) => {
      if (address === this.#address || this.#peers.at(address) !== null) return true;
      return this.#failedDials.has(address) && (isLeader || health === 'down');
    });
  }
}
