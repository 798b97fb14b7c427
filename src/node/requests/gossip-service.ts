/** All that a node knows of the gossip that runs beside it. Nothing comes back but figures for people (V1). */
import type { GossipFacts } from '../../protocol/node-facts.ts';
import type { Connection } from '../connection/connection.ts';
import { replyFail } from '../connection/reply.ts';

export interface GossipService {
  /** VINE. */
  request(from: Connection, messageId: number, body: Uint8Array): void;
  /** With each heartbeat, and when the cluster map has changed. */
  tick(): void;
  /** Null: the node belongs to no cluster yet. */
  facts(): GossipFacts | null;
}

export interface GossipHost {
  readonly address: string;
  readonly gossip: GossipService | null;
}

export function answerVine(
  { address, gossip }: GossipHost,
  from: Connection,
  messageId: number,
  body: Uint8Array,
): void {
  if (gossip !== null) gossip.request(from, messageId, body);
  else
    replyFail(from, messageId, 'KV_USAGE', `${address} runs with --gossip off; start it without that to use kv.vine`);
}
