/**
 * Runs the gossip member inside a cluster node. The member takes its peers from the cluster map, but gossip never
 * influences the cluster map or any other decision of the node (V1).
 */
import type { Channel, ChannelHandler } from '../../base/ports.ts';
import { normalizeSecret } from '../../base/secret.ts';
import type { Connection } from '../../node/connection/connection.ts';
import type { NodeContext } from '../../node/context.ts';
import type { GossipService } from '../../node/requests/gossip-service.ts';
import type { GossipFacts } from '../../protocol/node-facts.ts';
import { Gossip } from '../core/gossip.ts';
import { NAME_BYTES_MAX, PENDING_HANDSHAKES_MAX } from '../core/limits.ts';
import type { GossipListener, GossipPorts } from '../core/ports.ts';
import type { MemberMap } from '../vine/member/member-map.ts';
import { VineServer } from './vine-server.ts';

/** The I/O that a node's gossip member needs in addition to the node's own I/O interfaces. */
export interface GossipIo extends Pick<GossipPorts, 'cipher' | 'log' | 'transport' | 'send' | 'resolve'> {
  /** The IP addresses to advertise to other members, or null until they have been resolved. */
  readonly addresses: readonly string[] | null;
  readonly hasUdp: boolean;
}

export class NodeMember implements GossipService {
  readonly #context: NodeContext;
  readonly #io: GossipIo;
  readonly #map: MemberMap;
  readonly #server: VineServer;
  #gossip: Gossip | null = null;
  #clusterId = '';
  #joined: ReadonlySet<string> = new Set();
  #isEnding = false;

  constructor(context: NodeContext, io: GossipIo, map: MemberMap) {
    this.#context = context;
    this.#io = io;
    this.#map = map;
    this.#server = new VineServer(context, map);
  }

  tick(): void {
    const clusterId = this.#context.clusterMap?.settings.clusterId;
    const { addresses } = this.#io;
    if (clusterId === undefined || addresses === null || this.#isEnding) return;
    if (clusterId === this.#clusterId) this.#followMembers(this.#gossip as Gossip);
    else this.#startGossip(clusterId, addresses);
  }

  /**
   * Starts a gossip member for the cluster ID `cluster`. A forced recovery changes the ID, so the node then replaces
   * its member and copies the existing values into the new one (V10).
   */
  #startGossip(cluster: string, addresses: readonly string[]): void {
    const { address: name, secret, acceptSecret, connectionsFit = Number.POSITIVE_INFINITY } = this.#context.settings;
    const values = [...(this.#gossip?.values() ?? [])];
    this.#gossip?.stop();
    const settings = {
      name: name.slice(0, NAME_BYTES_MAX),
      cluster,
      secret: secret && normalizeSecret(secret),
      acceptSecret,
      addresses,
      unauthenticatedMax: Math.min(PENDING_HANDSHAKES_MAX, Math.ceil(connectionsFit / 8)),
    };
    const gossip = new Gossip(settings, this.#ports(), this.#listener);
    this.#gossip = gossip;
    this.#clusterId = cluster;
    this.#joined = new Set();
    this.#server.use(gossip);
    this.#followMembers(gossip);
    this.#map.attach(gossip);
    try {
      for (const { key, value } of values) gossip.set(key, value);
    } catch (error) {
      this.#context.log.write('warn', 'gossip: values were lost in the recovery', {
        message: (error as Error).message,
      });
    }
  }

  /** Passes the member's events to both `node.vine` and the clients' server. */
  readonly #listener: GossipListener = {
    changed: (change) => {
      this.#map.changed(change);
      this.#server.changed(change);
    },
    // Publish a write's corrected timestamp, because clients compare timestamps when they fail over to another node.
    restamped: (change) => this.#server.changed(change),
    memberChanged: (member) => {
      this.#map.memberChanged(member);
      this.#server.memberChanged(member);
    },
  };

  #ports(): GossipPorts {
    const { clock, timers, random, crypto } = this.#context.ports;
    const { cipher, log, transport, send, resolve } = this.#io;
    return { clock, timers, random, crypto, cipher, log, transport, send, resolve };
  }

  /** Updates the gossip seeds to the cluster's other nodes. */
  #followMembers(gossip: Gossip): void {
    const { clusterMap, members } = this.#context;
    const wanted = new Set<string>();
    for (const member of clusterMap?.members ?? []) {
      const peer = member && members.anyPeerOf(member.slot);
      if (peer) wanted.add(peer.name);
    }
    for (const address of wanted) if (!this.#joined.has(address)) gossip.join(address);
    for (const address of this.#joined) if (!wanted.has(address)) gossip.unjoin(address);
    this.#joined = wanted;
  }

  /** The addresses of the nodes that this node gossips with, as they appear in the cluster map. */
  get joined(): ReadonlySet<string> {
    return this.#joined;
  }

  received(datagram: Uint8Array, from: string): void {
    this.#gossip?.received(datagram, from);
  }

  /** Accepts an incoming gossip connection. Returns null if the gossip member has not started yet. */
  accept(channel: Channel): ChannelHandler | null {
    return this.#gossip?.accept(channel) ?? null;
  }

  request(from: Connection, messageId: number, body: Uint8Array): void {
    this.#server.request(from, messageId, body);
  }

  facts(): GossipFacts | null {
    if (this.#gossip === null) return null;
    const { size, counts } = this.#gossip;
    const living = this.#gossip.members().filter(({ state }) => state === 'alive' || state === 'suspect');
    return { udp: this.#io.hasUdp, members: living.length, ...size, ...counts };
  }

  /**
   * Shuts down gracefully: declines further client requests, so that clients switch nodes, and syncs the last writes to
   * another member.
   */
  async end(): Promise<void> {
    this.#isEnding = true;
    this.#server.use(null);
    await this.#gossip?.end();
  }

  /** Stops the gossip member immediately, interrupting a graceful `end` that is in progress. */
  stop(): void {
    this.#gossip?.stop();
  }
}
