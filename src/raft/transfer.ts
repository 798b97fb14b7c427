/**
 * Tracks a Raft leadership transfer (Raft thesis 3.10). The leader stops accepting proposals, waits until the target
 * has its entire log, and then asks the target to start an election immediately. If the transfer has not completed
 * within one election timeout, the leader aborts it and continues to lead.
 */

import type { NodeId } from './messages.ts';

export class Transfer {
  readonly target: NodeId;
  readonly #giveUpMs: number;
  #isTold = false;

  constructor(target: NodeId, giveUpMs: number) {
    this.target = target;
    this.#giveUpMs = giveUpMs;
  }

  get dueMs(): number {
    return this.#giveUpMs;
  }

  isOver(nowMs: number): boolean {
    return nowMs >= this.#giveUpMs;
  }

  /** Returns true the first time the target has the leader's entire log. The caller must then send `time-out-now`. */
  isReady(match: number, lastIndex: number): boolean {
    if (this.#isTold || match < lastIndex) return false;
    this.#isTold = true;
    return true;
  }
}
