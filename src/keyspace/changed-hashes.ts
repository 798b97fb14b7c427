/**
 * Maps the 32-bit hash of a key to the log position of its last change. It covers the changes that cannot be recorded by
 * slot: removals, and the changes that preceded a snapshot (S37). In write-through mode, a replica uses it to check in
 * constant time whether such a change has reached the durable store (S11). Memory usage does not depend on key length.
 * A hash collision can make an unchanged key appear changed, but never the reverse.
 */
import { hashBytes } from '../base/bytes.ts';

const CAPACITY_MIN = 16;
const LOAD_MAX = 0.75;
/** The capacity from which a full table is followed by a new one, because rebuilding it would take too long. */
const CAPACITY_MAX = 2 ** 18;

export class ChangedHashes {
  /** An open-addressing table with linear probing. Position 0 marks a free cell. */
  #hashes: Int32Array = new Int32Array(CAPACITY_MIN);
  #positions: Float64Array = new Float64Array(CAPACITY_MIN);
  #count = 0;
  #newest = 0;
  /** Cells with a log position up to this one are obsolete and are dropped by the next rebuild. */
  #forgotten = 0;
  /** The full table that preceded this one. */
  #older: ChangedHashes | null = null;

  get bytes(): number {
    return this.#hashes.byteLength + this.#positions.byteLength + (this.#older?.bytes ?? 0);
  }

  /** Records that `key[start, end)` was removed at `position`. Positions are positive and never decrease. */
  add(key: Uint8Array, start: number, end: number, position: number): void {
    if (this.#count >= this.#hashes.length * LOAD_MAX) this.#rebuild();
    this.#set(hashBytes(key, start, end), position);
    this.#newest = position;
  }

  /** Fills an empty table. The two arrays are parallel, and may list a hash several times and in any order. */
  reset(hashes: readonly number[], positions: readonly number[]): void {
    this.#allocate(capacityFor(hashes.length));
    for (const [index, hash] of hashes.entries()) {
      const position = positions[index] as number;
      if (position > (this.#positions[this.#cellOf(hash)] as number)) this.#set(hash, position);
      this.#newest = Math.max(this.#newest, position);
    }
  }

  /** Appends the records after log position `position` to the two parallel arrays, until they exceed `limit`. */
  listAfter(position: number, hashes: number[], positions: number[], limit: number): void {
    if (position >= this.#newest) return;
    this.#older?.listAfter(position, hashes, positions, limit);
    for (let cell = 0; cell < this.#positions.length && hashes.length <= limit; cell += 1) {
      if ((this.#positions[cell] as number) <= position) continue;
      hashes.push(this.#hashes[cell] as number);
      positions.push(this.#positions[cell] as number);
    }
  }

  /** Returns the position of the last change of the key, or 0 if none is recorded. */
  positionOf(key: Uint8Array, start: number, end: number): number {
    return this.#positionOfHash(hashBytes(key, start, end));
  }

  #positionOfHash(hash: number): number {
    return this.#positions[this.#cellOf(hash)] || (this.#older === null ? 0 : this.#older.#positionOfHash(hash));
  }

  /** Marks the records up to log position `position` as obsolete, so that their memory can be reclaimed. */
  forget(position: number): void {
    this.#forgotten = position;
    if (this.#older !== null && position >= this.#older.#newest) this.#older = null;
    this.#older?.forget(position);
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

  #startTable(): void {
    const full = new ChangedHashes();
    full.#hashes = this.#hashes;
    full.#positions = this.#positions;
    full.#newest = this.#newest;
    full.#older = this.#older;
    this.#older = full;
    this.#allocate(CAPACITY_MIN);
  }

  #rebuild(): void {
    if (this.#hashes.length >= CAPACITY_MAX) return this.#startTable();
    const hashes = this.#hashes;
    const positions = this.#positions;
    let live = 0;
    for (let cell = 0; cell < positions.length; cell += 1) if ((positions[cell] as number) > this.#forgotten) live += 1;
    this.#allocate(capacityFor(live));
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

function capacityFor(count: number): number {
  let capacity = CAPACITY_MIN;
  while (capacity < 2 * count) capacity *= 2;
  return capacity;
}
