/**
 * Rebuilds a partition's committed state from the slices of a snapshot (layout.ts, R21). The new state is built
 * alongside the live one, and may replace it only once it is complete and all checksums match. An invalid slice aborts
 * the load and frees its memory.
 */

import { crc32 } from 'node:zlib';
import type { Arena } from '../../base/arena.ts';
import { assert } from '../../base/assert.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { readU32 } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { PartitionState } from '../partition-state.ts';
import { type BaseCopy, BasePatch } from './base-copy.ts';
import { readChangedKeys, readChangedNames, readUnsettled, type UnsettledChanges } from './change-parts.ts';
import { ControlLoader, readList } from './control-loader.ts';
import { restoreFeed } from './feed-parts.ts';
import { KeyLoader } from './key-loader.ts';
import * as layout from './layout.ts';
import { expect, Part } from './layout.ts';
import { LossLoader } from './loss-parts.ts';
import type { SnapshotHead } from './state-snapshot.ts';

/** The sections of a snapshot in their required order. Different kinds of parts may interleave within a section. */
const Section = {
  none: 0,
  head: 1,
  base: 2,
  freeSlots: 3,
  sessions: 4,
  locks: 5,
  held: 6,
  waits: 7,
  freeRequests: 8,
  losses: 9,
  earlyLocks: 10,
  feeds: 11,
  unsettled: 12,
  changedKeys: 13,
  changedNames: 14,
  keys: 15,
  end: 16,
};

const sectionOf: Readonly<Record<number, number>> = {
  [Part.head]: Section.head,
  [Part.base]: Section.base,
  [Part.freeSlots]: Section.freeSlots,
  [Part.session]: Section.sessions,
  [Part.user]: Section.sessions,
  [Part.record]: Section.sessions,
  [Part.reply]: Section.sessions,
  [Part.lock]: Section.locks,
  [Part.request]: Section.locks,
  [Part.permits]: Section.locks,
  [Part.conversion]: Section.locks,
  [Part.held]: Section.held,
  [Part.waits]: Section.waits,
  [Part.freeRequests]: Section.freeRequests,
  [Part.losses]: Section.losses,
  [Part.loss]: Section.losses,
  [Part.earlyLocks]: Section.earlyLocks,
  [Part.feed]: Section.feeds,
  [Part.unsettled]: Section.unsettled,
  [Part.changedKeys]: Section.changedKeys,
  [Part.changedNames]: Section.changedNames,
  [Part.entry]: Section.keys,
  [Part.more]: Section.keys,
  [Part.end]: Section.end,
};

/** Returns true if `slice` is not the first slice of its snapshot. */
export function isLaterSlice(slice: Uint8Array): boolean {
  return slice.length >= layout.SLICE_HEAD_BYTES && readU32(slice, 4) > 0;
}

export class StateLoader {
  /** The snapshot's header, or null until the first slice has been loaded. */
  head: SnapshotHead | null = null;
  /** The changes that the sender had not seen stored, or null if the snapshot does not describe them (S37). */
  unsettled: UnsettledChanges | null = null;
  #state: PartitionState | null;
  readonly #control: ControlLoader;
  #keys: KeyLoader;
  readonly #takeBase: () => BaseCopy | null;
  #patch: BasePatch | null = null;
  readonly #losses: LossLoader;
  /** Restores the lock requests, one step with each slice and the rest while finishing. */
  #lockSteps: Steps<void> | null = null;
  #sequence = 0;
  #checksum = 0;
  #section: number = Section.none;
  /** The numbers of sessions, locks, waiters and keys in the end part, or null until that part has arrived. */
  #announced: number[] | null = null;
  #done = false;

  /**
   * @param makeState Creates an empty partition state that allocates its keys in `arena`.
   * @param takeBase Hands over the base copy if the snapshot turns out to be differential.
   */
  constructor(arena: Arena, makeState: (arena: Arena) => PartitionState, takeBase: () => BaseCopy | null = () => null) {
    this.#takeBase = takeBase;
    const state = makeState(arena);
    this.#state = state;
    this.#control = new ControlLoader(state);
    this.#keys = new KeyLoader(state.keys);
    this.#losses = new LossLoader(state.losses);
  }

  /** True once the entire snapshot has been loaded and verified. */
  get done(): boolean {
    return this.#done;
  }

  /**
   * True if all slices have arrived, but `finishStep` has yet to restore locks, or to remove keys from the base copy
   * (S36).
   */
  get isFinishing(): boolean {
    return this.#announced !== null && this.#state !== null && !this.#done;
  }

  /** The memory in bytes that the partly loaded state uses. */
  get bytes(): number {
    const changeBytes = (this.unsettled?.hashes.length ?? 0) * 2 * Float64Array.BYTES_PER_ELEMENT;
    return this.#state === null ? 0 : this.#state.bytes + this.#keys.bytes + changeBytes;
  }

  /**
   * Verifies and applies the next slice of the snapshot.
   * @throws KeyvalError KV_BAD_FRAME if the slice is corrupt or out of order. The loader has then freed all its memory.
   */
  take(slice: Uint8Array): void {
    this.#abandonOnError(() => this.#take(slice));
  }

  /** Does a bounded part of the work that remains while `isFinishing`. It throws like `take`. */
  finishStep(): void {
    this.#abandonOnError(() => this.#finishStep());
  }

  #abandonOnError(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.abandon();
      throw error;
    }
  }

  /**
   * Returns the loaded state and passes its ownership to the caller. It may be called only once, after `done` has
   * become true.
   */
  state(): PartitionState {
    const state = this.#state;
    assert(this.done && state !== null, 'snapshot: the state can be taken only once, after loading has finished');
    this.#state = null;
    return state;
  }

  /** Aborts the load and frees the partly loaded state. */
  abandon(): void {
    this.#keys.abandon();
    if (this.#state === null) return;
    this.#state.discard();
    this.#state = null;
    this.#done = false;
  }

  #take(slice: Uint8Array): void {
    expect(this.#state !== null && this.#announced === null, 'received a slice after the end or after a failure');
    expect(slice.length >= layout.SLICE_HEAD_BYTES, `a slice of ${slice.length} bytes is too short`);
    const sequence = readU32(slice, 4);
    expect(sequence === this.#sequence, `expected slice ${this.#sequence}, got slice ${sequence}`);
    this.#checksum = crc32(slice.subarray(4), this.#checksum);
    expect(readU32(slice, 0) === this.#checksum, `slice ${sequence} is damaged`);
    this.#sequence += 1;
    this.#lockSteps?.next();
    let at = layout.SLICE_HEAD_BYTES;
    while (at < slice.length) {
      const start = at + layout.PART_HEAD_BYTES;
      expect(start <= slice.length, 'truncated part');
      const end = start + readU32(slice, at + 1);
      expect(end <= slice.length, 'truncated part');
      this.#part(slice[at] as number, slice, start, end);
      at = end;
    }
  }

  #part(tag: number, bytes: Uint8Array, start: number, end: number): void {
    this.#enter(sectionOf[tag] ?? Section.none);
    switch (tag) {
      case Part.head:
        return this.#readHead(bytes, start, end);
      case Part.base:
        return this.#readBase(bytes, start, end);
      case Part.freeSlots:
        return readList(bytes, start, end, this.#control.freeSlots);
      case Part.session:
        return this.#control.session(bytes, start, end);
      case Part.user:
        return this.#control.user(bytes, start, end);
      case Part.record:
        return this.#control.record(bytes, start, end);
      case Part.reply:
        return this.#control.reply(bytes, start, end);
      case Part.lock:
        return this.#control.lock(bytes, start, end);
      case Part.request:
        return this.#control.request(bytes, start, end);
      case Part.permits:
        return this.#control.permits(bytes, start, end);
      case Part.conversion:
        return this.#control.conversion(bytes, start, end);
      case Part.held:
        return readList(bytes, start, end, this.#control.held);
      case Part.waits:
        return readList(bytes, start, end, this.#control.waits);
      case Part.freeRequests:
        return readList(bytes, start, end, this.#control.freeRequests);
      case Part.losses:
        return this.#losses.begin(bytes, start, end);
      case Part.loss:
        return this.#losses.loss(bytes, start, end);
      case Part.earlyLocks:
        (this.#state as PartitionState).lockEntries.hasOnlyEarlyLocks = true;
        return;
      case Part.feed:
        return restoreFeed((this.#state as PartitionState).feeds, bytes, start, end);
      case Part.unsettled:
        expect(this.unsettled === null, 'duplicate part for unsettled changes');
        this.unsettled = readUnsettled(bytes, start, end, (this.head as SnapshotHead).position);
        return;
      case Part.changedKeys:
        return readChangedKeys(this.unsettled, bytes, start, end);
      case Part.changedNames:
        return readChangedNames(this.unsettled, bytes, start, end);
      case Part.entry:
        return this.#keys.entry(bytes, start, end);
      case Part.more:
        return this.#keys.more(bytes, start, end);
      case Part.end:
        return this.#readEnd(bytes, start, end);
    }
  }

  #enter(section: number): void {
    const before = this.#section;
    if (before === Section.losses && section !== before) this.#losses.done();
    expect(before !== Section.none || section === Section.head, 'the first part is not the header');
    if (section === before && section > Section.base) return;
    expect(section > before, 'a part is unknown or out of order');
    if (before <= Section.sessions && section > Section.sessions) this.#control.sessionsDone();
    if (before <= Section.freeRequests && section > Section.freeRequests) {
      this.#lockSteps = this.#control.restoreLocks();
      this.#lockSteps.next();
    }
    this.#section = section;
  }

  #readHead(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    const version = reader.u8();
    expect(version === layout.FORMAT_VERSION, `expected format ${layout.FORMAT_VERSION}, got format ${version}`);
    const partition = reader.u16();
    const epoch = reader.u32();
    const operation = reader.u32() | 0;
    const position = reader.u48();
    const timeMs = reader.u48();
    const state = this.#state as PartitionState;
    state.epoch = reader.u32();
    state.operation = reader.u32() | 0;
    state.payloadHigh = reader.u32() | 0;
    state.payloadLow = reader.u32() | 0;
    const epochs: { epoch: number; start: number }[] = [];
    while (reader.remaining >= layout.EPOCH_BYTES) epochs.push({ epoch: reader.u32(), start: reader.u48() });
    expect(reader.isComplete, 'the header has the wrong length');
    state.restoredAt(epoch, operation, timeMs);
    this.head = { partition, epoch, operation, position, timeMs, epochs };
  }

  #readBase(bytes: Uint8Array, start: number, end: number): void {
    expect(end - start > layout.BASE_BYTES, 'truncated base part');
    const base = this.#takeBase();
    expect(base !== null, 'this node no longer has the base copy');
    (this.#state as PartitionState).adoptKeys(base.keys);
    const total = [readU32(bytes, start), readU32(bytes, start + 4)];
    this.#patch = new BasePatch(base, bytes.slice(start + layout.BASE_BYTES, end), total);
    this.#keys = new KeyLoader(base.keys, this.#patch);
  }

  #readEnd(bytes: Uint8Array, start: number, end: number): void {
    const reader = new ByteReader(bytes, start, end);
    this.#announced = [reader.u32(), reader.u32(), reader.u32(), reader.u32()];
    expect(reader.isComplete && end === bytes.length, 'the end part has the wrong length or is followed by more data');
    expect(this.#keys.isComplete, 'the value of the last key is truncated');
    this.#finishStep();
  }

  #finishStep(): void {
    if (this.#lockSteps?.next().done === false || this.#patch?.removeUnsent() === false) return;
    const state = this.#state as PartitionState;
    const { attachments, locks, keys } = state;
    const announced = this.#announced as number[];
    state.storedDifference = this.#patch?.finish((this.head as SnapshotHead).position) ?? null;
    const found = [attachments.size, locks.size, locks.waiting, keys.size];
    expect(announced.join() === found.join(), `expected ${announced} sessions, locks, waiters and keys, got ${found}`);
    this.#done = true;
  }
}
