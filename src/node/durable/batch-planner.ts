/**
 * Chooses which partitions go into the next write batch to the durable store, so that no partition starves (S4).
 *
 * A partition needs either a *difference*, which writes only its changed keys, or a *comparison*, which checks all its
 * keys against the stored rows. Batches of the two kinds alternate, so a difference waits for at most one batch of
 * comparisons. Among comparisons, the partition with the oldest attempt goes first, so every waiting partition is
 * compared before any is compared twice.
 */

const COMPARED_KEYS_MAX = 20_000;

export interface PlannedPartition {
  readonly id: number;
  /**
   * When this node last started a store batch for the partition. `comparedAtMs` is when it last started a full
   * comparison.
   */
  readonly writtenAtMs: number;
  readonly comparedAtMs: number;
  readonly replica: { readonly state: { readonly keys: { readonly size: number; readonly bytes: number } } };
}

export class BatchPlanner {
  readonly #comparedBytesMax: number;
  readonly #comparedKeysMax: number;
  #comparedLast = false;
  #partsMax: number = Number.POSITIVE_INFINITY;

  /**
   * A batch of full comparisons takes no more partitions once their total size reaches `comparedBytesMax` bytes or
   * `comparedKeysMax` keys.
   */
  constructor(comparedBytesMax: number, comparedKeysMax: number = COMPARED_KEYS_MAX) {
    this.#comparedBytesMax = comparedBytesMax;
    this.#comparedKeysMax = comparedKeysMax;
  }

  /**
   * Returns the partitions of the next batch in ascending order. The caller must start that batch, unless it is empty.
   */
  next<P extends PlannedPartition>(differences: readonly P[], comparisons: readonly P[]): P[] {
    if (differences.length + comparisons.length === 0) return [];
    this.#comparedLast = comparisons.length > 0 && !(this.#comparedLast && differences.length > 0);
    const chosen = this.#comparedLast
      ? this.#longestWaiting(comparisons)
      : differences.toSorted((one, other) => one.writtenAtMs - other.writtenAtMs);
    return chosen.slice(0, this.#partsMax).sort((one, other) => one.id - other.id);
  }

  /** Returns true if one batch may contain this many partitions. */
  allows(parts: number): boolean {
    return parts <= this.#partsMax;
  }

  #longestWaiting<P extends PlannedPartition>(comparisons: readonly P[]): P[] {
    const chosen: P[] = [];
    let keys = 0;
    let bytes = 0;
    for (const partition of comparisons.toSorted((one, other) => one.comparedAtMs - other.comparedAtMs)) {
      chosen.push(partition);
      keys += partition.replica.state.keys.size;
      bytes += partition.replica.state.keys.bytes;
      if (keys >= this.#comparedKeysMax || bytes >= this.#comparedBytesMax) break;
    }
    return chosen;
  }

  /**
   * Halves the number of partitions per batch. Called when a batch of `parts` partitions ran out of memory for the keys
   * that changed while it was being written.
   */
  onOutOfMemory(parts: number): void {
    this.#partsMax = Math.ceil(parts / 2);
  }

  onCommitted(): void {
    this.#partsMax += 1;
  }
}
