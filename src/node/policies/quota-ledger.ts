/** Tracks the log entries of one primary that will change the use of a quota, until they are applied (Q5). */
import { FixedQueue } from '../../base/fixed-queue.ts';
import { addAt } from '../../keyspace/prefix-usage.ts';

/** The node's figures for each quota that all its ledgers update. */
export interface LedgerSums {
  readonly pendingBytes: Float64Array;
  readonly evictedKeys: Float64Array;
}

export class QuotaLedger {
  readonly sums: LedgerSums;
  /** The log position, the quota and the growth of each write in flight. */
  readonly #writes: FixedQueue<number> = new FixedQueue();
  /** The log position and the quota of each eviction in flight. */
  readonly #evictions: FixedQueue<number> = new FixedQueue();

  constructor(sums: LedgerSums) {
    this.sums = sums;
  }

  get isEvicting(): boolean {
    return this.#evictions.size > 0;
  }

  addWrite(position: number, quota: number, bytes: number): void {
    this.#writes.push(position);
    this.#writes.push(quota);
    this.#writes.push(bytes);
    addAt(this.sums.pendingBytes, quota, bytes);
  }

  addEviction(position: number, quota: number): void {
    this.#evictions.push(position);
    this.#evictions.push(quota);
  }

  /** Handles any applied eviction entry. `isEvicted` is false if its key had changed meanwhile. */
  onEvictionApplied(position: number, isEvicted: boolean): void {
    if (this.#evictions.peek() !== position) return;
    this.#evictions.shift();
    addAt(this.sums.evictedKeys, this.#evictions.shift() as number, Number(isEvicted));
  }

  /** Stops counting the writes before a log position, because they are applied or their epoch has ended. */
  settleBefore(position: number): void {
    const writes = this.#writes;
    while (writes.size > 0 && (writes.peek() as number) < position) {
      writes.shift();
      addAt(this.sums.pendingBytes, writes.shift() as number, -(writes.shift() as number));
    }
  }
}
