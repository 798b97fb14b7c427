/** The cluster map may name nodes by host names, and so do their certificates. Gossip knows IP addresses only. */
import { formatAddress, parseAddress } from '../../base/address.ts';
import type { Address, LookUps } from '../../base/ports.ts';
import { resolveAddress } from '../vine/member/resolve.ts';

const KNOWN_MAX = 1000;
/** An address that no name has led to has all names looked up again, at most so often. */
const LOOK_AGAIN_MS = 1000;

export class MemberAddresses {
  readonly #lookUps: LookUps;
  readonly #nodes: Map<string, string> = new Map();
  #lookedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(lookUps: LookUps) {
    this.#lookUps = lookUps;
  }

  async resolve(node: string): Promise<string[]> {
    const found = await resolveAddress(parseAddress(node) as Address, this.#lookUps);
    if (this.#nodes.size >= KNOWN_MAX) this.#nodes.clear();
    for (const address of found) this.#nodes.set(address, node);
    return found;
  }

  /** The node that was found at an IP address last. One of `nodes` may have moved there: the next call knows. */
  nodeAt(address: Address, nodes: Iterable<string>, nowMs: number): string | undefined {
    const node = this.#nodes.get(formatAddress(address));
    if (node === undefined && nowMs - this.#lookedAtMs >= LOOK_AGAIN_MS) {
      this.#lookedAtMs = nowMs;
      void Promise.allSettled(Array.from(nodes, (one) => this.resolve(one)));
    }
    return node;
  }
}
