/**
 * Simulates one partition, its members and a minimal cluster map under a schedule that a seed determines. The schedule
 * includes new epochs, lost and late proposals, crashes, restarts and broken links. Each link preserves its order, but
 * different links do not, and members apply cluster map updates with arbitrary delays.
 *
 * The rules hold only while a member that is eligible to be primary is alive, so the schedule never crashes the last
 * one.
 */
import { Prng } from '../../../src/base/prng.ts';
import { Member, type Packet } from './member.ts';
import { type Change, type Configuration, electorate, TinyMap } from './tiny-map.ts';

/** The number of rounds within which the replicas must converge. */
const QUIET_ROUNDS_MAX = 200;

/** One direction between two members. */
interface Link {
  readonly from: Member;
  readonly to: Member;
  up: boolean;
  readonly packets: Packet[];
  /** Snapshots use a separate queue, which may be slower. */
  readonly bulk: Packet[];
}

export class World {
  readonly members: readonly Member[];
  readonly clusterMap: TinyMap;
  /** Every entry that was ever committed, in order. */
  readonly committed: string[] = [];
  readonly #links: Link[] = [];
  readonly #random: Prng;
  /** The proposed changes that the cluster map has not applied yet. */
  #proposals: Change[] = [];
  /** The number of failures and of elections per 1,000 steps. */
  readonly #failures: number;
  readonly #elections: number;
  #contents = 0;
  /** True while invariants are checked after every step, so that a primary's commit is observed before a backup's. */
  #steps = true;
  readonly #commitSeen: number[];
  readonly #incarnationSeen: number[];
  /** Counts the events that occurred during the schedule. */
  readonly counts = { epochs: 0, failures: 0, snapshots: 0, truncations: 0, expansions: 0, shrinks: 0, frozen: 0 };

  constructor(seed: number) {
    this.#random = new Prng(seed);
    const count = this.#pick([2, 3, 3, 4]);
    const min = this.#pick([1, 2, 2, 3]);
    const operationsMax = this.#pick([4, 20, 1000]);
    const patient = this.#chance(500);
    this.#failures = this.#pick([0, 5, 20]);
    this.#elections = this.#pick([0, 10, 30, 80]);
    this.clusterMap = new TinyMap(count, Math.min(min, count));
    this.members = Array.from(
      { length: count },
      (_, id) => new Member(id, count, this.clusterMap.min, operationsMax, patient),
    );
    for (const from of this.members)
      for (const to of this.members) if (from !== to) this.#links.push({ from, to, up: true, packets: [], bulk: [] });
    this.#commitSeen = this.members.map(() => 0);
    this.#incarnationSeen = this.members.map(() => 0);
    for (const member of this.members) this.#learn(member, this.clusterMap.newest);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  #chance(perMille: number): boolean {
    return this.#random.below(1000) < perMille;
  }

  member(id: number): Member {
    return this.members[id] as Member;
  }

  // ---- steps

  step(): void {
    const member = this.#pick(this.members);
    const link = this.#pick(this.#links);
    if (this.#chance(this.#failures)) return this.#failOrReturn(member);
    if (this.#chance(this.#elections)) return this.#elect();
    if (this.#chance(20)) return this.#break(link);
    switch (this.#random.below(15)) {
      case 0:
      case 1:
        return this.append();
      case 2:
      case 3:
        return this.#send(link, member.alive ? link.from.nextFor(link.to.id, 1 + this.#random.below(5)) : null);
      case 4:
        return this.#send(link, link.from.commitFor(link.to.id));
      case 5:
        return this.#learnOne(member);
      case 6:
        return this.#propose(200);
      case 7:
        return this.#decide();
      case 8:
        member.drop();
        return;
      case 9:
        return link.up ? this.#announce(link.from) : this.#connect(link);
      case 10:
        return this.#deliver(link, link.bulk);
      default:
        return this.#deliver(link);
    }
  }

  append(): void {
    for (const member of this.members) {
      if (!member.writable) continue;
      this.#contents += 1;
      member.append(this.#contents);
    }
  }

  // ---- failures

  #failOrReturn(member: Member): void {
    if (!member.alive) return this.#return(member);
    if (this.#livingElectors(member.id).length === 0) return;
    member.crash();
    this.counts.failures += 1;
    for (const link of this.#links) if (link.from === member || link.to === member) this.#break(link);
  }

  /** Returns the live members, except `without`, that are eligible to be primary. They store all committed entries. */
  #livingElectors(without: number): number[] {
    const { newest } = this.clusterMap;
    return electorate(newest).filter((id) => id !== without && this.#isNamed(newest, id));
  }

  #isNamed({ incarnations }: Configuration, id: number): boolean {
    const { alive, incarnation } = this.member(id);
    return alive && incarnations[id] === incarnation;
  }

  /** R3: restarts a member. The others accept its new incarnation only after the cluster map has fenced the old one. */
  #return(member: Member): void {
    member.restart();
    this.#proposals.push({ kind: 'join', member: member.id, incarnation: member.incarnation, heir: -1 });
  }

  // ---- the cluster map

  #elect(): void {
    const { newest } = this.clusterMap;
    const candidates = this.#livingElectors(-1);
    // The commander treats unreachable members as dead, and it can be wrong.
    const isr = newest.isr.filter((id) => this.#isNamed(newest, id) && !this.#chance(200));
    // The member that joined last is the most likely to lack entries.
    const to = this.#chance(400) ? (candidates.at(-1) as number) : this.#pick(candidates);
    this.#proposals.push({ kind: 'elect', version: newest.version, to, isr });
  }

  /** Lets each primary propose to add a caught-up follower or, with a chance of `shrinks` in 1,000, to remove one. */
  #propose(shrinks: number): void {
    for (const member of this.members) {
      const { primaryEpoch, id, clusterMap, met } = member;
      if (primaryEpoch === null || clusterMap === null) continue;
      const { version } = clusterMap;
      const { proposal } = member;
      if (proposal !== null && proposal.version === version) {
        // The proposal may have been lost, so the primary repeats it unchanged.
        if (!this.#proposals.includes(proposal)) this.#proposals.push(proposal);
        continue;
      }
      const ready = primaryEpoch.followers.find((follower) => member.hasCaughtUp(follower));
      const others = clusterMap.isr.filter((one) => one !== id);
      if (ready !== undefined) {
        ready.proposed = true;
        const incarnation = met[ready.member] as number;
        member.proposal = { kind: 'expand', version, by: id, member: ready.member, incarnation };
        this.#proposals.push(member.proposal);
      } else if (others.length > 0 && this.#chance(shrinks)) {
        member.proposal = { kind: 'shrink', version, by: id, member: this.#pick(others) };
        this.#proposals.push(member.proposal);
      }
    }
  }

  /** Applies one pending proposal to the cluster map, or loses it. */
  #decide(): void {
    if (this.#proposals.length === 0) return;
    const [change] = this.#proposals.splice(this.#random.below(this.#proposals.length), 1) as [Change];
    if (change.kind !== 'join' && this.#chance(100)) return;
    const before = this.clusterMap.newest;
    this.clusterMap.take(change.kind === 'join' ? this.#fencing(change) : change);
    // A change that would leave no live eligible member is discarded, as if it had arrived too late.
    if (this.#livingElectors(-1).length === 0) return void this.clusterMap.history.pop();
    const { newest } = this.clusterMap;
    if (newest.isr.length > before.isr.length) {
      this.counts.expansions += 1;
      if (this.#chance(this.#elections * 5)) this.#elect();
      if (this.#chance(500)) return this.#decide();
    }
    if (newest.isr.length < before.isr.length) this.counts.shrinks += 1;
    if (newest.isr.length < this.clusterMap.min) this.counts.frozen += 1;
  }

  #fencing(change: Change & { kind: 'join' }): Change {
    return { ...change, heir: this.#pick(this.#livingElectors(change.member)) };
  }

  /** Lets a member apply the next map versions. A new incarnation starts with the first version that names it. */
  #learnOne(member: Member): void {
    if (!member.alive) return;
    const { history } = this.clusterMap;
    do {
      const next =
        member.clusterMap === null
          ? history.find(({ incarnations }) => incarnations[member.id] === member.incarnation)
          : history[member.clusterMap.version + 1];
      if (next === undefined) return;
      this.#learn(member, next);
    } while (this.#chance(700));
  }

  #learn(member: Member, clusterMap: Configuration): void {
    const { primaryEpoch } = member;
    member.learn(clusterMap);
    if (member.primaryEpoch !== null && member.primaryEpoch !== primaryEpoch) this.counts.epochs += 1;
    // An epoch can commit entries and end within one step, so the invariants are also checked here.
    member.violation ??= this.#violationOf(member);
    this.#announce(member);
  }

  // ---- links

  #announce(member: Member): void {
    const link = this.#links.find(({ from, to }) => from === member && to.id === member.clusterMap?.primary);
    if (link !== undefined && !member.heard) this.#send(link, member.announce());
  }

  #send(link: Link, packet: Packet | null): void {
    // A packet for a broken link is lost, as if the link had broken while it was in flight.
    if (packet === null || !link.up) return;
    const isBulk = packet.kind === 'snapshot' || packet.kind === 'installed';
    (isBulk ? link.bulk : link.packets).push(packet);
    if (packet.kind === 'snapshot') this.counts.snapshots += 1;
  }

  #break(link: Link): void {
    for (const one of [link, this.#back(link)]) {
      one.up = false;
      one.packets.length = 0;
      one.bulk.length = 0;
    }
  }

  #back({ from, to }: Link): Link {
    return this.#links.find((one) => one.from === to && one.to === from) as Link;
  }

  #connect(link: Link): void {
    const { from, to } = link;
    if (!from.alive || !to.alive) return;
    link.up = true;
    this.#back(link).up = true;
    from.linked(to.id, to.incarnation);
    to.linked(from.id, from.incarnation);
    for (const [one, other] of [
      [from, to],
      [to, from],
    ] as const) {
      one.heard = one.heard && one.clusterMap?.primary !== other.id;
      if (one.clusterMap?.primary === other.id) this.#announce(one);
    }
  }

  #deliver(link: Link, queue: Packet[] = link.packets): void {
    const { from, to } = link;
    const packet = queue.shift();
    if (packet === undefined || !to.names(from.id, from.incarnation)) return;
    const { backup } = to;
    const { truncated } = backup;
    const answer = to.take(from.id, packet);
    this.counts.truncations += backup.truncated - truncated;
    this.#send(this.#back(link), answer);
  }

  /**
   * Restarts all failed members, reconnects all links and delivers every packet. Returns whether the replicas converge.
   */
  settle(): boolean {
    this.#steps = false;
    for (const member of this.members) if (!member.alive) this.#return(member);
    while (this.#proposals.length > 0) this.#decide();
    for (const link of this.#links) this.#break(link);
    for (const link of this.#links) if (!link.up) this.#connect(link);
    for (let round = 0; round < QUIET_ROUNDS_MAX; round += 1) {
      for (const member of this.members) while (member.clusterMap !== this.clusterMap.newest) this.#learnOne(member);
      for (const link of this.#links) this.#send(link, link.from.nextFor(link.to.id, Number.POSITIVE_INFINITY));
      this.#deliverAll();
      for (const link of this.#links) this.#send(link, link.from.commitFor(link.to.id));
      for (const member of this.members) this.#announce(member);
      if (this.isWhole) return true;
      this.#propose(0);
      while (this.#proposals.length > 0) this.#decide();
      this.#openIfExhausted();
    }
    return false;
  }

  #deliverAll(): void {
    while (this.#links.some(({ packets, bulk }) => packets.length + bulk.length > 0)) {
      for (const link of this.#links) {
        this.#deliver(link);
        this.#deliver(link, link.bulk);
      }
    }
  }

  #openIfExhausted(): void {
    const { primary, version, isr } = this.clusterMap.newest;
    if (this.member(primary).primaryEpoch?.exhausted)
      this.clusterMap.take({ kind: 'elect', version, to: primary, isr });
  }

  /** Whether all members are in sync and have committed the same log. */
  get isWhole(): boolean {
    const { isr, primary } = this.clusterMap.newest;
    const { log } = this.member(primary).replica;
    const holdsAll = ({ replica }: Member): boolean => replica.log.next === log.next && replica.commit === log.next;
    return isr.length === this.members.length && this.members.every(holdsAll);
  }

  // ---- invariants

  violation(): string | null {
    for (const member of this.members) {
      const broken = this.#violationOf(member) ?? member.violation;
      if (broken !== null) return `member ${member.id}: ${broken}`;
    }
    return this.#violationOfEpoch();
  }

  #violationOf(member: Member): string | null {
    const { id, replica, held, incarnation } = member;
    if (this.#incarnationSeen[id] !== incarnation) this.#commitSeen[id] = 0;
    this.#incarnationSeen[id] = incarnation;
    if (replica.commit < (this.#commitSeen[id] as number)) return 'the commit point went back';
    const from = this.#commitSeen[id] as number;
    this.#commitSeen[id] = replica.commit;
    for (let position = from; position < replica.commit; position += 1) {
      const entry = held[position] as string;
      const known = this.committed[position];
      if (known === undefined && member.primaryEpoch === null && this.#steps)
        return 'R5: a backup committed an entry that no primary has committed';
      if (known === undefined) this.committed.push(entry);
      else if (known !== entry) return `R5: ${entry} is committed at ${position}, where ${known} was`;
    }
    return null;
  }

  /** R14, R15: checks that the primary of the newest epoch stores every committed entry, in the same order. */
  #violationOfEpoch(): string | null {
    const serving = this.members.filter(({ primaryEpoch }) => primaryEpoch !== null);
    const [last] = serving.sort((one, other) => (other.primaryEpoch?.epoch ?? 0) - (one.primaryEpoch?.epoch ?? 0));
    if (last === undefined || last.primaryEpoch?.epoch !== this.clusterMap.newest.epoch) return null;
    const lost = this.committed.findIndex((entry, position) => last.held[position] !== entry);
    return lost < 0 ? null : `R14: the primary ${last.id} lacks ${this.committed[lost]}, which is committed`;
  }
}
