/**
 * Notifies nodes that an operator has removed (H12). A removed node no longer receives the Raft log and may have missed
 * its removal. Every connected member therefore sends it the cluster map in a GONE frame, and later versions too, so
 * that the node can redirect its clients to the cluster.
 */

import type { ClusterMap } from '../../cluster/cluster-map.ts';
import { KeyvalError, withReason } from '../../errors.ts';
import { isMember } from '../../raft/configuration.ts';
import type { Configuration } from '../../raft/messages.ts';
import type { LinkedPeer, LinkedPeers } from './linked-peers.ts';

const CHECK_INTERVAL_MS = 500;

export class RemovalNotices {
  readonly #peers: LinkedPeers;
  /** The version of the cluster map that was last sent on each connection. */
  readonly #sent = new WeakMap<LinkedPeer, number>();
  #checkedMs = Number.NEGATIVE_INFINITY;

  constructor(peers: LinkedPeers) {
    this.#peers = peers;
  }

  /**
   * Returns the addresses of the removed nodes that need the current cluster map, and records it as sent. Nodes that
   * are still in the committed Raft `configuration` are skipped, because their votes may be needed.
   */
  due({ removed, version }: ClusterMap, configuration: Configuration, nowMs: number): string[] {
    if (nowMs - this.#checkedMs < CHECK_INTERVAL_MS) return [];
    this.#checkedMs = nowMs;
    const due = removed
      .flatMap((id) => this.#peers.withNode(id) ?? [])
      .filter((peer) => !isMember(configuration, peer.nodeId) && this.#sent.get(peer) !== version);
    for (const peer of due) this.#sent.set(peer, version);
    return due.map(({ address }) => address);
  }
}

/**
 * Returns the message for a removed node, including how to rejoin. `directory` is '' if the node has no state
 * directory.
 */
export function removalText(directory: string): string {
  const way =
    directory === '' ? 'start it again' : `move its state directory ${directory} away (--data) and start it again`;
  return `an operator has removed this node from the cluster; to rejoin as a new node, ${way}`;
}

/** Returns the fatal error with which a removed node stops. */
export function removalError(directory: string): KeyvalError {
  return withReason(new KeyvalError('KV_STATE', removalText(directory)), { kind: 'removed' });
}
