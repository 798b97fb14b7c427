/**
 * One election at one member, without a cluster (V24). Voters see the votes in different orders, so a quorum alone cannot say
 * who is told. Each voter that sees one nominates a voter, and keeps to it until that is lost or nominates another. A voter is
 * told when all living voters that it knows have nominated it. Two quorums share a voter, so two are told only after a voter
 * was taken for lost.
 */
import { largestOf } from '../../../base/arrays.ts';
import type { Clock, TimerHandle, Timers } from '../../../base/ports.ts';
import type { ElectionListener, ElectionRules, OpenElection } from '../backend.ts';
import { type Ballot, ballotKey, byKey, encodeBallot, winningBallots } from './ballots.ts';
import type { Member } from './member-map.ts';

const TICK_MS = 250;
/** News of a member and of its ballot travel apart. Counted in ticks, so that a pause of this process loses nobody. */
const LOST_AFTER_TICKS = 12;

export interface ElectionSite {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Tells this election from the member's others. */
  readonly serial: number;
  member(): Member | null;
  /** All of the topic, including those of former elections. */
  ballots(): Ballot[];
  finished(): void;
}

export class MapElection implements OpenElection {
  readonly topic: string;
  readonly #rules: ElectionRules;
  readonly #listener: ElectionListener;
  readonly #site: ElectionSite;
  /** On the monotonic clock. */
  readonly #endsMs: number;
  /** Keys of the ballots that have stood in this election. */
  readonly #seen = new Set<string>();
  /** By incarnation. */
  #absentTicks = new Map<string, number>();
  #timer: TimerHandle | null = null;
  #uncast: Uint8Array | null = null;
  #ownKey: string | null = null;
  #state: 'open' | 'telling' | 'over' = 'open';
  #isDue = false;

  constructor(rules: ElectionRules, listener: ElectionListener, site: ElectionSite) {
    this.topic = rules.topic;
    this.#rules = rules;
    this.#listener = listener;
    this.#site = site;
    this.#endsMs = site.clock.monotonicMs() + rules.leftMs;
    this.#tick();
  }

  vote(value: Uint8Array): void {
    this.#uncast = value;
    this.judgeSoon();
  }

  judgeSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    this.#site.timers.atTurnEnd(() => {
      this.#isDue = false;
      if (this.#state === 'open') this.#guarded(() => this.#judge());
    });
  }

  /** The vote stays for the others. A voter that ends while it is told has acted. */
  end(): void {
    if (this.#state === 'telling') this.#guarded(() => this.#close());
    if (this.#state === 'open') this.#guarded(() => this.#isClosed() || this.#cast());
    this.#finish();
  }

  get #leftMs(): number {
    return this.#endsMs - this.#site.clock.monotonicMs();
  }

  #tick(): void {
    const leftMs = this.#leftMs;
    this.#timer = this.#site.timers.after(leftMs > 0 ? Math.min(Math.ceil(leftMs), TICK_MS) : TICK_MS, () =>
      this.#tick(),
    );
    const absent = new Set(this.#site.ballots().map(({ incarnation }) => incarnation));
    for (const { incarnation, state } of this.#site.member()?.members() ?? [])
      if (state === 'alive' || state === 'suspect') absent.delete(incarnation);
    this.#absentTicks = new Map([...absent].map((voter) => [voter, (this.#absentTicks.get(voter) ?? 0) + 1]));
    this.judgeSoon();
  }

  #isLiving({ incarnation }: Ballot): boolean {
    return (this.#absentTicks.get(incarnation) ?? 0) < LOST_AFTER_TICKS;
  }

  /** A vote stands until its time ends, and beyond that while its voter helps to settle who is told. */
  #standing(): Ballot[] {
    const nowMs = this.#site.member()?.nowMs() ?? 0;
    const isSettling = (ballot: Ballot): boolean => ballot.nominee !== '' && !ballot.isClosed && this.#isLiving(ballot);
    return this.#site.ballots().filter((ballot) => ballot.endsMs > nowMs || isSettling(ballot));
  }

  #isClosed(): boolean {
    for (const { key } of this.#standing()) this.#seen.add(key);
    return this.#site.ballots().some(({ key, isClosed }) => isClosed && this.#seen.has(key));
  }

  #judge(): void {
    if (this.#isClosed()) {
      this.#close();
      return this.#listener.closed();
    }
    this.#cast();
    const standing = this.#standing();
    // Before its first exchange a member cannot know that the election is closed.
    const winners = this.#site.member()?.isSynced ? winningBallots(standing) : [];
    const own = standing.find(({ key }) => key === this.#ownKey);
    if (winners.length > 0 && own !== undefined) return this.#settle(own, standing, winners);
    if (this.#leftMs > 0) return;
    this.#withdraw();
    if (winners.length > 0) this.#listener.closed();
    else this.#listener.expired();
  }

  #cast(): void {
    const member = this.#site.member();
    if (member === null || this.#uncast === null || this.#leftMs <= 0) return;
    const self = member.members().find(({ isSelf }) => isSelf);
    if (self === undefined) return;
    const { name, incarnation } = self;
    const { topic, min, total } = this.#rules;
    const key = ballotKey(incarnation, this.#site.serial);
    const choice = Buffer.from(this.#uncast).toString('base64');
    const times = { castMs: member.nowMs(), endsMs: member.nowMs() + this.#leftMs };
    this.#uncast = null;
    this.#ownKey = key;
    this.#write({ key, topic, name, incarnation, choice, min, total, ...times, nominee: '', isClosed: false });
  }

  #settle(own: Ballot, standing: Ballot[], winners: Ballot[]): void {
    const { choice } = winners[0] as Ballot;
    const living = standing.filter((ballot) => this.#isLiving(ballot)).sort(byKey);
    const nominee = nomineeOf(own, living, choice);
    if (nominee !== own.nominee) return this.#write({ ...own, nominee });
    if (living.some((ballot) => ballot.nominee !== own.key)) return;
    this.#state = 'telling';
    const decision = {
      value: Buffer.from(choice, 'base64'),
      voters: winners.map(({ name }) => name),
      token: undefined,
    };
    void this.#listener.quorum(decision).then(() => this.end());
  }

  /** The mark outlasts all votes, which would make a quorum again. Latecomers leave none, or the topic might never be free. */
  #close(): void {
    const ballots = this.#site.ballots();
    const own = ballots.find(({ key }) => key === this.#ownKey);
    if (own === undefined || own.nominee === '') return this.#withdraw();
    this.#write({ ...own, isClosed: true, endsMs: largestOf(ballots.map(({ endsMs }) => endsMs)) });
    this.#finish();
  }

  #withdraw(): void {
    if (this.#ownKey !== null) this.#site.member()?.set(this.#ownKey, null);
    this.#finish();
  }

  #write(ballot: Ballot): void {
    const member = this.#site.member() as Member;
    member.set(ballot.key, encodeBallot(ballot, member.nowMs()));
  }

  /** A write fails when the map is full. */
  #guarded(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.#finish();
      this.#listener.failed(error as Error);
    }
  }

  #finish(): void {
    this.#state = 'over';
    this.#timer?.cancel();
    this.#site.finished();
  }
}

/** The first of the `living` that voted for `choice`, unless the present nominee may be told at any moment. */
function nomineeOf(own: Ballot, living: readonly Ballot[], choice: string): string {
  const present = living.find(({ key }) => key === own.nominee && key !== own.key);
  if (present !== undefined && (present.nominee === '' || present.nominee === present.key)) return present.key;
  return (living.find((ballot) => ballot.choice === choice) ?? living[0] ?? own).key;
}
