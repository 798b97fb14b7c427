/**
 * Schedules the background removal of expired keys and of the locks of ended sessions on a node's primaries. Each
 * event-loop turn removes a bounded number, shared round-robin between the partitions. A mass expiry therefore delays a
 * client request by at most one turn's share of the work.
 */

import { FixedQueue } from '../../base/fixed-queue.ts';
import type { NodeContext } from '../context.ts';

/**
 * The number of keys and locks removed per event-loop turn, over all partitions. Removing them takes about a
 * millisecond.
 */
export const CLEARED_PER_TURN = 256;
/** The minimum number of removals that a partition is allowed each time it is served. */
const SHARE_MIN = 16;

export interface Clearing {
  /** True while the partition is queued for background cleanup. */
  clearing: boolean;
  /** Removes up to about `most` expired keys and locks of ended sessions. Returns the number removed. */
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

  /** Queues a partition that has expired keys or ended sessions to clean up, unless it is already queued. */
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
    // A stopping node expires no keys, or its final flush to the durable store would never finish (S30). The expiry
    // times are persisted with the keys. It accepts no lock requests, so it also leaves sessions to its successor.
    if (this.#context.stopping) return;
    this.#context.touch();
    let left = CLEARED_PER_TURN;
    for (let partitions = this.#waiting.size; partitions > 0 && left > 0; partitions -= 1) {
      const partition = this.#waiting.shift() as Clearing;
      const share = Math.max(SHARE_MIN, Math.floor(left / partitions));
      partition.clearing = false;
      const cleared = partition.clearDue(share);
      left -= cleared;
      if (cleared >= share) this.wait(partition); // The partition may have more to remove.
    }
    if (this.#waiting.size === 0 || this.#scheduled) return;
    this.#scheduled = true;
    this.#context.ports.timers.atTurnEnd(this.#turn);
  }
}
