/**
 * Summarizes the names of changed keys in bounded memory, for the changes whose names a replica no longer has: those
 * from before a snapshot (S37), and removals beyond the budget for change notes (S4). In write-through mode, a replica
 * uses it to check whether a range of keys has a change that has not reached the durable store (S11).
 *
 * All names are truncated to one length, which shrinks until few enough remain. An unchanged range can therefore appear
 * changed, but never the reverse.
 */
import type { KeyRange } from './key-range.ts';

export const PREFIXES_MAX = 256;
export const PREFIX_BYTES_MAX = 128;
const ENTRY_OVERHEAD_BYTES = 200;

export interface ChangedPrefix {
  /** A complete key if it is shorter than the summary's `length`, and otherwise the prefix of one or more keys. */
  readonly bytes: Uint8Array;
  /** The log position of the last change of such a key. */
  readonly position: number;
}

export class ChangedPrefixes {
  /** The length to which names are truncated. */
  length: number = PREFIX_BYTES_MAX;
  #byText: Map<string, ChangedPrefix> = new Map();

  get bytes(): number {
    return this.#byText.size * (2 * this.length + ENTRY_OVERHEAD_BYTES);
  }

  /** Records that `key[start, end)` changed at `position`. */
  add(key: Uint8Array, start: number, end: number, position: number): void {
    const bytes = key.subarray(start, Math.min(end, start + this.length));
    const text = String.fromCharCode.apply(null, bytes as unknown as number[]);
    const known = this.#byText.get(text);
    if (known !== undefined && known.position >= position) return;
    this.#byText.set(text, { bytes: known?.bytes ?? Uint8Array.from(bytes), position });
    while (this.#byText.size > PREFIXES_MAX) this.#truncate(this.length - 1);
  }

  /** Adds the changes after log position `position` that another summary has recorded. */
  addAll(other: ChangedPrefixes, position: number): void {
    const prefixes = other.listAfter(position);
    if (prefixes.length > 0 && other.length < this.length) this.#truncate(other.length);
    for (const prefix of prefixes) this.add(prefix.bytes, 0, prefix.bytes.length, prefix.position);
  }

  #truncate(length: number): void {
    const previous = this.#byText;
    this.length = length;
    this.#byText = new Map();
    for (const [text, { bytes, position }] of previous) {
      const shorter = text.slice(0, length);
      if (position > (this.#byText.get(shorter)?.position ?? 0))
        this.#byText.set(shorter, { bytes: bytes.subarray(0, length), position });
    }
  }

  listAfter(position: number): ChangedPrefix[] {
    return [...this.#byText.values()].filter((prefix) => prefix.position > position);
  }

  /** Returns true if a key in `range` may have changed after log position `position`. */
  overlaps(range: KeyRange, position: number): boolean {
    if (this.#byText.size === 0) return false;
    for (const { bytes, position: changed } of this.#byText.values()) {
      if (changed <= position) continue;
      if (bytes.length < this.length ? range.includesKey(bytes, 0, bytes.length) : range.overlapsPrefix(bytes))
        return true;
    }
    return false;
  }

  /** Discards the changes up to and including log position `position`. */
  forget(position: number): void {
    if (this.#byText.size === 0) return;
    for (const [text, prefix] of this.#byText) if (prefix.position <= position) this.#byText.delete(text);
    if (this.#byText.size === 0) this.length = PREFIX_BYTES_MAX;
  }
}
