/**
 * A map from slots to values that can hold more entries than a `Map`. V8 throws a RangeError when a `Map` exceeds 2²⁴
 * entries, or 2²³ if entries are also deleted, so each range of 2²² slots has its own.
 */
import { ReleasingMap } from './releasing-map.ts';

const RANGE_BITS = 22;

export class SlotMap<V> {
  #ranges: (ReleasingMap<number, V> | undefined)[] = [];

  get(slot: number): V | undefined {
    return this.#ranges[slot >> RANGE_BITS]?.get(slot);
  }

  set(slot: number, value: V): void {
    const range = this.#ranges[slot >> RANGE_BITS] ?? new ReleasingMap();
    this.#ranges[slot >> RANGE_BITS] = range.set(slot, value);
  }

  delete(slot: number): void {
    this.#ranges[slot >> RANGE_BITS]?.delete(slot);
  }

  forEach(visit: (value: V, slot: number) => void): void {
    for (const range of this.#ranges) range?.forEach(visit);
  }

  clear(): void {
    this.#ranges = [];
  }
}
