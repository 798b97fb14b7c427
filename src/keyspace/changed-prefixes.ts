/**
 * Summarizes the names of changed keys in bounded memory, for the changes whose names a replica no longer has: those
 * from before a snapshot (S37), and removals beyond the budget for change notes (S4). In write-through mode, a replica
 * uses it to check whether a range of keys has a change that has not reached the durable store (S11).
 *
 * All names are truncated to one length, which shrinks until few enough remain. An unchanged range can therefore appear
 * changed, but never the reverse.
 */
import { bytesEqual, hashBytes } from '../base/bytes.ts';
import type { KeyRange } from './key-range.ts';

export const PREFIXES_MAX = 256;
export const PREFIX_BYTES_MAX = 128;
const ENTRY_OVERHEAD_BYTES = 200;

export interface ChangedPrefix {
  /** A complete key if it is shorter than the summary's `length`, and otherwise the prefix of one or more keys. */
  readonly bytes: Uint8Array;
  /** The log position of the last change of such a key. */
  position: number;
}

export class ChangedPrefixes {
  /** The length to which names are truncated. */
  length: number = PREFIX_BYTES_MAX;
  /**
   * The changed prefixes by their hash. A prefix whose hash is taken uses the next free number. After `forget`, it may
   * get a harmless second entry.
   */
  #byHash: Map<number, ChangedPrefix> = new Map();

  get bytes(): number {
    return this.#byHash.size * (2 * this.length + ENTRY_OVERHEAD_BYTES);
  }

  /** Records that `key[start, end)` changed at `position`. */
  add(key: Uint8Array, start: number, end: number, position: number): void {
    const length = Math.min(end - start, this.length);
    let hash = hashBytes(key, start, start + length);
    for (let known = this.#byHash.get(hash); known !== undefined; known = this.#byHash.get(++hash)) {
      if (known.bytes.length !== length || !bytesEqual(known.bytes, 0, key, start, length)) continue;
      known.position = Math.max(known.position, position);
      return;
    }
    this.#byHash.set(hash, { bytes: new Uint8Array(key.subarray(start, start + length)), position });
    if (this.#byHash.size > PREFIXES_MAX) this.#truncate(longestSharedLength([...this.#byHash.values()]));
  }

  /** Adds the changes after log position `position` that another summary has recorded. */
  addAll(other: ChangedPrefixes, position: number): void {
    const prefixes = other.listAfter(position);
    if (prefixes.length > 0 && other.length < this.length) this.#truncate(other.length);
    for (const prefix of prefixes) this.add(prefix.bytes, 0, prefix.bytes.length, prefix.position);
  }

  #truncate(length: number): void {
    const previous = this.#byHash;
    this.length = length;
    this.#byHash = new Map();
    for (const { bytes, position } of previous.values()) this.add(bytes, 0, bytes.length, position);
  }

  listAfter(position: number): ChangedPrefix[] {
    return [...this.#byHash.values()].filter((prefix) => prefix.position > position);
  }

  /** Returns true if a key in `range` may have changed after log position `position`. */
  overlaps(range: KeyRange, position: number): boolean {
    if (this.#byHash.size === 0) return false;
    for (const { bytes, position: changed } of this.#byHash.values()) {
      if (changed <= position) continue;
      if (bytes.length < this.length ? range.includesKey(bytes, 0, bytes.length) : range.overlapsPrefix(bytes))
        return true;
    }
    return false;
  }

  /** Discards the changes up to and including log position `position`. */
  forget(position: number): void {
    if (this.#byHash.size === 0) return;
    for (const [hash, prefix] of this.#byHash) if (prefix.position <= position) this.#byHash.delete(hash);
    if (this.#byHash.size === 0) this.length = PREFIX_BYTES_MAX;
  }
}

/** Returns the greatest length at which two of the prefixes are equal. */
function longestSharedLength(prefixes: ChangedPrefix[]): number {
  const texts = prefixes.map(({ bytes }) => String.fromCharCode.apply(null, bytes as unknown as number[])).sort();
  let length = 0;
  for (const [index, text] of texts.entries())
    while (length < text.length && texts[index + 1]?.startsWith(text.slice(0, length + 1))) length += 1;
  return length;
}
