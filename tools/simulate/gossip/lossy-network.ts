/**
 * Extends the simulated network with datagrams and packet loss. A lost UDP packet drops the datagram, and a lost TCP
 * packet delays its connection by a retransmission timeout. Each network partition is a function that says which
 * packets it blocks, so no state is needed per pair of machines, even with a thousand of them.
 */
import type { Address, Channel, ChannelHandler } from '../../../src/base/ports.ts';
import type { Prng } from '../../../src/base/prng.ts';
import { type LinkQuality, SimLink } from '../../../src/testing/world/sim-link.ts';
import { SimNetwork } from '../../../src/testing/world/sim-network.ts';
import type { SimProcess } from '../../../src/testing/world/sim-process.ts';
import type { World } from '../../../src/testing/world/world.ts';

export interface Datagram {
  readonly bytes: Uint8Array;
  readonly from: string;
  readonly to: string;
}

/** The probabilities of packet faults, from 0 to 1. */
export interface PacketFaults {
  /** The probability that a UDP or TCP packet is lost. */
  loss: number;
  /** The probability that a datagram arrives twice. */
  duplicates: number;
  /** The probability that a datagram is delayed by up to 2 s, so that later ones overtake it. */
  reordering: number;
  /** The probability that a datagram is replayed up to a minute later. */
  replays: number;
  /** The probability that a datagram is followed by a corrupt copy, in which all but the first few bytes are random. */
  garbage: number;
}

export const NO_PACKET_FAULTS: Readonly<PacketFaults> = {
  loss: 0,
  duplicates: 0,
  reordering: 0,
  replays: 0,
  garbage: 0,
};

/** Returns true if packets from one host to the other are blocked. */
export type Barrier = (from: string, to: string, protocol: 'udp' | 'tcp') => boolean;

const QUALITY: LinkQuality = { delayMs: 0.5, jitterMs: 1, bytesPerMs: 100_000, tears: 0.05 };
const REORDERED_MS_MAX = 2000;
const REPLAYED_MS_MAX = 60_000;
/** Linux's minimum TCP retransmission timeouts, for data and for SYN packets. Each doubles with every further loss. */
const RESEND_MS = 200;
const RESEND_SYN_MS = 1000;
const RESENDS_MAX = 8;
const SEGMENT_BYTES = 1460;
/** The number of datagrams that a socket buffers for a paused process. */
const UNREAD_DATAGRAMS_MAX = 256;

interface Socket {
  readonly process: SimProcess;
  readonly onDatagram: (datagram: Datagram) => void;
  unread: number;
}

export class LossyNetwork extends SimNetwork {
  readonly faults: PacketFaults = { ...NO_PACKET_FAULTS };
  /** The extra latency of the packets to and from each host. */
  readonly lagsMs: Map<string, number> = new Map();
  /** Called with each datagram that is sent. */
  tap: ((datagram: Datagram) => void) | null = null;
  readonly #random: Prng;
  readonly #sockets: Map<string, Socket> = new Map();
  readonly #barriers: Set<Barrier> = new Set();

  constructor(world: World) {
    super(world, { quality: QUALITY, roomBytes: 128 * 1024, giveUpMs: 60_000 });
    this.#random = world.random('packets');
  }

  /** Blocks the packets that `barrier` matches, and returns a function that unblocks them. */
  block(barrier: Barrier): () => void {
    this.#barriers.add(barrier);
    return () => {
      this.#barriers.delete(barrier);
      for (const end of [...this.ends]) end.onRouteChanged();
    };
  }

  isBlocked(from: string, to: string, protocol: 'udp' | 'tcp'): boolean {
    for (const barrier of this.#barriers) if (barrier(from, to, protocol)) return true;
    return false;
  }

  delayMs(from: string, to: string): number {
    const lagMs = (this.lagsMs.get(from) ?? 0) + (this.lagsMs.get(to) ?? 0);
    return QUALITY.delayMs + this.#random.float() * QUALITY.jitterMs + lagMs;
  }

  // ---- simulated TCP connections

  override link(from: string, to: string): SimLink {
    return new LossyLink(this, from, to, this.#random);
  }

  override async connect(
    from: SimProcess,
    address: Address,
    handlerOf: (channel: Channel) => ChannelHandler,
    timeoutMs: number,
  ): Promise<Channel> {
    const lostMs = this.resendsMs(RESEND_SYN_MS) + this.resendsMs(RESEND_SYN_MS);
    if (lostMs > 0) await new Promise<void>((resolve) => from.timers.after(Math.min(lostMs, timeoutMs), resolve));
    if (lostMs >= timeoutMs) throw new Error(`no connection within ${timeoutMs} ms`);
    return await super.connect(from, address, handlerOf, timeoutMs - lostMs);
  }

  /** Returns a random delay that retransmissions add to one packet. `firstMs` is the first retransmission timeout. */
  resendsMs(firstMs: number): number {
    let resends = 0;
    while (resends < RESENDS_MAX && this.#happens(this.faults.loss)) resends += 1;
    return firstMs * (2 ** resends - 1);
  }

  // ---- simulated UDP datagrams

  bind(address: string, process: SimProcess, onDatagram: (datagram: Datagram) => void): void {
    this.#sockets.set(address, { process, onDatagram, unread: 0 });
  }

  send(datagram: Datagram): void {
    const { faults } = this;
    const [from, to] = [hostOf(datagram.from), hostOf(datagram.to)];
    this.world.noteBytes(datagram.bytes);
    this.tap?.(datagram);
    if (this.isBlocked(from, to, 'udp') || this.#happens(faults.loss)) return;
    const lateMs = this.#happens(faults.reordering) ? this.#random.float() * REORDERED_MS_MAX : 0;
    this.deliver(datagram, this.delayMs(from, to) + lateMs);
    if (this.#happens(faults.duplicates)) this.deliver(datagram, this.delayMs(from, to));
    if (this.#happens(faults.garbage)) this.deliver(this.#garbled(datagram), this.delayMs(from, to));
    if (!this.#happens(faults.replays)) return;
    this.world.schedule(null, this.#random.float() * REPLAYED_MS_MAX, () => this.deliver(datagram, 0));
  }

  /** Delivers a datagram to the process that is bound to its address, ignoring network partitions and packet faults. */
  deliver(datagram: Datagram, afterMs: number): void {
    const socket = this.#sockets.get(datagram.to);
    if (socket === undefined) return;
    if (socket.process.state !== 'running' && socket.unread >= UNREAD_DATAGRAMS_MAX) return;
    socket.unread += 1;
    this.world.schedule(socket.process, afterMs, () => {
      socket.unread -= 1;
      socket.onDatagram(datagram);
    });
  }

  #garbled(datagram: Datagram): Datagram {
    const random = this.#random;
    const length = this.#happens(0.5) ? datagram.bytes.length : random.below(200);
    const intactBytes = random.below(8);
    const bytes = Uint8Array.from({ length }, (_, at) => (at < intactBytes ? (datagram.bytes[at] ?? 0) : random.u32()));
    return { ...datagram, bytes };
  }

  #happens(share: number): boolean {
    return share > 0 && this.#random.float() < share;
  }
}

export function hostOf(address: string): string {
  return address.slice(0, address.lastIndexOf(':'));
}

/** One direction of a simulated TCP connection, which packet loss delays and a network partition blocks. */
class LossyLink extends SimLink {
  readonly #network: LossyNetwork;
  readonly #from: string;
  readonly #to: string;

  constructor(network: LossyNetwork, from: string, to: string, random: Prng) {
    super(QUALITY, random);
    this.#network = network;
    this.#from = from;
    this.#to = to;
  }

  override get cut(): boolean {
    return this.#network.isBlocked(this.#from, this.#to, 'tcp');
  }

  override latencyMs(): number {
    return this.#network.delayMs(this.#from, this.#to);
  }

  /** Returns the time at which `bytes` sent at `nowMs` have all arrived, which the slowest TCP segment determines. */
  override arrivalMs(nowMs: number, bytes: number): number {
    let lostMs = 0;
    for (let at = 0; at < bytes; at += SEGMENT_BYTES) lostMs = Math.max(lostMs, this.#network.resendsMs(RESEND_MS));
    return super.arrivalMs(nowMs, bytes) + lostMs;
  }
}
