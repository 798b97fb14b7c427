/** Sets up gossip for a node: the gossip member, its sockets and `node.vine`. */
import type { Address, Channel, ChannelHandler } from '../base/ports.ts';
import type { Client } from '../client/client.ts';
import { ClusterElections } from '../client/vine/cluster-election.ts';
import { KeyvalError } from '../errors.ts';
import { NodeMember } from '../gossip/node/node-member.ts';
import { SystemGossipIo } from '../gossip/node/system-gossip-io.ts';
import { MemberMap } from '../gossip/vine/member/member-map.ts';
import { SharedVine } from '../gossip/vine/shared-vine.ts';
import type { Node } from '../node/node.ts';
import type { CheckedNodeOptions } from './check-options.ts';

/**
 * The minimum time allowed for passing the last gossip writes to other members during shutdown. The transfer may also
 * continue for as long as the node takes to stop.
 */
const HAND_OVER_MS = 250;

export interface NodeGossip {
  readonly vine: SharedVine<false>;
  /** The node's copy of the gossiped map. Its values are in encoded form. */
  readonly map: MemberMap;
  /** Returns the handler for an incoming gossip connection, or null to reject the connection. */
  accept(channel: Channel): ChannelHandler | null;
  /** Passes the last writes to other members and stops gossiping. The promise never rejects. */
  close(nodeStopped: Promise<unknown>): Promise<void>;
}

/** Starts gossip for a node that listens on the address `bound`. Returns null if gossip is disabled. */
export function startGossip(
  node: Node,
  { gossip: mode, tls }: CheckedNodeOptions,
  bound: Address,
  openClient: () => Client,
): NodeGossip | null {
  if (mode === 'off') return null;
  const { context } = node;
  const { clock, timers } = context.ports;
  const map = new MemberMap(timers);
  const edges = new SystemGossipIo(context, bound, tls !== null);
  const member = new NodeMember(context, edges, map);
  // Datagrams are encrypted with the secret, not with TLS. If TLS is required and there is no secret, UDP must stay
  // off.
  const wouldBypassTls = tls?.isRequired === true && context.settings.secret === null;
  edges.open(member, mode === 'on' && !wouldBypassTls);
  node.gossip = member;
  member.tick();
  const elections = new ClusterElections({ name: node.address, clock, timers }, openClient);
  return {
    vine: new SharedVine<false>({ map, elections, timers, unixMs: () => clock.unixMs() }),
    map,
    accept: (channel) => member.accept(channel),
    async close(nodeStopped) {
      map.close(new KeyvalError('KV_CLOSED', 'the node was closed'));
      const late = Promise.withResolvers<void>();
      const timer = timers.after(HAND_OVER_MS, late.resolve);
      await Promise.race([member.end(), Promise.allSettled([nodeStopped, late.promise])]);
      timer.cancel();
      member.stop();
      await edges.close();
    },
  };
}
