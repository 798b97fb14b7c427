/**
 * Flow control for Raft replication. Tracks the append messages that the leader has sent to one follower and that are
 * not acknowledged yet, and limits their number and total size. A message larger than the byte limit can still be sent.
 */

import { assert } from '../base/assert.ts';
import { FixedQueue } from '../base/fixed-queue.ts';

interface Sent {
  readonly lastIndex: number;
  readonly bytes: number;
}

export class InFlight {
  readonly #sent: FixedQueue<Sent>;
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#sent = new FixedQueue(messagesMax);
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#sent.size;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isFull(): boolean {
    return this.#sent.size >= this.#sent.capacity || this.#bytes >= this.#bytesMax;
  }

  add(lastIndex: number, bytes: number): void {
    assert(this.#sent.push({ lastIndex, bytes }), 'too many append messages in flight');
    this.#bytes += bytes;
  }

  /** Releases the in-flight messages whose entries the follower has acknowledged, up to and including `index`. */
  freeTo(index: number): void {
    for (let oldest = this.#sent.peek(); oldest !== null && oldest.lastIndex <= index; oldest = this.#sent.peek()) {
      this.#drop();
    }
  }

  /** Treats the oldest in-flight message as lost, so that lost replies cannot block replication forever. */
  freeOldest(): void {
    if (this.#sent.size > 0) this.#drop();
  }

  clear(): void {
    this.#sent.clear();
    this.#bytes = 0;
  }

  #drop(): void {
    this.#bytes -= this.#sent.shift()?.bytes ?? 0;
  }
}
