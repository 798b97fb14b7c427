/**
 * The Raft leader role (Raft §5.3, §5.4, §8). The leader replicates its log to all other members and commits an entry
 * of its own term once a majority has stored it. It steps down if a majority has not replied within the election
 * timeout plus a round trip (Raft thesis 6.2).
 */
import { assert } from '../base/assert.ts';
import { applyChange, type Change, encodeConfiguration } from './configuration.ts';
import type { Core, Role } from './core.ts';
import { type AppendReply, EntryKind, type HeartbeatReply, type Message, NO_NODE, type NodeId } from './messages.ts';
import { Progress } from './progress.ts';
import type { ProposeRejection, TransferRejection } from './proposals.ts';
import { reachedByMajority } from './quorum.ts';
import { bytesOf, UNKNOWN_TERM } from './raft-log.ts';
import { snapshotRetryMs, stickyMs } from './settings.ts';

export class Leader implements Role {
  readonly name = 'leader';
  readonly #core: Core;
  /** The replication progress of every other member. */
  readonly #progress = new Map<NodeId, Progress>();
  #transfer: Transfer | null = null;
  #uncommittedBytes = 0;
  #round = 0;
  /**
   * The heartbeat round that a majority must acknowledge before this leader accepts proposals. It is raised after a
   * process pause, during which another leader may have been elected.
   */
  #actsFromRound = 0;
  /** The last round that this leader started before a majority had confirmed it. */
  #unconfirmedRound = 0;
  #heartbeatDueMs: number;

  constructor(core: Core) {
    this.#core = core;
    this.#heartbeatDueMs = core.nowMs;
    for (let index = core.log.committed + 1; index <= core.log.lastIndex; index += 1) this.#addUncommittedBytes(index);
  }

  /** Starts the term by appending a no-op entry. Committing it also commits the entries of earlier terms (Raft §8). */
  begin(): void {
    this.#append(EntryKind.nothing, new Uint8Array(0));
    this.#syncProgressTrackers();
  }

  get progress(): ReadonlyMap<NodeId, Progress> {
    return this.#progress;
  }

  /**
   * True if a majority has confirmed this leader since its last process pause and an entry of its term is committed.
   */
  get mayAct(): boolean {
    return this.#isConfirmed && this.#isTermCommitted;
  }

  /** True if every follower has acknowledged the entire log. */
  get isReplicated(): boolean {
    const { lastIndex } = this.#core.log;
    for (const { match } of this.#progress.values()) if (match < lastIndex) return false;
    return true;
  }

  get #isConfirmed(): boolean {
    // Round 0 needs no confirmation, which saves the count in a term without a pause.
    return this.#actsFromRound === 0 || this.#confirmedRound() >= this.#actsFromRound;
  }

  #confirmedRound(): number {
    const { id, configurations } = this.#core;
    return reachedByMajority(configurations.newest.voters, (voter) =>
      voter === id ? this.#round : (this.#progress.get(voter)?.round ?? 0),
    );
  }

  get #isTermCommitted(): boolean {
    const { log, term } = this.#core;
    return log.termAt(log.committed) === term;
  }

  // ── proposals ──

  propose(data: Uint8Array): ProposeRejection | null {
    const { settings, log } = this.#core;
    if (data.length > settings.entryBytesMax) return 'too-large';
    if (this.#transfer !== null) return 'transferring';
    if (!this.#isConfirmed) return 'unconfirmed';
    const isFull = this.#uncommittedBytes + data.length > settings.uncommittedBytesMax;
    if (this.#uncommittedBytes > 0 && isFull) return 'full';
    if (log.bytes + data.length > settings.logBytesMax) return 'full';
    this.#append(EntryKind.command, data);
    return null;
  }

  proposeChange(change: Change): ProposeRejection | null {
    const { configurations, log } = this.#core;
    if (this.#transfer !== null) return 'transferring';
    if (!this.#isConfirmed) return 'unconfirmed';
    // A leader must commit an entry of its own term before it changes the membership. Otherwise two leaders could use
    // configurations whose majorities do not overlap (Ongaro's 2015 correction to the Raft thesis).
    if (!this.#isTermCommitted) return 'term-not-committed';
    if (configurations.newestIndex > log.committed) return 'change-pending';
    const next = applyChange(configurations.newest, change);
    if (next === null) return 'no-change';
    if (change.kind === 'add-voter' && !this.#hasCaughtUp(change.id)) return 'not-caught-up';
    this.#append(EntryKind.configuration, encodeConfiguration(next));
    this.#syncProgressTrackers();
    return null;
  }

  /**
   * Returns true if a learner has all committed entries, so that promoting it cannot stall commits (Raft thesis 4.2.1).
   */
  #hasCaughtUp(id: NodeId): boolean {
    const progress = this.#progress.get(id);
    return progress !== undefined && progress.state === 'replicate' && progress.match >= this.#core.log.committed;
  }

  #append(kind: EntryKind, data: Uint8Array): void {
    const { log, term } = this.#core;
    this.#core.append({ index: log.lastIndex + 1, term, kind, data });
    this.#addUncommittedBytes(log.lastIndex);
  }

  #addUncommittedBytes(index: number): void {
    const [entry] = this.#core.log.from(index, 0);
    if (entry !== undefined) this.#uncommittedBytes += bytesOf(entry);
  }

  /** Adds and removes progress trackers so that they match the newest membership configuration in the log. */
  #syncProgressTrackers(): void {
    const { id, configurations, log, settings, nowMs } = this.#core;
    const { voters, learners } = configurations.newest;
    const members = [...voters, ...learners].filter((member) => member !== id);
    for (const known of this.#progress.keys()) if (!members.includes(known)) this.#progress.delete(known);
    for (const member of members) {
      if (this.#progress.has(member)) continue;
      // Start at the last index, so that the first probe carries the entry that was just appended.
      this.#progress.set(member, new Progress(member, log.lastIndex, settings, nowMs));
    }
  }

  resetProgress(id: NodeId): void {
    if (id !== this.#core.id) this.#progress.get(id)?.reset(this.#core.log.lastIndex);
  }

  // ── replies ──

  step(message: Message): void {
    switch (message.type) {
      case 'append-reply':
        return this.#onAppendReply(message);
      case 'heartbeat-reply':
        return this.#onHeartbeatReply(message);
      case 'append':
      case 'heartbeat':
      case 'snapshot':
        return assert(false, 'two leaders in one term');
      default:
        return; // Ignore late replies to requests that this node sent in a previous role.
    }
  }

  #recordReply(from: NodeId): Progress | null {
    const progress = this.#progress.get(from) ?? null;
    if (progress !== null) progress.heardMs = this.#core.nowMs;
    return progress;
  }

  #onAppendReply({ from, isRejected, index, hintIndex, hintTerm }: AppendReply): void {
    const { log } = this.#core;
    const progress = this.#recordReply(from);
    if (progress === null) return;
    if (isRejected) {
      const position = log.lastNotAbove(hintIndex, hintTerm);
      if (progress.rejected(index, position.index)) replicate(this.#core, progress);
      return;
    }
    assert(index <= log.lastIndex, 'a follower acknowledged an entry that the leader does not have');
    progress.accepted(index, log.baseIndex);
    progress.storedMs = progress.heardMs;
    this.#commit();
    this.#continueTransfer(progress);
  }

  #onHeartbeatReply({ from, round }: HeartbeatReply): void {
    const progress = this.#recordReply(from);
    if (progress === null) return;
    progress.onHeartbeatReply(round);
    if (progress.match === this.#core.log.lastIndex) progress.storedMs = progress.heardMs;
    const isLost = this.#core.nowMs - progress.snapshotSentMs >= snapshotRetryMs(this.#core.settings);
    if (progress.state === 'snapshot' && isLost) progress.probeFrom(progress.match + 1);
    // The follower is behind, so an append may have been lost. Another append, even an empty one, detects the gap.
    if (!progress.isPaused && progress.match < this.#core.log.lastIndex) sendNext(this.#core, progress);
    this.#continueTransfer(progress);
  }

  /**
   * Advances the commit index to the highest entry that a majority has stored, if that entry is from the current term.
   * Entries of earlier terms are only committed together with such an entry (Raft §5.4.2).
   */
  #commit(): void {
    const { id, log, configurations, term } = this.#core;
    const before = log.committed;
    const held = reachedByMajority(configurations.newest.voters, (voter) =>
      voter === id ? log.stable : (this.#progress.get(voter)?.match ?? 0),
    );
    if (held <= before || log.termAt(held) !== term) return;
    for (const entry of log.from(before + 1, Number.POSITIVE_INFINITY, held)) this.#uncommittedBytes -= bytesOf(entry);
    log.commitTo(held);
    if (!this.#core.mayCampaign) this.#stepDownAfterRemoval();
  }

  /**
   * Steps down after this node's removal from the cluster has been committed (Raft thesis 4.2.2), and asks the most
   * up-to-date voter to start an election.
   */
  #stepDownAfterRemoval(): void {
    const { id, term, configurations } = this.#core;
    const voters = [...this.#progress.values()].filter(({ id }) => configurations.newest.voters.includes(id));
    const best = voters.reduce<Progress | null>((a, b) => (a === null || b.match > a.match ? b : a), null);
    this.#heartbeat(); // Sends the final commit index to the followers.
    if (best !== null) {
      this.#core.send({ type: 'time-out-now', from: id, to: best.id, term });
    }
    this.#core.transitions.follow(term, NO_NODE);
  }

  onAdvanced(): void {
    this.#commit();
  }

  // ── transfer ──

  transfer(target: NodeId): TransferRejection | null {
    const core = this.#core;
    if (this.#transfer !== null) return 'transferring';
    const progress = this.#progress.get(target);
    if (progress === undefined || !core.configurations.newest.voters.includes(target)) return 'not-a-voter';
    // The target must store and acknowledge the last entries, and then store its own vote and request this node's.
    const deadlineMs = core.nowMs + core.settings.electionMs + 2 * (core.roundTripMs(target) + core.syncMs);
    this.#transfer = { target, deadlineMs, isTargetNotified: false };
    this.#continueTransfer(progress);
    return null;
  }

  #continueTransfer(progress: Progress): void {
    const { id, term, log } = this.#core;
    if (this.#transfer?.target !== progress.id) return;
    if (this.#transfer.isTargetNotified || progress.match < log.lastIndex) return;
    this.#transfer.isTargetNotified = true;
    this.#core.send({ type: 'time-out-now', from: id, to: progress.id, term });
  }

  // ── timers ──

  get dueMs(): number {
    return Math.min(this.#heartbeatDueMs, this.#transfer?.deadlineMs ?? Number.POSITIVE_INFINITY);
  }

  /** Makes the next heartbeat due immediately. */
  advanceHeartbeat(): void {
    this.#heartbeatDueMs = this.#core.nowMs;
  }

  tick(): void {
    const { nowMs, settings, term, transitions } = this.#core;
    if (this.#transfer !== null && nowMs >= this.#transfer.deadlineMs) this.#transfer = null;
    if (nowMs < this.#heartbeatDueMs) return;
    if (nowMs - this.#lastQuorumContactMs() >= settings.electionMs) return transitions.follow(term, NO_NODE);
    this.#heartbeat();
  }

  #lastQuorumContactMs(): number {
    const { id, nowMs, configurations, roundTripMs } = this.#core;
    return reachedByMajority(configurations.newest.voters, (voter) =>
      voter === id ? nowMs : (this.#progress.get(voter)?.heardMs ?? Number.NEGATIVE_INFINITY) + roundTripMs(voter),
    );
  }

  #heartbeat(): void {
    const { id, term, log, nowMs, settings } = this.#core;
    if (!this.#isConfirmed) this.#unconfirmedRound = this.#round + 1;
    this.#round += 1;
    this.#heartbeatDueMs = nowMs + settings.heartbeatMs;
    for (const progress of this.#progress.values()) {
      progress.roundSent = this.#round;
      // Cap the commit index at the follower's match index, so that it never commits an entry that may differ from the
      // leader's.
      const commit = Math.min(progress.match, log.committed);
      this.#core.send({ type: 'heartbeat', from: id, to: progress.id, term, commit, round: this.#round });
    }
  }

  onResume(gapMs: number): void {
    for (const progress of this.#progress.values()) progress.heardMs = this.#core.nowMs;
    const hasActed = this.#actsFromRound === 0 || this.#round > this.#unconfirmedRound;
    this.#heartbeat();
    // Pauses that are too short for an election share a round until the leader has had time to act on it. Otherwise,
    // frequent ones would prevent every confirmation, or void each one as soon as it arrives.
    if (hasActed || gapMs >= stickyMs(this.#core.settings)) this.#actsFromRound = this.#unconfirmedRound = this.#round;
  }

  flush(): void {
    for (const progress of this.#progress.values()) replicate(this.#core, progress);
  }

  onLeave(): void {
    this.#core.setLeader(NO_NODE);
  }
}

// Sends the Raft leader's log to one follower: as many appends as flow control allows, or a snapshot if the entries
// that the follower needs have been compacted (Raft §5.3, §7). This runs once per event-loop turn, so the entries
// proposed during a turn are batched.

/**
 * Sends the follower the entries it lacks, as far as flow control allows. Sends an empty append if only the commit
 * index has changed.
 */
function replicate(core: Core, progress: Progress): void {
  const { log } = core;
  const hasCommitIndex = (): boolean => progress.commitSent >= log.committed;
  while (!progress.isPaused && (progress.next <= log.lastIndex || !hasCommitIndex() || progress.state === 'probe')) {
    sendNext(core, progress);
  }
}

/**
 * Sends the follower its next batch of entries, or a snapshot if they have been compacted. An empty batch still checks
 * whether the logs match.
 */
function sendNext(core: Core, progress: Progress): void {
  const { id, term, log, settings } = core;
  const previousIndex = progress.next - 1;
  const previousTerm = log.termAt(previousIndex);
  if (previousTerm === UNKNOWN_TERM) return sendSnapshot(core, progress);
  const entries = log.from(progress.next, settings.messageBytesMax);
  const commit = log.committed;
  core.send({ type: 'append', from: id, to: progress.id, term, previousIndex, previousTerm, entries, commit });
  progress.commitSent = commit;
  progress.sent(entries);
}

function sendSnapshot(core: Core, progress: Progress): void {
  const { id, term, snapshot } = core;
  core.send({ type: 'snapshot', from: id, to: progress.id, term, snapshot });
  progress.sentSnapshot(snapshot.index, core.nowMs);
}

/**
 * Tracks a Raft leadership transfer (Raft thesis 3.10). The leader stops accepting proposals, waits until the target
 * has its entire log, and then asks the target to start an election immediately. If the transfer has not completed
 * by its deadline, the leader aborts it and continues to lead.
 */
interface Transfer {
  readonly target: NodeId;
  readonly deadlineMs: number;
  isTargetNotified: boolean;
}
