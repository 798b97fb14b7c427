/**
 * A slab allocator for millions of small blocks, which avoids one JavaScript object per block (J. Bonwick, "The Slab
 * Allocator", 1994). It uses jemalloc's size classes, four per power of two. A chunk holds blocks of a single size
 * class, and can be reused for any class once all its blocks are free. A block is identified by an integer called a
 * ref.
 *
 *     chunk   ┌───────┬───────┬───────┬───────┬─ ─ ─ ─ ─ ─┬───────────────────────────────────┐
 *             │ block │ free ─┼─► free│ block │  unused   │ in-use bitmap, 1 bit per 16 bytes │
 *             └───────┴───────┴───────┴───────┴─ ─ ─ ─ ─ ─┴───────────────────────────────────┘
 *     ref     chunk number · 2¹⁴ + offset / 16        a non-negative int32, which addresses 32 GiB
 *
 * A chunk's free list is stored in its free blocks. The bitmap marks the start of each allocated block, so that freeing
 * a block twice or freeing an invalid ref fails an assertion instead of corrupting memory. The arena allocates memory
 * only when it needs a new chunk. Its owner must stop adding blocks before the chunk numbers run out (`capacityBytes`).
 */

import { copyInto } from './arrays.ts';
import { assert } from './assert.ts';
import { readU16, writeU16 } from './bytes.ts';
import type { HashKey } from './keyed-hash.ts';

/** The size of the largest block. Callers must store larger data in separate arrays. */
export const BLOCK_BYTES_MAX: number = 32 * 1024;

/** The alignment of blocks. Every block's offset and size are multiples of this. */
const UNIT_BYTES = 16;
const UNIT_BITS = 14;
const UNITS_PER_CHUNK = 1 << UNIT_BITS;
const UNIT_MASK = UNITS_PER_CHUNK - 1;
const BLOCKS_BYTES = UNITS_PER_CHUNK * UNIT_BYTES;
/** The size of a chunk, including its in-use bitmap. */
export const CHUNK_BYTES: number = BLOCKS_BYTES + UNITS_PER_CHUNK / 8;
const CHUNKS_MAX = 2 ** (31 - UNIT_BITS);

/** The maximum number of empty chunks retained for reuse (4 MiB). Further chunks are left to the garbage collector. */
const SPARE_CHUNKS_MAX = 16;

/**
 * Up to this size, every multiple of 16 bytes is a size class. Above it there are four classes per power of two, which
 * wastes at most a fifth of a block.
 */
const FINE_CLASS_BYTES_MAX = 64;
const FINE_CLASSES = FINE_CLASS_BYTES_MAX / UNIT_BYTES;
const SIZE_CLASSES = classOf(BLOCK_BYTES_MAX) + 1;
/** The number of blocks in a chunk of each size class. */
const CLASS_BLOCKS = Int32Array.from(
  { length: SIZE_CLASSES },
  (_, sizeClass) => BLOCKS_BYTES / bytesOfClass(sizeClass),
);

/** The number of discarded blocks that are freed in one slice, and before an allocation takes another chunk. */
const SWEEP_BLOCKS = 16_384;
const ALLOCATION_SWEEP_BLOCKS = 1024;

/** The values of `Arena.sparseShare`. A nearly full arena needs its free space more than it needs to save work. */
export const SPARSE_SHARE = { default: 0.75, nearlyFull: 0.97 } as const;

const NONE = -1;
const PUBLIC_HASH_KEY: HashKey = { low: 0, high: 0 };
const NO_MEMORY = new Uint8Array(0);
const NO_WORDS = new Int32Array(0);

export class Arena {
  /** The per-process secret with which the hash tables stored in this arena hash their keys. */
  readonly hashKey: HashKey;
  /** The most that the blocks can total if no chunk has free space. */
  readonly capacityBytes: number;
  /** The part of `capacityBytes` in chunks that hold a block, and therefore cannot serve another size class. */
  occupiedBytes = 0;
  /** The part of `usedBytes` that holds the nodes of ordered key indexes. The indexes maintain it. */
  orderBytes = 0;
  /** The share of its blocks below which a chunk is worth emptying. The compactor maintains it. */
  sparseShare: number = SPARSE_SHARE.default;
  /** Called when discarded blocks remain to be freed. The owner should then call `sweep` until it returns false. */
  onSweepDue: () => void = () => undefined;
  readonly #discarded: Iterator<number>[] = [];
  #chunks: Uint8Array[] = [];
  /** The same chunks as arrays of 32-bit words. */
  #words: Int32Array[] = [];
  /** The size class of each chunk. This array and the following five are indexed by chunk number. */
  #sizeClass = new Int32Array(4);
  #liveBlocks = new Int32Array(4);
  #firstFree = new Int32Array(4); // The head of the free list in 16-byte units, or NONE.
  #freshUnit = new Int32Array(4); // The start of the never-used space, in 16-byte units.
  #previous = new Int32Array(4); // The previous chunk in the size class's list.
  #next = new Int32Array(4); // The next chunk in the class, spare or vacant list.

  /** For each size class, the head of a doubly linked list of the chunks that have a free block. */
  #open = new Int32Array(SIZE_CLASSES).fill(NONE);
  /** The head of the list of empty chunks that are retained for reuse. */
  #spare: number = NONE;
  #spareCount = 0;
  /** The head of the list of chunk numbers whose memory has been released. */
  #vacant: number = NONE;
  #usedBytes = 0;
  #reservedBytes = 0;

  /**
   * Without a secret `hashKey`, clients could choose colliding keys and slow down lookups. Only tests lower
   * `capacityBytes`.
   */
  constructor(hashKey: HashKey = PUBLIC_HASH_KEY, capacityBytes: number = CHUNKS_MAX * BLOCKS_BYTES) {
    this.hashKey = hashKey;
    this.capacityBytes = capacityBytes;
  }

  /** The total size of the allocated blocks, each rounded up to its size class. */
  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** The total size of all chunks, including their free space. */
  get reservedBytes(): number {
    return this.#reservedBytes;
  }

  /** The part of `reservedBytes` in empty chunks that are retained for reuse. */
  get spareBytes(): number {
    return this.#spareCount * CHUNK_BYTES;
  }

  /**
   * Returns whether a block is in a chunk that is less full than `sparseShare`, and a new block of its size would be
   * allocated in another chunk. Moving all such blocks fills some of these chunks and empties the others.
   */
  isWorthMoving(ref: number): boolean {
    const number = ref >>> UNIT_BITS;
    const sizeClass = this.#sizeClass[number] as number;
    return (
      number !== this.#open[sizeClass] &&
      (this.#liveBlocks[number] as number) < this.sparseShare * blocksOfChunk(sizeClass)
    );
  }

  /**
   * Allocates a block of at least `bytes` bytes (0 to BLOCK_BYTES_MAX) and returns its ref. The block is not zeroed.
   */
  allocate(bytes: number): number {
    assert(bytes >= 0 && bytes <= BLOCK_BYTES_MAX, 'block size must be from 0 to BLOCK_BYTES_MAX bytes');
    const sizeClass = classOf(bytes);
    if (this.#open[sizeClass] === NONE) this.sweep(ALLOCATION_SWEEP_BLOCKS);
    let number = this.#open[sizeClass] as number;
    if (number === NONE) number = this.#openChunk(sizeClass);
    const unit = this.#takeUnit(number, sizeClass);
    const live = (this.#liveBlocks[number] as number) + 1;
    this.#liveBlocks[number] = live;
    if (live === blocksOfChunk(sizeClass)) this.#unlink(number, sizeClass);
    this.#usedBytes += bytesOfClass(sizeClass);
    return (number << UNIT_BITS) | unit;
  }

  /** Frees a block. Its contents may be overwritten immediately. */
  free(ref: number): void {
    assert(this.#isInUse(ref), 'cannot free a block that is not allocated');
    const number = ref >>> UNIT_BITS;
    const sizeClass = this.#sizeClass[number] as number;
    this.#putUnit(number, ref & UNIT_MASK);
    const live = (this.#liveBlocks[number] as number) - 1;
    this.#liveBlocks[number] = live;
    if (live === blocksOfChunk(sizeClass) - 1) this.#link(number, sizeClass);
    if (live === 0) this.#closeChunk(number, sizeClass);
    this.#usedBytes -= bytesOfClass(sizeClass);
  }

  /**
   * Frees any number of blocks, whose total size is `bytes`. They stop counting as used immediately, but at most one
   * slice is freed now. `refs` may read a block until it has yielded it. Negative refs are skipped.
   */
  discard(refs: Iterator<number>, bytes: number): void {
    if (bytes === 0) return;
    this.#usedBytes -= bytes;
    // If a sweep is in progress, the blocks join it, so that clearing many tables together is not a long step either.
    if (this.#discarded.push(refs) === 1 && this.sweep()) this.onSweepDue();
  }

  /** Frees up to `count` discarded blocks. Returns true if more may remain. */
  sweep(count: number = SWEEP_BLOCKS): boolean {
    const discarded = this.#discarded;
    const usedBytes = this.#usedBytes;
    for (let left = count; left > 0 && discarded.length > 0; left--) {
      const ref = (discarded.at(-1) as Iterator<number>).next();
      if (ref.done) discarded.pop();
      else if (ref.value >= 0) this.free(ref.value);
    }
    this.#usedBytes = usedBytes; // `discard` has already subtracted these blocks.
    return discarded.length > 0;
  }

  /** Returns the array that contains the block, which starts at `offset(ref)`. Valid until the block is freed. */
  chunk(ref: number): Uint8Array {
    return this.#chunks[ref >>> UNIT_BITS] as Uint8Array;
  }

  /** Returns the block's chunk as 32-bit words. The block starts at word `offset(ref) / 4`. */
  words(ref: number): Int32Array {
    return this.#words[ref >>> UNIT_BITS] as Int32Array;
  }

  offset(ref: number): number {
    return (ref & UNIT_MASK) * UNIT_BYTES;
  }

  /** Returns the actual size of a block, which may be larger than the requested size. */
  capacity(ref: number): number {
    return bytesOfClass(this.#sizeClass[ref >>> UNIT_BITS] as number);
  }

  #isInUse(ref: number): boolean {
    const number = ref >>> UNIT_BITS;
    if (number >= this.#chunks.length) return false;
    const unit = ref & UNIT_MASK;
    const bits = (this.#chunks[number] as Uint8Array)[BLOCKS_BYTES + (unit >>> 3)] as number;
    return ((bits >>> (unit & 7)) & 1) === 1;
  }

  #takeUnit(number: number, sizeClass: number): number {
    const chunk = this.#chunks[number] as Uint8Array;
    let unit = this.#firstFree[number] as number;
    if (unit === NONE) {
      unit = this.#freshUnit[number] as number;
      this.#freshUnit[number] = unit + bytesOfClass(sizeClass) / UNIT_BYTES;
    } else {
      this.#firstFree[number] = readU16(chunk, unit * UNIT_BYTES) - 1;
    }
    flipBit(chunk, unit);
    return unit;
  }

  #putUnit(number: number, unit: number): void {
    const chunk = this.#chunks[number] as Uint8Array;
    flipBit(chunk, unit);
    writeU16(chunk, unit * UNIT_BYTES, (this.#firstFree[number] as number) + 1);
    this.#firstFree[number] = unit;
  }

  /** Assigns an empty chunk to a size class and returns its number. Reuses a spare chunk if possible. */
  #openChunk(sizeClass: number): number {
    const number = this.#spare === NONE ? this.#newChunk() : this.#takeSpare();
    this.occupiedBytes += BLOCKS_BYTES;
    this.#sizeClass[number] = sizeClass;
    this.#liveBlocks[number] = 0;
    this.#firstFree[number] = NONE;
    this.#freshUnit[number] = 0;
    this.#link(number, sizeClass);
    return number;
  }

  #closeChunk(number: number, sizeClass: number): void {
    this.#unlink(number, sizeClass);
    this.occupiedBytes -= BLOCKS_BYTES;
    if (this.#spareCount < SPARE_CHUNKS_MAX) {
      this.#next[number] = this.#spare;
      this.#spare = number;
      this.#spareCount++;
      return;
    }
    this.#chunks[number] = NO_MEMORY;
    this.#words[number] = NO_WORDS;
    this.#reservedBytes -= CHUNK_BYTES;
    this.#next[number] = this.#vacant;
    this.#vacant = number;
  }

  #takeSpare(): number {
    const number = this.#spare;
    this.#spare = this.#next[number] as number;
    this.#spareCount--;
    return number;
  }

  #newChunk(): number {
    this.#reservedBytes += CHUNK_BYTES;
    const chunk = new Uint8Array(CHUNK_BYTES);
    if (this.#vacant === NONE) return this.#appendChunk(chunk);
    const number = this.#vacant;
    this.#vacant = this.#next[number] as number;
    this.#chunks[number] = chunk;
    this.#words[number] = new Int32Array(chunk.buffer);
    return number;
  }

  #appendChunk(chunk: Uint8Array): number {
    const number = this.#chunks.length;
    assert(number * BLOCKS_BYTES < this.capacityBytes, 'the memory arena has no chunk number left');
    if (number === this.#next.length) this.#growColumns();
    this.#chunks.push(chunk);
    this.#words.push(new Int32Array(chunk.buffer));
    return number;
  }

  #growColumns(): void {
    this.#sizeClass = doubleLength(this.#sizeClass);
    this.#liveBlocks = doubleLength(this.#liveBlocks);
    this.#firstFree = doubleLength(this.#firstFree);
    this.#freshUnit = doubleLength(this.#freshUnit);
    this.#previous = doubleLength(this.#previous);
    this.#next = doubleLength(this.#next);
  }

  #link(number: number, sizeClass: number): void {
    const head = this.#open[sizeClass] as number;
    this.#previous[number] = NONE;
    this.#next[number] = head;
    if (head !== NONE) this.#previous[head] = number;
    this.#open[sizeClass] = number;
  }

  #unlink(number: number, sizeClass: number): void {
    const previous = this.#previous[number] as number;
    const next = this.#next[number] as number;
    if (previous === NONE) this.#open[sizeClass] = next;
    else this.#next[previous] = next;
    if (next !== NONE) this.#previous[next] = previous;
  }
}

/** Returns the size of the block that an allocation of `bytes` bytes would get. */
export function blockBytes(bytes: number): number {
  return bytesOfClass(classOf(bytes));
}

/**
 * Returns the smallest size class that fits `bytes`. The class sizes are 16, 32, 48, 64, 80, 96, 112, 128, 160, 192, …
 */
function classOf(bytes: number): number {
  if (bytes <= FINE_CLASS_BYTES_MAX) return Math.max(0, (bytes - 1) >> 4);
  const exponent = 31 - Math.clz32(bytes - 1);
  const quarter = ((bytes - 1) >> (exponent - 2)) & 3;
  return FINE_CLASSES + (exponent - 6) * 4 + quarter;
}

function bytesOfClass(sizeClass: number): number {
  if (sizeClass < FINE_CLASSES) return (sizeClass + 1) * UNIT_BYTES;
  const coarse = sizeClass - FINE_CLASSES;
  return (5 + (coarse & 3)) << (4 + (coarse >> 2));
}

function blocksOfChunk(sizeClass: number): number {
  return CLASS_BLOCKS[sizeClass] as number;
}

function flipBit(chunk: Uint8Array, unit: number): void {
  const at = BLOCKS_BYTES + (unit >>> 3);
  chunk[at] = (chunk[at] as number) ^ (1 << (unit & 7));
}

function doubleLength(column: Int32Array): Int32Array<ArrayBuffer> {
  return copyInto(new Int32Array(column.length * 2), column);
}
