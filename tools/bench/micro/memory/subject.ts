/**
 * Measures the memory usage and the pauses of a key container (the "subject") with a given number of keys. The same
 * procedure is used for key tables, a Map, a keyval node and Redis.
 */
import type { Pauses, Usage } from './gc-watch.ts';

export interface Subject {
  usage(): Promise<Usage>;
  /** Records garbage collection pauses. It is null for a subject without a garbage collector. */
  readonly pauses: { begin(): unknown; end(): Promise<Pauses> } | null;
  /** Stores the keys. Returns the duration of the longest put in milliseconds, or null if it is unknown. */
  fill(keys: number): Promise<number | null>;
  /** Alternates gets and puts on keys in pseudo-random order, and returns the number of operations. */
  mix(keys: number, seconds: number): Promise<number>;
  /** Returns a breakdown of the key tables' memory. */
  parts?(keys: number): TableParts;
}

/** A breakdown of the key tables' memory, in bytes. */
export interface TableParts {
  /** The keys and values themselves. */
  readonly data: number;
  /** The overhead in allocated blocks: lengths, revisions and rounding up to a size class. */
  readonly blocks: number;
  /** The hash tables and ordered indexes. */
  readonly index: number;
  /** The rest of the arena's chunks: free blocks and allocation bitmaps. */
  readonly chunks: number;
}

export interface MemoryFigures {
  /** The memory that the keys added: heap plus buffers, heap alone, and resident memory. */
  readonly usedBytes: number;
  readonly heapBytes: number;
  readonly residentBytes: number;
  readonly parts: TableParts | null;
  readonly longestPutMs: number | null;
  readonly fillPauses: Pauses | null;
  readonly mixPauses: Pauses | null;
  readonly mixPerSecond: number;
}

export async function measureMemory(subject: Subject, keys: number, seconds: number): Promise<MemoryFigures> {
  const { pauses } = subject;
  const before = await subject.usage();
  await pauses?.begin();
  const longestPutMs = await subject.fill(keys);
  const fillPauses = (await pauses?.end()) ?? null;
  const after = await subject.usage();
  await pauses?.begin();
  const operations = await subject.mix(keys, seconds);
  const mixPauses = (await pauses?.end()) ?? null;
  const heapBytes = after.heapBytes - before.heapBytes;
  return {
    usedBytes: heapBytes + after.arrayBufferBytes - before.arrayBufferBytes,
    heapBytes,
    residentBytes: after.residentBytes - before.residentBytes,
    parts: subject.parts?.(keys) ?? null,
    longestPutMs,
    fillPauses,
    mixPauses,
    mixPerSecond: operations / seconds,
  };
}
