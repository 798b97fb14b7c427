/**
 * A prefix-maximum index that finds the best item positioned before a given point in O(log n). It sorts the items by
 * position, usually a timestamp, and stores the best item of each prefix. "Best" is defined by a comparator, for
 * example the highest version.
 *
 *     position   3   5   8   9
 *     item       b   d   a   c        c > d > b > a
 *     best       b   d   d   c        before(9) = d
 */
export class PrefixBest<T> {
  readonly #positions: Float64Array;
  readonly #best: T[];

  /**
   * @param compare A comparator as for `Array.sort`. The greatest item is the best, and the earliest item wins a tie.
   */
  constructor(items: readonly T[], position: (item: T) => number, compare: (a: T, b: T) => number) {
    const sorted = [...items].sort((a, b) => order(position(a), position(b)));
    this.#positions = Float64Array.from(sorted, position);
    this.#best = [];
    let best: T | undefined;
    for (const item of sorted) {
      if (best === undefined || compare(item, best) > 0) best = item;
      this.#best.push(best);
    }
  }

  /** Returns the best item whose position is less than `moment`, or undefined if there is none. */
  before(moment: number): T | undefined {
    return this.#best[countWhile(this.#positions, (at) => at < moment) - 1];
  }

  /** Returns the best item whose position is at most `moment`, or undefined if there is none. */
  upTo(moment: number): T | undefined {
    return this.#best[countWhile(this.#positions, (at) => at <= moment) - 1];
  }
}

/** Returns the number of leading items for which `holds` is true, by binary search. It must be false for all others. */
export function countWhile<T>(sorted: ArrayLike<T>, holds: (item: T) => boolean): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (holds(sorted[middle] as T)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Compares two numbers for sorting. Unlike `a - b`, it does not return NaN for two equal infinities. */
export function order(a: number, b: number): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
