/**
 * Connects the Raft state machine (raft/raft.ts) to storage, the network and timers. Inputs are passed to Raft
 * immediately. At the end of the event-loop turn, the driver applies committed entries, persists Raft's state and sends
 * its messages, some of which must wait for that write. Heartbeats are sent on the node's periodic tick, and a timer is
 * set only for a deadline that falls before the next tick.
 */

import type { TimerHandle } from '../../base/ports.ts';
import type { Change } from '../../raft/configuration.ts';
import { type Message, NO_NODE, type NodeId, type Output, type RaftStorage, type Ready } from '../../raft/messages.ts';
import type { Proposed } from '../../raft/proposals.ts';
import { Raft } from '../../raft/raft.ts';
import { defaultRaftSettings } from '../../raft/settings.ts';
import type { ClusterMember } from './cluster-member.ts';
import type { Opened } from './state-keeper.ts';

export class RaftDriver {
  readonly raft: Raft;
  readonly #host: ClusterMember;
  readonly #storage: RaftStorage;
  #timer: TimerHandle | null = null;
  #timerDueMs = 0;
  #nextTickMs: number = Number.POSITIVE_INFINITY;
  #isTurnDue = false;
  #isPersisting = false;
  #isStopped = false;
  #hasLoggedSnapshotTooLarge = false;

  constructor(host: ClusterMember, id: NodeId, { storage, state }: Opened) {
    this.#host = host;
    this.#storage = storage;
    const roundTripMs = (to: NodeId): number => host.roundTripMs(to);
    this.raft = new Raft({ id, restored: state, random: host.ports.random, nowMs: this.#nowMs, roundTripMs });
  }

  get #nowMs(): number {
    return this.#host.ports.clock.monotonicMs();
  }

  // ── input ──

  step(message: Message): void {
    this.raft.step(message, this.#nowMs);
    // A heartbeat is answered before the turn's flush, so that the reply shares a socket write with this node's own
    // heartbeat (ticker.ts).
    if (message.type === 'heartbeat') this.#host.ports.timers.soon(this.#turn);
    else if (message.type !== 'heartbeat-reply' || !this.raft.isLeaderAtRest) this.wake();
  }

  /** Runs the timeouts that are due and, on the leader, sends a heartbeat. Call it once per heartbeat interval. */
  tick(): void {
    if (this.#isStopped) return;
    const nowMs = this.#nowMs;
    this.#nextTickMs = nowMs + defaultRaftSettings.heartbeatMs;
    this.raft.tickWithHeartbeat(nowMs);
    this.#handleOutput();
  }

  propose(data: Uint8Array): Proposed {
    const proposed = this.raft.propose(data, this.#nowMs);
    this.wake();
    return proposed;
  }

  proposeChange(change: Change): Proposed {
    const proposed = this.raft.proposeChange(change, this.#nowMs);
    this.wake();
    return proposed;
  }

  /** Starts a leadership transfer. Returns false if Raft rejects it, for example because one is in progress. */
  transfer(target: NodeId): boolean {
    this.wake();
    return this.raft.transfer(target, this.#nowMs) === null;
  }

  /** Starts an election without waiting for a timeout. Used when there cannot be a leader yet. */
  startElection(id: NodeId): void {
    this.step({ type: 'time-out-now', from: NO_NODE, to: id, term: this.raft.status.term });
  }

  /** Schedules the processing of Raft's output for the end of the current event-loop turn. */
  wake(): void {
    if (this.#isTurnDue || this.#isStopped) return;
    this.#isTurnDue = true;
    this.#host.ports.timers.atTurnEnd(() => {
      this.#isTurnDue = false;
      this.#turn();
    });
  }

  // ── output ──

  readonly #turn = (): void => {
    if (this.#isStopped) return;
    this.raft.tick(this.#nowMs);
    this.#handleOutput();
  };

  #handleOutput(): void {
    this.#perform();
    if (this.#isStopped) return;
    this.#arm();
    this.#host.turned();
  }

  #perform(): void {
    while (!this.#isStopped) {
      const output = this.raft.expedite();
      if (output !== null) {
        this.#deliver(output);
        continue;
      }
      if (this.#isPersisting) return;
      this.#compact();
      const ready = this.raft.ready();
      if (ready === null) return;
      this.#isPersisting = true;
      let isInLoop = true;
      this.#storage.persist(ready, (error) => {
        this.#isPersisting = false;
        this.#persisted(ready, error);
        if (!isInLoop) this.wake();
      });
      isInLoop = false;
    }
  }

  #persisted(ready: Ready, error: Error | null): void {
    if (this.#isStopped) return;
    if (error !== null) return this.#host.failed(error);
    if (ready.isInstalled && ready.snapshot !== null) this.#host.load(ready.snapshot);
    this.#deliver(ready);
    if (!this.#isStopped) this.raft.advance();
  }

  #deliver({ messages, committed }: Output): void {
    for (const message of messages) this.#host.send(message);
    for (const entry of committed) if (!this.#isStopped) this.#host.apply(entry);
  }

  #compact(): void {
    if (!this.raft.wantsSnapshot) return;
    const state = this.#host.save();
    if (this.raft.compact(state) || this.#hasLoggedSnapshotTooLarge) return;
    this.#hasLoggedSnapshotTooLarge = true;
    this.#host.ports.log.write('error', 'snapshot too large', { bytes: state.length });
  }

  /**
   * Sets the timer for Raft's next deadline, unless the next tick comes first. An existing timer is replaced only by an
   * earlier one, because firing too early is harmless.
   */
  #arm(): void {
    const dueMs = this.raft.nextTimerMs;
    if (dueMs >= this.#nextTickMs || (this.#timer !== null && this.#timerDueMs <= dueMs)) return;
    this.#timer?.cancel();
    this.#timerDueMs = dueMs;
    this.#timer = this.#host.ports.timers.after(Math.max(0, dueMs - this.#nowMs), () => {
      this.#timer = null;
      this.#turn();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#timer = null;
  }
}
