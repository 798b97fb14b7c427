/** Entries and version vector of one moment: the vector may be taken over only together with these entries (V15). */
import { plus } from '../checksum.ts';
import type { Entry } from './entry.ts';
import type { WriterProgress } from './version-vector.ts';

/** A key's last write. A new write gets a new slot. */
export interface Slot {
  readonly entry: Entry;
  /** Over key and stamp; 0 for a deletion. */
  readonly hash: number;
  /** When a deletion last beat a value; monotonic. */
  keptSinceMs: number;
  /** As an entry's, kept up to date. */
  beaten: Entry['beaten'];
}

export interface WriterDigest extends WriterProgress {
  /** Over the writer's values up to `upTo` that are still held. */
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

  /** In each writer's order, so that an exchange that breaks off has advanced the receiver's vector as far as it can. */
  unseenBy(theirs: readonly WriterProgress[]): Slot[] {
    const seen = new Map(theirs.map(({ writer, upTo }) => [writer, upTo]));
    return [...this.#byWriter].flatMap(([writer, slots]) => {
      const upTo = seen.get(writer) ?? 0;
      return slots.filter(({ entry }) => entry.number > upTo).sort((a, b) => a.entry.number - b.entry.number);
    });
  }

  /** The writers of which the other side holds other values than this one, as far as it has seen them. */
  differingFrom(theirs: readonly WriterDigest[]): WriterDigest[] {
    const onceEach = new Map(theirs.map((digest) => [digest.writer, digest]));
    return [...onceEach.values()].filter((digest) => this.#sumUpTo(digest) !== digest.sum);
  }

  hashesOf(writers: readonly number[]): number[] {
    return [...new Set(writers)].flatMap((writer) => this.#valuesUpTo(writer, Infinity).map(({ hash }) => hash));
  }

  /** The values that the other side has seen and no longer has. `hashes`: what it has of these writers. */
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
    return this.#valuesUpTo(writer, upTo).reduce((sum, { hash }) => plus(sum, hash), 0);
  }
}
