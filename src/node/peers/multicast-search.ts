/**
 * Finds nodes of the same cluster name and secret in this network: asks the group who is there, and answers those who ask. All
 * that an answer brings is an address. To strangers nothing is answered, to anybody no more than it has sent, and to all
 * together only so often.
 */
import { isWildcard, parseAddress } from '../../base/address.ts';
import type { Address, Clock, Crypto, Multicast, MulticastGroup, Random } from '../../base/ports.ts';
import {
  type Datagram,
  decodeDatagram,
  encodeDatagram,
  MULTICAST_NONCE_BYTES,
} from '../../protocol/multicast-codec.ts';
import { CANDIDATES_MAX } from './candidates.ts';

/** So long answers are waited for. */
const ANSWERS_MS = 1000;
const ANSWERS_PER_SECOND = 10;

/** A node, or a vine without one. */
interface Searcher {
  readonly settings: {
    readonly cluster: string;
    readonly secret: Uint8Array | null;
    readonly acceptSecret?: Uint8Array;
    readonly address: string;
  };
  readonly ports: { readonly clock: Clock; readonly crypto: Crypto; readonly multicast?: Multicast };
  readonly random: Random;
  pause(ms: number): Promise<void>;
}

export class MulticastSearch {
  readonly #context: Searcher;
  /** How users ask for the search, for messages. */
  readonly #option: string;
  readonly #group: Address;
  #opening: Promise<MulticastGroup> | null = null;
  #isStopped = false;
  /** Of the question that is open. */
  #nonce: Uint8Array = new Uint8Array(MULTICAST_NONCE_BYTES);
  #found: Address[] = [];
  /** In the present second. */
  #answers = 0;
  #secondMs = Number.NEGATIVE_INFINITY;

  constructor(context: Searcher, group: Address, option = '--join multicast') {
    this.#option = option;
    this.#context = context;
    this.#group = group;
  }

  /** From now on those who ask are answered. Rejects with an Error that says why not; then it may be tried again. */
  listen(): Promise<MulticastGroup> {
    this.#opening ??= this.#open();
    return this.#opening;
  }

  async #open(): Promise<MulticastGroup> {
    const { multicast } = this.#context.ports;
    try {
      if (multicast === undefined) throw new Error('there is no multicast here');
      const group = await multicast.open(this.#group, (bytes, from) => this.#heard(bytes, from));
      if (this.#isStopped) group.close();
      return group;
    } catch (error) {
      this.#opening = null;
      throw error;
    }
  }

  /** Where others are who have answered in time. */
  async addresses(): Promise<readonly Address[]> {
    const { settings, ports, random } = this.#context;
    const group = await this.listen();
    const nonce = new Uint8Array(MULTICAST_NONCE_BYTES);
    random.fill(nonce);
    this.#nonce = nonce;
    this.#found = [];
    const question = encodeDatagram({ nonce, cluster: settings.cluster, address: null }, settings.secret, ports.crypto);
    await group.ask(question);
    await this.#context.pause(ANSWERS_MS);
    if (this.#found.length > 0) return this.#found;
    const secret = settings.secret === null ? 'without a secret' : "with this node's secret";
    throw new Error(
      `nobody of the cluster '${settings.cluster}' ${secret} answers; the others need ${this.#option}, too`,
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#opening?.then(
      (group) => group.close(),
      () => undefined,
    );
  }

  #heard(bytes: Uint8Array, from: Address): void {
    const { settings, ports } = this.#context;
    const { secret, acceptSecret } = settings;
    const datagram =
      decodeDatagram(bytes, secret, ports.crypto) ??
      (acceptSecret === undefined ? null : decodeDatagram(bytes, acceptSecret, ports.crypto));
    if (this.#isStopped || datagram === null || datagram.cluster !== settings.cluster) return;
    const isOwn = datagram.nonce.every((byte, at) => byte === this.#nonce[at]);
    if (datagram.address === null) {
      if (!isOwn) void this.#answer(datagram, from);
    } else if (isOwn && this.#found.length < CANDIDATES_MAX) {
      const address = parseAddress(datagram.address);
      // A vine that listens on all interfaces is reached where its answer came from.
      if (address !== null) this.#found.push(isWildcard(address.host) ? { ...address, host: from.host } : address);
    }
  }

  async #answer({ nonce, cluster }: Datagram, to: Address): Promise<void> {
    const { settings, ports } = this.#context;
    const nowMs = ports.clock.monotonicMs();
    if (nowMs - this.#secondMs >= 1000) {
      this.#secondMs = nowMs;
      this.#answers = 0;
    }
    this.#answers += 1;
    if (this.#answers > ANSWERS_PER_SECOND) return;
    const answer = encodeDatagram({ nonce, cluster, address: settings.address }, settings.secret, ports.crypto);
    const group = await this.#opening;
    if (!this.#isStopped) group?.answer(answer, to);
  }
}
