/**
 * Implements this node's part in deadlock detection (L10). The node reports its lock waits to the commander
 * (wait-reports.ts), runs the search while it is the commander itself (deadlock-rounds.ts), and fails the waiting
 * requests that the commander chooses as victims.
 */

import { LOCK_MODE_NAMES } from '../../base/lock-mode.ts';
import type { OwnerFilter } from '../../base/owner-filter.ts';
import type { DeadlockStep } from '../../errors.ts';
import type { Deadlock } from '../../lock/deadlock.ts';
import type { ReportPage } from '../../lock/messages.ts';
import * as codec from '../../protocol/deadlock-codec.ts';
import { CYCLE_STEPS_MAX, describeCycle, failText } from '../../protocol/deadlock-cycle.ts';
import * as pages from '../../protocol/deadlock-page-codec.ts';
import { DLKP, DLKS, DLKV } from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from '../peers/peer.ts';
import { DeadlockRounds, type Inquiry } from './deadlock-rounds.ts';
import { isShortRound } from './report-round.ts';
import { SearchGaps } from './search-gaps.ts';
import { holdersReport, type Report, waitsReport } from './wait-reports.ts';

/**
 * How long a deadlock search round stays valid after its last request. Later verdicts and page requests for that round
 * are ignored.
 */
const ROUND_VALID_MS = 2000;
const NEXT_PAGE: pages.SearchRequest = { kind: pages.SearchKind.next, afterMs: 0, owners: null };

/** The state of the latest deadlock search round in which this node reported to a peer. */
interface Replying {
  readonly round: number;
  atMs: number;
  /** The remaining pages of the report, or null if all have been sent. */
  report: Report | null;
}

export class Deadlocks implements Inquiry {
  readonly rounds: DeadlockRounds;
  readonly gaps: SearchGaps;
  /** The number of waiting lock requests that this node has aborted as deadlock victims. */
  ended = 0;
  readonly #context: NodeContext;
  readonly #shortRounds: DeadlockRounds;
  readonly #replying: Map<Peer, Replying> = new Map();
  readonly #replyingShort: Map<Peer, Replying> = new Map();

  constructor(context: NodeContext) {
    this.#context = context;
    this.gaps = new SearchGaps(context.log);
    this.rounds = new DeadlockRounds(context, this, this.gaps);
    this.#shortRounds = new DeadlockRounds(context, this, null);
    this.#shortRounds.onConfirming = (): void => this.rounds.onConfirming();
  }

  tick(): void {
    this.#forgetExpired(this.#replying);
    this.#forgetExpired(this.#replyingShort);
    this.rounds.tick();
    this.#shortRounds.tick(this.rounds.isLarge);
  }

  #forgetExpired(replying: Map<Peer, Replying>): void {
    for (const [peer, { atMs }] of replying) if (this.#context.nowMs - atMs > ROUND_VALID_MS) replying.delete(peer);
  }

  /** Returns the rounds in which this node is reporting that belong to the same kind of search as `round`. */
  #replyingIn(round: number): Map<Peer, Replying> {
    return isShortRound(round) ? this.#replyingShort : this.#replying;
  }

  // ---- as the commander

  report(afterMs: number, owners: OwnerFilter | null, round: number): Report {
    const { primaries } = this.#context;
    const isShort = isShortRound(round);
    return owners === null
      ? holdersReport(primaries, afterMs, isShort)
      : waitsReport(primaries, afterMs, owners, isShort);
  }

  reachable(): number[] {
    const { peers } = this.#context;
    return peers
      .filter(({ isNamed, healthy, control }) => isNamed && healthy && control !== null)
      .map(({ slot }) => slot);
  }

  request(slot: number, round: number, afterMs: number, owners: OwnerFilter | null): void {
    const peer = this.#context.members.peerOf(slot);
    if (!peer?.control) return;
    const kind = owners === null ? pages.SearchKind.holders : pages.SearchKind.waits;
    sendSearch(peer.control, round, { kind, afterMs, owners });
  }

  requestNextPage(slot: number, round: number): void {
    const peer = this.#context.members.peerOf(slot);
    if (peer?.control) sendSearch(peer.control, round, NEXT_PAGE);
  }

  condemn(deadlock: Deadlock, by: number | null, round: number): void {
    const [victim] = deadlock;
    if (victim === undefined) return;
    const { epoch, operation, sequence } = victim.wait;
    const cycle = deadlock.slice(0, CYCLE_STEPS_MAX).map(stepOf);
    const condemned: codec.DeadlockVictim = { partition: victim.lock.partition, epoch, operation, sequence, cycle };
    if (by === null) return this.end(condemned);
    const frames = this.#context.members.peerOf(by)?.control?.frames;
    if (frames === undefined) return;
    frames.begin(DLKV, round);
    codec.encodeVictim(frames, condemned);
    frames.end();
  }

  // ---- frames from other members

  /** Handles a deadlock detection frame from a peer. Returns false if the frame is malformed. */
  frame(peer: Peer, { decoder }: Connection): boolean {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = decoder;
    if (opcode === DLKS) {
      const request = pages.decodeSearch(buffer, bodyStart, bodyEnd);
      if (request !== null) this.#onRequest(peer, messageId, request);
      return request !== null;
    }
    if (opcode === DLKV) {
      const condemned = codec.decodeVictim(buffer, bodyStart, bodyEnd);
      if (condemned !== null && this.#replyingTo(peer, messageId) !== null) this.end(condemned);
      return condemned !== null;
    }
    const page = pages.decodePage(buffer, bodyStart, bodyEnd);
    const rounds = isShortRound(messageId) ? this.#shortRounds : this.rounds;
    if (page !== null && peer.isNamed) rounds.onPage(peer.slot, messageId, page);
    return page !== null;
  }

  /**
   * Sends the next page of a report. The commander requests each page only after receiving the previous one, so it
   * cannot miss a page.
   */
  #onRequest(peer: Peer, round: number, { kind, afterMs, owners }: pages.SearchRequest): void {
    const { control } = peer;
    const { nowMs } = this.#context;
    if (!peer.isNamed || control === null) return;
    if (kind !== pages.SearchKind.next)
      this.#replyingIn(round).set(peer, { round, atMs: nowMs, report: this.report(afterMs, owners, round) });
    const replying = this.#replyingTo(peer, round);
    if (replying === null) return;
    replying.atMs = nowMs;
    if (replying.report === null) return;
    const page = replying.report.next().value as ReportPage;
    if (page.isLast) replying.report = null;
    control.frames.begin(DLKP, round);
    pages.encodePage(control.frames, page);
    control.frames.end();
  }

  /** Returns the state of `round` if it is the peer's latest round and has not expired, otherwise null. */
  #replyingTo(peer: Peer, round: number): Replying | null {
    const last = this.#replyingIn(round).get(peer);
    return peer.isNamed && last?.round === round && this.#context.nowMs - last.atMs <= ROUND_VALID_MS ? last : null;
  }

  /** Fails the lock request that the commander chose as a deadlock victim, if it is still waiting on this node. */
  end({ partition: id, epoch, operation, sequence, cycle }: codec.DeadlockVictim): void {
    const partition = this.#context.primaries[id] ?? null;
    if (partition === null || !partition.locks.condemn(epoch, operation, sequence, failText(cycle))) return;
    this.ended += 1;
    this.#context.log.write('warn', 'deadlock resolved', {
      partition: id,
      waits: cycle.length,
      why: describeCycle(cycle),
    });
  }
}

function sendSearch({ frames }: Connection, round: number, request: pages.SearchRequest): void {
  frames.begin(DLKS, round);
  pages.encodeSearch(frames, request);
  frames.end();
}

function stepOf({ lock, wait, isBehind }: Deadlock[number]): DeadlockStep {
  const { session, name, flow, mode, waitsMs } = wait;
  return { session, name, flow, key: lock.key, mode: LOCK_MODE_NAMES[mode] as string, waitsMs, isBehind };
}
