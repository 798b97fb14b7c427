/**
 * The SWIM failure detector. Probes one member at a time, first directly and then through other members, and lengthens
 * its timeouts when this member itself seems unhealthy, as in Lifeguard (V6 to V8). Timeouts are counted in 250 ms
 * ticks.
 */
import { isLive, type Member } from './members/member.ts';
import type { Parts } from './parts.ts';
import { encode } from './wire/fields.ts';
import type { Link } from './wire/link.ts';
import { type Ack, MESSAGE, type Ping } from './wire/messages.ts';

/** The base length, in ticks, of each of a probe's two phases: the direct ping and the indirect pings. */
const HALF_TICKS = 2;
const HELPERS = 3;
const HEALTH_PENALTY_MAX = 8;
const RELAYS_MAX = 64;
/**
 * UDP is considered blocked after this many probes in a row were acknowledged over TCP with no datagram in between.
 * Ordinary packet loss is unlikely to explain that.
 */
const BLOCKED_AFTER = 5;

interface Probe {
  readonly target: Member;
  readonly sequence: number;
  readonly sentMs: number;
  /** The target's refutation number when the probe started. If the number has risen since, the target is alive. */
  readonly refutation: number;
  readonly halfTicks: number;
  readonly isRepeated: boolean;
  ticks: number;
  isAcknowledged: boolean;
  /**
   * True if other members were asked to ping the target and none has replied, which suggests a local network problem.
   */
  areHelpersSilent: boolean;
}

export class Prober {
  readonly #parts: Parts;
  /** The members still to be probed in this round. The next one is at the end of the array. */
  readonly #order: Member[] = [];
  /** The pings that this member sent on behalf of other members, keyed by the local sequence number. */
  readonly #relays = new Map<number, { readonly link: Link; readonly sequence: number }>();
  /** Other members that have the same name as this one and have not yet acknowledged a probe. */
  readonly #sameNameMembers = new Set<Member>();
  #probe: Probe | null = null;
  #sequence = 0;
  #healthPenalty = 0;
  #tcpAckCount = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /**
   * Adds a newly live member at a random position in the probe order. A member with the same name as this one is probed
   * next: it is either this member's dead previous run, or a name conflict that must be reported.
   */
  onMemberJoined(member: Member): void {
    const { self } = this.#parts.members;
    if (member.name !== self.name) return this.#shuffleIn(member);
    this.#sameNameMembers.add(member);
    member.reachedAt ??= member.addresses.every((address) => self.addresses.includes(address))
      ? (member.addresses[0] ?? null)
      : null;
  }

  penalizeLocalHealth(): void {
    this.#healthPenalty = Math.min(HEALTH_PENALTY_MAX, this.#healthPenalty + 1);
  }

  tick(hasPaused: boolean): void {
    const probe = this.#probe;
    if (hasPaused) this.penalizeLocalHealth();
    if (probe === null) return this.#startProbe(this.#next());
    // Restart the probe after a process pause, but only once, so that a member that pauses often still detects
    // failures.
    if (hasPaused && !probe.isAcknowledged && !probe.isRepeated && isLive(probe.target))
      return this.#startProbe(probe.target, true);
    probe.ticks += 1;
    if (probe.ticks === probe.halfTicks && !probe.isAcknowledged) this.#probeIndirectly(probe);
    if (probe.ticks < 2 * (probe.isAcknowledged ? HALF_TICKS : probe.halfTicks)) return;
    this.#finishProbe(probe);
    this.#startProbe(this.#next());
  }

  onDatagram(link: Link): void {
    const member = this.#parts.members.get(link.id);
    this.#tcpAckCount = 0;
    if (member === undefined) return;
    member.tcpAckCount = 0;
    member.recordReply(link.id, link.address);
  }

  onPing({ sequence, records }: Ping, from: number): Ack {
    const { members, map, time } = this.#parts;
    for (const record of records) members.merge(record);
    return {
      kind: 'ack',
      sequence,
      records: members.recordsFor(from),
      timeMs: time.nowMs,
      mapSum: map.sum,
      memberSum: members.sum,
    };
  }

  /**
   * Handles the acknowledgement of a ping.
   * @param requestedMs The monotonic time at which the ping was sent over TCP, or undefined if it was sent over UDP.
   */
  onAck(ack: Ack, requestedMs?: number): void {
    const { members, datagrams, time, schedule } = this.#parts;
    for (const record of ack.records) members.merge(record);
    const relay = this.#relays.get(ack.sequence);
    if (relay !== undefined) {
      this.#relays.delete(ack.sequence);
      datagrams.reply(relay.link, { kind: 'pinged', sequence: relay.sequence, isAlive: true });
    }
    const probe = this.#probe;
    if (probe?.sequence !== ack.sequence) return;
    probe.isAcknowledged = true;
    time.sample(ack.timeMs, requestedMs ?? probe.sentMs);
    schedule.compare(probe.target, ack, requestedMs !== undefined && this.#isBlocked(probe.target));
  }

  /** Handles an indirect probe request: pings the member `id` on behalf of the member at the other end of `link`. */
  onIndirectPing(link: Link, sequence: number, id: number): void {
    const { members, datagrams } = this.#parts;
    const target = members.get(id);
    datagrams.reply(link, { kind: 'pinged', sequence, isAlive: false });
    if (target === undefined) return;
    this.#sequence += 1;
    this.#relays.set(this.#sequence, { link, sequence });
    if (this.#relays.size > RELAYS_MAX) this.#relays.delete(this.#relays.keys().next().value as number);
    datagrams.sendMessage(target, this.#ping(target, this.#sequence));
  }

  onIndirectReply(sequence: number, isAlive: boolean): void {
    if (this.#probe?.sequence !== sequence) return;
    this.#probe.areHelpersSilent = false;
    this.#probe.isAcknowledged ||= isAlive;
  }

  #shuffleIn(member: Member): void {
    const order = this.#order;
    const at = this.#parts.context.randomBelow(order.length + 1);
    order.push(order[at] ?? member);
    order[at] = member;
  }

  #next(): Member | undefined {
    const { live } = this.#parts.members;
    for (const namesake of this.#sameNameMembers) {
      if (isLive(namesake)) return namesake;
      this.#sameNameMembers.delete(namesake);
    }
    while (this.#order.length > 0) {
      const member = this.#order.pop() as Member;
      if (isLive(member)) return member;
    }
    for (const member of live) this.#shuffleIn(member);
    return this.#order.pop();
  }

  #ping(target: Member, sequence: number): Ping {
    return { kind: 'ping', sequence, records: this.#parts.members.recordsFor(target.id) };
  }

  #startProbe(target: Member | undefined, isRepeated = false): void {
    this.#probe = null;
    if (target === undefined) return;
    this.#sequence += 1;
    this.#probe = {
      target,
      sequence: this.#sequence,
      sentMs: this.#parts.context.nowMs,
      refutation: target.refutation,
      halfTicks: HALF_TICKS * (1 + this.#healthPenalty),
      isRepeated,
      ticks: 0,
      isAcknowledged: false,
      areHelpersSilent: false,
    };
    target.isReplaced = false;
    this.#parts.datagrams.sendMessage(target, this.#ping(target, this.#sequence));
  }

  #probeIndirectly(probe: Probe): void {
    const { context, members, datagrams, requests } = this.#parts;
    const { target, sequence } = probe;
    const ping = this.#ping(target, sequence);
    const candidates = members.live.filter((member) => member !== target && member.state === 'alive');
    const helpers = context.sample(candidates, HELPERS);
    probe.areHelpersSilent = helpers.length > 0;
    for (const helper of helpers) datagrams.sendMessage(helper, { kind: 'pingFor', sequence, target: target.id });
    datagrams.greet(target, encode(MESSAGE, ping));
    const requestedMs = context.nowMs;
    void requests.request(target, ping).then((reply) => reply?.kind === 'ack' && this.onAck(reply, requestedMs));
  }

  #isBlocked(target: Member): boolean {
    target.tcpAckCount += 1;
    this.#tcpAckCount += 1;
    if (Math.max(target.tcpAckCount, this.#tcpAckCount) < BLOCKED_AFTER) return false;
    this.#parts.context.warn('UDP is blocked: gossip goes by TCP, and more slowly', {
      member: target.name,
      address: target.reachedAt,
    });
    return true;
  }

  #finishProbe({ target, sequence, refutation, ticks, isAcknowledged, areHelpersSilent }: Probe): void {
    const { context, members, datagrams } = this.#parts;
    if (isAcknowledged) {
      // Shorten the probe timeout again only if the reply would also have met the base timeout.
      if (ticks <= 2 * HALF_TICKS) this.#healthPenalty = Math.max(0, this.#healthPenalty - 1);
      if (this.#sameNameMembers.delete(target)) this.#reportNameConflict(target);
      return;
    }
    if (areHelpersSilent) this.penalizeLocalHealth();
    if (!isLive(target) || target.refutation !== refutation) return;
    if (target.isReplaced) return members.declare(target, 'dead');
    members.declare(target, 'suspect', [context.id]);
    context.counts.suspicions += 1;
    context.listener.suspected?.(target.info());
    datagrams.sendMessage(target, this.#ping(target, sequence));
  }

  #reportNameConflict(other: Member): void {
    const { context, members } = this.#parts;
    const keepsName = members.self.isOlderThan(other);
    context.warn('two gossip members have one name: the older keeps it; give the other a name of its own', {
      name: other.name,
      other: other.addresses,
      keepsName,
    });
    context.listener.nameShared?.(other.info(), keepsName);
  }
}
