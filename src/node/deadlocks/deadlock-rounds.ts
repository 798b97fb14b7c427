/**
 * Searches for deadlocks once per period while this node is the commander (L10, L16). An owner is one flow of execution
 * within a client. A search has up to three rounds, and it ends as soon as a round finds nothing:
 *
 *   1. Holders: the members report the owners that hold a contended lock. Only their waits can close a cycle.
 *   2. Suspects: the members report the waits of those owners, and the commander looks for cycles.
 *   3. Confirmation: the members report the waits of the owners in those cycles again. A cycle that appears in both
 *      rounds 2 and 3 is a deadlock (lock/deadlock.ts).
 *
 * Reports arrive page by page and the analysis runs in slices, so a search does not delay heartbeats. No state
 * survives a search, so a new commander simply starts its own. A deposed commander does no harm, because the deadlocks
 * that it found are real.
 *
 * A full search of very many waits takes several periods. A second instance of this class meanwhile runs short searches,
 * which cover only the sessions with few waits (L19).
 *
 * After a process pause, the analysis is suspended until a majority has confirmed the commander again. It must not be
 * abandoned, because a large search causes such pauses itself through garbage collection and might never finish.
 */

import { origins } from '../../base/origins.ts';
import type { OwnerFilter } from '../../base/owner-filter.ts';
import type { Steps } from '../../base/steps.ts';
import { type Deadlock, findDeadlocks, findSuspects, intersectReports, type Suspects } from '../../lock/deadlock.ts';
import type { ReportPage } from '../../lock/messages.ts';
import type { NodeContext } from '../context.ts';
import { ReportRound, SHORT_ROUND } from './report-round.ts';
import type { SearchGap, SearchGaps } from './search-gaps.ts';
import { type Report, SHORT_SEARCH_WAITS_MAX } from './wait-reports.ts';

/**
 * The number of analysis steps after which the deadlock search yields to the event loop. A step handles one grant or
 * wait, and a slice takes a few milliseconds.
 */
const SLICE_STEPS = 8192;
/** Sending one verdict (the order to fail a deadlocked lock request) counts as this many analysis steps. */
const VERDICT_STEPS = 64;
/** The pseudo member slot under which the commander collects its own report. */
const SELF_SLOT = -1;

/**
 * The operations with which the commander queries the members during a deadlock search. If `owners` is null, a report
 * lists the holders of contended locks. Otherwise it lists the waiting requests of `owners`.
 */
export interface Inquiry {
  /** Returns the report on lock holders or waiters for this node's own partitions. */
  report(afterMs: number, owners: OwnerFilter | null, round: number): Report;
  /** Returns the slots of the other members that are reachable. */
  reachable(): number[];
  /** Requests the first page of a report from the member in `slot`. */
  request(slot: number, round: number, afterMs: number, owners: OwnerFilter | null): void;
  requestNextPage(slot: number, round: number): void;
  /**
   * Resolves `deadlock` by failing its first waiting request. `by` is the slot of the member that reported that request
   * in `round`, or null for this node.
   */
  condemn(deadlock: Deadlock, by: number | null, round: number): void;
}

interface Search {
  readonly gaps: Set<SearchGap>;
  /** True once a round has had more entries than a short search covers. */
  isLarge: boolean;
  /** The members that have replied in every round so far. */
  members: readonly number[];
  /**
   * The round that is collecting report pages, and the analysis to run when it ends. Null while an analysis is running.
   */
  collecting: { readonly round: ReportRound; readonly analyse: (round: ReportRound) => Steps<void> } | null;
  /** The number of the confirmation round while the commander is choosing deadlock victims, otherwise null. */
  judging: number | null;
  /** The analysis that continues when a majority has confirmed this commander again. */
  suspended: Steps<void> | null;
}

export class DeadlockRounds {
  /** The number of confirmed deadlocks so far. `dropped` counts the suspected deadlocks that were not confirmed. */
  found = 0;
  dropped = 0;
  /** The number of searches started so far. */
  searches = 0;
  readonly #context: NodeContext;
  readonly #inquiry: Inquiry;
  readonly #gaps: SearchGaps | null;
  #wasLarge = false;
  #search: Search | null = null;
  #lastNumber: number = origins.deadlockRound;
  #nextAtMs: number = Number.NEGATIVE_INFINITY;
  /**
   * Called just before a confirmation round starts. The simulator checks the verdicts against the state at that moment.
   */
  onConfirming: () => void = () => undefined;

  /** `gaps` is null for short searches, which are incomplete on purpose. */
  constructor(context: NodeContext, inquiry: Inquiry, gaps: SearchGaps | null) {
    this.#context = context;
    this.#inquiry = inquiry;
    this.#gaps = gaps;
  }

  /** True if the current or the previous search involves more waits than a short search covers. */
  get isLarge(): boolean {
    return this.#wasLarge || this.#search?.isLarge === true;
  }

  /** Continues the current search. Without one, it starts the next when that is due, unless `mayStart` is false. */
  tick(mayStart = true): void {
    const { nowMs, settings, control } = this.#context;
    if (!this.#isSearcher) {
      this.#search = null;
      return;
    }
    if (this.#search !== null) {
      this.#search.collecting?.round.dropSilent(nowMs);
      this.#keepVerdictsValid(this.#search);
      if (this.#search.suspended === null) this.#endRoundIfOver(this.#search);
      else this.#runSlice(this.#search, this.#search.suspended);
    }
    if (this.#search !== null || nowMs < this.#nextAtMs || !control.isCommander || !mayStart) return;
    this.#nextAtMs = nowMs + settings.deadlockPeriodMs;
    this.searches += 1;
    const search: Search = {
      gaps: new Set(),
      isLarge: false,
      members: this.#inquiry.reachable(),
      collecting: null,
      judging: null,
      suspended: null,
    };
    this.#search = search;
    this.#startRound(search, null, (round) => this.#afterHolders(search, round));
  }

  /** Handles a report page from the member in `slot`, and requests the next page if there is one. */
  onPage(slot: number, number: number, page: ReportPage): void {
    const search = this.#search;
    const round = search?.collecting?.round;
    if (search === null || round?.number !== number || !round.expects(slot)) return;
    round.add(slot, page, this.#context.nowMs);
    if (round.expects(slot)) this.#inquiry.requestNextPage(slot, number);
    this.#endRoundIfOver(search);
  }

  get #isSearcher(): boolean {
    const { control, settings, stopping } = this.#context;
    return control.isLeader && settings.deadlockPeriodMs > 0 && !stopping;
  }

  #isCurrent(search: Search): boolean {
    if (!this.#isSearcher) this.#search = null;
    return this.#search === search;
  }

  // ---- collecting

  #startRound(search: Search, owners: OwnerFilter | null, analyse: (round: ReportRound) => Steps<void>): void {
    const { nowMs, settings } = this.#context;
    this.#lastNumber = (this.#lastNumber + 1) % SHORT_ROUND;
    const number = this.#lastNumber + (this.#gaps === null ? SHORT_ROUND : 0);
    const round = new ReportRound(number, [SELF_SLOT, ...search.members], nowMs);
    search.collecting = { round, analyse };
    for (const slot of search.members) this.#inquiry.request(slot, round.number, settings.deadlockAfterMs, owners);
    this.#readOwnPage(search, round, this.#inquiry.report(settings.deadlockAfterMs, owners, number));
  }

  #readOwnPage(search: Search, round: ReportRound, report: Report): void {
    if (!round.expects(SELF_SLOT)) return;
    round.add(SELF_SLOT, report.next().value as ReportPage, this.#context.nowMs);
    if (round.expects(SELF_SLOT)) this.#later(search, () => this.#readOwnPage(search, round, report));
    this.#endRoundIfOver(search);
  }

  #endRoundIfOver(search: Search): void {
    const { collecting } = search;
    search.isLarge ||= (collecting?.round.entries ?? 0) > SHORT_SEARCH_WAITS_MAX;
    if (collecting === null || !collecting.round.isOver || !this.#isCurrent(search)) return;
    const { round, analyse } = collecting;
    search.collecting = null;
    search.members = search.members.filter((slot) => round.responsive.has(slot));
    if (round.isCut) search.gaps.add('too-many-waits');
    if (round.isPartial || this.#lacksPrimary(round)) search.gaps.add('unavailable');
    this.#runSlice(search, analyse(round));
  }

  /** Returns true if the primary of some partition did not respond in this round. */
  #lacksPrimary({ responsive }: ReportRound): boolean {
    const { clusterMap, members } = this.#context;
    return (clusterMap?.partitions ?? []).some(
      ({ primary }) => !responsive.has(primary === members.self ? SELF_SLOT : primary),
    );
  }

  // ---- analysing

  #runSlice(search: Search, steps: Steps<void>): void {
    search.suspended = this.#context.control.isCommander ? null : steps;
    if (search.suspended !== null) return;
    for (let step = 0; step < SLICE_STEPS; step += 1) if (steps.next().done) return;
    this.#later(search, () => this.#runSlice(search, steps));
  }

  /** Continues `search` after the event loop has handled timers and sockets. */
  #later(search: Search, run: () => void): void {
    this.#context.ports.timers.after(0, () => {
      this.#context.touch();
      if (this.#isCurrent(search)) run();
    });
  }

  *#afterHolders(search: Search, { holders }: ReportRound): Steps<void> {
    if (holders.buckets.length === 0) return this.#finish(search);
    this.#startRound(search, holders, (round) => this.#afterSuspects(search, round));
  }

  *#afterSuspects(search: Search, { locks }: ReportRound): Steps<void> {
    const suspects = yield* findSuspects(locks, this.#context.settings.deadlockAfterMs);
    if (suspects.count === 0) return this.#finish(search);
    this.onConfirming();
    this.#startRound(search, suspects.owners, (round) => this.#afterConfirmation(search, suspects, round));
  }

  *#afterConfirmation(search: Search, suspects: Suspects, { locks, reporters, number }: ReportRound): Steps<void> {
    search.judging = number;
    const confirmed = yield* intersectReports(suspects.locks, locks);
    const { deadlocks, isComplete } = yield* findDeadlocks(confirmed, this.#context.settings.deadlockAfterMs);
    if (!isComplete) search.gaps.add('too-many-deadlocks');
    this.found += deadlocks.length;
    this.dropped += Math.max(0, suspects.count - deadlocks.length);
    for (const deadlock of deadlocks) {
      const by = reporters.get(deadlock[0]?.lock.partition ?? 0) ?? SELF_SLOT;
      this.#inquiry.condemn(deadlock, by === SELF_SLOT ? null : by, number);
      for (let step = 0; step < VERDICT_STEPS; step += 1) yield;
    }
    this.#finish(search);
  }

  /**
   * Sends keep-alive requests to the members while the commander is choosing deadlock victims. A member ignores
   * verdicts that arrive more than 2 s after the round's last request, and the analysis of a large cycle can take
   * longer.
   */
  #keepVerdictsValid({ members, judging }: Search): void {
    if (judging !== null) for (const slot of members) this.#inquiry.requestNextPage(slot, judging);
  }

  #finish(search: Search): void {
    this.#search = null;
    this.#wasLarge = search.isLarge;
    this.#gaps?.record(search.gaps);
  }
}
