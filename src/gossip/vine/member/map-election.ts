/**
 * One member's part in an election without a cluster (V24). Voters receive the votes in different orders, so a quorum
 * alone does not determine which voter gets the `quorum` event. Each voter that sees a quorum therefore nominates a
 * voter, and changes its nomination only if the nominee fails or nominates another voter. A voter gets the event when
 * all live voters that it knows of have nominated it. Any two quorums overlap, so two voters get the event only if some
 * voter was presumed dead.
 */
import { largestOf } from '../../../base/arrays.ts';
import type { Clock, TimerHandle, Timers } from '../../../base/ports.ts';
import type { ElectionListener, ElectionRules, OpenElection } from '../backend.ts';
import { type Ballot, ballotKey, byKey, encodeBallot, winningBallots } from './ballots.ts';
import type { Member } from './member-map.ts';

const TICK_MS = 250;
/**
 * How many ticks a voter must be missing from the live members before it is presumed dead. The delay is needed because
 * a ballot can arrive before its voter's membership record. Counting ticks instead of time prevents a pause of this
 * process from expiring it.
 */
const LOST_AFTER_TICKS = 12;

export interface ElectionHost {
  readonly clock: Clock;
  readonly timers: Timers;
  /** A number that distinguishes this election from the member's other elections. */
  readonly serial: number;
  member(): Member | null;
  /** Returns all ballots on the election's topic, including those left over from previous elections. */
  ballots(): Ballot[];
  finished(): void;
}

export class MapElection implements OpenElection {
  readonly topic: string;
  readonly #rules: ElectionRules;
  readonly #listener: ElectionListener;
  readonly #host: ElectionHost;
  /** The election's deadline on the monotonic clock. */
  readonly #endsMs: number;
  /** The keys of all ballots that have been valid at some point during this election. */
  readonly #seen = new Set<string>();
  /**
   * For each voter that is not a live member, the number of consecutive ticks it has been missing, keyed by
   * incarnation.
   */
  #absentTicks = new Map<string, number>();
  #timer: TimerHandle | null = null;
  #pendingVote: Uint8Array | null = null;
  #ownKey: string | null = null;
  #state: 'open' | 'telling' | 'over' = 'open';
  #isDue = false;

  constructor(rules: ElectionRules, listener: ElectionListener, host: ElectionHost) {
    this.topic = rules.topic;
    this.#rules = rules;
    this.#listener = listener;
    this.#host = host;
    this.#endsMs = host.clock.monotonicMs() + rules.leftMs;
    this.#tick();
  }

  vote(value: Uint8Array): void {
    this.#pendingVote = value;
    this.scheduleEvaluation();
  }

  scheduleEvaluation(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    this.#host.timers.atTurnEnd(() => {
      this.#isDue = false;
      if (this.#state === 'open') this.#guarded(() => this.#evaluate());
    });
  }

  /**
   * Leaves the election. This member's vote remains for the other voters to count. If its `quorum` listener is running,
   * the action is recorded as complete.
   */
  end(): void {
    if (this.#state === 'telling') this.#guarded(() => this.#close());
    if (this.#state === 'open') this.#guarded(() => this.#isClosed() || this.#cast());
    this.#finish();
  }

  get #leftMs(): number {
    return this.#endsMs - this.#host.clock.monotonicMs();
  }

  #tick(): void {
    const leftMs = this.#leftMs;
    this.#timer = this.#host.timers.after(leftMs > 0 ? Math.min(Math.ceil(leftMs), TICK_MS) : TICK_MS, () =>
      this.#tick(),
    );
    const absent = new Set(this.#host.ballots().map(({ incarnation }) => incarnation));
    for (const { incarnation, state } of this.#host.member()?.members() ?? [])
      if (state === 'alive' || state === 'suspect') absent.delete(incarnation);
    this.#absentTicks = new Map([...absent].map((voter) => [voter, (this.#absentTicks.get(voter) ?? 0) + 1]));
    this.scheduleEvaluation();
  }

  #isAlive({ incarnation }: Ballot): boolean {
    return (this.#absentTicks.get(incarnation) ?? 0) < LOST_AFTER_TICKS;
  }

  /**
   * Returns the valid ballots. A ballot is valid until its deadline, and after that for as long as its voter is alive
   * and still taking part in the nomination.
   */
  #validBallots(): Ballot[] {
    const nowMs = this.#host.member()?.nowMs() ?? 0;
    const isSettling = (ballot: Ballot): boolean => ballot.nominee !== '' && !ballot.isClosed && this.#isAlive(ballot);
    return this.#host.ballots().filter((ballot) => ballot.endsMs > nowMs || isSettling(ballot));
  }

  #isClosed(): boolean {
    for (const { key } of this.#validBallots()) this.#seen.add(key);
    return this.#host.ballots().some(({ key, isClosed }) => isClosed && this.#seen.has(key));
  }

  #evaluate(): void {
    if (this.#isClosed()) {
      this.#close();
      return this.#listener.closed();
    }
    this.#cast();
    const validBallots = this.#validBallots();
    // Do not count votes before the initial state sync, because the election may already be closed.
    const winners = this.#host.member()?.isSynced ? winningBallots(validBallots) : [];
    const own = validBallots.find(({ key }) => key === this.#ownKey);
    if (winners.length > 0 && own !== undefined) return this.#settle(own, validBallots, winners);
    if (this.#leftMs > 0) return;
    this.#withdraw();
    if (winners.length > 0) this.#listener.closed();
    else this.#listener.expired();
  }

  #cast(): void {
    const member = this.#host.member();
    if (member === null || this.#pendingVote === null || this.#leftMs <= 0) return;
    const self = member.members().find(({ isSelf }) => isSelf);
    if (self === undefined) return;
    const { name, incarnation } = self;
    const { topic, min, total } = this.#rules;
    const key = ballotKey(incarnation, this.#host.serial);
    const choice = Buffer.from(this.#pendingVote).toString('base64');
    const times = { castMs: member.nowMs(), endsMs: member.nowMs() + this.#leftMs };
    this.#pendingVote = null;
    this.#ownKey = key;
    this.#write({ key, topic, name, incarnation, choice, min, total, ...times, nominee: '', isClosed: false });
  }

  #settle(own: Ballot, validBallots: Ballot[], winners: Ballot[]): void {
    const { choice } = winners[0] as Ballot;
    const living = validBallots.filter((ballot) => this.#isAlive(ballot)).sort(byKey);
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

  /**
   * Marks this member's ballot as closed and extends it to the latest deadline of any ballot, so that the remaining
   * votes cannot form a second quorum. A late voter that nominated no one deletes its ballot instead. Otherwise a
   * series of late voters could keep the topic closed forever.
   */
  #close(): void {
    const ballots = this.#host.ballots();
    const own = ballots.find(({ key }) => key === this.#ownKey);
    if (own === undefined || own.nominee === '') return this.#withdraw();
    this.#write({ ...own, isClosed: true, endsMs: largestOf(ballots.map(({ endsMs }) => endsMs)) });
    this.#finish();
  }

  #withdraw(): void {
    if (this.#ownKey !== null) this.#host.member()?.set(this.#ownKey, null);
    this.#finish();
  }

  #write(ballot: Ballot): void {
    const member = this.#host.member() as Member;
    member.set(ballot.key, encodeBallot(ballot, member.nowMs()));
  }

  /** Runs a step, and fails the election if the step throws. This happens when the map is too full for a ballot. */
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
    this.#host.finished();
  }
}

/**
 * Returns the ballot key of the voter to nominate: normally the first live voter that voted for `choice`. The current
 * nominee is kept while it is alive and has not nominated another voter, because it may be about to act.
 */
function nomineeOf(own: Ballot, living: readonly Ballot[], choice: string): string {
  const current = living.find(({ key }) => key === own.nominee && key !== own.key);
  if (current !== undefined && (current.nominee === '' || current.nominee === current.key)) return current.key;
  return (living.find((ballot) => ballot.choice === choice) ?? living[0] ?? own).key;
}
