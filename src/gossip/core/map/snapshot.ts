/**
 * A point-in-time view of the gossiped map's entries and version vector, used to sync with a peer. The two must be
 * captured together, because the peer may adopt the vector only after it has applied exactly these entries (V15).
 */
import { addToChecksum } from '../checksum.ts';
import type { Entry } from './entry.ts';
import type { WriterProgress } from './version-vector.ts';

/** Holds the latest write of one key. Every write creates a new slot, so snapshots can share slots with the map. */
export interface Slot {
  readonly entry: Entry;
  /** The hash of the entry's key and timestamp, or 0 for a tombstone. */
  readonly hash: number;
  /** The monotonic time at which a tombstone's retention period started. Reset whenever it supersedes another value. */
  retainedSinceMs: number;
  /** The superseded writes that the version vector does not cover yet: an up-to-date version of `Entry.beaten`. */
  beaten: Entry['beaten'];
}

export interface WriterDigest extends WriterProgress {
  /** The checksum of this writer's values that are still in the map and have a sequence number of at most `upTo`. */
  readonly sum: number;
}

export class Snapshot {
  readonly #progress: readonly WriterProgress[];
  readonly #byWriter: Map<number, Slot[]>;

  constructor(slots: Iterable<Slot>, progress: readonly WriterProgress[]) {
    this.#progress = progress;
    this.#byWriter = Map.groupBy(slots, ({ entry }) => entry.writer);
  }

  digests(): WriterDigest[] {
    return this.#progress.map((progress) => ({ ...progress, sum: this.#sumUpTo(progress) }));
  }

  /**
   * Returns the entries that a peer's version vector does not cover. Each writer's entries are sorted by sequence
   * number, so that even an interrupted sync advances the peer's vector as far as possible.
   */
  unseenBy(theirs: readonly WriterProgress[]): Slot[] {
    const seen = new Map(theirs.map(({ writer, upTo }) => [writer, upTo]));
    return [...this.#byWriter].flatMap(([writer, slots]) => {
      const upTo = seen.get(writer) ?? 0;
      return slots.filter(({ entry }) => entry.number > upTo).sort((a, b) => a.entry.number - b.entry.number);
    });
  }

  /** Returns the peer's digests that do not match this snapshot's values over the same range of sequence numbers. */
  differingFrom(theirs: readonly WriterDigest[]): WriterDigest[] {
    const onceEach = new Map(theirs.map((digest) => [digest.writer, digest]));
    return [...onceEach.values()].filter((digest) => this.#sumUpTo(digest) !== digest.sum);
  }

  hashesOf(writers: readonly number[]): number[] {
    return [...new Set(writers)].flatMap((writer) => this.#valuesUpTo(writer, Infinity).map(({ hash }) => hash));
  }

  /**
   * Returns the values that the peer has seen but no longer holds, which means that they were deleted or overwritten.
   * @param hashes The hashes of the values that the peer still holds from the writers in `theirs`.
   */
  droppedBy(theirs: readonly WriterProgress[], hashes: readonly number[]): Entry[] {
    const held = new Set(hashes);
    return theirs
      .flatMap(({ writer, upTo }) => this.#valuesUpTo(writer, upTo).filter(({ hash }) => !held.has(hash)))
      .map(({ entry }) => entry);
  }

  #valuesUpTo(writer: number, upTo: number): Slot[] {
    return this.#byWriter.get(writer)?.filter(({ entry }) => entry.value !== null && entry.number <= upTo) ?? [];
  }

  #sumUpTo({ writer, upTo }: WriterProgress): number {
    return this.#valuesUpTo(writer, upTo).reduce((sum, { hash }) => addToChecksum(sum, hash), 0);
  }
}
