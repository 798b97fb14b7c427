/**
 * The keys that a restarted node has read from its local store, but that belong to no replica yet (S35). A primary
 * serves them if the commander chooses this copy. A follower uses them as the base of a differential snapshot, which
 * replaces only the buckets of keys in which they differ from the primary's state (S36).
 */
import type { Arena } from '../../base/arena.ts';
import { bytesEqual, viewOf } from '../../base/bytes.ts';
import type { Watermark } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { BucketDigest, bucketCountFor, hasBucket } from '../../keyspace/bucket-digest.ts';
import { ChangeTracker } from '../../keyspace/change-tracker.ts';
import { EPHEMERAL, KeyTable } from '../../keyspace/key-table.ts';
import { expect } from './layout.ts';

/** How the keys of a replica differ from a stored copy, in the form in which `ChangeTracker` reports changes. */
export interface StoredDifference {
  readonly mark: Watermark;
  /** The log position of the replica's state that the difference leads to. */
  readonly position: number;
  readonly slots: Int32Array;
  readonly removals: Uint8Array;
}

export class BaseCopy {
  readonly mark: Watermark;
  readonly keys: KeyTable;
  /** The digest of the keys, or null if the partition has no other replica to compare them with. */
  readonly digest: BucketDigest | null;
  /** The bucket of each key, by slot. */
  readonly bucketBySlot: Uint16Array;

  /** Creates an empty copy with room for the `mark.keys` rows that the store is expected to return. */
  constructor(arena: Arena, mark: Watermark, hasDigest: boolean) {
    this.mark = mark;
    this.keys = new KeyTable(arena);
    this.keys.reserve(mark.keys);
    this.digest = hasDigest ? new BucketDigest(bucketCountFor(mark.keys)) : null;
    this.bucketBySlot = new Uint16Array(hasDigest ? mark.keys : 0);
  }

  get bytes(): number {
    return this.keys.bytes + this.digestBytes;
  }

  get digestBytes(): number {
    return (this.digest?.bytes ?? 0) + this.bucketBySlot.byteLength;
  }

  /** Adds a page of stored rows. */
  add(bytes: Uint8Array): void {
    const { keys, digest, bucketBySlot } = this;
    const page = viewOf(bytes);
    for (const row = new RowReader(bytes); row.next(); ) {
      const { keyStart, keyEnd, end, epoch, operation, deadlineMs } = row;
      const slot = keys.put(bytes, keyStart, keyEnd, bytes, keyEnd, end, epoch, operation, deadlineMs);
      if (digest === null) continue;
      digest.addRow(page, keyStart, keyEnd, end, epoch, operation, deadlineMs);
      bucketBySlot[slot] = digest.lastBucket;
    }
  }
}

/** Turns a base copy into the state of a snapshot, by replacing the keys of some buckets with the snapshot's entries. */
export class BasePatch {
  readonly #base: BaseCopy;
  readonly #digest: BucketDigest;
  readonly #replaced: Uint8Array;
  readonly #total: readonly number[];
  /** Holds 1 for each slot of the base copy whose key the snapshot has sent. */
  readonly #isSent: Uint8Array;

  /**
   * @param replaced The bitmap of the buckets whose entries the snapshot contains.
   * @param total The sum of all buckets of the snapshot's state.
   * @throws KeyvalError KV_BAD_FRAME if the bitmap does not fit the base copy.
   */
  constructor(base: BaseCopy, replaced: Uint8Array, total: readonly number[]) {
    const { digest, keys } = base;
    expect(digest !== null && digest.buckets === 8 * replaced.length, 'the base copy has another number of buckets');
    this.#base = base;
    this.#digest = digest;
    this.#replaced = replaced;
    this.#total = total;
    this.#isSent = new Uint8Array(base.bucketBySlot.length);
    digest.clearBuckets(replaced);
    keys.notes = new ChangeTracker(0, false);
    keys.notes.position = 1;
  }

  /**
   * Records an entry of the snapshot. Returns false if the base copy already has exactly this entry.
   * @throws KeyvalError KV_BAD_FRAME if the key is a duplicate or not in a replaced bucket.
   */
  isChange(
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
    const { keys } = this.#base;
    this.#digest.entry(key, keyStart, keyEnd, value, valueStart, valueEnd, epoch, operation, deadlineMs);
    expect(hasBucket(this.#replaced, this.#digest.lastBucket), 'a key is not in a replaced bucket');
    const slot = keys.find(key, keyStart, keyEnd);
    if (slot < 0) return true;
    expect(this.#isSent[slot] === 0, 'duplicate key');
    this.#isSent[slot] = 1;
    // The store skips an ephemeral key, so it must be told to delete the row that the key replaces (C21).
    if (deadlineMs === EPHEMERAL) keys.notes?.removed(key, keyStart, keyEnd);
    if (keys.epoch(slot) !== epoch || keys.operation(slot) !== operation || keys.deadlineMs(slot) !== deadlineMs)
      return true;
    const length = valueEnd - valueStart;
    if (keys.valueLength(slot) !== length) return true;
    return !bytesEqual(value, valueStart, keys.valueChunk(slot), keys.valueOffset(slot), length);
  }

  /**
   * Removes the keys of the replaced buckets that the snapshot did not send, and returns all changes to the base copy.
   * `position` is the log position of the snapshot.
   * @throws KeyvalError KV_BAD_FRAME if the result is not the primary's state.
   */
  finish(position: number): StoredDifference {
    const { keys, bucketBySlot, mark } = this.#base;
    expect(this.#digest.total().join() === this.#total.join(), 'the base copy is not the one that the sender compared');
    for (let slot = 0; slot < bucketBySlot.length; slot += 1)
      if (this.#isSent[slot] === 0 && hasBucket(this.#replaced, bucketBySlot[slot] as number)) keys.remove(slot);
    const notes = keys.notes as ChangeTracker;
    keys.notes = null;
    return { mark, position, slots: notes.slotsAfter(0), removals: notes.removalsAfter(0) };
  }
}
