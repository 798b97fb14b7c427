/** A simulated cluster whose nodes gossip on a second port. */
import type { ExecutionContext } from 'ava';
import type { Channel, ChannelHandler } from '../../../../src/base/ports.ts';
import type { Client } from '../../../../src/client/client.ts';
import { type GossipIo, NodeMember } from '../../../../src/gossip/node/node-member.ts';
import { MemberMap } from '../../../../src/gossip/vine/member/member-map.ts';
import { decodeValue, encodeValue } from '../../../../src/gossip/vine/values.ts';
import { systemCipher } from '../../../../src/io/net/gossip-cipher.ts';
import type { Seat } from '../../../../src/testing/cluster/sim-cluster.ts';
import type { NodeIncarnation } from '../../../../src/testing/cluster/sim-node.ts';
import { type Setup, type StoredCluster, scenario } from '../../../node/support/stored-cluster.ts';

type Body = (t: ExecutionContext, cluster: StoredCluster, gossip: SimMembers) => Promise<void>;

export function gossiping(title: string, setup: Setup, body: Body): void {
  let members: SimMembers;
  const prepare = (cluster: StoredCluster): void => {
    members = new SimMembers(cluster);
  };
  scenario(title, { secret: Uint8Array.of(1), ...setup, prepare }, (t, cluster) => body(t, cluster, members));
}

const gossipAddress = (node: string): string => node.replace(/\d+$/, '7002');
const hostOf = (address: string): string => address.split(':')[0] as string;

export class SimMembers {
  /** The hosts whose gossip traffic is blocked in both directions. Their other traffic is not affected. */
  readonly muted: Set<string> = new Set();
  readonly #cluster: StoredCluster;
  readonly #parts = new Map<string, NodeIncarnation & { member: NodeMember; map: MemberMap }>();

  constructor(cluster: StoredCluster) {
    const { sim } = cluster;
    const startNode = sim.startNode.bind(sim);
    this.#cluster = cluster;
    sim.startNode = (seat) => {
      startNode(seat);
      this.#attach(seat, seat.incarnation as NodeIncarnation);
    };
  }

  at({ host }: Seat): { member: NodeMember; map: MemberMap } {
    return this.#parts.get(host) as { member: NodeMember; map: MemberMap };
  }

  get(seat: Seat, key: string): unknown {
    return decodeValue(this.at(seat).map.get(key)?.value);
  }

  set(seat: Seat, key: string, value?: unknown): void {
    this.at(seat).map.set(key, value === undefined ? null : encodeValue(value, key));
  }

  /** Returns all nodes, starting with the one that serves the client's vine. */
  async seatsOf({ vine }: Client): Promise<[Seat, Seat, Seat]> {
    const name = (await vine.members()).find(({ isSelf }) => isSelf)?.name;
    const rank = ({ address }: Seat): number => Number(address !== name);
    return this.#cluster.seats.toSorted((one, other) => rank(one) - rank(other)) as [Seat, Seat, Seat];
  }

  #attach(seat: Seat, { node, process }: NodeIncarnation): void {
    const { network, world } = this.#cluster.sim;
    const own = gossipAddress(seat.address);
    const isMute = (other: string): boolean => this.muted.has(seat.host) || this.muted.has(hostOf(other));
    const mutable = (channel: Channel, handler: ChannelHandler | null): ChannelHandler => ({
      received: (chunk) =>
        handler === null || isMute(channel.remoteAddress) ? channel.destroy() : handler.received(chunk),
      drained: () => handler?.drained(),
      ended: (error) => handler?.ended(error),
    });
    const edges: GossipIo = {
      addresses: [own],
      hasUdp: true,
      cipher: systemCipher,
      log: node.context.log,
      transport: process.transport,
      resolve: async (address) => [gossipAddress(address)],
      send: (bytes, to) => {
        const other = this.#parts.get(hostOf(to));
        if (other && !isMute(to)) world.schedule(other.process, 1, () => other.member.received(bytes, own));
      },
    };
    const map = new MemberMap(process.timers);
    const member = new NodeMember(node.context, edges, map);
    node.gossip = member;
    network.listen(own, process, (channel) => mutable(channel, member.accept(channel)));
    this.#parts.set(seat.host, { node, process, member, map });
  }
}
