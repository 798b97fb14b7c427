/**
 * Takes a snapshot of a partition's committed state at one revision, and encodes it in slices of bounded size while
 * further log entries are applied (R21). Sessions are copied up front. Locks and keys are copy-on-write: each is
 * copied before it changes, unless it has already been sent (table-snapshot.ts). A differential snapshot omits the keys
 * that the receiver already has (base-comparison.ts).
 *
 *     ┌──────┬────────────────────┬────────────────────────────────┬─────┐
 *     │ head │ sessions and locks │ keys, a page of the table each │ end │
 *     └──────┴────────────────────┴────────────────────────────────┴─────┘
 */

import { crc32 } from 'node:zlib';
import { assert } from '../../base/assert.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { readU32, writeU32 } from '../../base/bytes.ts';
import { valueFitsBlock } from '../../keyspace/entry.ts';
import { type EntrySink, SnapshotState, TableSnapshot } from '../../keyspace/table-snapshot.ts';
import type { PartitionState } from '../partition-state.ts';
import { BaseComparison, type BaseOffer, type Replacement } from './base-comparison.ts';
import { changeParts, type UnsettledChanges } from './change-parts.ts';
import { beginPart, partsAfterLocks, partsBeforeLocks } from './control-parts.ts';
import * as layout from './layout.ts';
import { Part } from './layout.ts';
import { LockSnapshot } from './lock-snapshot.ts';

export interface SnapshotHead {
  readonly partition: number;
  /** This and the next three fields describe the last applied log entry: its revision, log position and log time. */
  readonly epoch: number;
  readonly operation: number;
  readonly position: number;
  readonly timeMs: number;
  /** The log position at which each epoch starts. */
  readonly epochs: readonly { readonly epoch: number; readonly start: number }[];
}

/** The minimum slice size. A smaller requested size is raised to this. */
const SLICE_BYTES_MIN = 128;
const TWO_TO_32 = 0x1_0000_0000;
const EMPTY: Uint8Array = new Uint8Array(0);

export class StateSnapshot implements EntrySink {
  readonly #table: TableSnapshot;
  /** Set while the keys are being compared with the receiver's base copy. */
  #comparison: BaseComparison | null;
  /** The keys to send, or null if all are sent. */
  #replacement: Replacement | null = null;
  /** The unsent parts that precede the keys. */
  readonly #prepared: (Uint8Array | LockSnapshot)[];
  readonly #end: Uint8Array;
  /** The unsent remainder of a value that did not fit into the previous slice. */
  #rest: Uint8Array = EMPTY;
  #slice: ByteWriter = new ByteWriter();
  #sliceEnd = 0;
  #visitedKeys = 0;
  #sequence = 0;
  #checksum = 0;
  #ended = false;

  /**
   * Takes a snapshot of `state`, whose last applied log entry `head` must describe. `reserve` returns whether there is
   * memory to retain the old values of keys that change later. Starting a snapshot never fails, so that a node at its
   * memory limit can still be replicated. `offer` describes the receiver's base copy, if it has one. `unsettled` is null
   * if the cluster has no store, or if the receiver may not understand it (S37).
   */
  constructor(
    state: PartitionState,
    head: SnapshotHead,
    reserve: (bytes: number) => boolean = () => true,
    offer: BaseOffer | null = null,
    unsettled: UnsettledChanges | null = null,
  ) {
    const { appliedEpoch, appliedOperation } = state;
    assert(
      head.epoch === appliedEpoch && head.operation === appliedOperation,
      'snapshot: the header must match the applied revision',
    );
    const locks = new LockSnapshot(state.locks);
    this.#prepared = [headPart(state, head), partsBeforeLocks(state), locks, partsAfterLocks(state)];
    if (unsettled !== null) this.#prepared.push(changeParts(unsettled));
    this.#end = endPart(state);
    this.#table = new TableSnapshot(state.keys, appliedEpoch, appliedOperation, reserve);
    this.#comparison =
      offer && new BaseComparison(new TableSnapshot(state.keys, appliedEpoch, appliedOperation, reserve), offer);
  }

  /** True while `prepare` must be called before the first slice can be built. */
  get isPreparing(): boolean {
    return this.#comparison !== null && !this.failed;
  }

  /** True if the snapshot omits the keys that the receiver's base copy already has. */
  get isDifferential(): boolean {
    return this.#replacement !== null;
  }

  /** Compares the next keys with the receiver's base copy. A call does a bounded amount of work. */
  prepare(): void {
    if (!this.#comparison?.step()) return;
    const replacement = this.#comparison.result();
    this.#comparison = null;
    if (replacement === null) return;
    this.#replacement = replacement;
    this.#prepared.splice(1, 0, replacement.part);
    if (replacement.isEmpty) this.#table.close();
  }

  /**
   * The memory in bytes that the snapshot holds. Retained old values of keys are excluded, because the key table counts
   * them.
   */
  get bytes(): number {
    const sizes = this.#prepared.map((one) => (one instanceof LockSnapshot ? one.bytes : one.buffer.byteLength));
    return sizes.reduce((sum, bytes) => sum + bytes, this.#rest.length);
  }

  /**
   * True if the snapshot was invalidated, because memory ran out or the partition was emptied. The caller must start a
   * new one.
   */
  get failed(): boolean {
    return hasFailed(this.#table) || (this.#comparison !== null && hasFailed(this.#comparison.table));
  }

  /**
   * Returns the next slice in a buffer that the caller owns, or null if the snapshot is finished or has failed. A slice
   * may exceed `bytesMax` by up to 64 KiB, because keys are never split.
   */
  next(bytesMax: number): Uint8Array | null {
    if (this.failed) this.close();
    if (this.#ended) return null;
    this.#beginSlice(bytesMax);
    this.#writePrepared();
    if (this.#prepared.length === 0) this.#writeKeys();
    return this.failed ? null : this.#finishSlice();
  }

  /** The fraction of the keys that the slices so far have covered. */
  get progress(): number {
    return this.#ended ? 1 : this.#visitedKeys / Math.max(1, this.#table.keys);
  }

  /** True if the snapshot retains old values of changed keys, which the next slices will free. */
  get hasOldValues(): boolean {
    return this.#table.hasCopies;
  }

  /** True once the last slice has been returned, or the snapshot has been closed. */
  get hasEnded(): boolean {
    return this.#ended;
  }

  /** Ends the snapshot, finished or not, and releases its memory. */
  close(): void {
    this.#table.close();
    this.#comparison?.table.close();
    for (const one of this.#prepared.splice(0)) if (one instanceof LockSnapshot) one.close();
    this.#rest = EMPTY;
    this.#slice = new ByteWriter();
    this.#ended = true;
  }

  // ---- Building slices

  #beginSlice(bytesMax: number): void {
    this.#slice.clear();
    this.#sliceEnd = Math.max(SLICE_BYTES_MIN, bytesMax);
    this.#slice.u32(0); // Placeholder for the checksum.
    this.#slice.u32(this.#sequence);
    this.#sequence += 1;
  }

  #finishSlice(): Uint8Array {
    const slice = this.#slice.finish();
    this.#checksum = crc32(slice.subarray(4), this.#checksum);
    writeU32(slice, 0, this.#checksum);
    return slice;
  }

  #freeBytes(): number {
    return this.#sliceEnd - this.#slice.length;
  }

  /** Copies as many of the encoded header, session and lock parts into the slice as fit, and at least one. */
  #writePrepared(): void {
    for (let chunk = this.#prepared.shift(); chunk !== undefined; chunk = this.#prepared.shift()) {
      if (chunk instanceof LockSnapshot) {
        const parts = chunk.next(this.#sliceEnd);
        if (parts === null) chunk.close();
        else this.#prepared.unshift(parts, chunk);
        continue;
      }
      let to = 0;
      while (to < chunk.length) {
        const end = to + layout.PART_HEAD_BYTES + readU32(chunk, to + 1);
        if (end > this.#freeBytes() && this.#slice.length + to > layout.SLICE_HEAD_BYTES) break;
        to = end;
      }
      this.#slice.bytes(chunk, 0, to);
      if (to < chunk.length) return void this.#prepared.unshift(chunk.subarray(to));
    }
  }

  #writeKeys(): void {
    this.#writeRemainder();
    if (!this.#wantsMore()) return;
    const isDone = this.#replacement?.isEmpty || this.#table.page(this) === SnapshotState.done;
    if (!isDone || this.#rest.length > 0) return;
    this.#slice.bytes(this.#end);
    this.#ended = true;
  }

  #wantsMore(): boolean {
    return this.#rest.length === 0 && this.#freeBytes() > layout.PART_HEAD_BYTES + layout.ENTRY_BYTES;
  }

  #writeRemainder(): void {
    const freeBytes = this.#freeBytes() - layout.PART_HEAD_BYTES;
    if (this.#rest.length === 0 || freeBytes <= 0) return;
    const length = Math.min(freeBytes, this.#rest.length);
    beginPart(this.#slice, Part.more, length);
    this.#slice.bytes(this.#rest, 0, length);
    this.#rest = length === this.#rest.length ? EMPTY : this.#rest.subarray(length);
  }

  // ---- EntrySink, called by the table snapshot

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
    this.#visitedKeys += 1;
    if (this.#replacement?.includes(key, keyStart, keyEnd) === false) return true;
    const out = this.#slice;
    const keyLength = keyEnd - keyStart;
    const valueLength = valueEnd - valueStart;
    const freeBytes = Math.max(0, this.#freeBytes() - layout.PART_HEAD_BYTES - layout.ENTRY_BYTES - keyLength);
    const writtenBytes = Math.min(freeBytes, valueLength);
    beginPart(out, Part.entry, layout.ENTRY_BYTES + keyLength + writtenBytes);
    out.u16(keyLength);
    out.u32(valueLength);
    out.u32(epoch);
    out.u32(operation);
    out.u32(Math.floor(deadlineMs / TWO_TO_32));
    out.u32(deadlineMs % TWO_TO_32);
    out.bytes(key, keyStart, keyEnd);
    out.bytes(value, valueStart, valueStart + writtenBytes);
    if (writtenBytes < valueLength) {
      // A value stored inline in a block of the key table may be overwritten after this call, so it is copied. Large
      // values are immutable.
      const inBlock = valueFitsBlock(keyLength, valueLength);
      this.#rest = inBlock
        ? value.slice(valueStart + writtenBytes, valueEnd)
        : value.subarray(valueStart + writtenBytes, valueEnd);
    }
    return this.#wantsMore();
  }
}

/**
 * Encodes the snapshot's header. It includes the most recent operation outcome, which is part of the state because
 * entries without an outcome leave it unchanged.
 */
function headPart(state: PartitionState, head: SnapshotHead): Uint8Array {
  const writer = new ByteWriter();
  beginPart(writer, Part.head, layout.HEAD_BYTES + head.epochs.length * layout.EPOCH_BYTES);
  writer.u8(layout.FORMAT_VERSION);
  writer.u16(head.partition);
  writer.u32(head.epoch);
  writer.u32(head.operation);
  writer.u48(head.position);
  writer.u48(head.timeMs);
  writer.u32(state.epoch);
  writer.u32(state.operation);
  writer.u32(state.payloadHigh);
  writer.u32(state.payloadLow);
  for (const { epoch, start } of head.epochs) {
    writer.u32(epoch);
    writer.u48(start);
  }
  return writer.finish();
}

function endPart({ attachments, locks, keys }: PartitionState): Uint8Array {
  const writer = new ByteWriter();
  beginPart(writer, Part.end, layout.END_BYTES);
  writer.u32(attachments.size);
  writer.u32(locks.size);
  writer.u32(locks.waiting);
  writer.u32(keys.size);
  return writer.finish();
}

function hasFailed({ state }: TableSnapshot): boolean {
  return state === SnapshotState.noRoom || state === SnapshotState.cleared;
}
