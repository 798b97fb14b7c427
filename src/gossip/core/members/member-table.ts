/**
 * The SWIM membership table. Merges member records from peers, declares suspects dead when their timeout expires, and
 * refutes claims that this member has failed (V5 to V9, V11).
 */

import { isLoopback } from '../../../base/address.ts';
import { addToChecksum, hashOf } from '../checksum.ts';
import type { GossipContext } from '../context.ts';
import { ADDRESSES_MAX, MEMBERS_MAX } from '../limits.ts';
import { hostOf } from '../wire/private-address.ts';
import { ACCUSERS_MAX, ADDRESS_BYTES_MAX, isLive, Member, type MemberRecord, NO_ACCUSERS, STATES } from './member.ts';

const SUSPICION_MS = 4000;
/**
 * The suspicion timeout multiplier, indexed by the number of members that suspect the target. It falls logarithmically
 * from 6 to 1 as others confirm the suspicion, as in Lifeguard.
 */
const SUSPICION_FACTORS = [6, 6, 2.85, 1];
const RETIRE_MS = 10 * 60_000;
const FORGET_MS = 24 * 3_600_000;
/**
 * How many of its own addresses a member learns from peers. Each one costs a broadcast and may displace the address of
 * a local interface.
 */
const LEARNED_ADDRESSES_MAX = 2;

export interface MemberEvents {
  /** Called when a member's current record should be broadcast to the group. */
  spread(member: Member): void;
  onMemberJoined(member: Member): void;
  /** Called when this member has refuted a claim that it is suspect or, if `wasDead` is true, dead. */
  onRefuted(wasDead: boolean): void;
}

export class MemberTable {
  readonly self: Member;
  /** The other members that are alive or suspect. */
  readonly live: Member[] = [];
  /** The checksum of the live members and of the dead members that still count as quorum replicas (V17). */
  sum = 0;
  readonly #context: GossipContext;
  readonly #events: MemberEvents;
  readonly #announcer: Announcer;
  readonly #others = new Map<number, Member>();
  readonly #suspects = new Set<Member>();
  /** The members that are dead, retired or have left, in the order in which this member learned of it. */
  readonly #gone = new Set<Member>();
  #learnedAddressCount = 0;
  #neighbour: Member | undefined;

  constructor(context: GossipContext, events: MemberEvents) {
    const { name, addresses } = context.settings;
    this.#context = context;
    this.#events = events;
    this.#announcer = new Announcer(context);
    const advertised = addresses.filter(({ length }) => length <= ADDRESS_BYTES_MAX).slice(0, ADDRESSES_MAX);
    this.self = new Member({ id: context.id, name, startedMs: 0, addresses: advertised });
    this.self.state = 'alive';
    this.sum = hashOfMember(this.self);
  }

  get(id: number): Member | undefined {
    return this.#others.get(id);
  }

  isLive(id: number): boolean {
    const member = this.#others.get(id);
    return member !== undefined && isLive(member);
  }

  /** Returns all known members in any state, starting with this one. */
  all(): Member[] {
    return [this.self, ...this.#others.values()];
  }

  /**
   * The live member with the next higher ID, wrapping around to the lowest. Undefined if no other member is live (V16).
   */
  get neighbour(): Member | undefined {
    const own = this.self.id;
    const distance = ({ id }: Member): number => id - own + (id > own ? 0 : 2 ** 53);
    if (this.live.length > 0) this.#neighbour ??= this.live.reduce((a, b) => (distance(a) < distance(b) ? a : b));
    return this.#neighbour;
  }

  /** Returns the members that failed rather than left, and so may come back. */
  lost(): Member[] {
    return [...this.#gone].filter(({ state }) => state !== 'left');
  }

  /**
   * Returns the records to include in a probe or state sync with the member `id`: this member's record, plus the peer's
   * own record if it is not marked alive here, so that the peer can refute it.
   */
  recordsFor(id: number): MemberRecord[] {
    const other = this.#others.get(id);
    const members = other === undefined || other.state === 'alive' ? [this.self] : [this.self, other];
    return members.map((member) => member.record(this.#context.nowMs));
  }

  /** Applies a member record if it is newer than the local one, and rebroadcasts it unless `spreads` is false. */
  merge(record: MemberRecord, spreads = true): void {
    if (record.id === this.self.id) return this.#refute(record);
    const known = this.#others.get(record.id);
    if (known !== undefined && this.#isPremature(record, known))
      return this.merge({ ...record, state: 'suspect', ageMs: 0 });
    const member = known ?? this.#add(record);
    if (member === null) return;
    const order = known === undefined ? 1 : compare(record, known);
    const wasLive = isLive(member);
    if (order > 0) this.#apply(member, record);
    const isConfirmed = order === 0 && this.#confirm(member, record.accusers);
    if (spreads && (order > 0 || isConfirmed) && (wasLive || isLive(member))) this.#events.spread(member);
  }

  /**
   * Merges a peer's full member list. A member that the peer lists as dead but that is live here only becomes suspect,
   * because the peer may merely have been partitioned from it (V7).
   */
  mergeList(records: readonly MemberRecord[], spreads: boolean): void {
    for (const record of records) {
      const isUnconfirmedDeath = (record.state === 'dead' || record.state === 'retired') && this.isLive(record.id);
      this.merge(
        isUnconfirmedDeath ? { ...record, state: 'suspect', accusers: NO_ACCUSERS, ageMs: 0 } : record,
        spreads || isUnconfirmedDeath,
      );
    }
  }

  /** Changes a member's state based on this member's own observation, rather than on a record from a peer. */
  declare(member: Member, state: 'suspect' | 'dead' | 'retired', accusers: readonly number[] = NO_ACCUSERS): void {
    this.merge({ ...member.record(this.#context.nowMs), state, accusers });
  }

  /** Advertises an additional address at which a peer has reached this member, for example through port forwarding. */
  reachedAt(address: string): void {
    const { self } = this;
    if (self.addresses.includes(address) || this.#learnedAddressCount === LEARNED_ADDRESSES_MAX) return;
    if (self.addresses.length > 0 && isLoopback(hostOf(address))) return;
    this.#learnedAddressCount += 1;
    self.addresses = [address, ...self.addresses].slice(0, ADDRESSES_MAX);
    self.refutation += 1;
    this.#events.spread(self);
  }

  /**
   * Declares suspects dead once their suspicion timeout has expired.
   * @param pausedMs How long this process was paused. Timeouts are extended by it, since no refutation could be
   *   received during the pause (V8).
   */
  tick(pausedMs: number): void {
    const { nowMs } = this.#context;
    for (const member of this.#suspects) {
      member.sinceMs = Math.min(nowMs, member.sinceMs + pausedMs);
      if (nowMs - member.sinceMs < this.#suspicionMs(member)) continue;
      this.declare(member, 'dead', member.accusers.length > 0 ? member.accusers : [this.self.id]);
    }
    this.#announcer.tick();
  }

  /**
   * Retires dead members, which removes them from quorums, and forgets members that have been gone for 24 hours (V9,
   * V20).
   */
  sweep(): void {
    const { nowMs } = this.#context;
    this.#announcer.sweep();
    for (const member of this.#gone) if (nowMs - member.sinceMs >= FORGET_MS) this.#forget(member);
    const dead = [...this.#gone].filter(({ state }) => state === 'dead');
    if (dead.length === 0) return;
    const living = new Set([this.self, ...this.live].map(({ name }) => name));
    const missing = new Set(dead.map(({ name }) => name).filter((name) => !living.has(name)));
    const isMajority = living.size > missing.size;
    for (const member of dead) {
      if (living.has(member.name) || (isMajority && nowMs - member.sinceMs >= RETIRE_MS))
        this.declare(member, 'retired');
    }
  }

  /**
   * Returns true if a record declares a member dead after a suspicion that this member has known of for less than 3 s.
   * The suspicion may have run its course across a network partition, where the suspect could not refute it.
   */
  #isPremature({ state, accusers, refutation }: MemberRecord, known: Member): boolean {
    if (state !== 'dead' || accusers.length === 0 || !isLive(known)) return false;
    const isSuspected = known.state === 'suspect' && known.refutation === refutation;
    return !isSuspected || this.#context.nowMs - known.sinceMs < SUSPICION_MS * 0.75;
  }

  #suspicionMs({ accusers }: Member): number {
    const count = this.live.length + 1;
    const factor = count <= ACCUSERS_MAX ? 1 : (SUSPICION_FACTORS[accusers.length] as number);
    return SUSPICION_MS * Math.max(1, Math.log10(count)) * factor;
  }

  #refute(record: MemberRecord): void {
    const { self } = this;
    if (compare(record, self) <= 0 || record.refutation < self.refutation) return;
    self.refutation = record.refutation + 1;
    this.#events.onRefuted(!isLive(record));
    this.#events.spread(self);
  }

  #add(record: MemberRecord): Member | null {
    if (record.ageMs >= FORGET_MS) return null;
    if (this.#others.size + 1 >= MEMBERS_MAX) {
      if (!isLive(record)) return null;
      const gone = [...this.#gone];
      const spare = gone.find(({ state }) => state !== 'dead') ?? gone[0];
      if (spare === undefined) {
        this.#context.warn('gossip has 5,000 members and takes no more', { member: record.name });
        return null;
      }
      this.#forget(spare);
    }
    const member = new Member(record);
    this.#others.set(member.id, member);
    return member;
  }

  #forget(member: Member): void {
    this.sum = addToChecksum(this.sum, -hashOfMember(member));
    this.#others.delete(member.id);
    this.#gone.delete(member);
  }

  #apply(member: Member, record: MemberRecord): void {
    const wasLive = isLive(member);
    const hashBefore = hashOfMember(member);
    member.state = record.state;
    member.refutation = record.refutation;
    member.addresses = record.addresses;
    member.accusers = record.accusers.length > 0 ? record.accusers : NO_ACCUSERS;
    member.sinceMs = Math.floor(this.#context.nowMs) - record.ageMs;
    this.sum = addToChecksum(this.sum, hashOfMember(member) - hashBefore);
    if (member.state === 'suspect') this.#suspects.add(member);
    else this.#suspects.delete(member);
    if (isLive(member)) this.#gone.delete(member);
    else this.#gone.add(member);
    if (wasLive === isLive(member)) return;
    this.#neighbour = undefined;
    if (wasLive) {
      this.live.splice(this.live.indexOf(member), 1);
      this.#announcer.onMemberGone(member, this.live);
    } else {
      this.live.push(member);
      this.#events.onMemberJoined(member);
      this.#announcer.onMemberJoined(member);
    }
  }

  /** Adds members to the list of those that suspect `member`. Returns true if the list grew. */
  #confirm(member: Member, accusers: readonly number[]): boolean {
    if (member.state !== 'suspect') return false;
    const before = member.accusers.length;
    member.accusers = [...new Set([...member.accusers, ...accusers])].slice(0, ACCUSERS_MAX);
    return member.accusers.length > before;
  }
}

/** Returns a positive number if `record` supersedes the known state of the member. The `left` state is final (V11). */
function compare(record: MemberRecord, known: Member): number {
  if (known.state === 'left') return -1;
  if (record.state === 'left') return 1;
  return record.refutation - known.refutation || STATES.indexOf(record.state) - STATES.indexOf(known.state);
}

function hashOfMember(member: Member): number {
  if (isLive(member)) return hashOf('', member.id);
  return member.state === 'dead' ? hashOf('dead', member.id) : 0;
}

const FLAPS = 3;
const FLAPS_WITHIN_MS = 5 * 60_000;
const STEADY_MS = 30_000;

/**
 * Reports members that join, fail or leave to the listener. If a member keeps failing and returning (flapping), its
 * return is reported only after it has been stable for 30 s (V11).
 */
class Announcer {
  readonly #context: GossipContext;
  /**
   * The times of each member's recent failures. Keyed by name, so that a process in a crash loop counts as flapping.
   */
  readonly #deathsMs = new Map<string, number[]>();
  readonly #heldSinceMs = new Map<Member, number>();

  constructor(context: GossipContext) {
    this.#context = context;
  }

  onMemberJoined(member: Member): void {
    if (this.#recentDeaths(member.name).length < FLAPS) return this.#announce(member, 'alive');
    this.#heldSinceMs.set(member, this.#context.nowMs);
    this.#context.warn('gossip member flaps: it is announced after 30 s without a gap', { member: member.name });
  }

  /**
   * Announces that a member is dead or has left. A restarted member often joins before its previous run is declared
   * dead. The new run is then announced again, so that the last event for a name is `alive` while a member with that
   * name is running.
   *
   * @param live The other members that are still alive or suspect.
   */
  onMemberGone(member: Member, live: readonly Member[]): void {
    const { name, state } = member;
    if (state !== 'left') this.#deathsMs.set(name, [...this.#recentDeaths(name), this.#context.nowMs].slice(-FLAPS));
    if (this.#heldSinceMs.delete(member)) return;
    this.#announce(member, state === 'left' ? state : 'dead');
    const successor = live.findLast((other) => other.name === name && !this.#heldSinceMs.has(other));
    if (successor !== undefined) this.#announce(successor, 'alive');
  }

  tick(): void {
    for (const [member, sinceMs] of this.#heldSinceMs) {
      if (member.state !== 'alive' || this.#context.nowMs - sinceMs < STEADY_MS) continue;
      this.#heldSinceMs.delete(member);
      this.#announce(member, 'alive');
    }
  }

  sweep(): void {
    for (const name of this.#deathsMs.keys()) if (this.#recentDeaths(name).length === 0) this.#deathsMs.delete(name);
  }

  #recentDeaths(name: string): number[] {
    return this.#deathsMs.get(name)?.filter((atMs) => this.#context.nowMs - atMs < FLAPS_WITHIN_MS) ?? [];
  }

  #announce(member: Member, state: 'alive' | 'dead' | 'left'): void {
    this.#context.listener.memberChanged({ ...member.info(), state });
  }
}
