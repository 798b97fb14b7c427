/**
 * The peers that are currently connected, with the information from their logins. They can be looked up by address,
 * node ID or cluster.
 */
import { hexOf } from '../../base/bytes.ts';
import type { PeerFacts } from './host.ts';

export interface LinkedPeer extends Pick<PeerFacts, 'nodeId' | 'protocolVersion'> {
  readonly address: string;
  /** The ID of the peer's cluster, or '' if it has none yet. It can change while the peer is connected. */
  clusterId: string;
  readonly incarnation: string;
}

export class LinkedPeers {
  readonly #byAddress = new Map<string, LinkedPeer>();
  readonly #byNode = new Map<number, LinkedPeer>();

  add(address: string, { nodeId, clusterId, incarnation, protocolVersion }: PeerFacts): LinkedPeer {
    this.remove(address);
    const peer = { address, nodeId, clusterId, incarnation: hexOf(incarnation), protocolVersion };
    this.#byAddress.set(address, peer);
    this.#byNode.set(nodeId, peer);
    return peer;
  }

  remove(address: string): void {
    const peer = this.#byAddress.get(address);
    if (peer === undefined) return;
    this.#byAddress.delete(address);
    if (this.#byNode.get(peer.nodeId) === peer) this.#byNode.delete(peer.nodeId);
  }

  at(address: string): LinkedPeer | null {
    return this.#byAddress.get(address) ?? null;
  }

  withNode(nodeId: number): LinkedPeer | null {
    return this.#byNode.get(nodeId) ?? null;
  }

  /** All connected peers, sorted by address. */
  get all(): LinkedPeer[] {
    return [...this.#byAddress.values()].sort((one, other) => (one.address < other.address ? -1 : 1));
  }

  membersOf(clusterId: string): LinkedPeer[] {
    return this.all.filter((peer) => peer.clusterId === clusterId);
  }

  hasMemberOf(clusterId: string): boolean {
    for (const peer of this.#byAddress.values()) if (peer.clusterId === clusterId) return true;
    return false;
  }

  /** The IDs of the clusters that the connected peers belong to. */
  get clusters(): string[] {
    return [...new Set(this.all.flatMap(({ clusterId }) => (clusterId === '' ? [] : [clusterId])))];
  }
}
