/**
 * Maps the 32-bit hash of each recently removed key to the log position of its last removal. In write-through mode, the
 * primary uses it to check in constant time whether a key's removal has reached the durable store (S11). Memory usage
 * does not depend on key length. A hash collision can make an unchanged key appear changed, but never the reverse.
 */
import { hashBytes } from '../base/bytes.ts';

const CAPACITY_MIN = 16;
const LOAD_MAX = 0.75;

export class RemovedKeys {
  /** An open-addressing table with linear probing. Position 0 marks a free cell. */
  #hashes: Int32Array = new Int32Array(CAPACITY_MIN);
  #positions: Float64Array = new Float64Array(CAPACITY_MIN);
  #count = 0;
  #newest = 0;
  /** Cells with a log position up to this one are obsolete and are dropped by the next rebuild. */
  #forgotten = 0;

  get bytes(): number {
    return this.#hashes.byteLength + this.#positions.byteLength;
  }

  /** Records that `key[start, end)` was removed at `position`. Positions are positive and never decrease. */
  add(key: Uint8Array, start: number, end: number, position: number): void {
    if (this.#count >= this.#hashes.length * LOAD_MAX) this.#rebuild();
    this.#set(hashBytes(key, start, end), position);
    this.#newest = position;
  }

  /** Returns the position of the last removal of the key, or 0 if none is recorded. */
  positionOf(key: Uint8Array, start: number, end: number): number {
    return this.#positions[this.#cellOf(hashBytes(key, start, end))] as number;
  }

  /** Marks the removals up to log position `position` as obsolete, so that their memory can be reclaimed. */
  forget(position: number): void {
    this.#forgotten = position;
    if (position >= this.#newest && this.#hashes.length > CAPACITY_MIN) this.#allocate(CAPACITY_MIN);
  }

  #cellOf(hash: number): number {
    const mask = this.#hashes.length - 1;
    let cell = hash & mask;
    while (this.#positions[cell] !== 0 && this.#hashes[cell] !== hash) cell = (cell + 1) & mask;
    return cell;
  }

  #set(hash: number, position: number): void {
    const cell = this.#cellOf(hash);
    if (this.#positions[cell] === 0) this.#count += 1;
    this.#hashes[cell] = hash;
    this.#positions[cell] = position;
  }

  #rebuild(): void {
    const hashes = this.#hashes;
    const positions = this.#positions;
    let live = 0;
    for (let cell = 0; cell < positions.length; cell += 1) if ((positions[cell] as number) > this.#forgotten) live += 1;
    let capacity = CAPACITY_MIN;
    while (capacity < 2 * live) capacity *= 2;
    this.#allocate(capacity);
    for (let cell = 0; cell < positions.length; cell += 1) {
      const position = positions[cell] as number;
      if (position > this.#forgotten) this.#set(hashes[cell] as number, position);
    }
  }

  #allocate(capacity: number): void {
    this.#hashes = new Int32Array(capacity);
    this.#positions = new Float64Array(capacity);
    this.#count = 0;
  }
}
