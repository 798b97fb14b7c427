/**
 * Sends and receives gossip messages over UDP. Before the first message to a member, a handshake establishes a link: a
 * session with its own keys and replay protection (V2 to V4). Every later datagram has this layout:
 *
 *     0xD6 · kind · incarnation u53 · nonce u53 · cookie u53 · counter u48 · messages (encrypted if there is a secret)
 */
import { assert } from '../../../base/assert.ts';
import { type GossipContext, randomId } from '../context.ts';
import { DATAGRAM_BYTES_MAX, GOSSIP_FIRST_BYTE, MEMBERS_MAX } from '../limits.ts';
import type { Member } from '../members/member.ts';
import { concatBytes, decode, encode, struct, u8, u48, u53 } from './fields.ts';
import {
  COOKIE_PERIOD_MS,
  type Greeting,
  type Handshake,
  Kind,
  plainView,
  TAG_BYTES,
  type VerifiedGreeting,
} from './handshake.ts';
import { Link } from './link.ts';
import { MESSAGE, type Message, readMessages } from './messages.ts';

const HEADER = struct({ first: u8, kind: u8, id: u53, nonce: u53, cookie: u53, counter: u48 });
const HEADER_BYTES = 29;
export const PAYLOAD_BYTES_MAX: number = DATAGRAM_BYTES_MAX - HEADER_BYTES - TAG_BYTES;

const HELLOS = 4;
const QUEUED_MAX = 32;
const LINKS_MAX = 6 * MEMBERS_MAX;
/**
 * How many idle links are retained per live member. More than one is needed because both sides may have started a
 * handshake, and each sends on the link on which it last received.
 */
const LINKS_RETAINED = 3;
/**
 * How long an idle link is retained. It must outlast the link's cookie, or a replayed datagram could recreate the link.
 */
const LINK_IDLE_MS = 3 * COOKIE_PERIOD_MS;
/** How long an unconfirmed link may be used. Within this time, the peer can still create its end from the cookie. */
const UNCONFIRMED_MS = 0.8 * COOKIE_PERIOD_MS;

/** A handshake in progress with one member. The hello sent to `addresses[n]` uses the nonce `nonce + n`. */
interface PendingHandshake {
  readonly nonce: number;
  readonly addresses: readonly string[];
  readonly queued: Uint8Array[];
  hellosLeft: number;
}

export class Datagrams {
  readonly #context: GossipContext;
  readonly #handshake: Handshake;
  readonly #onMessages: (messages: readonly Message[], link: Link) => void;
  /** The links to each peer, keyed by its incarnation. The first link in each list is used for sending. */
  readonly #links = new Map<number, Link[]>();
  readonly #pendingHandshakes = new Map<Member, PendingHandshake>();
  #linkCount = 0;

  constructor(
    context: GossipContext,
    handshake: Handshake,
    onMessages: (messages: readonly Message[], link: Link) => void,
  ) {
    this.#context = context;
    this.#handshake = handshake;
    this.#onMessages = onMessages;
  }

  sendMessage(member: Member, message: Message): void {
    this.send(member, encode(MESSAGE, message));
  }

  reply(link: Link, message: Message): void {
    this.#sendOn(link, encode(MESSAGE, message));
  }

  /** Sends already encoded messages to a member, starting a handshake first if there is no usable link. */
  send(member: Member, payload: Uint8Array): void {
    const link = this.linkTo(member);
    if (link === null) this.greet(member, payload);
    else this.#sendOn(link, payload);
  }

  linkTo(member: Member): Link | null {
    const link = this.#links.get(member.id)?.[0];
    return link !== undefined && (link.isConfirmed || this.#context.nowMs - link.lastReceivedMs < UNCONFIRMED_MS)
      ? link
      : null;
  }

  /** Starts a handshake at all of the member's addresses, and sends `payload` to the first one that replies (V6). */
  greet(member: Member, payload: Uint8Array): void {
    let call = this.#pendingHandshakes.get(member);
    if (call === undefined) {
      const addresses = member.routes.filter((address) => this.#handshake.isAllowedAddress(address));
      call = { nonce: Math.floor(randomId(this.#context.ports.random) / 2), addresses, queued: [], hellosLeft: HELLOS };
      this.#pendingHandshakes.set(member, call);
      this.#sendHello(call);
    }
    if (call.queued.length < QUEUED_MAX) call.queued.push(payload);
  }

  tick(): void {
    for (const [member, call] of this.#pendingHandshakes) {
      if (call.hellosLeft === 0) this.#pendingHandshakes.delete(member);
      else this.#sendHello(call);
    }
  }

  /**
   * Marks all links as unconfirmed. Called when peers have declared this member dead and may have dropped their ends.
   */
  markLinksUnconfirmed(): void {
    for (const links of this.#links.values()) for (const link of links) link.isConfirmed = false;
  }

  sweep(isLive: (id: number) => boolean): void {
    const { nowMs } = this.#context;
    for (const [id, links] of this.#links) {
      const count = isLive(id) ? LINKS_RETAINED : 0;
      if (links.length <= count) continue;
      const retained = links.filter((link, at) => at < count || nowMs - link.lastReceivedMs < LINK_IDLE_MS);
      this.#linkCount -= links.length - retained.length;
      if (retained.length === 0) this.#links.delete(id);
      else this.#links.set(id, retained);
    }
  }

  received(datagram: Uint8Array, from: string): void {
    if (!this.#handshake.admitSender(from)) return;
    const kind = datagram[0] === GOSSIP_FIRST_BYTE && datagram.length <= DATAGRAM_BYTES_MAX ? datagram[1] : undefined;
    if (kind === Kind.fromCaller || kind === Kind.fromCallee) {
      // Count the rejection without logging it. Networks duplicate datagrams, and a restarted member receives datagrams
      // meant for its previous run.
      if (!this.#open(plainView(datagram), from)) this.#context.counts.refused += 1;
      return;
    }
    const greeting = this.#handshake.read(datagram, kind === Kind.challenge ? kind : Kind.hello, from);
    if (greeting === null) return;
    if (kind === Kind.challenge) return this.#onChallenge(greeting);
    const cookie = this.#handshake.cookie(greeting, from, 0);
    this.#emit(this.#handshake.greeting(Kind.challenge, greeting.nonce, cookie, greeting.secretIndex), from);
  }

  #sendHello(call: PendingHandshake): void {
    call.hellosLeft -= 1;
    for (const [at, address] of call.addresses.entries())
      this.#emit(this.#handshake.greeting(Kind.hello, call.nonce + at), address);
  }

  #onChallenge(greeting: VerifiedGreeting): void {
    for (const [member, call] of this.#pendingHandshakes) {
      const at = greeting.nonce - call.nonce;
      if (at < 0 || at >= call.addresses.length) continue;
      const address = call.addresses[at] as string;
      if (!member.recordReply(greeting.id, address)) return;
      this.#pendingHandshakes.delete(member);
      const link = this.#newLink(greeting, address, true);
      this.#prefer(link);
      for (const payload of call.queued) this.#sendOn(link, payload);
      return;
    }
  }

  #open(datagram: Uint8Array, from: string): boolean {
    const header = decode(HEADER, datagram.subarray(0, HEADER_BYTES));
    const link = header && this.#linkOf(header, header.kind === Kind.fromCallee, from);
    if (header === null || link === null) return false;
    const payload = this.#handshake.open(link.keys, header.counter, datagram.subarray(HEADER_BYTES));
    const messages = payload && readMessages(payload);
    if (messages === null || !link.admit(header.counter)) return false;
    link.isConfirmed = true;
    this.#prefer(link);
    this.#onMessages(messages, link);
    return true;
  }

  /**
   * Returns the link that a datagram belongs to, or null if there is none. The initiator's first datagram echoes the
   * handshake cookie, from which a new link is created. The link is stored only after the datagram is authenticated.
   */
  #linkOf(header: Greeting, isCaller: boolean, from: string): Link | null {
    const known = this.#links
      .get(header.id)
      ?.find(({ nonce, cookie }) => nonce === header.nonce && cookie === header.cookie);
    if (known !== undefined) return known.isCaller === isCaller ? known : null;
    if (isCaller || this.#linkCount >= LINKS_MAX) return null;
    const greeting = this.#handshake.verifyCookie(header, from);
    return greeting && this.#newLink(greeting, from, false);
  }

  #newLink(greeting: VerifiedGreeting, address: string, isCaller: boolean): Link {
    const link = new Link(greeting, address, isCaller, this.#handshake.keys(greeting, isCaller));
    // Start above every counter that this process has used on any link, so that a nonce is never reused with the same
    // key.
    link.counter = this.#context.counts.datagramsSent;
    return link;
  }

  #prefer(link: Link): void {
    link.lastReceivedMs = this.#context.nowMs;
    const links = this.#links.get(link.id) ?? [];
    if (links[0] === link) return;
    const others = links.filter((other) => other !== link);
    this.#linkCount += 1 + others.length - links.length;
    this.#links.set(link.id, [link].concat(others));
  }

  #sendOn(link: Link, payload: Uint8Array): void {
    link.counter += 1;
    const { nonce, cookie, counter } = link;
    const kind = link.isCaller ? Kind.fromCaller : Kind.fromCallee;
    const header = encode(HEADER, { first: GOSSIP_FIRST_BYTE, kind, id: this.#context.id, nonce, cookie, counter });
    this.#emit(concatBytes([header, this.#handshake.seal(link.keys, counter, payload)]), link.address);
  }

  #emit(datagram: Uint8Array, to: string): void {
    assert(datagram.length <= DATAGRAM_BYTES_MAX, 'a gossip datagram must not exceed 1,200 bytes');
    const { counts, ports, isStopped } = this.#context;
    if (isStopped) return;
    counts.datagramsSent += 1;
    counts.bytesSent += datagram.length;
    ports.send(datagram, to);
  }
}
