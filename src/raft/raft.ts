/**
 * One node of a Raft group, written as a deterministic state machine that does no I/O (modelled on RawNode in
 * etcd-io/raft). The caller passes in messages and the current time, and receives the resulting work as a `Ready`
 * batch:
 *
 *     step(message, nowMs), tick(nowMs), propose(…)              as events occur
 *     expedite() ─► send ─► apply                                at the end of each event-loop turn
 *     ready() ─► persist ─► send ─► load, apply ─► advance()     after that, unless a write is pending
 *     tick(nowMs)                                                from a timer, at `nextTimerMs`
 *
 * A message is never sent before the state it depends on is persisted. At most one `Ready` is outstanding at a time.
 *
 * In this folder, "Raft §N" refers to the Raft paper (Ongaro and Ousterhout, 2014) and "Raft thesis N" to Ongaro's
 * dissertation.
 */
import { assert } from '../base/assert.ts';
import { Candidate, PreCandidate } from './candidate.ts';
import type { Change } from './configuration.ts';
import { Core, type Role, type RoleName } from './core.ts';
import type { RandomSource } from './election.ts';
import { Follower } from './follower.ts';
import { Leader } from './leader.ts';
import {
  type DurableState,
  type Entry,
  type HardState,
  type Message,
  NO_NODE,
  type NodeId,
  type Output,
  type PreVoteRequest,
  type Ready,
  type VoteRequest,
} from './messages.ts';
import type { Proposed, ProposeRejection, TransferRejection } from './proposals.ts';
import { checkSettings, defaultRaftSettings, type RaftSettings } from './settings.ts';

/** The longest disk write for which timeouts are extended. A longer one is a fault. */
const SYNC_MS_MAX = 2000;
/** The factor by which the remembered duration of a slow write shrinks with each later write. */
const SYNC_DECAY = 0.9;
/** How long a disk that is normally fast may lag behind the majority's disks before it counts as stalled. */
const DISK_LAG_MS = 1000;

export interface RaftOptions {
  readonly id: NodeId;
  /** The state recovered from the node's state directory. */
  readonly restored: DurableState;
  /** The random source for election timeouts. Each node needs a different sequence, or elections could tie forever. */
  readonly random: RandomSource;
  readonly nowMs: number;
  readonly settings?: RaftSettings;
  readonly roundTripMs?: Core['roundTripMs'];
}

export interface RaftStatus {
  readonly role: RoleName;
  readonly term: number;
  readonly leader: NodeId;
  readonly commit: number;
  readonly applied: number;
  readonly lastIndex: number;
  readonly logBytes: number;
  /**
   * True if this node is the leader, has committed an entry of its term, and has been confirmed by a majority since its
   * last process pause.
   */
  readonly mayAct: boolean;
  /** The time of the last message from a leader, or -Infinity if there was none. On the leader, the current time. */
  readonly leaderHeardMs: number;
  /** True on a follower whose election timeout has elapsed. A learner starts no election, so it retains `leader`. */
  readonly isLeaderSilent: boolean;
}

export class Raft {
  readonly #core: Core;
  #role: Role;
  /** The hard state as of the last `Ready`. */
  #saved: HardState;
  /** The hard state that is known to be on disk. */
  #durable: HardState;
  #outstanding: Ready | null = null;
  #writeStartedMs = 0;
  /** The last time at which this node finished a write or had every committed entry on disk. */
  #keptUpMs = 0;

  constructor({ id, restored, random, nowMs, roundTripMs, settings = defaultRaftSettings }: RaftOptions) {
    checkSettings(settings);
    assert(id !== NO_NODE, 'Raft node ID must not be 0');
    this.#core = new Core(id, settings, restored, random, nowMs, {
      follow: (term, leader) => this.#follow(term, leader),
      preCampaign: () => this.#preCampaign(),
      campaign: (isTransfer) => this.#campaign(isTransfer),
      lead: () => this.#lead(),
      step: (message) => this.#role.step(message),
    });
    if (roundTripMs !== undefined) this.#core.roundTripMs = roundTripMs;
    this.#saved = this.#core.hardState;
    this.#durable = this.#saved;
    this.#role = new Follower(this.#core);
  }

  // ── input ──

  step(message: Message, nowMs: number): void {
    const core = this.#core;
    this.#observe(nowMs);
    if (message.to !== core.id || message.from === core.id) return; // The message was misrouted.
    const isRequest = message.type === 'vote' || message.type === 'pre-vote';
    if (isRequest && message.term >= core.term && isIgnored(core, message)) return;
    if (message.term > core.term) this.#onHigherTerm(message);
    if (message.term < core.term && !isRequest) return this.#onLowerTerm(message);
    if (isRequest) replyToVote(core, message);
    else this.#role.step(message);
  }

  #onHigherTerm(message: Message): void {
    // Pre-vote requests and granted pre-votes carry a term that has not started yet, so the node must not adopt it.
    if (message.type === 'pre-vote' || (message.type === 'pre-vote-reply' && message.isGranted)) return;
    const isFromLeader = message.type === 'append' || message.type === 'heartbeat' || message.type === 'snapshot';
    this.#follow(message.term, isFromLeader ? message.from : NO_NODE);
  }

  /**
   * Rejects a message from the leader of an earlier term. The reply carries the current term, so that leader steps
   * down.
   */
  #onLowerTerm({ type, from }: Message): void {
    if (type !== 'append' && type !== 'heartbeat' && type !== 'snapshot') return;
    const { id, term } = this.#core;
    const rejection = { isRejected: true, index: 0, hintIndex: 0, hintTerm: 0 };
    this.#core.send({ type: 'append-reply', from: id, to: from, term, ...rejection });
  }

  /** Updates the current time and runs any timeouts that are due. It is safe to call at any time. */
  tick(nowMs: number): void {
    this.#observe(nowMs);
    this.#role.tick();
  }

  /** Like `tick`, but a leader sends its next heartbeat now, so that the caller can align it with its own messages. */
  tickWithHeartbeat(nowMs: number): void {
    if (this.#role instanceof Leader) this.#role.advanceHeartbeat();
    else this.#core.clock.roundTripMs = this.#core.electionRoundTripMs;
    this.tick(nowMs);
  }

  #observe(nowMs: number): void {
    const { clock, log, vote, leader } = this.#core;
    const gapMs = nowMs - clock.nowMs;
    const wasPaused = clock.observe(nowMs);
    if (wasPaused) this.#role.onResume?.(gapMs);
    if (wasPaused || log.stable >= log.committed) this.#keptUpMs = nowMs;
    if (vote !== NO_NODE && leader === NO_NODE && !this.#isVoteDurable) clock.onVotePending();
  }

  get #isVoteDurable(): boolean {
    return this.#durable.term === this.#core.term && this.#durable.vote === this.#core.vote;
  }

  propose(data: Uint8Array, nowMs: number): Proposed {
    return this.#proposeWith(nowMs, (leader) => leader.propose(data));
  }

  proposeChange(change: Change, nowMs: number): Proposed {
    return this.#proposeWith(nowMs, (leader) => leader.proposeChange(change));
  }

  #proposeWith(nowMs: number, run: (leader: Leader) => ProposeRejection | null): Proposed {
    this.#observe(nowMs);
    if (!(this.#role instanceof Leader)) return { refused: 'not-leader' };
    const refused = run(this.#role);
    if (refused !== null) return { refused };
    return { accepted: { index: this.#core.log.lastIndex, term: this.#core.term } };
  }

  transfer(target: NodeId, nowMs: number): TransferRejection | null {
    this.#observe(nowMs);
    return this.#role instanceof Leader ? this.#role.transfer(target) : 'not-leader';
  }

  /**
   * Notifies the leader that node `id` has reconnected. The node may have restarted from a restored or truncated log,
   * so the leader no longer relies on its earlier acknowledgements. Otherwise the leader would never resend the lost
   * entries.
   */
  reconnected(id: NodeId): void {
    if (this.#role instanceof Leader) this.#role.resetProgress(id);
  }

  /**
   * Sets the order in which nodes start elections: longest uptime first, according to the cluster map. Until this is
   * called, the order of the voters in the configuration is used.
   */
  setSeniority(ids: readonly NodeId[]): void {
    this.#core.seniority = [...ids];
    this.#core.clock.randomizeTimeout(this.#core.rank);
  }

  // ── roles ──

  #follow(term: number, leader: NodeId): void {
    const core = this.#core;
    const wasLeader = this.#role instanceof Leader;
    this.#role.onLeave?.();
    core.enterTerm(term);
    core.setLeader(leader);
    this.#role = new Follower(core);
    if (wasLeader) core.clock.restart(core.rank);
  }

  #preCampaign(): void {
    this.#role.onLeave?.();
    const role = new PreCandidate(this.#core, this.#role);
    this.#role = role;
    role.begin();
  }

  #campaign(isTransfer: boolean): void {
    const core = this.#core;
    this.#role.onLeave?.();
    core.enterTerm(core.term + 1);
    core.vote = core.id;
    const role = new Candidate(core, isTransfer);
    this.#role = role;
    role.begin();
  }

  #lead(): void {
    const core = this.#core;
    this.#role.onLeave?.();
    core.setLeader(core.id);
    const role = new Leader(core);
    this.#role = role;
    role.begin();
    role.tick();
  }

  // ── output ──

  /**
   * Removes and returns the work that does not depend on this node's disk, or returns null if there is none. The caller
   * must perform it immediately, also while a `Ready` is outstanding. A committed entry is on the disks of a majority,
   * so this node may apply it before it has stored it.
   */
  expedite(): Output | null {
    this.#role.flush?.();
    const core = this.#core;
    const pending = this.#outstanding;
    const mustWait = core.isSnapshotInstalled || pending?.isInstalled || (pending?.committed.length ?? 0) > 0;
    const committed = mustWait ? [] : core.log.toApply(core.settings.applyBytesMax);
    const messages = core.outbox.filter((message) => !this.#needsDisk(message));
    if (messages.length === 0 && committed.length === 0) return null;
    core.outbox = core.outbox.filter((message) => this.#needsDisk(message));
    core.log.appliedTo(core.log.applied + committed.length);
    return { messages, committed };
  }

  /**
   * Returns true if a message must wait for this node's pending writes. Votes and acknowledgements wait for safety.
   * Pre-votes, and rejections of an earlier term, wait so that a node whose disk hangs cannot depose a leader.
   */
  #needsDisk(message: Message): boolean {
    switch (message.type) {
      case 'heartbeat-reply':
        return false;
      case 'append-reply':
        return !message.isRejected || message.to !== this.#core.leader;
      case 'append':
      case 'heartbeat':
      case 'snapshot':
      case 'time-out-now':
        // A leader writes in parallel with its followers (Raft thesis 10.2.1). A sole voter wins before its term is on
        // disk, however, and could lead the same term again after a crash.
        return !this.#isVoteDurable;
      default:
        return true;
    }
  }

  /**
   * Returns the next batch of work. Returns null if there is none, or if `advance()` is still due for the previous
   * batch.
   */
  ready(): Ready | null {
    if (this.#outstanding !== null) return null;
    this.#role.flush?.();
    const core = this.#core;
    const { log, hardState } = core;
    const entries = log.unstable();
    const isChanged = hardState.term !== this.#saved.term || hardState.vote !== this.#saved.vote;
    const snapshot = core.isSnapshotNew ? core.snapshot : null;
    const isWritten = isChanged || entries.length > 0 || snapshot !== null;
    const committed = log.toApply(core.settings.applyBytesMax);
    const isIdle = core.outbox.length === 0 && committed.length === 0;
    if (!isWritten && isIdle) return null;
    this.#outstanding = {
      hardState: isWritten ? hardState : null,
      snapshot,
      isInstalled: core.isSnapshotInstalled,
      entries,
      messages: core.outbox,
      committed,
    };
    this.#saved = hardState;
    this.#writeStartedMs = core.nowMs;
    core.isSnapshotNew = false;
    core.isSnapshotInstalled = false;
    core.outbox = [];
    return this.#outstanding;
  }

  /** Reports that the caller has persisted, sent and applied the last `Ready` batch. */
  advance(): void {
    const ready = this.#outstanding;
    assert(ready !== null, 'advance() was called without an outstanding Ready');
    this.#outstanding = null;
    const { log, nowMs, syncMs } = this.#core;
    if (ready.hardState !== null) {
      this.#durable = ready.hardState;
      this.#keptUpMs = nowMs;
      this.#core.syncMs = Math.min(SYNC_MS_MAX, Math.max(nowMs - this.#writeStartedMs, syncMs * SYNC_DECAY));
    }
    const written = ready.entries.at(-1);
    if (written !== undefined) log.stableTo(written);
    const applied = ready.committed.at(-1);
    // A snapshot installed in the meantime may already have moved the applied index past this entry.
    if (applied !== undefined && applied.index > log.applied) log.appliedTo(applied.index);
    this.#role.onAdvanced?.();
  }

  /** True if this node is the leader, has no message to send, and every follower has acknowledged its entire log. */
  get isLeaderAtRest(): boolean {
    return this.#role instanceof Leader && this.#core.outbox.length === 0 && this.#role.isReplicated;
  }

  /** True if a majority stored an entry unusually long ago, and this node has not finished a write since. */
  get isDiskStalled(): boolean {
    return this.#core.nowMs - this.#keptUpMs > DISK_LAG_MS + this.#core.syncMs;
  }

  /** The latest time at which the caller must call `tick`. */
  get nextTimerMs(): number {
    // Tick at least once per heartbeat interval, because a longer gap between ticks is how a process pause is detected.
    return Math.min(this.#role.dueMs, this.#core.nowMs + this.#core.settings.heartbeatMs);
  }

  // ── snapshots ──

  /** True if enough entries or bytes have been applied since the last snapshot to justify a new one. */
  get wantsSnapshot(): boolean {
    const { log, snapshot, settings } = this.#core;
    const entries = log.applied - snapshot.index;
    return entries >= settings.compactEntries || (entries > 0 && log.bytes >= settings.compactBytes);
  }

  /**
   * Stores `data`, the state machine's contents at the applied index, as the new snapshot and compacts the log. The
   * next `Ready` persists the snapshot.
   * @returns false if the snapshot is too large or a `Ready` is outstanding.
   */
  compact(data: Uint8Array): boolean {
    const core = this.#core;
    const { log, settings, configurations } = core;
    const index = log.applied;
    if (this.#outstanding !== null || data.length > settings.snapshotBytesMax) return false;
    if (index <= core.snapshot.index) return true;
    core.snapshot = { index, term: log.termAt(index), configuration: configurations.at(index), data };
    core.isSnapshotNew = true;
    const retained = log.bytes >= settings.compactBytes ? 0 : settings.keptEntries;
    const dropped = Math.min(index - retained, log.stable);
    log.compact(dropped);
    configurations.compact(log.baseIndex);
    return true;
  }

  get status(): RaftStatus {
    const { term, leader, log, clock } = this.#core;
    const isLeader = this.#role instanceof Leader;
    return {
      role: this.#role.name,
      term,
      leader,
      commit: log.committed,
      applied: log.applied,
      lastIndex: log.lastIndex,
      logBytes: log.bytes,
      mayAct: this.#role instanceof Leader && this.#role.mayAct,
      leaderHeardMs: isLeader ? clock.nowMs : clock.heardMs,
      isLeaderSilent: this.#role instanceof Follower && clock.isDue,
    };
  }

  get configuration(): Core['configurations']['newest'] {
    return this.#core.configurations.newest;
  }

  /** The log entries that have not been applied yet, both committed and uncommitted. */
  get unapplied(): readonly Entry[] {
    const { log } = this.#core;
    return log.from(log.applied + 1, Number.POSITIVE_INFINITY);
  }

  /** The term of the last log entry. */
  get lastTerm(): number {
    return this.#core.log.lastTerm;
  }

  /** The replication progress of each follower, for tests and status reports. Empty unless this node is the leader. */
  get progress(): Leader['progress'] {
    return this.#role instanceof Leader ? this.#role.progress : new Map();
  }
}

// Handles Raft vote requests, which all roles treat the same way. A node grants one vote per term, and only to a
// candidate whose log is at least as up to date as its own (Raft §5.2, §5.4.1). It grants none while its leader is
// alive (Raft thesis 4.2.3). Granting a vote restarts the node's election timer.

/** Returns true if a vote request must be dropped, without adopting its term, because a leader is alive or imminent. */
function isIgnored(core: Core, request: PreVoteRequest | VoteRequest): boolean {
  if (request.type === 'vote' && request.isTransfer) return false;
  if (request.type === 'pre-vote' && core.clock.isVoting) return true;
  if (core.leader === core.id) return true; // A leader steps down on its own when it loses its quorum.
  return core.leader !== NO_NODE && core.clock.isSticky;
}

/** Grants or denies a vote or pre-vote request and sends the reply. */
function replyToVote(core: Core, request: PreVoteRequest | VoteRequest): void {
  const isGranted = mayGrant(core, request);
  const { from } = request;
  if (request.type === 'pre-vote') {
    // A granted pre-vote echoes the requested term, so that the candidate cannot count it in another election.
    const term = isGranted ? request.term : core.term;
    core.send({ type: 'pre-vote-reply', from: core.id, to: from, term, isGranted });
    return;
  }
  if (isGranted) {
    core.vote = from;
    core.clock.restart(core.rank);
  }
  core.send({ type: 'vote-reply', from: core.id, to: from, term: core.term, isGranted });
}

function mayGrant(core: Core, request: PreVoteRequest | VoteRequest): boolean {
  if (!core.log.isCoveredBy({ index: request.lastIndex, term: request.lastTerm })) return false;
  if (request.term < core.term) return false;
  if (request.type === 'pre-vote' && request.term > core.term) return true;
  return core.vote === request.from || (core.vote === NO_NODE && core.leader === NO_NODE);
}
