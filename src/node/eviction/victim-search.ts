/**
 * Finds the evictable keys that are closest to expiry over several partitions, by merging their deadline trees (C34).
 * Each partition has its own log clock, so the search compares the remaining TTLs.
 */
import { BinaryHeap } from '../../base/binary-heap.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';

/** The maximum number of keys that one search selects, which bounds the time that it blocks the event loop. */
export const VICTIMS_MAX = 2048;

interface Source {
  readonly partition: number;
  readonly keys: KeyTable;
  readonly nowMs: number;
}

export class VictimSearch {
  readonly #sources: Source[] = [];
  /** The remaining TTL of each source's next victim. */
  readonly #heads: BinaryHeap = new BinaryHeap();

  /** Includes a partition in the next search. `nowMs` is the current time on its log clock. */
  add(partition: number, keys: KeyTable, nowMs: number): void {
    this.#pushHead(this.#sources.push({ partition, keys, nowMs }) - 1);
  }

  /** Selects keys that use about `bytes` of memory, and returns how many of those bytes are in each partition. */
  run(bytes: number): Map<number, number> {
    const shares = new Map<number, number>();
    let left = bytes;
    for (let count = 0; count < VICTIMS_MAX && left > 0 && this.#heads.size > 0; count += 1) {
      const index = this.#heads.pop();
      const { partition, keys } = this.#sources[index] as Source;
      const freed = keys.bytesOf(keys.victims.take());
      shares.set(partition, (shares.get(partition) ?? 0) + freed);
      left -= freed;
      this.#pushHead(index);
    }
    for (const { keys } of this.#sources) keys.victims.restore();
    this.#sources.length = 0;
    this.#heads.clear();
    return shares;
  }

  #pushHead(index: number): void {
    const { keys, nowMs } = this.#sources[index] as Source;
    const deadlineMs = keys.victims.nextDeadlineMs();
    if (deadlineMs !== Number.POSITIVE_INFINITY) this.#heads.push(deadlineMs - nowMs, index);
  }
}
