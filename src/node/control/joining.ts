/**
 * The requesting side of the join protocol. A JOIN request is sent by a node without a cluster, by a member that has
 * restarted (R3), and by a Raft learner that wants to vote. The node repeats it until the cluster map or the Raft
 * configuration reflects the change.
 *
 * The cluster ID is written to the state directory only once the leader sends this node log entries, so a request to
 * the wrong cluster leaves no trace.
 */
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { isTooOld } from '../../cluster/old-versions.ts';
import type { Founder } from '../../protocol/control-codec.ts';
import type { Configuration } from '../../raft/messages.ts';
import type { LinkedPeers } from './linked-peers.ts';

const JOIN_RETRY_MS = 300;
/** The retry interval for a request to become a Raft voter. It is long because nothing is blocked in the meantime. */
const VOTE_RETRY_MS = 2000;

export class Joining {
  readonly #peers: LinkedPeers;
  readonly #self: Founder;
  #askedMs = Number.NEGATIVE_INFINITY;
  #turn = 0;
  #hadJoined = false;

  constructor(peers: LinkedPeers, self: Founder) {
    this.#peers = peers;
    this.#self = self;
  }

  /** Makes the next join request due immediately, regardless of the retry interval. */
  resetRetryTimer(): void {
    this.#askedMs = Number.NEGATIVE_INFINITY;
  }

  /** Returns true if the cluster map lists this node's current incarnation, and has a supported version (H38). */
  hasJoined(clusterMap: ClusterMap | null): boolean {
    if (clusterMap === null || isTooOld(clusterMap)) return false;
    const { nodeId, incarnation, address } = this.#self;
    const own = clusterMap.members.find((member) => member?.id === nodeId);
    const isTakenIn = own?.incarnation === incarnation && own.address === address;
    this.#hadJoined ||= isTakenIn;
    return isTakenIn;
  }

  /**
   * Returns true if the cluster map listed this node's current incarnation earlier but no longer does. The node must
   * then restart to rejoin.
   */
  wasEvicted(clusterMap: ClusterMap | null): boolean {
    return !this.hasJoined(clusterMap) && this.#hadJoined;
  }

  wantsVote({ learners }: Configuration): boolean {
    return this.#self.mayVote && learners.includes(this.#self.nodeId);
  }

  /** Returns true if it is time to send another join request, and records the request as sent. */
  isDue(nowMs: number, isTakenIn: boolean): boolean {
    if (nowMs - this.#askedMs < (isTakenIn ? VOTE_RETRY_MS : JOIN_RETRY_MS)) return false;
    this.#askedMs = nowMs;
    return true;
  }

  /**
   * Returns the address to send the join request to: the leader if it is connected, otherwise each connected member in
   * turn, which forwards it. Returns '' if no member is connected.
   */
  nextRecipient(clusterId: string, leader: string): string {
    if (leader !== '' && this.#peers.at(leader) !== null) return leader;
    const members = this.#peers.membersOf(clusterId);
    this.#turn += 1;
    return members[this.#turn % Math.max(1, members.length)]?.address ?? '';
  }
}
