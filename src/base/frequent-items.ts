/**
 * Counts the most frequent strings of a stream in bounded memory, with a variant of lossy counting (Manku and Motwani
 * 2002). A count is never too high, and is too low by at most `2 / capacity` of the sum of all counts.
 */

interface Counter {
  count: number;
  /** The most that the item can have been counted before it got this counter. */
  readonly missed: number;
}

export class FrequentItems {
  #counters: Map<string, Counter> = new Map();
  readonly #capacity: number;
  #missed = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  add(item: string, count = 1): void {
    const counter = this.#counters.get(item);
    if (counter !== undefined) counter.count += count;
    else {
      if (this.#counters.size >= this.#capacity) this.#dropRarerHalf();
      this.#counters.set(item, { count, missed: this.#missed });
    }
  }

  forEach(visit: (item: string, count: number) => void): void {
    for (const [item, { count }] of this.#counters) visit(item, count);
  }

  #dropRarerHalf(): void {
    const before = this.#counters;
    const bounds = new Float64Array(before.size);
    let at = 0;
    for (const { count, missed } of before.values()) bounds[at++] = count + missed;
    this.#missed = bounds.sort()[bounds.length >> 1] as number;
    this.#counters = new Map();
    for (const [item, counter] of before)
      if (counter.count + counter.missed > this.#missed) this.#counters.set(item, counter);
  }
}
