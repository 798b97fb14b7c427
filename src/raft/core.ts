/**
 * The state that all Raft roles share: term, vote, log, membership, election timer and outgoing messages. Each role
 * (follower, candidate, leader) is a separate object that works on this state. raft.ts replaces the role object on
 * every transition.
 */

import { assert } from '../base/assert.ts';
import { ConfigurationHistory } from './configuration.ts';
import { ElectionClock, type RandomSource, seniorityRank } from './election.ts';
import {
  type DurableState,
  type Entry,
  type HardState,
  type Message,
  NO_NODE,
  type NodeId,
  type Snapshot,
} from './messages.ts';
import { RaftLog } from './raft-log.ts';
import type { RaftSettings } from './settings.ts';

export type RoleName = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

export interface Role {
  readonly name: RoleName;
  /** Handles a message of the current term. Vote requests never arrive here, because raft.ts handles them. */
  step(message: Message): void;
  /** Runs the timeouts that are due at `core.nowMs`. */
  tick(): void;
  /** The time at which `tick` next has work to do. */
  readonly dueMs: number;
  /** Called when the process resumes after a pause of up to `gapMs`. The election timer already allows for it. */
  onResume?(gapMs: number): void;
  /** Sends the messages that the role batches until the end of the event-loop turn. */
  flush?(): void;
  /** Called after more log entries have been persisted or applied. */
  onAdvanced?(): void;
  /** Called just before the node switches to another role. */
  onLeave?(): void;
}

/** The callbacks with which a Raft role switches the node to another role. */
export interface Transitions {
  follow(term: number, leader: NodeId): void;
  /** Becomes a pre-candidate, which checks whether it could win an election before it starts one (Raft thesis 9.6). */
  preCampaign(): void;
  campaign(isTransfer: boolean): void;
  lead(): void;
  /** Passes a message to the current role. */
  step(message: Message): void;
}

export class Core {
  readonly id: NodeId;
  readonly settings: RaftSettings;
  readonly transitions: Transitions;
  readonly log: RaftLog;
  readonly configurations: ConfigurationHistory;
  readonly clock: ElectionClock;
  term: number;
  vote: NodeId;
  /** The leader of the current term, or NO_NODE if it is unknown. */
  leader: NodeId = NO_NODE;
  /** The most recent known leader of any term. It is excluded when the voters are ranked for the next election. */
  lastLeader: NodeId = NO_NODE;
  /** The node IDs ordered by uptime, longest first. Nodes earlier in the list get shorter election timeouts. */
  seniority: readonly NodeId[] = [];
  snapshot: Snapshot;
  /** True if `snapshot` has not been persisted yet. `isSnapshotInstalled` is also true if the leader sent it. */
  isSnapshotNew = false;
  isSnapshotInstalled = false;
  outbox: Message[] = [];
  /** Returns the recent round-trip time to a node, or 0 if it is unknown. */
  roundTripMs: (id: NodeId) => number = () => 0;
  /** The duration of this node's slower recent disk writes, up to `SYNC_MS_MAX`. */
  syncMs = 0;

  constructor(
    id: NodeId,
    settings: RaftSettings,
    restored: DurableState,
    random: RandomSource,
    nowMs: number,
    transitions: Transitions,
  ) {
    const { hardState, snapshot, entries } = restored;
    this.id = id;
    this.settings = settings;
    this.transitions = transitions;
    this.log = new RaftLog(snapshot, entries, hardState.commit);
    this.configurations = new ConfigurationHistory(snapshot.index, snapshot.configuration);
    for (const entry of entries) this.configurations.appended(entry);
    this.clock = new ElectionClock(settings, random, nowMs);
    this.term = hardState.term;
    this.vote = hardState.vote;
    this.snapshot = snapshot;
    assert(this.log.lastTerm <= this.term, 'the last Raft log entry has a term above the current term');
  }

  get nowMs(): number {
    return this.clock.nowMs;
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed };
  }

  get rank(): number {
    const { voters } = this.configurations.newest;
    const seniority = this.seniority.length > 0 ? this.seniority : voters;
    return seniorityRank(seniority, voters, this.id, this.lastLeader);
  }

  /** The median round-trip time to the voters that would take part in the next election. */
  get electionRoundTripMs(): number {
    const others = this.configurations.newest.voters.filter((id) => id !== this.id && id !== this.lastLeader);
    return others.map(this.roundTripMs).sort((a, b) => a - b)[others.length >> 1] ?? 0;
  }

  /** True if this node is a voter in the current membership configuration. */
  get isVoter(): boolean {
    return this.configurations.newest.voters.includes(this.id);
  }

  /**
   * True if this node may start an election. A voter whose removal is not committed yet may still be needed as leader
   * (Raft thesis 4.2.2), although its own vote does not count.
   */
  get mayCampaign(): boolean {
    return this.isVoter || this.configurations.at(this.log.committed).voters.includes(this.id);
  }

  /** Sets the current term, and clears this node's vote if the term has increased. */
  enterTerm(term: number): void {
    assert(term >= this.term, 'Raft terms must not decrease');
    if (term > this.term) this.vote = NO_NODE;
    this.term = term;
  }

  setLeader(leader: NodeId): void {
    this.leader = leader;
    if (leader !== NO_NODE) this.lastLeader = leader;
  }

  send(message: Message): void {
    assert(message.to !== this.id, 'a Raft node must not send a message to itself');
    if (this.outbox.length >= this.settings.outboxMax) this.outbox.shift();
    this.outbox.push(message);
  }

  /** Appends an entry that this node created as leader. */
  append(entry: Entry): void {
    this.log.append(entry);
    this.configurations.appended(entry);
  }

  /** Merges entries received from the leader into the log and applies any membership changes among them. */
  merge(entries: readonly Entry[]): void {
    const first = this.log.merge(entries);
    if (first === 0) return;
    this.configurations.cut(first);
    const before = this.configurations.newestIndex;
    for (const entry of entries) if (entry.index >= first) this.configurations.appended(entry);
    if (this.configurations.newestIndex !== before) this.clock.randomizeTimeout(this.rank);
  }

  /** Replaces the log and the membership configuration with a snapshot received from the leader. */
  install(snapshot: Snapshot): void {
    this.log.restore(snapshot);
    this.configurations.reset(snapshot.index, snapshot.configuration);
    this.snapshot = snapshot;
    this.isSnapshotNew = true;
    this.isSnapshotInstalled = true;
  }
}
