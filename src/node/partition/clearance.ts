/**
 * What time brings to an end at the partitions that a node is primary of is cleared away beside the requests of clients: in
 * each turn of the event loop a bounded number of entries, partitions in rotation, and the rest in the turns that follow.
 * However much falls due at once, nobody's request waits for longer than one turn's share.
 */

import { FixedQueue } from '../../base/fixed-queue.ts';
import type { NodeContext } from '../context.ts';

/** Keys and locks removed in one turn, for all partitions: with what applying that takes, about a millisecond. */
export const CLEARED_PER_TURN = 256;
/** Least that a partition gets when it is its turn. */
const SHARE_MIN = 16;

export interface Clearing {
  /** It waits for its share. */
  clearing: boolean;
  /** Gives up about `most` keys or locks that are due; gives how many. */
  clearDue(most: number): number;
}

export class Clearance {
  readonly #context: NodeContext;
  readonly #waiting: FixedQueue<Clearing> = new FixedQueue();
  readonly #turn: () => void;
  #scheduled = false;

  constructor(context: NodeContext) {
    this.#context = context;
    this.#turn = (): void => this.#clear();
  }

  /** `partition` has something to clear away. */
  wait(partition: Clearing): void {
    if (partition.clearing) return;
    partition.clearing = true;
    this.#waiting.push(partition);
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#context.ports.timers.atTurnEnd(this.#turn);
  }

  #clear(): void {
    this.#scheduled = false;
    // A stopping node lets nothing expire, because its final flush would never end (S30). The deadlines are stored with the keys.
    if (this.#context.stopping) return;
    this.#context.touch();
    let left = CLEARED_PER_TURN;
    for (let partitions = this.#waiting.size; partitions > 0 && left > 0; partitions -= 1) {
      const partition = this.#waiting.shift() as Clearing;
      const share = Math.max(SHARE_MIN, Math.floor(left / partitions));
      partition.clearing = false;
      const cleared = partition.clearDue(share);
      left -= cleared;
      if (cleared >= share) this.wait(partition); // there may be more
    }
    if (this.#waiting.size === 0 || this.#scheduled) return;
    this.#scheduled = true;
    this.#context.ports.timers.atTurnEnd(this.#turn);
  }
}
