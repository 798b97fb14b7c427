/**
 * Tracks a Raft leadership transfer (Raft thesis 3.10). The leader stops accepting proposals, waits until the target
 * has its entire log, and then asks the target to start an election immediately. If the transfer has not completed
 * within one election timeout, the leader aborts it and continues to lead.
 */

import type { NodeId } from './messages.ts';

export class Transfer {
  readonly target: NodeId;
  readonly #deadlineMs: number;
  #isTargetNotified = false;

  constructor(target: NodeId, deadlineMs: number) {
    this.target = target;
    this.#deadlineMs = deadlineMs;
  }

  get dueMs(): number {
    return this.#deadlineMs;
  }

  isOver(nowMs: number): boolean {
    return nowMs >= this.#deadlineMs;
  }

  /** Returns true the first time the target has the leader's entire log. The caller must then send `time-out-now`. */
  isReady(match: number, lastIndex: number): boolean {
    if (this.#isTargetNotified || match < lastIndex) return false;
    this.#isTargetNotified = true;
    return true;
  }
}
