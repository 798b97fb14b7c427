/**
 * The first phase of a differential snapshot on the primary (S36). It computes the digest of the snapshot's keys in
 * short steps, and compares it with the digest of the follower's base copy.
 */
import { ByteWriter } from '../../base/byte-writer.ts';
import { BucketDigest, hasBucket } from '../../keyspace/bucket-digest.ts';
import { type EntrySink, SnapshotState, type TableSnapshot } from '../../keyspace/table-snapshot.ts';
import { beginPart } from './control-parts.ts';
import { BASE_BYTES, Part } from './layout.ts';

/** One step hashes about this many bytes, which takes less than a millisecond. Each key counts `ENTRY_BYTES` extra. */
const STEP_BYTES = 512 * 1024;
const ENTRY_BYTES = 100;
/**
 * A follower gets a complete snapshot if the differing buckets exceed both this number of keys and this share of all
 * buckets, because it would hold their old and new keys together.
 */
const REPLACED_KEYS_MAX = 100_000;
const REPLACED_SHARE_MAX = 1 / 4;

/** A follower's description of its base copy. */
export interface BaseOffer {
  readonly keys: number;
  readonly digest: BucketDigest;
  /** The digest of the primary's own keys, if it is already known. */
  readonly ownDigest?: BucketDigest | null;
}

/** The keys that a differential snapshot must send. */
export interface Replacement {
  /** The encoded `base` part of the snapshot. */
  readonly part: Uint8Array;
  readonly isEmpty: boolean;
  includes(key: Uint8Array, start: number, end: number): boolean;
}

export class BaseComparison implements EntrySink {
  /** The snapshot of the keys from which the digest is computed. */
  readonly table: TableSnapshot;
  readonly #offer: BaseOffer;
  readonly #digest: BucketDigest;
  #bytesLeft = 0;

  constructor(table: TableSnapshot, offer: BaseOffer) {
    this.table = table;
    this.#offer = offer;
    const known = offer.ownDigest?.buckets === offer.digest.buckets ? offer.ownDigest : null;
    this.#digest = known ?? new BucketDigest(offer.digest.buckets);
    if (known !== null) table.close();
  }

  /** Hashes the next keys. Returns true once all keys have been hashed. */
  step(): boolean {
    if (this.#digest === this.#offer.ownDigest) return true;
    this.#bytesLeft = STEP_BYTES;
    return this.table.page(this) === SnapshotState.done;
  }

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
    this.#digest.entry(key, keyStart, keyEnd, value, valueStart, valueEnd, epoch, operation, deadlineMs);
    this.#bytesLeft -= ENTRY_BYTES + keyEnd - keyStart + valueEnd - valueStart;
    return this.#bytesLeft > 0;
  }

  /** Returns the keys to send after the last step, or null if the follower should get a complete snapshot instead. */
  result(): Replacement | null {
    const digest = this.#digest;
    const { count, bitmap } = digest.differingBuckets(this.#offer.digest);
    const share = count / digest.buckets;
    if (share * this.#offer.keys > REPLACED_KEYS_MAX && share > REPLACED_SHARE_MAX) return null;
    const writer = new ByteWriter();
    beginPart(writer, Part.base, BASE_BYTES + bitmap.length);
    for (const half of digest.total()) writer.u32(half);
    writer.bytes(bitmap);
    return {
      part: writer.finish(),
      isEmpty: count === 0,
      includes: (key, start, end) => hasBucket(bitmap, digest.bucketOf(key, start, end)),
    };
  }
}
