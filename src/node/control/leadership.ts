/**
 * Logs every change of the Raft leader with its cause, and measures the time spent without a leader. It works by
 * comparing the Raft status after each processing step with the previous one.
 */
import type { Clock, Log } from '../../base/ports.ts';
import { NO_NODE, type NodeId } from '../../raft/messages.ts';
import type { RaftStatus } from '../../raft/raft.ts';

/** A warning is logged after this long without a leader, and repeated at the same interval. */
const WARN_AFTER_MS = 5000;

export class Leadership {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #self: NodeId;
  readonly #nameOf: (id: NodeId) => string;
  #before: RaftStatus;
  #leader: NodeId = NO_NODE;
  #lostMs: number;
  #loggedMs: number;
  #withoutMs = 0;
  /**
   * True if this node's candidacy has been logged since a leader was last known. Further attempts are logged at debug
   * level.
   */
  #hasLoggedCandidacy = false;
  changes = 0;

  constructor(clock: Clock, log: Log, self: NodeId, nameOf: (id: NodeId) => string, status: RaftStatus) {
    this.#clock = clock;
    this.#log = log;
    this.#self = self;
    this.#nameOf = nameOf;
    this.#before = status;
    this.#lostMs = clock.monotonicMs();
    this.#loggedMs = this.#lostMs;
  }

  /** The total time spent without a leader, in milliseconds. */
  get withoutLeaderMs(): number {
    const present = this.#leader === NO_NODE ? this.#clock.monotonicMs() - this.#lostMs : 0;
    return Math.round(this.#withoutMs + present);
  }

  observe(status: RaftStatus): void {
    const before = this.#before;
    this.#before = status;
    if (status.role !== before.role) this.#roleChanged(before, status);
    if (status.leader !== this.#leader) this.#leaderChanged(status);
    if (status.leader === NO_NODE) this.#logAbsence(status);
  }

  #roleChanged(before: RaftStatus, { role, term }: RaftStatus): void {
    if (before.role === 'follower' && role !== 'follower') {
      const isAsked = role !== 'pre-candidate';
      const cause = isAsked ? immediateElectionCause(before.leader) : this.#silence(before);
      this.#log.write(this.#hasLoggedCandidacy ? 'debug' : 'info', 'standing for election', { term, cause });
      this.#hasLoggedCandidacy = true;
    }
    if (before.role !== 'leader') return;
    const cause =
      term > before.term
        ? 'a new term has started'
        : 'no contact with a majority of the voters, or this node left the Raft configuration';
    this.#log.write('warn', 'leadership lost', { term, formerTerm: before.term, cause });
  }

  #silence({ leader, leaderHeardMs }: RaftStatus): string {
    if (!Number.isFinite(leaderHeardMs)) return 'no message from a leader since startup';
    const silentMs = Math.round(this.#clock.monotonicMs() - leaderHeardMs);
    const name = leader === NO_NODE ? 'the previous leader' : this.#nameOf(leader);
    return `${name} silent for ${silentMs} ms`;
  }

  #leaderChanged({ leader, term, leaderHeardMs }: RaftStatus): void {
    const nowMs = this.#clock.monotonicMs();
    const previous = this.#leader;
    this.#leader = leader;
    if (leader === NO_NODE) {
      // Count the outage from the leader's last message, not from when it was detected. A leader receives none.
      this.#lostMs = previous !== this.#self && Number.isFinite(leaderHeardMs) ? leaderHeardMs : nowMs;
      this.#loggedMs = nowMs;
      return;
    }
    this.#hasLoggedCandidacy = false;
    const withoutLeaderMs = previous === NO_NODE ? nowMs - this.#lostMs : 0;
    this.#withoutMs += withoutLeaderMs;
    this.changes += 1;
    const isSelf = leader === this.#self;
    const fields = { leader: this.#nameOf(leader), term, isSelf, withoutLeaderMs: Math.round(withoutLeaderMs) };
    this.#log.write('info', 'commander', fields);
  }

  #logAbsence({ term, role }: RaftStatus): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#loggedMs < WARN_AFTER_MS) return;
    this.#loggedMs = nowMs;
    this.#log.write('warn', 'no commander', { forMs: Math.round(nowMs - this.#lostMs), term, role });
  }
}

/** Returns the cause to log for an election that was not triggered by a timeout. */
function immediateElectionCause(leader: NodeId): string {
  return leader === NO_NODE ? 'there cannot be a leader yet' : 'the leader is transferring leadership';
}
