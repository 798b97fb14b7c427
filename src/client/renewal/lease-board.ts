/**
 * Stores a session's lease expiry for each partition in memory that the main thread shares with the renewal thread
 * (L4). The main thread records which partitions the session is attached to. Both threads record renewals, and each
 * sees the other's updates immediately, even while the other is blocked.
 *
 *      one 64-bit cell per partition:   stamp (23 bits) │ expiry (40 bits, milliseconds on the process-wide clock)
 *
 * The stamp changes with every attachment. A renewal passes the stamp that it read before sending its request, so a
 * late reply for a previous attachment cannot extend the current one. The stamp and the expiry are updated atomically.
 */

import { highU32, lowU32 } from '../../base/bytes.ts';
import { maxBigInt } from '../../base/int64.ts';

const UNTIL_BITS = 40n;
const UNTIL_MASK: bigint = (1n << UNTIL_BITS) - 1n;
/** The bits of the expiry within the upper half of a cell. */
const UNTIL_HIGH_MASK: number = Number(UNTIL_MASK >> 32n);
const STAMP_MASK: bigint = (1n << 23n) - 1n;
/** A sentinel expiry which means that the session is not attached to the partition. */
const NONE = 0n;
/** A sentinel expiry which means that the partition's primary no longer has the session. */
const FORGOTTEN = 1n;
const SENTINEL_MAX: number = Number(FORGOTTEN);
/**
 * A safety margin that is subtracted from shared lease expiries, because the two threads' clocks are not aligned
 * exactly.
 */
const CLOCK_MARGIN_MS = 1;

export type LeaseCells = BigInt64Array<SharedArrayBuffer>;

export class LeaseBoard {
  readonly cells: LeaseCells;
  readonly #originMs: number;

  /** `originMs` is the offset from the calling thread's monotonic clock to the process-wide clock. */
  constructor(cells: LeaseCells, originMs: number) {
    this.cells = cells;
    this.#originMs = originMs;
  }

  static of(partitions: number, originMs: number): LeaseBoard {
    const memory = new SharedArrayBuffer(partitions * BigInt64Array.BYTES_PER_ELEMENT);
    return new LeaseBoard(new BigInt64Array(memory), originMs);
  }

  has(partition: number): boolean {
    return partition < this.cells.length;
  }

  /**
   * Records a new attachment to the partition, with a lease that expires at `untilMs`. Only the main thread may call
   * this.
   */
  begin(partition: number, untilMs: number): void {
    this.#restamp(partition, this.#toSharedTime(untilMs));
  }

  /** Records that the session is no longer attached to the partition. Only the main thread may call this. */
  end(partition: number): void {
    this.#restamp(partition, NONE);
  }

  #restamp(partition: number, until: bigint): void {
    const stamp = (this.stamp(partition) + 1n) & STAMP_MASK;
    Atomics.store(this.cells, partition, (stamp << UNTIL_BITS) | until);
  }

  /** Returns the stamp that identifies the session's current attachment to the partition. */
  stamp(partition: number): bigint {
    return Atomics.load(this.cells, partition) >> UNTIL_BITS;
  }

  /** Extends the lease to `untilMs`, unless the attachment that `stamp` identifies has ended. */
  renew(partition: number, stamp: bigint, untilMs: number): void {
    const until = this.#toSharedTime(untilMs);
    this.#change(partition, stamp, (current) => maxBigInt(current, until));
  }

  /**
   * Extends the lease of the current attachment, even if the renewal thread has marked it as forgotten. That mark must
   * have come from a node that is no longer the primary. Only the main thread may call this.
   */
  affirm(partition: number, untilMs: number): void {
    const stamp = this.stamp(partition);
    const until = this.#toSharedTime(untilMs);
    this.#change(partition, stamp, (current) => maxBigInt(current, until), FORGOTTEN);
  }

  /** Records that the primary no longer has the attachment that `stamp` identifies. */
  forget(partition: number, stamp: bigint): void {
    this.#change(partition, stamp, () => FORGOTTEN);
  }

  /**
   * Atomically replaces a lease expiry with the result of `next`. Does nothing if the stamp differs or the expiry is
   * below `least`, which by default protects the sentinel values.
   */
  #change(partition: number, stamp: bigint, next: (current: bigint) => bigint, least: bigint = FORGOTTEN + 1n): void {
    for (;;) {
      const cell = Atomics.load(this.cells, partition);
      const current = cell & UNTIL_MASK;
      if (cell >> UNTIL_BITS !== stamp || current < least) return;
      const changed = (stamp << UNTIL_BITS) | next(current);
      if (Atomics.compareExchange(this.cells, partition, cell, changed) === cell) return;
    }
  }

  /** Returns the lease expiry on this thread's monotonic clock, or 0 if the session has no lease in the partition. */
  untilMs(partition: number): number {
    // This runs for every grant and release, so it avoids bigint arithmetic.
    const cell = Atomics.load(this.cells, partition);
    const until = (highU32(cell) & UNTIL_HIGH_MASK) * 2 ** 32 + lowU32(cell);
    return until <= SENTINEL_MAX ? 0 : until - this.#originMs;
  }

  isForgotten(partition: number): boolean {
    return (Atomics.load(this.cells, partition) & UNTIL_MASK) === FORGOTTEN;
  }

  /**
   * Returns the attached partitions whose lease expires before `beforeMs`, including those whose lease has already
   * expired.
   */
  endingBefore(beforeMs: number): number[] {
    const ending: number[] = [];
    for (let partition = 0; partition < this.cells.length; partition += 1) {
      const untilMs = this.untilMs(partition);
      if (untilMs !== 0 && untilMs < beforeMs) ending.push(partition);
    }
    return ending;
  }

  #toSharedTime(untilMs: number): bigint {
    const shared = BigInt(Math.floor(untilMs + this.#originMs) - CLOCK_MARGIN_MS);
    return shared <= FORGOTTEN ? FORGOTTEN + 1n : shared & UNTIL_MASK;
  }
}
