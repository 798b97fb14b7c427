/** The UDP socket of a node's gossip, its connections, its addresses and its log. A node's start waits for none of them. */
import { isLoopback, isWildcard, parseAddress } from '../../base/address.ts';
import type { Address, Log, LookUps, Transport } from '../../base/ports.ts';
import { ownAddresses } from '../../io/net/gossip-addresses.ts';
import { systemCipher } from '../../io/net/gossip-cipher.ts';
import { type GossipSocket, openGossipSocket } from '../../io/net/gossip-socket.ts';
import type { NodeContext } from '../../node/context.ts';
import { ADDRESSES_MAX } from '../core/limits.ts';
import type { Cipher } from '../core/ports.ts';
import { isIp } from '../vine/member/resolve.ts';
import { MemberAddresses } from './member-addresses.ts';
import type { GossipEdges, NodeMember } from './node-member.ts';

/** A node warns by itself of peers that are away. */
const TOLD_BY_THE_NODE = /^gossip (?:cannot join|ends before|member flaps)/;

export class RealEdges implements GossipEdges {
  readonly cipher: Cipher = systemCipher;
  addresses: readonly string[] | null = null;
  readonly #context: NodeContext;
  readonly #bound: Address;
  readonly #hasTls: boolean;
  readonly #nodes: MemberAddresses;
  #member: NodeMember | null = null;
  #socket: GossipSocket | null = null;
  #opening: Promise<void> | null = null;

  /** `bound`: where the node listens for TCP. */
  constructor(context: NodeContext, bound: Address, hasTls: boolean) {
    this.#hasTls = hasTls;
    this.#context = context;
    this.#bound = bound;
    this.#nodes = new MemberAddresses(context.ports.lookUps as LookUps);
  }

  get hasUdp(): boolean {
    return this.#socket !== null;
  }

  readonly send = (datagram: Uint8Array, to: string): void => this.#socket?.send(datagram, to);

  readonly resolve = (node: string): Promise<string[]> => this.#nodes.resolve(node);

  readonly log: Log = {
    write: (level, event, fields) => this.#context.log.write(this.#isExpected(event) ? 'debug' : level, event, fields),
  };

  /** With TLS where the node has it. Gossip calls the dead for a day, but not one that was removed or downgraded. */
  readonly transport: Transport = {
    connect: async (address, handlerOf, timeoutMs) => {
      const { joined } = this.#member as NodeMember;
      const node = this.#nodes.nodeAt(address, joined, this.#context.nowMs);
      if (node !== undefined && !joined.has(node)) throw new Error(`${node} is no member that gossips`);
      // A certificate need not name a node's other interfaces, and each failed handshake is a warning there.
      if (node === undefined && this.#hasTls) throw new Error('no member of the cluster is known at this address');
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
      // The group of `--join multicast` usually has the same port number.
      const isShared = isWildcard(this.#bound.host);
      this.#socket = await openGossipSocket(this.#bound, (bytes, from) => member.received(bytes, from), isShared);
    } catch (error) {
      const { message } = error as Error;
      this.#context.log.write('warn', 'gossip has no UDP port: it goes by TCP, and more slowly', { message });
    }
  }

  /** A node's own name may not resolve yet, or to loopback on its own machine. */
  async #findAddresses(own: string): Promise<void> {
    const named = await this.#nodes.resolve(own).catch(() => []);
    const all = [...new Set([...named, ...ownAddresses(this.#bound)])];
    const usable = all.filter((one) => isIp(hostOf(one)) && !isWildcard(hostOf(one)));
    const rankOf = (one: string): number => Number(isLoopback(hostOf(one)));
    this.addresses = usable.sort((one, other) => rankOf(one) - rankOf(other)).slice(0, ADDRESSES_MAX);
  }

  #isExpected(event: string): boolean {
    if (event.startsWith('gossip has no secret')) return isLoopback(this.#bound.host);
    return event.startsWith('UDP is blocked') ? !this.hasUdp : TOLD_BY_THE_NODE.test(event);
  }
}

function hostOf(address: string): string {
  return (parseAddress(address) as Address).host;
}
