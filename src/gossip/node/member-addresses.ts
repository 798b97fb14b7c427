/**
 * Translates between node addresses and IP addresses. The cluster map and TLS certificates may identify nodes by host
 * name, but gossip uses only IP addresses.
 */
import { formatAddress, parseAddress } from '../../base/address.ts';
import type { Address, DnsResolver } from '../../base/ports.ts';
import { resolveAddress } from '../vine/member/resolve.ts';

const KNOWN_MAX = 1000;
/** The minimum interval between re-resolving all node names, which is triggered by an unknown IP address. */
const REFRESH_INTERVAL_MS = 1000;

export class MemberAddresses {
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
