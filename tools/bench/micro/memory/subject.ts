/**
 * Measures the memory usage and the pauses of a key container (the "subject") with a given number of keys. The same
 * procedure is used for key tables, a Map, a keyval node and Redis.
 */
import type { Pauses, Usage } from './gc-watch.ts';

export interface Subject {
  usage(): Promise<Usage>;
  /** Null where there is no garbage collector. */
  readonly pauses: { begin(): unknown; end(): Promise<Pauses> } | null;
  /** Gives the longest put, milliseconds; null: not known. */
  fill(keys: number): Promise<number | null>;
  /** Gets and puts in turn on keys in scattered order; gives how many there were. */
  mix(keys: number, seconds: number): Promise<number>;
  /** Where the bytes of the tables are. */
  parts?(keys: number): TableParts;
}

/** Bytes. */
export interface TableParts {
  /** Of 16-byte keys and 64-byte values alone. */
  readonly data: number;
  /** Besides, in blocks in use: lengths, revision, rounding up to a size class. */
  readonly blocks: number;
  /** Buckets and refs of the indexes. */
  readonly index: number;
  /** Of chunks, not in use: blocks to come, and the bits. */
  readonly chunks: number;
}

export interface MemoryFigures {
  /** What the keys added, bytes: as the process counts, of these on the heap, and as the system counts. */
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
