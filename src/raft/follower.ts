/**
 * The Raft follower role (Raft §5.2, §5.3, §7). A follower appends the leader's entries if they match its log, and
 * otherwise replies with a hint about where the logs diverge. It starts an election when the leader has been silent for
 * too long. Learners use this role too, but never start an election.
 */

import type { Core, Role } from './core.ts';
import {
  type Append,
  type Heartbeat,
  type InstallSnapshot,
  type Message,
  NO_NODE,
  type TimeOutNow,
} from './messages.ts';

export class Follower implements Role {
  readonly name = 'follower';
  readonly #core: Core;

  constructor(core: Core) {
    this.#core = core;
    core.clock.randomizeTimeout(core.rank);
  }

  get dueMs(): number {
    return this.#core.mayCampaign ? this.#core.clock.dueMs : Number.POSITIVE_INFINITY;
  }

  tick(): void {
    const core = this.#core;
    if (core.mayCampaign && core.clock.isDue) core.transitions.preCampaign();
  }

  step(message: Message): void {
    switch (message.type) {
      case 'append':
        return this.#onAppend(message);
      case 'heartbeat':
        return this.#onHeartbeat(message);
      case 'snapshot':
        return this.#onSnapshot(message);
      case 'time-out-now':
        return this.#onTimeOutNow(message);
      default:
        return; // Ignore late replies to requests that this node sent in a previous role.
    }
  }

  #onLeaderMessage(message: Append | Heartbeat | InstallSnapshot): void {
    const core = this.#core;
    core.clock.onLeaderContact();
    if (core.leader === message.from) return;
    core.setLeader(message.from);
    core.clock.randomizeTimeout(core.rank);
  }

  #onAppend(message: Append): void {
    this.#onLeaderMessage(message);
    const { previousIndex, previousTerm, entries, commit } = message;
    const { log } = this.#core;
    if (previousIndex < log.committed) return this.#accept(log.committed); // A late or duplicate append.
    if (!log.has({ index: previousIndex, term: previousTerm })) return this.#reject(previousIndex, previousTerm);
    this.#core.merge(entries);
    const lastEqual = previousIndex + entries.length;
    log.commitTo(Math.min(commit, lastEqual));
    this.#accept(lastEqual);
  }

  /** Acknowledges to the leader that this node's log matches the leader's up to and including `index`. */
  #accept(index: number): void {
    this.#reply(index, false, 0, 0);
  }

  #reject(previousIndex: number, previousTerm: number): void {
    const hint = this.#core.log.lastNotAbove(previousIndex, previousTerm);
    this.#reply(previousIndex, true, hint.index, hint.term);
  }

  #reply(index: number, isRejected: boolean, hintIndex: number, hintTerm: number): void {
    const { id, leader, term } = this.#core;
    this.#core.send({ type: 'append-reply', from: id, to: leader, term, isRejected, index, hintIndex, hintTerm });
  }

  #onHeartbeat(message: Heartbeat): void {
    this.#onLeaderMessage(message);
    const { commit, round } = message;
    const { id, leader, term, log } = this.#core;
    // The leader never sends a commit index beyond what this node has acknowledged. The log can only be shorter than
    // that if the state directory was replaced.
    log.commitTo(Math.min(commit, log.lastIndex));
    this.#core.send({ type: 'heartbeat-reply', from: id, to: leader, term, round });
  }

  #onSnapshot(message: InstallSnapshot): void {
    this.#onLeaderMessage(message);
    const { snapshot } = message;
    const { log } = this.#core;
    // If the log already contains the snapshot's last entry, the snapshot does not need to be loaded (Raft §7).
    if (snapshot.index > log.committed && log.has(snapshot)) log.commitTo(snapshot.index);
    if (snapshot.index <= log.committed) return this.#accept(log.committed);
    this.#core.install(snapshot);
    this.#accept(snapshot.index);
  }

  #onTimeOutNow({ from }: TimeOutNow): void {
    const core = this.#core;
    if (from === core.leader && core.mayCampaign) core.transitions.campaign(true);
  }

  onLeave(): void {
    this.#core.setLeader(NO_NODE);
  }
}
