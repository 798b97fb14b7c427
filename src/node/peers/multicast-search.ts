/**
 * Uses multicast to find nodes with the same cluster name and secret on the local network, and replies to their
 * queries. A reply contains only an address. To prevent abuse, queries with a wrong secret are ignored, a reply is
 * never larger than its query, and replies are rate-limited.
 */

import { isWildcard, parseAddress } from '../../base/address.ts';
import type { Address, Clock, Crypto, Multicast, MulticastGroup, Random, Timers } from '../../base/ports.ts';
import {
  type Datagram,
  decodeDatagram,
  encodeDatagram,
  MULTICAST_NONCE_BYTES,
} from '../../protocol/multicast-codec.ts';
import { delay } from '../../waiting.ts';
import { CANDIDATES_MAX } from './candidates.ts';

/** How long to wait for replies to a query. */
const REPLIES_MS = 1000;
const REPLIES_PER_SECOND = 10;

/** The context of the searching process, which is either a node or a standalone gossip member (vine). */
interface Searcher {
  readonly settings: {
    readonly cluster: string;
    readonly secret: Uint8Array | null;
    readonly acceptSecret?: Uint8Array;
    readonly address: string;
  };
  readonly ports: {
    readonly clock: Clock;
    readonly timers: Pick<Timers, 'after'>;
    readonly crypto: Crypto;
    readonly multicast?: Multicast;
  };
  readonly random: Random;
}

export class MulticastSearch {
  readonly #context: Searcher;
  /** The name of the option that enables the search, for use in error messages. */
  readonly #option: string;
  readonly #group: Address;
  #opening: Promise<MulticastGroup> | null = null;
  #isStopped = false;
  /** The nonce of the current query. */
  #nonce: Uint8Array = new Uint8Array(MULTICAST_NONCE_BYTES);
  #found: Address[] = [];
  /** The number of queries received in the current second, for rate limiting. */
  #replies = 0;
  #secondMs = Number.NEGATIVE_INFINITY;

  constructor(context: Searcher, group: Address, option = '--join multicast') {
    this.#option = option;
    this.#context = context;
    this.#group = group;
  }

  /**
   * Joins the multicast group and starts replying to queries. If that fails, the promise is rejected and the call can
   * be retried.
   */
  listen(): Promise<MulticastGroup> {
    this.#opening ??= this.#open();
    return this.#opening;
  }

  async #open(): Promise<MulticastGroup> {
    const { multicast } = this.#context.ports;
    try {
      if (multicast === undefined) throw new Error('multicast is not available in this environment');
      const group = await multicast.open(this.#group, (bytes, from) => this.#onDatagram(bytes, from));
      if (this.#isStopped) group.close();
      return group;
    } catch (error) {
      this.#opening = null;
      throw error;
    }
  }

  /** Sends a query and returns the addresses of the nodes that replied in time. Rejects if there were none. */
  async addresses(): Promise<readonly Address[]> {
    const { settings, ports, random } = this.#context;
    const group = await this.listen();
    const nonce = new Uint8Array(MULTICAST_NONCE_BYTES);
    random.fill(nonce);
    this.#nonce = nonce;
    this.#found = [];
    const question = encodeDatagram({ nonce, cluster: settings.cluster, address: null }, settings.secret, ports.crypto);
    await group.ask(question);
    await delay(this.#context.ports.timers, REPLIES_MS);
    if (this.#found.length > 0) return this.#found;
    const secret = settings.secret === null ? 'without a secret' : "with this node's secret";
    throw new Error(
      `no member of cluster '${settings.cluster}' ${secret} replied; the other members also need ${this.#option}`,
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#opening?.then(
      (group) => group.close(),
      () => undefined,
    );
  }

  #onDatagram(bytes: Uint8Array, from: Address): void {
    const { settings, ports } = this.#context;
    const { secret, acceptSecret } = settings;
    const datagram =
      decodeDatagram(bytes, secret, ports.crypto) ??
      (acceptSecret === undefined ? null : decodeDatagram(bytes, acceptSecret, ports.crypto));
    if (this.#isStopped || datagram === null || datagram.cluster !== settings.cluster) return;
    const isOwn = datagram.nonce.every((byte, at) => byte === this.#nonce[at]);
    if (datagram.address === null) {
      if (!isOwn) void this.#reply(datagram, from);
    } else if (isOwn && this.#found.length < CANDIDATES_MAX) {
      const address = parseAddress(datagram.address);
      // A gossip member that listens on all interfaces is reachable at the source address of its reply.
      if (address !== null) this.#found.push(isWildcard(address.host) ? { ...address, host: from.host } : address);
    }
  }

  async #reply({ nonce, cluster }: Datagram, to: Address): Promise<void> {
    const { settings, ports } = this.#context;
    const nowMs = ports.clock.monotonicMs();
    if (nowMs - this.#secondMs >= 1000) {
      this.#secondMs = nowMs;
      this.#replies = 0;
    }
    this.#replies += 1;
    if (this.#replies > REPLIES_PER_SECOND) return;
    const reply = encodeDatagram({ nonce, cluster, address: settings.address }, settings.secret, ports.crypto);
    const group = await this.#opening;
    if (!this.#isStopped) group?.answer(reply, to);
  }
}
