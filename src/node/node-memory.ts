/**
 * Counts the memory that a node uses and decides what may still be allocated (thresholds: memory-limits.ts).
 *
 * Arena blocks are counted as they are used. Everything else (large values, columns, logs, uploads, sessions) is
 * measured periodically. Between two measurements, admitted writes are added up as an upper estimate. When that
 * estimate reaches a threshold the node measures again, so that a burst neither overshoots the limit nor is rejected
 * below it.
 *
 * These counts decide which data fits. The size of the process is measured at the allocator (process-budget.ts), so it
 * does not depend on them being complete.
 */

import type { Arena } from '../base/arena.ts';
import type { Clock } from '../base/ports.ts';
import { SIGNAL_TTL_MS_MAX } from '../protocol/limits.ts';
import { type MemoryLimits, memoryLimitsOf } from './memory-limits.ts';
import type { ProcessMemory } from './ports.ts';
import { ProcessBudget } from './process-budget.ts';

/**
 * A memory measurement visits every partition, so it normally runs only on every fourth tick. It runs on every tick
 * shortly after startup and once half of the limit is used.
 */
const TICKS_PER_MEASUREMENT = 4;
const STARTUP_TICKS = 50;
const NEAR_SHARE = 0.5;
/** The share of the limit that signals may add within their longest TTL. */
const SIGNAL_SHARE = 0.01;

interface Measured {
  readonly unbuiltBytes?: number;
  readonly log: { readonly bytes: number; readonly isInReserve?: boolean };
  readonly state: {
    readonly bytes: number;
    readonly keys: { readonly watchedBytes: number };
    readonly locks: { readonly liveBytes: number };
    readonly attachments: { readonly bytes: number };
  };
}

export class NodeMemory {
  /** True if the node had reached its memory limit at the last measurement. */
  full = false;
  /** The usage that eviction cannot free, or null if eviction is off or the node has no limit. */
  pinnedBytes: number | null = null;
  /** The part of the usage that large values and snapshots in transfer had at the last measurement. */
  transferBytes = 0;
  /** The part of the usage that logs take from the reserve for slow receivers (H7). It is not charged. */
  reservedLogBytes = 0;
  readonly limits: MemoryLimits;
  /** Null if the node has no limit, or shares its process with a program whose memory it cannot control. */
  budget: ProcessBudget | null = null;
  /** The large values that the node's primaries have applied and retain for lagging followers. */
  readonly retained: { bytes: number } = { bytes: 0 };
  /** Calls `measure` with the current state of the node. */
  remeasure: () => void = () => undefined;
  readonly #arena: Arena;
  #otherBytes = 0;
  /** An upper estimate of the bytes admitted since the last measurement. */
  #admittedBytes = 0;
  // The parts of `usedBytes` that have their own reserve.
  #sessionBytes = 0;
  #lockBytes = 0;
  #copyBytes = 0;
  #ticks = 0;
  #signalsEvenAtMs = 0;

  /** `bytesMax` is --max-memory; 0 means no limit. */
  constructor(arena: Arena, bytesMax: number) {
    this.#arena = arena;
    this.limits = memoryLimitsOf(bytesMax);
  }

  /** Starts to keep `process` within the size that belongs to the limit, if the node has a limit. */
  ownProcess(process: ProcessMemory, clock: Clock): void {
    if (Number.isFinite(this.limits.writes)) this.budget = new ProcessBudget(process, clock, this);
  }

  get usedBytes(): number {
    return this.#arena.usedBytes + this.#otherBytes;
  }

  /**
   * The free bytes inside allocated arena chunks. They are reused for later keys and do not count against the limit.
   */
  get fragmentedBytes(): number {
    return this.#arena.reservedBytes - this.#arena.usedBytes;
  }

  /**
   * The usage that is compared with the thresholds. It excludes the memory that snapshots, exports and store batches
   * use within their reserve, so that they never cause a request to be rejected.
   */
  get chargedBytes(): number {
    return (
      this.usedBytes - Math.min(this.#copyBytes, this.limits.storeReserve) - this.reservedLogBytes + this.withheldBytes
    );
  }

  /** The part of the limit that is not available for data, because the process has almost reached its size. */
  get withheldBytes(): number {
    return this.budget === null ? 0 : this.budget.withheldBytes;
  }

  /** The memory that each kind of buffer for slow receivers may currently use (see `MemoryLimits.buffers`). */
  get bufferBytesMax(): number {
    return this.budget === null ? Number.POSITIVE_INFINITY : this.budget.bufferBytesMax;
  }

  /** The memory that would be free after evicting every evictable key. It is infinite if `pinnedBytes` is null. */
  get capacityBytes(): number {
    return this.pinnedBytes === null ? Number.POSITIVE_INFINITY : Math.max(0, this.limits.full - this.pinnedBytes);
  }

  /**
   * Returns whether `bytes` more fit below --max-memory, as of the last measurement. Unlike `admit`, it does not
   * reserve the bytes.
   */
  hasMemory(bytes: number): boolean {
    return this.chargedBytes + bytes <= this.limits.writes;
  }

  /**
   * Returns whether `bytes` more fit below `limit`, and counts them until the next measurement if so.
   * `replacedBytes` is memory in use that the new data will replace.
   *
   * The recovery limits do not count the ordered key indexes. Versions without the index could fill a node with more
   * keys, and those keys must still load (H9). For the same reason, they do not count withheld memory.
   *
   * @example
   * if (!memory.admit(slice.length, memory.limits.recovery)) return rejected;
   */
  admit(bytes: number, limit: number = this.limits.writes, replacedBytes = 0): boolean {
    const exemptBytes = limit >= this.limits.recovery ? this.#arena.orderBytes + this.withheldBytes : 0;
    const allowed = limit + replacedBytes + exemptBytes;
    if (this.chargedBytes + this.#admittedBytes + bytes > allowed) {
      if (this.#admittedBytes === 0) return false;
      this.#admittedBytes = 0;
      this.remeasure();
      if (this.chargedBytes + bytes > allowed) return false;
    }
    this.#admittedBytes += bytes;
    this.budget?.onAllocated(bytes);
    return true;
  }

  /** Admits signals (see `addsOnlySignals`). Their rate is limited too, because the full node may be a backup. */
  admitSignals(bytes: number, nowMs: number): boolean {
    const share = bytes / (SIGNAL_SHARE * this.limits.writes);
    const evenAtMs = Math.max(this.#signalsEvenAtMs, nowMs) + share * SIGNAL_TTL_MS_MAX;
    if (share === 0 || evenAtMs > nowMs + SIGNAL_TTL_MS_MAX || !this.admit(bytes, this.limits.deadlines)) return false;
    this.#signalsEvenAtMs = evenAtMs;
    return true;
  }

  /** Admits a lock request from the reserve for locks. Returns false if the reserve is exhausted. */
  admitLock(bytes: number): boolean {
    if (this.#lockBytes + bytes > this.limits.lockReserve) {
      if (this.#admittedBytes === 0) return false;
      this.#admittedBytes = 0;
      this.remeasure();
      if (this.#lockBytes + bytes > this.limits.lockReserve) return false;
    }
    this.#lockBytes += bytes;
    this.#admittedBytes += bytes;
    return true;
  }

  /**
   * True if the memory reserve for sessions is not exhausted. A new client needs a session before it can lock or delete
   * keys.
   */
  get hasMemoryForSession(): boolean {
    return this.#sessionBytes < this.limits.sessionReserve;
  }

  /** Reserves memory for a copy of a hot key. Returns false if the node is close to its memory limit. */
  reserveSpare(bytes: number): boolean {
    if (!this.#isSpare(bytes)) return false;
    this.#otherBytes += bytes;
    return true;
  }

  /** Returns whether a snapshot, export or digest may use `bytes` more, either from spare memory or from `reserve`. */
  hasMemoryForCopy(bytes: number, reserve: number = this.limits.copyReserve): boolean {
    return this.#isSpare(bytes) || this.#copyBytes + bytes <= reserve;
  }

  /** Withheld memory is not spare, or the copies would retain the very values that a cache evicts to give it up. */
  #isSpare(bytes: number): boolean {
    return this.usedBytes + this.withheldBytes + bytes <= this.limits.spare;
  }

  /** Reserves `bytes` for a snapshot, export or digest. Returns false if there is not enough memory. */
  reserveForCopy(bytes: number, reserve: number = this.limits.copyReserve): boolean {
    if (!this.hasMemoryForCopy(bytes, reserve)) {
      // Snapshots and exports free memory as they progress, which only a new measurement detects.
      this.remeasure();
      if (!this.hasMemoryForCopy(bytes, reserve)) return false;
    }
    this.#otherBytes += bytes;
    this.#copyBytes += bytes;
    this.budget?.onAllocated(bytes);
    return true;
  }

  /** Returns whether a periodic measurement is due. Call it once per tick. */
  isDue(): boolean {
    this.#ticks += 1;
    const isNear = this.usedBytes + this.#admittedBytes >= this.limits.writes * NEAR_SHARE;
    return isNear || this.#ticks <= STARTUP_TICKS || this.#ticks % TICKS_PER_MEASUREMENT === 0;
  }

  /**
   * Recomputes the node's memory usage. `inFlightBytes` is the memory that belongs to no partition, and `exportBytes`
   * is the part of it that export pages use.
   */
  measure(partitions: readonly (Measured | null)[], inFlightBytes: number, exportBytes = 0): void {
    let bytes = inFlightBytes;
    let sessions = 0;
    let locks = 0;
    let logs = 0;
    let copies = exportBytes;
    for (let id = 0; id < partitions.length; id += 1) {
      const partition = partitions[id] as Measured | null;
      if (partition === null) continue;
      const { log, state } = partition;
      bytes += log.bytes + state.bytes + (partition.unbuiltBytes ?? 0);
      if (log.isInReserve) logs += log.bytes;
      sessions += state.attachments.bytes;
      locks += state.locks.liveBytes;
      copies += state.keys.watchedBytes;
    }
    this.#otherBytes = bytes - this.#arena.usedBytes;
    this.#admittedBytes = 0;
    this.#sessionBytes = sessions;
    this.#lockBytes = locks;
    this.#copyBytes = copies;
    this.reservedLogBytes = Math.min(logs, this.limits.buffers);
    this.full = this.chargedBytes >= this.limits.full;
  }
}
