/**
 * The keys that a restarted node has read from its local store, but that belong to no replica yet (S35). A primary
 * serves them if the commander chooses this copy. A follower uses them as the base of a differential snapshot, which
 * replaces only the buckets of keys in which they differ from the primary's state (S36).
 */
import type { Arena } from '../../base/arena.ts';
import { copyInto } from '../../base/arrays.ts';
import { bytesEqual, viewOf } from '../../base/bytes.ts';
import type { Watermark } from '../../durable/store-port.ts';
import { RowReader } from '../../durable/stored-rows.ts';
import { BucketDigest, bucketCountFor, hasBucket } from '../../keyspace/bucket-digest.ts';
import { ChangeTracker, type Removals } from '../../keyspace/change-tracker.ts';
import { EPHEMERAL, KeyTable } from '../../keyspace/key-table.ts';
import { expect } from './layout.ts';

/** The most keys for which memory is reserved in advance, because a watermark's number of keys may be corrupt. */
const RESERVED_KEYS_MAX = 2 ** 24;
/** The number of slots that one step of a patch visits. A removal counts as `REMOVAL_COST` further visits. */
const STEP_VISITS = 200_000;
const REMOVAL_COST = 100;
/** A patch stops recording its changes at this size, and leaves it to a comparison to find them (S3). */
const NOTED_BYTES_MAX = 2 * 1024 * 1024;

/** How the keys of a replica differ from a stored copy, in the form in which `ChangeTracker` reports changes. */
export interface StoredDifference {
  readonly mark: Watermark;
  /** The log position of the replica's state that the difference leads to. */
  readonly position: number;
  readonly slots: Int32Array;
  readonly removals: Removals;
}

export class BaseCopy {
  readonly mark: Watermark;
  readonly keys: KeyTable;
  /** The digest of the keys, or null if the partition has no other replica to compare them with. */
  readonly digest: BucketDigest | null;
  /** The bucket of each key, by slot. */
  bucketBySlot: Uint16Array = new Uint16Array(0);

  /** Creates an empty copy with room for the `mark.keys` rows that the store is expected to return. */
  constructor(arena: Arena, mark: Watermark, hasDigest: boolean) {
    this.mark = mark;
    this.keys = new KeyTable(arena);
    this.keys.reserve(Math.min(mark.keys, RESERVED_KEYS_MAX));
    this.digest = hasDigest ? new BucketDigest(bucketCountFor(mark.keys)) : null;
  }

  get bytes(): number {
    return this.keys.bytes + this.digestBytes;
  }

  get digestBytes(): number {
    return (this.digest?.bytes ?? 0) + this.bucketBySlot.byteLength;
  }

  /** Adds a page of stored rows. */
  add(bytes: Uint8Array): void {
    const { keys, digest, mark } = this;
    const page = viewOf(bytes);
    for (const row = new RowReader(bytes); row.next();) {
      const { keyStart, keyEnd, end, epoch, operation, deadlineMs } = row;
      const slot = keys.put(bytes, keyStart, keyEnd, bytes, keyEnd, end, epoch, operation, deadlineMs);
      if (digest === null) continue;
      digest.addRow(page, keyStart, keyEnd, end, epoch, operation, deadlineMs);
      if (slot === this.bucketBySlot.length && slot < mark.keys)
        this.bucketBySlot = copyInto(new Uint16Array(Math.min(mark.keys, 2 * slot + 1)), this.bucketBySlot);
      this.bucketBySlot[slot] = digest.lastBucket;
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
  /** The first slot that `removeUnsent` has not visited. */
  #nextSlot = 0;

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
    this.#limitNotes();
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

  #limitNotes(): void {
    const { keys } = this.#base;
    if (keys.notes !== null && keys.notes.notedBytes > NOTED_BYTES_MAX) keys.notes = null;
  }

  /** Removes the next keys of the replaced buckets that the snapshot did not send. Returns true once none is left. */
  removeUnsent(): boolean {
    const { keys, bucketBySlot } = this.#base;
    for (let visits = 0; visits < STEP_VISITS && this.#nextSlot < bucketBySlot.length; visits += 1) {
      const slot = this.#nextSlot++;
      if (this.#isSent[slot] === 1 || !hasBucket(this.#replaced, bucketBySlot[slot] as number)) continue;
      keys.remove(slot);
      visits += REMOVAL_COST;
    }
    this.#limitNotes();
    return this.#nextSlot === bucketBySlot.length;
  }

  /**
   * Returns all changes to the base copy, or null if there were too many. `position` is the log position of the
   * snapshot.
   * @throws KeyvalError KV_BAD_FRAME if the result is not the primary's state.
   */
  finish(position: number): StoredDifference | null {
    const { keys, mark } = this.#base;
    expect(this.#digest.total().join() === this.#total.join(), 'the base copy is not the one that the sender compared');
    const { notes } = keys;
    keys.notes = null;
    return notes && { mark, position, slots: notes.slotsAfter(0), removals: notes.removalsAfter(0) };
  }
}
