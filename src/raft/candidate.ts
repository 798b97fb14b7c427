/**
 * The two Raft roles of an election. A pre-candidate checks whether it could win without incrementing its term (Raft
 * thesis 9.6), so a node that was partitioned away does not disrupt the cluster when it returns. A candidate then
 * increments the term, votes for itself and requests votes (Raft §5.2).
 *
 * Both roles resend their requests every heartbeat interval. A request that was lost, or ignored by a follower that had
 * just received a message from the leader, therefore does not cost another election timeout.
 */

import type { Core, Role } from './core.ts';
import { type Message, NO_NODE, type NodeId, type VoteReply } from './messages.ts';
import { tally } from './quorum.ts';

abstract class Campaign implements Role {
  abstract readonly name: 'pre-candidate' | 'candidate';
  readonly core: Core;
  readonly #votes = new Map<NodeId, boolean>();
  #retryAtMs = 0;

  constructor(core: Core) {
    this.core = core;
  }

  /** Restarts the election timer, records this node's own vote and requests votes from the other voters. */
  begin(): void {
    this.core.clock.restart(this.core.rank);
    this.#votes.set(this.core.id, true);
    this.#requestVotes();
    this.#countVotes();
  }

  protected abstract request(to: NodeId): Message;
  protected abstract isReply(message: Message): message is VoteReply;
  protected abstract won(): void;

  #requestVotes(): void {
    this.#retryAtMs = this.core.nowMs + this.core.settings.heartbeatMs;
    for (const voter of this.core.configurations.newest.voters) {
      if (!this.#votes.has(voter)) this.core.send(this.request(voter));
    }
  }

  #countVotes(): void {
    const result = tally(this.core.configurations.newest.voters, this.#votes);
    if (result === 'won') this.won();
    else if (result === 'lost') this.core.transitions.follow(this.core.term, NO_NODE);
  }

  step(message: Message): void {
    if (this.isReply(message)) {
      if (!this.#votes.has(message.from)) this.#votes.set(message.from, message.isGranted);
      return this.#countVotes();
    }
    if (message.type !== 'append' && message.type !== 'heartbeat' && message.type !== 'snapshot') return;
    // Only a leader sends these messages, so another node has won the election for this term.
    this.core.transitions.follow(this.core.term, message.from);
    this.core.transitions.step(message);
  }

  get dueMs(): number {
    return Math.min(this.core.clock.dueMs, this.#retryAtMs);
  }

  tick(): void {
    if (this.core.clock.isDue) this.core.transitions.preCampaign();
    else if (this.core.nowMs >= this.#retryAtMs) this.#requestVotes();
  }
}

export class PreCandidate extends Campaign {
  readonly name = 'pre-candidate';
  /** The candidacy of the current term, if it has timed out. Votes from slow or distant nodes can still win it. */
  readonly #candidacy: Candidate | null = null;

  constructor(core: Core, previous: Role) {
    super(core);
    if (previous instanceof Candidate) this.#candidacy = previous;
    if (previous instanceof PreCandidate) this.#candidacy = previous.#candidacy;
  }

  override step(message: Message): void {
    if (message.type === 'vote-reply') this.#candidacy?.step(message);
    else super.step(message);
  }

  protected request(to: NodeId): Message {
    const { id, term, log } = this.core;
    return { type: 'pre-vote', from: id, to, term: term + 1, lastIndex: log.lastIndex, lastTerm: log.lastTerm };
  }

  protected isReply(message: Message): message is VoteReply {
    if (message.type !== 'pre-vote-reply') return false;
    return !message.isGranted || message.term === this.core.term + 1;
  }

  protected won(): void {
    this.core.transitions.campaign(false);
  }
}

export class Candidate extends Campaign {
  readonly name = 'candidate';
  readonly #isTransfer: boolean;

  constructor(core: Core, isTransfer: boolean) {
    super(core);
    this.#isTransfer = isTransfer;
    core.clock.candidacies += 1;
  }

  protected request(to: NodeId): Message {
    const { id, term, log } = this.core;
    const { lastIndex, lastTerm } = log;
    return { type: 'vote', from: id, to, term, lastIndex, lastTerm, isTransfer: this.#isTransfer };
  }

  protected isReply(message: Message): message is VoteReply {
    return message.type === 'vote-reply';
  }

  protected won(): void {
    this.core.clock.candidacies = 0;
    this.core.transitions.lead();
  }
}
