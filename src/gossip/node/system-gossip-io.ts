/**
 * The production I/O of a node's gossip member: the UDP socket, outgoing TCP connections, advertised addresses and
 * logging. These are set up in the background and never delay the node's startup.
 */
import { formatAddress, isIp, isLoopback, isWildcard, parseAddress } from '../../base/address.ts';
import type { Address, DnsResolver, Log, Transport } from '../../base/ports.ts';
import { ownAddresses } from '../../io/net/gossip-addresses.ts';
import { systemCipher } from '../../io/net/gossip-cipher.ts';
import { type GossipSocket, openGossipSocket } from '../../io/net/gossip-socket.ts';
import type { NodeContext } from '../../node/context.ts';
import { ADDRESSES_MAX } from '../core/limits.ts';
import type { Cipher } from '../core/ports.ts';
import { resolveAddress } from '../vine/member/resolve.ts';
import type { GossipIo, NodeMember } from './node-member.ts';

/** Matches gossip warnings that are lowered to debug level, because the node already warns about unreachable peers. */
const REDUNDANT_WARNINGS = /^gossip (?:cannot join|ends before|member flaps)/;

export class SystemGossipIo implements GossipIo {
  readonly cipher: Cipher = systemCipher;
  addresses: readonly string[] | null = null;
  readonly #context: NodeContext;
  readonly #bound: Address;
  readonly #hasTls: boolean;
  readonly #nodes: MemberAddresses;
  #member: NodeMember | null = null;
  #socket: GossipSocket | null = null;
  #opening: Promise<void> | null = null;

  /** @param bound The address on which the node listens for TCP. */
  constructor(context: NodeContext, bound: Address, hasTls: boolean) {
    this.#hasTls = hasTls;
    this.#context = context;
    this.#bound = bound;
    this.#nodes = new MemberAddresses(context.ports.lookUps as DnsResolver);
  }

  get hasUdp(): boolean {
    return this.#socket !== null;
  }

  readonly send = (datagram: Uint8Array, to: string): void => this.#socket?.send(datagram, to);

  readonly resolve = (node: string): Promise<string[]> => this.#nodes.resolve(node);

  readonly log: Log = {
    write: (level, event, fields) => this.#context.log.write(this.#isExpected(event) ? 'debug' : level, event, fields),
  };

  /**
   * Opens gossip connections, over TLS if the node uses it. Gossip retries dead members for a day, so this blocks
   * connections to nodes that were removed from the cluster or downgraded.
   */
  readonly transport: Transport = {
    connect: async (address, handlerOf, timeoutMs) => {
      const { joined } = this.#member as NodeMember;
      const node = this.#nodes.nodeAt(address, joined, this.#context.nowMs);
      if (node !== undefined && !joined.has(node))
        throw new Error(`${node} is not a cluster member that supports gossip`);
      // Do not dial unknown addresses over TLS. The peer's certificate may not cover them, and the peer would log a
      // warning for each failed handshake.
      if (node === undefined && this.#hasTls)
        throw new Error('the address does not belong to any known cluster member');
      const foundAs = parseAddress(node ?? '')?.host ?? address.host;
      return this.#context.ports.transport.connect({ ...address, foundAs }, handlerOf, timeoutMs);
    },
  };

  open(member: NodeMember, wantsUdp: boolean): void {
    const { address } = this.#context.settings;
    this.#member = member;
    if (wantsUdp) this.#opening = this.#openSocket(member);
    if (isIp(hostOf(address)) && !isWildcard(hostOf(address))) this.addresses = [address];
    else void this.#findAddresses(address).then(() => member.tick());
  }

  async close(): Promise<void> {
    await this.#opening;
    await this.#socket?.close();
  }

  async #openSocket(member: NodeMember): Promise<void> {
    try {
      // Allow the port to be shared, because `--join multicast` usually binds the same port number.
      const isShared = isWildcard(this.#bound.host);
      this.#socket = await openGossipSocket(this.#bound, (bytes, from) => member.received(bytes, from), isShared);
    } catch (error) {
      const { message } = error as Error;
      this.#context.log.write('warn', 'gossip has no UDP port: it goes by TCP, and more slowly', { message });
    }
  }

  /**
   * Determines the IP addresses to advertise, with loopback addresses last. Interface addresses are included because
   * the node's own host name may not resolve yet, or may resolve to loopback on this machine.
   */
  async #findAddresses(own: string): Promise<void> {
    const named = await this.#nodes.resolve(own).catch(() => []);
    const all = [...new Set([...named, ...ownAddresses(this.#bound)])];
    const usable = all.filter((one) => isIp(hostOf(one)) && !isWildcard(hostOf(one)));
    const rankOf = (one: string): number => Number(isLoopback(hostOf(one)));
    this.addresses = usable.sort((one, other) => rankOf(one) - rankOf(other)).slice(0, ADDRESSES_MAX);
  }

  #isExpected(event: string): boolean {
    if (event.startsWith('gossip has no secret')) return isLoopback(this.#bound.host);
    return event.startsWith('UDP is blocked') ? !this.hasUdp : REDUNDANT_WARNINGS.test(event);
  }
}

function hostOf(address: string): string {
  return (parseAddress(address) as Address).host;
}

const KNOWN_MAX = 1000;
/** The minimum interval between re-resolving all node names, which is triggered by an unknown IP address. */
const REFRESH_INTERVAL_MS = 1000;

/**
 * Translates between node addresses and IP addresses. The cluster map and TLS certificates may identify nodes by host
 * name, but gossip uses only IP addresses.
 */
class MemberAddresses {
  readonly #lookUps: DnsResolver;
  readonly #nodes: Map<string, string> = new Map();
  #refreshedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(lookUps: DnsResolver) {
    this.#lookUps = lookUps;
  }

  async resolve(node: string): Promise<string[]> {
    const found = await resolveAddress(parseAddress(node) as Address, this.#lookUps);
    if (this.#nodes.size >= KNOWN_MAX) this.#nodes.clear();
    for (const address of found) this.#nodes.set(address, node);
    return found;
  }

  /**
   * Returns the node whose name last resolved to this IP address, or undefined if there is none. In that case all
   * `nodes` are re-resolved in the background, in case one has moved, so that a later call can succeed.
   */
  nodeAt(address: Address, nodes: Iterable<string>, nowMs: number): string | undefined {
    const node = this.#nodes.get(formatAddress(address));
    if (node === undefined && nowMs - this.#refreshedAtMs >= REFRESH_INTERVAL_MS) {
      this.#refreshedAtMs = nowMs;
      void Promise.allSettled(Array.from(nodes, (one) => this.resolve(one)));
    }
    return node;
  }
}
