/** Finds the longest of a few prefixes with which a key starts, by binary search and without allocating. */
import { compareBytes } from './byte-order.ts';
import { rangeStartsWith } from './bytes.ts';

const NONE = -1;
const utf8 = new TextEncoder();

export class PrefixMatcher {
  readonly names: readonly string[];
  readonly #prefixes: readonly Uint8Array[];
  /** For each prefix, the index of the longest other prefix with which it starts, or -1. */
  readonly #parents: readonly number[];

  /** `names` must be distinct, and sorted by their UTF-8 bytes. */
  constructor(names: readonly string[]) {
    this.names = names;
    this.#prefixes = names.map((name) => utf8.encode(name));
    this.#parents = names.map((name) => names.findLastIndex((other) => other !== name && name.startsWith(other)));
  }

  /** Returns the index of the longest prefix of `key[start, end)`, or -1 if none matches. */
  match(key: Uint8Array, start: number, end: number): number {
    const prefixes = this.#prefixes;
    let low = 0;
    for (let high = prefixes.length; low < high;) {
      const middle = (low + high) >>> 1;
      const prefix = prefixes[middle] as Uint8Array;
      if (compareBytes(prefix, 0, prefix.length, key, start, end) <= 0) low = middle + 1;
      else high = middle;
    }
    // Every prefix of the key is also a prefix of the last name that does not sort after the key.
    for (let index = low - 1; index !== NONE; index = this.#parents[index] as number) {
      const prefix = prefixes[index] as Uint8Array;
      if (rangeStartsWith(key, start, end, prefix)) return index;
    }
    return NONE;
  }
}
