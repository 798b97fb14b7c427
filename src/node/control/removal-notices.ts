/**
 * H12: a node that an operator removed gets the log no more, and may have missed its removal. Each member that it is linked with
 * sends it the cluster map (GONE), and newer ones as long as it runs, so that it can show its clients where the cluster is.
 */
import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { isMember } from '../../raft/configuration.ts';
import type { Configuration } from '../../raft/messages.ts';
import type { LinkedPeer, LinkedPeers } from './linked-peers.ts';

const LOOK_AGAIN_MS = 500;

export class RemovalNotices {
  readonly #peers: LinkedPeers;
  /** Version of the cluster map that was sent over this link last. */
  readonly #sent = new WeakMap<LinkedPeer, number>();
  #lookedMs = Number.NEGATIVE_INFINITY;

  constructor(peers: LinkedPeers) {
    this.#peers = peers;
  }

  /** Addresses to send the cluster map to; counts as sent. None that the committed `configuration` has: its vote may be needed. */
  due({ removed, version }: ClusterMap, configuration: Configuration, nowMs: number): string[] {
    if (nowMs - this.#lookedMs < LOOK_AGAIN_MS) return [];
    this.#lookedMs = nowMs;
    const due = removed
      .flatMap((id) => this.#peers.withNode(id) ?? [])
      .filter((peer) => !isMember(configuration, peer.nodeId) && this.#sent.get(peer) !== version);
    for (const peer of due) this.#sent.set(peer, version);
    return due.map(({ address }) => address);
  }
}

/** With the way back. `directory` '': the node has none. */
export function removalText(directory: string): string {
  const way =
    directory === '' ? 'start it again' : `move its state directory ${directory} away (--data) and start it again`;
  return `an operator has removed this node from the cluster; to let it join as a new one, ${way}`;
}
