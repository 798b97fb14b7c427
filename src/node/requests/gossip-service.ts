/**
 * The interface from a node to its gossip service. The node only reads statistics from gossip, and never depends on it
 * for cluster decisions (V1).
 */

import type { GossipFacts } from '../../protocol/node-facts.ts';
import type { Connection } from '../connection/connection.ts';
import { replyFail } from '../connection/reply.ts';
import type { Node } from '../node.ts';

export interface GossipService {
  /** Handles a client's request (VINE) for the gossiped map. */
  request(from: Connection, messageId: number, body: Uint8Array): void;
  /** Called on each heartbeat and whenever the cluster map changes. */
  tick(): void;
  /** Returns gossip statistics, or null if the node does not belong to a cluster yet. */
  facts(): GossipFacts | null;
}

export function handleVine({ address, gossip }: Node, from: Connection, messageId: number, body: Uint8Array): void {
  if (gossip !== null) gossip.request(from, messageId, body);
  else
    replyFail(
      from,
      messageId,
      'KV_USAGE',
      `${address} runs with --gossip off; restart it without that option to use kv.vine`,
    );
}
