/**
 * Retains the indexes of recently used collections, so that a node parses and checks each version once (Y5). A key and
 * a revision identify one value. The cache refers to no bytes, so it retains neither old values nor network buffers.
 */
import type { CollectionType, Packed, PackedIndex } from '../../base/packed.ts';
import type { NodeMemory } from '../../node/node-memory.ts';
import type { UncountedCache } from '../../node/process-budget.ts';
import { Collection } from './collection.ts';
import { packedOf } from './stored-values.ts';

export const INDEX_CACHE_BYTES_MAX: number = 16 * 1024 * 1024;
/** The size to which a full cache shrinks. Finding a Map's oldest entry is slow after many deletions. */
const TRIMMED_BYTES: number = (7 / 8) * INDEX_CACHE_BYTES_MAX;
/** The length from which an index is cached. Parsing fewer elements costs less than retaining the result. */
export const INDEXED_ELEMENTS_MIN = 64;
/** The most heap that a number takes in an array that has grown, and that an entry takes besides its key and numbers. */
const NUMBER_BYTES = 12;
const ENTRY_BYTES = 512;

interface Entry extends PackedIndex {
  readonly revision: bigint;
  readonly bytes: number;
  /** True if the key was used again since it was last moved to the end of the cache. */
  isUsed: boolean;
}

export class IndexCache implements UncountedCache {
  /** An upper estimate of the heap that the entries use. */
  bytes = 0;
  readonly #memory: NodeMemory;
  /**
   * One version of each key, in the order of second-chance eviction. Moving a key at each use would be slow, because V8
   * walks all deleted entries of a key to insert it again.
   */
  readonly #entries: Map<string, Entry> = new Map();

  constructor(memory: NodeMemory) {
    this.#memory = memory;
    memory.caches.push(this);
  }

  /**
   * Returns the collection in `value`, which must be the key's value with this revision.
   * @throws ReplyError if the value is malformed (Y4).
   */
  open(key: string, revision: bigint, type: CollectionType, value: Uint8Array): Packed {
    const cached = this.#entries.get(key);
    if (cached?.revision === revision && cached.offsets.at(-1) === value.length) {
      cached.isUsed = true;
      return packedOf(key, type, value, cached);
    }
    const packed = packedOf(key, type, value);
    if (this.#accepts(packed)) this.#remember(key, revision, packed);
    else if (cached !== undefined) this.#forget(key);
    return packed;
  }

  /** Records a key's committed value. It skips a new collection, whose members would all have to be hashed. */
  onCommitted(key: string, revision: bigint, value: string | Collection | null): void {
    if (value instanceof Collection && value.base !== null && this.#accepts(value))
      this.#remember(key, revision, value.toIndex());
    else this.#forget(key);
  }

  clear(): void {
    this.#entries.clear();
    this.bytes = 0;
  }

  #accepts({ length }: Packed | Collection): boolean {
    return length >= INDEXED_ELEMENTS_MIN && !this.#memory.budget?.isNear;
  }

  #remember(key: string, revision: bigint, { offsets, hashes }: PackedIndex): void {
    const bytes = ENTRY_BYTES + key.length + NUMBER_BYTES * (offsets.length + hashes.length);
    const replaced = this.#entries.get(key);
    this.#entries.set(key, { revision, offsets, hashes, bytes, isUsed: replaced !== undefined });
    this.bytes += bytes - (replaced?.bytes ?? 0);
    if (this.bytes > INDEX_CACHE_BYTES_MAX) this.#trim();
  }

  #trim(): void {
    for (const [key, entry] of this.#entries) {
      if (this.bytes <= TRIMMED_BYTES) return;
      this.#entries.delete(key);
      if (entry.isUsed) this.#entries.set(key, entry);
      else this.bytes -= entry.bytes;
      entry.isUsed = false;
    }
  }

  #forget(key: string): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.bytes -= entry.bytes;
    this.#entries.delete(key);
  }
}
