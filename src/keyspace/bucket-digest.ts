/**
 * A digest of a set of keys that shows where two sets differ, like one level of a Merkle tree. A hash of the key assigns
 * each entry to a bucket. A bucket holds the sum of a 64-bit hash of each of its entries, which covers the key, the
 * value, the revision and the deadline. The sums do not depend on the order of the entries, and two nodes that hold the
 * same entries in a bucket compute the same sum (S35). The hash is part of the protocol between nodes, and is not
 * cryptographic.
 *
 * One comparison covers equal, older and diverged copies. It costs a pass of hashing on each side, which is cheaper
 * than encoding and inserting the keys.
 */
import { hashBytes, hashView, readI32, writeU32 } from '../base/bytes.ts';
import { absorb, finish } from '../base/mix.ts';
import type { EntrySink } from './table-snapshot.ts';

const BUCKET_BYTES = 8;
const BUCKETS_MIN = 8;
const BUCKETS_MAX = 65_536;
/** A bucket gets between this many keys and twice as many, unless there are too many keys for that. */
const KEYS_PER_BUCKET = 4;
const TWO_TO_32 = 0x1_0000_0000;
const SEED_HIGH = 0x9e3779b9 | 0;
const SEED_LOW = 0x243f6a88;

/** Returns true if a digest may have this number of buckets. */
function isBucketCount(count: number): boolean {
  return Number.isInteger(count) && count >= BUCKETS_MIN && count <= BUCKETS_MAX && (count & (count - 1)) === 0;
}

/** Returns the number of buckets for a digest of `keys` keys. */
export function bucketCountFor(keys: number): number {
  let count = BUCKETS_MIN;
  while (count < BUCKETS_MAX && 2 * count * KEYS_PER_BUCKET <= keys) count *= 2;
  return count;
}

/** Returns true if the bit for `bucket` is set in a bitmap from `differingBuckets`. */
export function hasBucket(bitmap: Uint8Array, bucket: number): boolean {
  return (((bitmap[bucket >>> 3] as number) >>> (bucket & 7)) & 1) === 1;
}

export class BucketDigest implements EntrySink {
  readonly buckets: number;
  /** The bucket of the entry that was added last. */
  lastBucket = 0;
  /** The two 32-bit halves of each bucket's sum. */
  readonly #sums: Int32Array;

  constructor(buckets: number) {
    this.buckets = buckets;
    this.#sums = new Int32Array(2 * buckets);
  }

  /** Decodes the result of `encode`. Returns null if its length is invalid. */
  static decode(bytes: Uint8Array): BucketDigest | null {
    if (!isBucketCount(bytes.length / BUCKET_BYTES)) return null;
    const digest = new BucketDigest(bytes.length / BUCKET_BYTES);
    for (let at = 0; at < digest.#sums.length; at += 1) digest.#sums[at] = readI32(bytes, 4 * at);
    return digest;
  }

  get bytes(): number {
    return this.#sums.byteLength;
  }

  encode(): Uint8Array {
    const bytes = new Uint8Array(this.bytes);
    for (let at = 0; at < this.#sums.length; at += 1) writeU32(bytes, 4 * at, this.#sums[at] as number);
    return bytes;
  }

  /** Returns the sum of all buckets, as two unsigned 32-bit halves. */
  total(): [high: number, low: number] {
    let high = 0;
    let low = 0;
    for (let at = 0; at < this.#sums.length; at += 2) {
      high = (high + (this.#sums[at] as number)) | 0;
      low = (low + (this.#sums[at + 1] as number)) | 0;
    }
    return [high >>> 0, low >>> 0];
  }

  bucketOf(key: Uint8Array, start: number, end: number): number {
    return hashBytes(key, start, end, SEED_LOW) & (this.buckets - 1);
  }

  /** Adds an entry to its bucket. Always returns true. */
  entry(
    key: Uint8Array,
    keyStart: number,
    keyEnd: number,
    value: Uint8Array,
    valueStart: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): boolean {
    const keyLow = hashBytes(key, keyStart, keyEnd, SEED_LOW);
    const keyHigh = hashBytes(key, keyStart, keyEnd, SEED_HIGH);
    // A key and its revision already identify a value, so 32 bits are enough to notice one that was tampered with.
    this.#add(keyLow, keyHigh, hashBytes(value, valueStart, valueEnd), epoch, operation, deadlineMs);
    return true;
  }

  /** Like `entry`, but faster, for a row of a page in which the value directly follows the key. */
  addRow(
    page: DataView,
    keyStart: number,
    keyEnd: number,
    valueEnd: number,
    epoch: number,
    operation: number,
    deadlineMs: number,
  ): void {
    const keyLow = hashView(page, keyStart, keyEnd, SEED_LOW);
    const keyHigh = hashView(page, keyStart, keyEnd, SEED_HIGH);
    this.#add(keyLow, keyHigh, hashView(page, keyEnd, valueEnd), epoch, operation, deadlineMs);
  }

  #add(keyLow: number, keyHigh: number, valueHash: number, epoch: number, operation: number, deadlineMs: number): void {
    const at = 2 * (keyLow & (this.buckets - 1));
    const sums = this.#sums;
    sums[at] = (sums[at] as number) + entryHash(keyHigh, valueHash, epoch | 0, operation | 0, deadlineMs);
    sums[at + 1] = (sums[at + 1] as number) + entryHash(keyLow, valueHash, epoch | 0, operation | 0, deadlineMs);
    this.lastBucket = at >>> 1;
  }

  /**
   * Compares this digest with one that has as many buckets. Returns the number of buckets whose sums differ, and a
   * bitmap of them.
   */
  differingBuckets(other: BucketDigest): { readonly count: number; readonly bitmap: Uint8Array } {
    const bitmap = new Uint8Array(this.buckets / 8);
    let count = 0;
    for (let bucket = 0; bucket < this.buckets; bucket += 1) {
      const at = 2 * bucket;
      if (this.#sums[at] === other.#sums[at] && this.#sums[at + 1] === other.#sums[at + 1]) continue;
      bitmap[bucket >>> 3] = (bitmap[bucket >>> 3] as number) | (1 << (bucket & 7));
      count += 1;
    }
    return { count, bitmap };
  }

  /** Removes all entries of the buckets in `bitmap` from the digest. */
  clearBuckets(bitmap: Uint8Array): void {
    for (let bucket = 0; bucket < this.buckets; bucket += 1)
      if (hasBucket(bitmap, bucket)) this.#sums.fill(0, 2 * bucket, 2 * bucket + 2);
  }
}

function entryHash(key: number, value: number, epoch: number, operation: number, deadlineMs: number): number {
  const state = absorb(absorb(absorb(key, value), epoch), operation);
  return finish(absorb(absorb(state, (deadlineMs / TWO_TO_32) | 0), deadlineMs | 0)) | 0;
}
