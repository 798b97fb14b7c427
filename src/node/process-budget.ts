/**
 * Keeps the whole process within the size that its memory limit promises (H9).
 *
 * `NodeMemory` counts the memory that the node holds on purpose. This class reads the actual allocations from the
 * buffer allocator and the operating system. Those counts also include garbage, buffers that no component reports, and
 * freed memory that `malloc` has not returned. As the process approaches its size, the budget takes three steps:
 *
 * 1. It drops what can be computed again, collects garbage earlier than V8 would, and avoids worker threads, whose
 *    garbage it cannot collect.
 * 2. It limits the buffers that wait for slow receivers (`bufferBytesMax`).
 * 3. It withholds a part of the memory limit, so that a cache evicts keys and new values reuse their memory.
 */
import type { Clock } from '../base/ports.ts';
import { processBytesFor } from './memory-limits.ts';
import type { ProcessMemory } from './ports.ts';

const MIB = 1024 * 1024;
/** The next sample is taken when a process that grows at this rate would be near its size, within these bounds. */
const GROWTH_BYTES_PER_MS = 2 * MIB;
const SAMPLE_MS_MIN = 20;
const SAMPLE_MS_MAX = 2000;
/** Near its size, the process is also sampled after this much was allocated, because one turn can allocate far more. */
const SAMPLE_BYTES = 4 * MIB;
/** The process is near its size from this distance below the point at which memory is withheld. */
const NEAR_BYTES = 64 * MIB;
/** The garbage that a process near its size may accumulate, as a share of the limit and at least. */
const GARBAGE_SHARE = 1 / 32;
const GARBAGE_BYTES_MIN = 12 * MIB;
/**
 * After a collection, the node works for at least this multiple of its duration before it starts another. The multiple
 * is lower within `URGENT_BYTES` of the process size, where the garbage of a longer wait would not fit.
 */
const WORK_PER_COLLECTION = { usual: 4, urgent: 1 / 2 } as const;
const URGENT_BYTES = 48 * MIB;
/** The size from which an allocation is checked in advance. It could exceed the process size before the next sample. */
const LARGE_BYTES = 8 * MIB;
/** While all buffers together exceed their reserve, each kind of buffer may use this share of it. */
const CROWDED_SHARE = 1 / 4;
/** The distance from the process size at which the most is withheld. It covers the growth between two samples. */
const MARGIN_BYTES = 12 * MIB;
/** The growth of the process over which the withheld memory rises to its maximum, with and without eviction. */
const CACHE_RAMP_SHARE = 1 / 4;
const RAMP_BYTES = 24 * MIB;
/** The part of the limit that is never withheld. `malloc` cannot retain much more than was once in use. */
const HEADROOM_SHARE = 1 / 4;
const HEADROOM_BYTES_MIN = 16 * MIB;

/** A cache on the heap that counts against no limit. It must accept no entries while the process is near its size. */
export interface UncountedCache {
  readonly bytes: number;
  clear(): void;
}

/** The node's own count of its memory. */
export interface CountedMemory {
  readonly usedBytes: number;
  readonly fragmentedBytes: number;
  /** The usage that eviction cannot free, including `withheldBytes`, or null if eviction is off. */
  readonly pinnedBytes: number | null;
  readonly limits: { readonly writes: number; readonly buffers: number };
  readonly caches: readonly UncountedCache[];
}

export class ProcessBudget {
  /** The part of the memory limit that is currently not available for data. */
  withheldBytes = 0;
  /** True while the process is near its size, which it is before any memory is withheld. */
  isNear = false;
  /** True while the process is near its size and the buffers outside the memory limit exceed their reserve. */
  isCrowded = false;
  /** True while the process is so close to its size that a worker thread and its garbage might not fit. */
  isUrgent = false;
  /** True while the process has no room for work that can be repeated later, such as an export. */
  isExhausted = false;
  /** The memory that each kind of buffer for slow receivers may use. It is infinite while the process has room. */
  bufferBytesMax: number = Number.POSITIVE_INFINITY;
  readonly #process: ProcessMemory;
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #memory: CountedMemory;
  #sampleAtMs = 0;
  /** The allocations after which a sample is due regardless of the time. */
  #sampleInBytes: number = Number.POSITIVE_INFINITY;
  #collectedAtMs = 0;
  #collectionMs = 0;
  /** The least memory in uncounted buffers since the last collection. Anything above it may be garbage. */
  #liveBytes = 0;
  /** Like `#liveBytes`, for the JavaScript heap, which holds the values of Redis commands and JSON bodies. */
  #liveHeapBytes = 0;

  constructor(process: ProcessMemory, clock: Pick<Clock, 'monotonicMs'>, memory: CountedMemory) {
    this.#process = process;
    this.#clock = clock;
    this.#memory = memory;
  }

  /** Samples the process and updates the public fields if a sample is due. Returns whether it did. */
  check(nowMs: number): boolean {
    if (nowMs < this.#sampleAtMs) return false;
    this.#sample(nowMs);
    return true;
  }

  /** Records that the node is about to allocate `bytes`, which may make a collection or a sample due. */
  onAllocated(bytes: number): void {
    if (bytes >= LARGE_BYTES) this.#collectBefore(bytes);
    this.#sampleInBytes -= bytes;
    if (this.#sampleInBytes > 0) return;
    // The periodic sample stays due, because its caller also acts on the result.
    const sampleAtMs = this.#sampleAtMs;
    this.#sample(this.#clock.monotonicMs());
    this.#sampleAtMs = Math.min(sampleAtMs, this.#sampleAtMs);
  }

  /** Collects garbage now if an allocation would bring the process close to its size. */
  #collectBefore(bytes: number): void {
    const { usedBytes, fragmentedBytes } = this.#memory;
    const { residentBytes, bufferBytes } = this.#process.sample();
    if (residentBytes + bytes <= this.#sizeBytes - URGENT_BYTES) return;
    // The second collection waits until the buffers of the first have been freed.
    this.#process.collect();
    this.#collect(bufferBytes - usedBytes - fragmentedBytes);
  }

  get #sizeBytes(): number {
    return Math.min(this.#process.availableBytes, processBytesFor(this.#memory.limits.writes)) - MARGIN_BYTES;
  }

  #sample(nowMs: number): void {
    const { usedBytes, fragmentedBytes, pinnedBytes, limits } = this.#memory;
    const { residentBytes, bufferBytes } = this.#process.sample();
    const { availableBytes } = this.#process;
    const limit = limits.writes;
    const sizeBytes = this.#sizeBytes;
    const cacheRampBytes = Math.max(RAMP_BYTES, limit * CACHE_RAMP_SHARE);
    const roomBytes = sizeBytes - cacheRampBytes - NEAR_BYTES - residentBytes;
    const isNear = roomBytes < 0;
    this.isNear = isNear;
    if (isNear) this.#clearCaches();
    this.isExhausted = residentBytes > sizeBytes;
    this.#sampleInBytes = Math.max(SAMPLE_BYTES, roomBytes);
    this.#sampleAtMs = nowMs + Math.min(SAMPLE_MS_MAX, Math.max(SAMPLE_MS_MIN, roomBytes / GROWTH_BYTES_PER_MS));

    const uncountedBytes = bufferBytes - usedBytes - fragmentedBytes;
    this.#liveBytes = Math.min(this.#liveBytes, uncountedBytes);
    this.isCrowded = isNear && this.#liveBytes > limits.buffers;
    this.bufferBytesMax = isNear ? limits.buffers * (this.isCrowded ? CROWDED_SHARE : 1) : Number.POSITIVE_INFINITY;
    const heapBytes = isNear ? this.#process.heapBytes() : this.#liveHeapBytes;
    this.#liveHeapBytes = Math.min(this.#liveHeapBytes, heapBytes);
    const garbageBytes = uncountedBytes - this.#liveBytes + heapBytes - this.#liveHeapBytes;
    const hasGarbage = garbageBytes > Math.max(GARBAGE_BYTES_MIN, limit * GARBAGE_SHARE);
    this.isUrgent = residentBytes > sizeBytes - URGENT_BYTES;
    const work = this.isUrgent ? WORK_PER_COLLECTION.urgent : WORK_PER_COLLECTION.usual;
    if (isNear && hasGarbage && nowMs >= this.#collectedAtMs + work * this.#collectionMs) this.#collect(uncountedBytes);

    // Without eviction, withheld memory rejects writes, which is right only if the process would otherwise be killed.
    const share =
      pinnedBytes === null
        ? rampShare(residentBytes, availableBytes - MARGIN_BYTES, RAMP_BYTES)
        : rampShare(residentBytes, sizeBytes, cacheRampBytes);
    const unevictableBytes = pinnedBytes === null ? 0 : Math.max(0, pinnedBytes - this.withheldBytes);
    const bytesMax = limit - unevictableBytes - Math.max(HEADROOM_BYTES_MIN, limit * HEADROOM_SHARE);
    this.withheldBytes = Math.floor(share * Math.max(0, bytesMax));
  }

  #clearCaches(): void {
    for (const cache of this.#memory.caches) {
      // Their contents become garbage, which may make a collection due.
      this.#liveHeapBytes = Math.max(0, this.#liveHeapBytes - cache.bytes);
      cache.clear();
    }
  }

  #collect(uncountedBytes: number): void {
    const startMs = this.#clock.monotonicMs();
    this.#process.collect();
    this.#collectedAtMs = this.#clock.monotonicMs();
    this.#collectionMs = this.#collectedAtMs - startMs;
    // Buffers are freed in the background, so the following samples find out how much of this is live.
    this.#liveBytes = uncountedBytes;
    this.#liveHeapBytes = this.#process.heapBytes();
  }
}

/** Returns a share that rises from 0 to 1 while `bytes` grows through the last `rampBytes` below `endBytes`. */
function rampShare(bytes: number, endBytes: number, rampBytes: number): number {
  return Math.min(1, Math.max(0, 1 - (endBytes - bytes) / rampBytes));
}
