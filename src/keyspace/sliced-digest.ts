/**
 * Computes the content digest of a key table snapshot incrementally, so that a large table or value does not block the
 * event loop. The caller calls `slice` repeatedly until it reports completion, and does other work in between.
 */
import { ContentSum } from './content-digest.ts';
import { type EntrySink, SnapshotState, type TableSnapshot } from './table-snapshot.ts';

/** The approximate number of key and value bytes hashed per call of `slice`, which takes about a millisecond. */
const SLICE_BYTES = 256 * 1024;
/** The fixed cost of hashing one entry, expressed in bytes. */
const ENTRY_COST = 64;

export class SlicedDigest implements EntrySink {
  readonly snapshot: TableSnapshot;
  readonly #sum: ContentSum = new ContentSum();
  /** True while a large value is only partly hashed. */
  #unfinished = false;
  #budgetBytes = 0;

  constructor(snapshot: TableSnapshot) {
    this.snapshot = snapshot;
  }

  /** The digest of the entries hashed so far. It is final once `slice` has returned `SnapshotState.done`. */
  get digest(): bigint {
    return this.#sum.digest;
  }

  get keys(): number {
    return this.#sum.entries;
  }

  /** Hashes the next part of the snapshot. Returns a `SnapshotState`, which is `open` if there is more to hash. */
  slice(): number {
    this.#budgetBytes = SLICE_BYTES;
    while (this.#unfinished && this.#budgetBytes > 0) this.#step();
    if (this.#unfinished || this.#budgetBytes <= 0) return SnapshotState.open;
    const state = this.snapshot.page(this);
    return this.#unfinished ? SnapshotState.open : state;
  }

  entry(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): boolean {
    this.#sum.begin(key, keyStart, keyEnd, value, valueStart, valueEnd, epoch, operation, deadlineMs);
    this.#budgetBytes -= keyEnd - keyStart + Math.min(valueEnd - valueStart, SLICE_BYTES) + ENTRY_COST;
    this.#unfinished = !this.#sum.step();
    return !this.#unfinished && this.#budgetBytes > 0;
  }

  #step(): void {
    this.#budgetBytes -= 64 * 1024;
    this.#unfinished = !this.#sum.step();
  }
}
