/**
 * A hash table from byte-string keys to slots. A slot is a small integer that stays the same while its key exists, so
 * callers can store further data in arrays indexed by slot. Each key shares one arena block with a caller-defined
 * payload.
 *
 *     buckets   [slot + 1, hash, ref] …       open addressing with linear probing (Knuth, TAOCP 6.4 L); 0 if empty
 *     refs      [ref] …                       the arena block of each slot; a free slot holds −2 − next free slot
 *     block     [key length][key][payload]    a key over 16 KiB is stored outside the arena: [key length][payload]
 *
 * With millions of keys, lookup time is dominated by cache misses. A lookup has only two, for the bucket and the block,
 * because the bucket duplicates the ref, the block contains the key length, and the most recent slot's ref is cached.
 * This is about 20 % faster than reading the ref and length from per-slot arrays.
 *
 * Removal shifts later buckets back (Knuth's algorithm R), so there are no tombstones. Buckets store the hash, so
 * growing the table reads no keys. The arrays shrink only in `clear`, because slots must not move and a table that was
 * once large tends to grow again.
 *
 * The buckets double until they fill one segment. After that, the upper half of a hash selects a segment, and the table
 * grows by splitting one segment at a time, in order (linear hashing). The hash is keyed with a secret, so the segments
 * fill evenly.
 */

import { type Arena, BLOCK_BYTES_MAX, blockBytes } from './arena.ts';
import { assert } from './assert.ts';
import { bytesEqual, copyBytes, readU16, writeU16 } from './bytes.ts';
import { IntColumn, powerOfTwoAbove } from './column.ts';
import { type HashKey, keyedHash } from './keyed-hash.ts';
import { SlotMap } from './slot-map.ts';

export const KEY_BYTES_MAX = 65_535;

/**
 * The longest key that is stored in its arena block, leaving half a block for the payload. Longer keys get separate
 * arrays.
 */
export const INLINE_KEY_BYTES_MAX: number = BLOCK_BYTES_MAX / 2;

/** The size of the key length field at the start of each block. */
const KEY_LENGTH_BYTES = 2;

const INITIAL_BUCKETS = 8;
/** The number of integers per bucket: slot + 1, hash and block ref. */
const BUCKET = 3;
const BUCKET_BYTES = 4 * BUCKET;
const SEGMENT_BITS = 16;
const SEGMENT_BUCKETS = 1 << SEGMENT_BITS;
/** Growth starts when this share of the buckets is used. */
const LOAD = 3 / 4;
/** The number of insertions between two splits. The last segment of a round is 25/32 full when it is split. */
const KEYS_PER_SPLIT = SEGMENT_BUCKETS / 32;
const SPLIT_BYTES_PER_KEY = (SEGMENT_BUCKETS * BUCKET_BYTES) / KEYS_PER_SPLIT;
const CACHE_LINE_BYTES = 64;
const NONE = -1;

export class KeyIndex {
  /** The range of the key that `locateKey` last returned. Any other method may change it. */
  keyStart = 0;
  keyEnd = 0;
  /** Uses the bytes that `prefetch` reads, so that the compiler cannot drop these reads. */
  prefetchedBits = 0;
  readonly #arena: Arena;
  readonly #hashKey: HashKey;
  /**
   * The segments of buckets, indexed by the upper half of a hash. The array's length is a power of two, and a segment
   * that has yet to be split in this round appears in both of its halves.
   */
  #segments: Int32Array[];
  #segmentCount: number;
  #mask: number; // The number of buckets in each segment, a power of two, minus 1.
  #sizeMax: number; // An insertion beyond this size adds buckets.
  #refs: IntColumn;
  #capacity: number;
  #freeSlot: number; // The head of the free list of slots, or NONE.
  #slotsTouched: number; // Slots from this number onwards have never been used.
  #size: number;
  #blockBytes: number; // The total size of all blocks and long keys.
  #longKeyBytes = 0;
  #foundSlot: number = NONE; // The slot that a lookup examined last, or NONE.
  #foundHash = 0; // The hash of `#foundSlot`, which its removal needs again.
  #lastSlot: number; // The most recently accessed slot, or NONE.
  #lastRef: number; // The cached block ref of `#lastSlot`.
  readonly #longKeys: SlotMap<Uint8Array>;

  constructor(arena: Arena) {
    this.#arena = arena;
    this.#hashKey = arena.hashKey;
    this.#segments = [new Int32Array(BUCKET * INITIAL_BUCKETS)];
    this.#segmentCount = 1;
    this.#mask = INITIAL_BUCKETS - 1;
    this.#sizeMax = INITIAL_BUCKETS * LOAD;
    this.#refs = new IntColumn();
    this.#capacity = powerOfTwoAbove(0);
    this.#freeSlot = NONE;
    this.#slotsTouched = 0;
    this.#size = 0;
    this.#blockBytes = 0;
    this.#lastSlot = NONE;
    this.#lastRef = NONE;
    this.#longKeys = new SlotMap();
  }

  /** The number of keys. */
  get size(): number {
    return this.#size;
  }

  /** A power of two that is greater than every slot number. */
  get capacity(): number {
    return this.#capacity;
  }

  /**
   * The memory used by the blocks, long keys, buckets and refs, in bytes. The next segment is counted gradually before
   * it is allocated, so that a split never takes a node above its memory limit.
   */
  get bytes(): number {
    const comingBytes = this.growthBytesPerKey * (this.#size + KEYS_PER_SPLIT - this.#sizeMax);
    return this.#blockBytes + this.#segmentCount * (this.#mask + 1) * BUCKET_BYTES + comingBytes + this.#refs.bytes;
  }

  /** The share of the next segment that a new key currently adds to `bytes`. */
  get growthBytesPerKey(): number {
    return this.#mask + 1 === SEGMENT_BUCKETS && this.#size + KEYS_PER_SPLIT >= this.#sizeMax ? SPLIT_BYTES_PER_KEY : 0;
  }

  /** The part of `bytes` that is freed when the keys are removed. */
  get blockBytes(): number {
    return this.#blockBytes;
  }

  /** Returns the slot of the key `key[start, end)`, or -1 if the key does not exist. */
  find(key: Uint8Array, start: number, end: number): number {
    return this.findHashed(key, start, end, keyedHash(key, start, end, this.#hashKey));
  }

  /**
   * Inserts a key of 1 to KEY_BYTES_MAX bytes that does not exist yet, and returns its slot. Reserves an uninitialized
   * payload of `payloadBytes`, which must not exceed `payloadBytesMax` for the key's length.
   */
  insert(key: Uint8Array, start: number, end: number, payloadBytes: number): number {
    const hash = this.hashOf(key, start, end);
    assert(this.findHashed(key, start, end, hash) === NONE, 'cannot insert a key that already exists');
    return this.insertHashed(key, start, end, hash, payloadBytes);
  }

  /** Returns the hash of a key, so that a caller that first looks a key up and then inserts it hashes it only once. */
  hashOf(key: Uint8Array, start: number, end: number): number {
    return keyedHash(key, start, end, this.#hashKey);
  }

  /** Like `insert`, for a key that `findHashed` has just failed to find with the same `hash`. */
  insertHashed(key: Uint8Array, start: number, end: number, hash: number, payloadBytes: number): number {
    const length = end - start;
    assert(length >= 1 && length <= KEY_BYTES_MAX, 'key length must be from 1 to 65,535 bytes');
    if (this.#size === this.#sizeMax) this.#grow();
    const slot = this.#takeSlot();
    this.#allocateBlock(slot, length, payloadBytes);
    if (length > INLINE_KEY_BYTES_MAX) this.#allocateLongKey(slot, length);
    const chunk = this.locateKey(slot);
    copyBytes(key, start, end, chunk, this.keyStart);
    this.#fillBucket(slot, hash, this.#lastRef);
    this.#size++;
    return slot;
  }

  /** Prepares an empty index for `count` insertions. It allocates at most one segment. */
  reserve(count: number): void {
    const buckets = powerOfTwoAbove(Math.min(SEGMENT_BUCKETS, Math.ceil(count / LOAD)) - 1);
    if (buckets > this.#mask + 1) this.#growFirstSegment(buckets);
    if (count > this.#capacity) this.#capacity = powerOfTwoAbove(count - 1);
  }

  /** Resizes a key's payload without preserving its contents. The block may move, but the slot stays the same. */
  resizePayload(slot: number, payloadBytes: number): void {
    const old = this.#ref(slot);
    assert(old >= 0, 'cannot resize the payload of a free slot');
    const length = this.keyLength(slot);
    if (blockBytes(blockLength(length, payloadBytes)) === this.#arena.capacity(old)) return;
    const hash = this.#hashOfSlot(slot);
    this.#allocateBlock(slot, length, payloadBytes);
    this.#segmentOf(hash)[BUCKET * this.#bucketOf(slot, hash) + 2] = this.#lastRef;
    const key = this.#arena.offset(old) + KEY_LENGTH_BYTES;
    copyBytes(this.#arena.chunk(old), key, key + inlineKeyBytes(length), this.chunk(slot), this.#blockOffset(slot));
    this.#freeBlock(old);
  }

  /** Returns the size of the key's block, plus that of the key if it is stored outside the arena. */
  bytesOf(slot: number): number {
    const length = this.keyLength(slot);
    return this.#arena.capacity(this.#ref(slot)) + length - inlineKeyBytes(length);
  }

  /** Moves the block of `slot`, which may be free, out of a sparsely used chunk. Returns the number of bytes moved. */
  compact(slot: number): number {
    const arena = this.#arena;
    const old = slot < this.#slotsTouched ? this.#ref(slot) : NONE;
    if (old < 0 || !arena.isWorthMoving(old)) return 0;
    const hash = this.#hashOfSlot(slot);
    const bytes = arena.capacity(old);
    const ref = arena.allocate(bytes);
    copyBytes(arena.chunk(old), arena.offset(old), arena.offset(old) + bytes, arena.chunk(ref), arena.offset(ref));
    arena.free(old);
    this.#refs.set(slot, ref);
    this.#segmentOf(hash)[BUCKET * this.#bucketOf(slot, hash) + 2] = ref;
    this.#clearSlotCache();
    return bytes;
  }

  /** Removes the existing key in `slot`. The slot may later be reused for another key. */
  remove(slot: number): void {
    const ref = this.#ref(slot);
    assert(ref >= 0, 'cannot remove a free slot');
    const hash = this.#hashOfSlot(slot);
    this.#emptyBucket(this.#segmentOf(hash), this.#bucketOf(slot, hash));
    if (this.keyLength(slot) > INLINE_KEY_BYTES_MAX) this.#dropLongKey(slot);
    this.#freeBlock(ref);
    this.#refs.set(slot, NONE - 1 - this.#freeSlot);
    this.#freeSlot = slot;
    this.#clearSlotCache();
    this.#size--;
  }

  /** Removes all keys, frees their blocks and shrinks the index to its initial size. */
  clear(): void {
    this.#arena.discard(elementsOf(this.#refs, this.#slotsTouched), this.#blockBytes - this.#longKeyBytes);
    this.#longKeyBytes = 0;
    this.#segments = [new Int32Array(BUCKET * INITIAL_BUCKETS)];
    this.#segmentCount = 1;
    this.#mask = INITIAL_BUCKETS - 1;
    this.#sizeMax = INITIAL_BUCKETS * LOAD;
    this.#refs = new IntColumn();
    this.#capacity = powerOfTwoAbove(0);
    this.#freeSlot = NONE;
    this.#slotsTouched = 0;
    this.#size = 0;
    this.#blockBytes = 0;
    this.#clearSlotCache();
    this.#longKeys.clear();
  }

  /**
   * Returns the first occupied slot at or after `slot` and before `end`, or -1 if there is none. An iteration with this
   * method visits every key that exists throughout it exactly once.
   */
  next(slot: number, end: number = this.#slotsTouched): number {
    const stop = Math.min(end, this.#slotsTouched);
    for (let at = slot; at < stop; at++) {
      if (this.#refs.at(at) >= 0) return at;
    }
    return NONE;
  }

  /**
   * Loads the blocks of `slots[from, to)`, which may be free, into the processor's cache. The loop is so short that its
   * cache misses overlap, while a caller that copies one entry after another would wait for each of them.
   */
  prefetch(slots: Int32Array, from: number, to: number): void {
    let bits = 0;
    for (let index = from; index < to; index++) {
      const slot = slots[index] as number;
      const ref = slot < this.#slotsTouched ? this.#refs.at(slot) : NONE;
      if (ref < 0) continue;
      const chunk = this.#arena.chunk(ref);
      const offset = this.#arena.offset(ref);
      bits |= (chunk[offset] as number) | (chunk[offset + CACHE_LINE_BYTES] as number);
    }
    this.prefetchedBits = bits;
  }

  keyLength(slot: number): number {
    const ref = this.#ref(slot);
    return readU16(this.#arena.chunk(ref), this.#arena.offset(ref));
  }

  /**
   * Returns the array that contains the key, and sets `keyStart` and `keyEnd`. This reads the block once, where
   * `keyChunk`, `keyOffset` and `keyLength` would each read it.
   */
  locateKey(slot: number): Uint8Array {
    const ref = this.#ref(slot);
    const chunk = this.#arena.chunk(ref);
    const offset = this.#arena.offset(ref);
    const length = readU16(chunk, offset);
    const isLong = length > INLINE_KEY_BYTES_MAX;
    this.keyStart = isLong ? 0 : offset + KEY_LENGTH_BYTES;
    this.keyEnd = this.keyStart + length;
    return isLong ? (this.#longKeys.get(slot) as Uint8Array) : chunk;
  }

  /** Returns the array that contains the key, which starts at `keyOffset(slot)`. Valid until the index next changes. */
  keyChunk(slot: number): Uint8Array {
    if (this.keyLength(slot) > INLINE_KEY_BYTES_MAX) return this.#longKeys.get(slot) as Uint8Array;
    return this.chunk(slot);
  }

  keyOffset(slot: number): number {
    return this.keyLength(slot) > INLINE_KEY_BYTES_MAX ? 0 : this.#blockOffset(slot);
  }

  /** Copies the key in `slot` to `target` at offset `at`. */
  copyKey(slot: number, target: Uint8Array, at: number): void {
    const chunk = this.locateKey(slot);
    copyBytes(chunk, this.keyStart, this.keyEnd, target, at);
  }

  keyStartsWith(slot: number, prefix: Uint8Array, start: number, end: number): boolean {
    if (end - start > this.keyLength(slot)) return false;
    return bytesEqual(prefix, start, this.keyChunk(slot), this.keyOffset(slot), end - start);
  }

  /**
   * Returns the array that contains the payload, which starts at `payloadOffset(slot)`. Valid until the index next
   * changes.
   */
  chunk(slot: number): Uint8Array {
    return this.#arena.chunk(this.#ref(slot));
  }

  payloadOffset(slot: number): number {
    const ref = this.#ref(slot);
    const offset = this.#arena.offset(ref);
    return offset + KEY_LENGTH_BYTES + inlineKeyBytes(readU16(this.#arena.chunk(ref), offset));
  }

  #ref(slot: number): number {
    return slot === this.#lastSlot ? this.#lastRef : this.#loadRef(slot);
  }

  #loadRef(slot: number): number {
    this.#lastSlot = slot;
    this.#lastRef = slot >= 0 && slot < this.#slotsTouched ? this.#refs.at(slot) : NONE;
    return this.#lastRef;
  }

  #clearSlotCache(): void {
    this.#foundSlot = NONE;
    this.#lastSlot = NONE;
    this.#lastRef = NONE;
  }

  /** Returns the offset just after the key length field in the slot's block. */
  #blockOffset(slot: number): number {
    return this.#arena.offset(this.#ref(slot)) + KEY_LENGTH_BYTES;
  }

  /** Like `find`, for a key whose `hashOf` is known. */
  findHashed(key: Uint8Array, start: number, end: number, hash: number): number {
    const buckets = this.#segmentOf(hash);
    const mask = this.#mask;
    for (let bucket = hash & mask; ; bucket = (bucket + 1) & mask) {
      const slot = (buckets[BUCKET * bucket] as number) - 1;
      if (slot === NONE) return NONE;
      if (buckets[BUCKET * bucket + 1] !== hash) continue;
      this.#lastSlot = slot;
      this.#lastRef = buckets[BUCKET * bucket + 2] as number;
      this.#foundSlot = slot;
      this.#foundHash = hash;
      if (this.#hasKey(slot, key, start, end)) return slot;
    }
  }

  #hasKey(slot: number, key: Uint8Array, start: number, end: number): boolean {
    const chunk = this.locateKey(slot);
    return this.keyEnd - this.keyStart === end - start && bytesEqual(key, start, chunk, this.keyStart, end - start);
  }

  #segmentOf(hash: number): Int32Array {
    return this.#segments[(hash >>> SEGMENT_BITS) & (this.#segments.length - 1)] as Int32Array;
  }

  #hashOfSlot(slot: number): number {
    if (slot === this.#foundSlot) return this.#foundHash;
    const chunk = this.locateKey(slot);
    return keyedHash(chunk, this.keyStart, this.keyEnd, this.#hashKey);
  }

  #bucketOf(slot: number, hash: number): number {
    const buckets = this.#segmentOf(hash);
    let bucket = hash & this.#mask;
    while (buckets[BUCKET * bucket] !== slot + 1) {
      assert(buckets[BUCKET * bucket] !== 0, 'key is missing from the hash table');
      bucket = (bucket + 1) & this.#mask;
    }
    return bucket;
  }

  #fillBucket(slot: number, hash: number, ref: number): void {
    const buckets = this.#segmentOf(hash);
    let bucket = hash & this.#mask;
    while (buckets[BUCKET * bucket] !== 0) bucket = (bucket + 1) & this.#mask;
    buckets[BUCKET * bucket] = slot + 1;
    buckets[BUCKET * bucket + 1] = hash;
    buckets[BUCKET * bucket + 2] = ref;
  }

  /**
   * Empties a bucket with backward-shift deletion: later buckets of the same probe sequence move up to close the gap.
   */
  #emptyBucket(buckets: Int32Array, emptied: number): void {
    const mask = this.#mask;
    let gap = emptied;
    for (let bucket = (gap + 1) & mask; buckets[BUCKET * bucket] !== 0; bucket = (bucket + 1) & mask) {
      const home = (buckets[BUCKET * bucket + 1] as number) & mask;
      if (((bucket - home) & mask) < ((bucket - gap) & mask)) continue; // Do not move it before its home.
      for (let part = 0; part < BUCKET; part++)
        buckets[BUCKET * gap + part] = buckets[BUCKET * bucket + part] as number;
      gap = bucket;
    }
    buckets[BUCKET * gap] = 0;
  }

  #grow(): void {
    if (this.#mask + 1 < SEGMENT_BUCKETS) this.#growFirstSegment(2 * (this.#mask + 1));
    else this.#splitSegment();
  }

  #growFirstSegment(count: number): void {
    const old = this.#segments[0] as Int32Array;
    this.#segments[0] = new Int32Array(BUCKET * count);
    this.#mask = count - 1;
    this.#sizeMax = count * LOAD + (count === SEGMENT_BUCKETS ? KEYS_PER_SPLIT : 0);
    this.#reinsert(old);
  }

  #splitSegment(): void {
    if (this.#segmentCount === this.#segments.length) this.#segments = this.#segments.concat(this.#segments);
    const old = this.#segments[this.#segmentCount] as Int32Array;
    this.#segments[this.#segmentCount++] = new Int32Array(old.length);
    if (this.#segmentCount === this.#segments.length) this.#sizeMax = this.#segmentCount * SEGMENT_BUCKETS * LOAD;
    this.#sizeMax += KEYS_PER_SPLIT;
    this.#reinsert(old);
  }

  /**
   * Takes each key out of `buckets` and inserts it where it now belongs, which may be the same array. Starting at an
   * empty bucket ensures that a key's probe sequence never crosses a bucket that is emptied later.
   */
  #reinsert(buckets: Int32Array): void {
    let at = 0;
    while (buckets[at] !== 0) at += BUCKET;
    for (let left = buckets.length; left > 0; left -= BUCKET) {
      const slot = (buckets[at] as number) - 1;
      buckets[at] = 0;
      if (slot !== NONE) this.#fillBucket(slot, buckets[at + 1] as number, buckets[at + 2] as number);
      at = at + BUCKET === buckets.length ? 0 : at + BUCKET;
    }
  }

  #takeSlot(): number {
    if (this.#freeSlot === NONE) {
      if (this.#slotsTouched === this.#capacity) this.#capacity *= 2;
      return this.#slotsTouched++;
    }
    const slot = this.#freeSlot;
    this.#freeSlot = NONE - 1 - this.#refs.at(slot);
    return slot;
  }

  /** Allocates a new block for the slot. The caller must free the old block, if there is one. */
  #allocateBlock(slot: number, keyLength: number, payloadBytes: number): void {
    const ref = this.#arena.allocate(blockLength(keyLength, payloadBytes));
    writeU16(this.#arena.chunk(ref), this.#arena.offset(ref), keyLength);
    this.#refs.set(slot, ref);
    this.#lastSlot = slot;
    this.#lastRef = ref;
    this.#blockBytes += this.#arena.capacity(ref);
  }

  #freeBlock(ref: number): void {
    this.#blockBytes -= this.#arena.capacity(ref);
    this.#arena.free(ref);
  }

  #allocateLongKey(slot: number, length: number): void {
    this.#longKeys.set(slot, new Uint8Array(length));
    this.#blockBytes += length;
    this.#longKeyBytes += length;
  }

  #dropLongKey(slot: number): void {
    this.#blockBytes -= this.keyLength(slot);
    this.#longKeyBytes -= this.keyLength(slot);
    this.#longKeys.delete(slot);
  }
}

/** Returns the maximum payload size for a key of `keyLength` bytes. It is never much less than 16 KiB. */
export function payloadBytesMax(keyLength: number): number {
  return BLOCK_BYTES_MAX - blockLength(keyLength, 0);
}

/** Returns an amortized upper bound on the memory that one key with this length and payload adds to an index. */
export function indexBytesNeeded(keyLength: number, payloadBytes: number): number {
  const outside = keyLength - inlineKeyBytes(keyLength);
  return COLUMN_BYTES_PER_KEY_MAX + outside + blockBytes(blockLength(keyLength, payloadBytes));
}

/**
 * The worst-case array memory per key. Just after doubling, half of the 4-byte refs and five eighths of the 12-byte
 * buckets are unused.
 */
const COLUMN_BYTES_PER_KEY_MAX = 2 * 4 + (12 * 8) / 3;

function* elementsOf(column: IntColumn, length: number): Generator<number> {
  for (let index = 0; index < length; index++) yield column.get(index);
}

function blockLength(keyLength: number, payloadBytes: number): number {
  return KEY_LENGTH_BYTES + inlineKeyBytes(keyLength) + payloadBytes;
}

function inlineKeyBytes(keyLength: number): number {
  return keyLength > INLINE_KEY_BYTES_MAX ? 0 : keyLength;
}
