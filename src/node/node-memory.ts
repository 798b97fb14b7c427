/**
 * Counts the memory that a node uses and decides what may still be allocated (thresholds: memory-limits.ts).
 *
 * Arena blocks are counted as they are used. Everything else (large values, columns, logs, uploads, sessions) is
 * measured periodically. Between two measurements, admitted writes are added up as an upper estimate. When that
 * estimate reaches a threshold the node measures again, so that a burst neither overshoots the limit nor is rejected
 * below it.
 *
 * The arena has a fixed capacity, which a node with a high limit or none can reach first. Its usage therefore has
 * thresholds of its own, and the node is full when it reaches either limit.
 *
 * These counts decide which data fits. The size of the process is measured at the allocator (process-budget.ts), so it
 * does not depend on them being complete.
 */

import type { Arena } from '../base/arena.ts';
import type { Clock } from '../base/ports.ts';
import type { FullCause } from '../protocol/error-texts.ts';
import { SIGNAL_TTL_MS_MAX } from '../protocol/limits.ts';
import { type ArenaLimits, arenaLimitsOf, type MemoryLimits, memoryLimitsOf } from './memory-limits.ts';
import type { ProcessMemory } from './ports.ts';
import { ProcessBudget, type UncountedCache } from './process-budget.ts';

/**
 * A memory measurement visits every partition, so it normally runs only on every fourth tick. It runs on every tick
 * shortly after startup and once half of the limit is used.
 */
const TICKS_PER_MEASUREMENT = 4;
const STARTUP_TICKS = 50;
const NEAR_SHARE = 0.5;
/** The share of the limit that signals may add within their longest TTL. */
const SIGNAL_SHARE = 0.01;
/** The share of the limit that temporary replicas may use. A cache has more, because it stays below its limit. */
const TEMPORARY_SHARE = { default: 1 / 4, cache: 1 / 3 } as const;

interface Measured {
  readonly unbuiltBytes?: number;
  readonly unappliedBytes?: number;
  readonly log: { readonly bytes: number; readonly isInReserve?: boolean };
  readonly state: {
    readonly bytes: number;
    readonly keys: { readonly watchedBytes: number };
    readonly locks: { readonly liveBytes: number };
    readonly attachments: { readonly bytes: number };
  };
}

export class NodeMemory {
  /** True if the node had reached its memory limit, or that of its arena, at the last measurement. */
  full = false;
  /** The usage that eviction cannot free, or null if eviction is off or the node has no limit to enforce. */
  pinnedBytes: number | null = null;
  /** The part of the arena that eviction cannot free. It is valid while `pinnedBytes` is not null. */
  pinnedArenaBytes = 0;
  /** The part of the usage that large values and snapshots in transfer had at the last measurement. */
  transferBytes = 0;
  /** The part of the usage that logs take from the reserve for slow receivers (H7). It is not charged. */
  reservedLogBytes = 0;
  /** The part of the usage that temporary replicas take from the recovery reserve (H33). It is not charged. */
  temporaryBytes = 0;
  readonly limits: MemoryLimits;
  readonly arenaLimits: ArenaLimits;
  /** Null if the node has no limit, or shares its process with a program whose memory it cannot control. */
  budget: ProcessBudget | null = null;
  /** The caches that `budget` clears before it withholds memory. */
  readonly caches: UncountedCache[] = [];
  /** The large values that the node's primaries have applied and retain for lagging followers. */
  readonly retained: { bytes: number } = { bytes: 0 };
  /** Calls `measure` with the current state of the node. */
  remeasure: () => void = () => undefined;
  readonly #arena: Arena;
  #otherBytes = 0;
  /** An upper estimate of the bytes admitted since the last measurement. */
  #admittedBytes = 0;
  /** The size of the log entries that had yet to reach the arena at the last measurement. */
  #unappliedBytes = 0;
  // The parts of `usedBytes` that have their own reserve.
  #sessionBytes = 0;
  #lockBytes = 0;
  #copyBytes = 0;
  #ticks = 0;
  #signalsEvenAtMs = 0;

  /** `bytesMax` is --max-memory; 0 means no limit. */
  constructor(arena: Arena, bytesMax: number) {
    this.#arena = arena;
    this.arenaLimits = arenaLimitsOf(arena.capacityBytes);
    this.limits = memoryLimitsOf(bytesMax, this.arenaLimits.writes);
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
   * The usage that is compared with the thresholds. It excludes the memory that snapshots, exports, store batches and
   * temporary replicas use within their reserves, so that they never cause a request to be rejected.
   */
  get chargedBytes(): number {
    const exemptBytes =
      Math.min(this.#copyBytes, this.limits.storeReserve) + this.reservedLogBytes + this.temporaryBytes;
    return this.#arena.usedBytes + this.#otherBytes - exemptBytes + (this.budget?.withheldBytes ?? 0);
  }

  /** The usage that is compared with `arenaLimits`. */
  get arenaBytes(): number {
    const { usedBytes, occupiedBytes } = this.#arena;
    return Math.max(usedBytes, occupiedBytes - this.arenaLimits.fragmentation) + this.#unappliedBytes;
  }

  /** The part of `arenaBytes` that eviction cannot free, which is all of it while eviction is off. */
  get unevictableArenaBytes(): number {
    return this.pinnedBytes === null ? this.arenaBytes : this.pinnedArenaBytes;
  }

  /** True if at least half of the arena's limit is used. Until then, the arena affects no decision or report. */
  get isArenaNear(): boolean {
    return this.arenaBytes >= this.arenaLimits.writes * NEAR_SHARE;
  }

  /** True if the arena is closer to its limit than the node is to --max-memory, so a higher option would not help. */
  get isLimitedByArena(): boolean {
    return this.isArenaNear && this.arenaBytes / this.arenaLimits.writes > this.chargedBytes / this.limits.writes;
  }

  /** Returns the limit that has rejected a write: that of the full `backup`, or this node's if that is null. */
  causeOfRejection(backup: { readonly memoryLimitBytes: number } | null = null): FullCause {
    if (backup === null || (this.full && this.isLimitedByArena)) return this.isLimitedByArena ? 'arena' : 'memory';
    if (!Number.isFinite(backup.memoryLimitBytes)) return 'arena';
    return backup.memoryLimitBytes > this.arenaLimits.writes ? 'either' : 'memory';
  }

  /** True if the arena has no capacity left even for the reserves of locks, sessions and ephemeral keys. */
  get isArenaExhausted(): boolean {
    return this.arenaBytes + this.#admittedBytes >= this.arenaLimits.reserves;
  }

  /** The memory that the node offers for further replicas. It is infinite if no limit is in sight. */
  get spareBytes(): number {
    const { limits, arenaLimits, isEvicting } = this;
    const inArena = (isEvicting ? arenaLimits.unevicted : arenaLimits.spare) - this.arenaBytes;
    const inMemory = (isEvicting ? limits.unevicted : limits.spare) - this.chargedBytes - this.temporaryBytes;
    return Math.max(0, this.isArenaNear ? Math.min(inMemory, inArena) : inMemory);
  }

  /** Returns the `spareBytes` of an empty node whose --max-memory is `limitBytes`. */
  spareBytesWhenEmpty(limitBytes: number, isEvicting: boolean): number {
    return memoryLimitsOf(limitBytes)[isEvicting ? 'unevicted' : 'spare'];
  }

  /** True if the node evicts keys near its limit. */
  get isEvicting(): boolean {
    return this.pinnedBytes !== null;
  }

  /** The most that `temporaryBytes` can be. */
  get temporaryBytesMax(): number {
    return this.limits.writes * (this.isEvicting ? TEMPORARY_SHARE.cache : TEMPORARY_SHARE.default);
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
    if (this.pinnedBytes === null) return Number.POSITIVE_INFINITY;
    return this.pinnedArenaBytes >= this.arenaLimits.full ? 0 : Math.max(0, this.limits.full - this.pinnedBytes);
  }

  /**
   * Returns whether `bytes` more fit below --max-memory, as of the last measurement. Unlike `admit`, it does not
   * reserve the bytes.
   */
  hasMemory(bytes: number): boolean {
    return this.chargedBytes + bytes <= this.limits.writes;
  }

  /**
   * Returns whether `bytes` more fit below `limit`, which is that of client writes by default, and counts them until the
   * next measurement if so. `replacedBytes` is memory in use that the new data will replace.
   *
   * The arena must be below its corresponding threshold too. That check ignores `bytes`, which may be a large value
   * that is stored outside the arena, and `replacedBytes`, because the arena must hold the old data and the new.
   *
   * The recovery limits do not count the ordered key indexes. Versions without the index could fill a node with more
   * keys, and those keys must still load (H9). For the same reason, they do not count withheld memory.
   *
   * @example
   * if (!memory.admit(slice.length, memory.limits.recovery)) return rejected;
   */
  admit(bytes: number, limit?: number, replacedBytes = 0): boolean {
    const isRecovery = limit !== undefined && limit >= this.limits.recovery;
    const exemptBytes = isRecovery ? this.#arena.orderBytes + this.withheldBytes : 0;
    const allowed = (limit ?? this.limits.writes) + replacedBytes + exemptBytes;
    const arenaAllowed = limit === undefined ? this.arenaLimits.writes : this.#arenaLimitFor(limit);
    const mayExceedArena = this.arenaBytes + this.#admittedBytes > arenaAllowed;
    if (mayExceedArena || this.chargedBytes + this.#admittedBytes + bytes > allowed) {
      if (this.#admittedBytes === 0) return false;
      this.#admittedBytes = 0;
      this.remeasure();
      if (this.chargedBytes + bytes > allowed || this.arenaBytes > arenaAllowed) return false;
    }
    this.#admittedBytes += bytes;
    this.budget?.onAllocated(bytes);
    return true;
  }

  /** Like `admit`, for a snapshot or a load. Their limits include the reserve that temporary replicas use. */
  admitReplica(bytes: number, limit: number, replacedBytes = 0): boolean {
    // The admitted slices of a temporary replica move from the charged memory to the reserve when they are measured.
    const reservedBytes = this.temporaryBytes;
    if (!this.admit(bytes, limit, replacedBytes - reservedBytes)) return false;
    return this.temporaryBytes === reservedBytes || this.admit(0, limit, replacedBytes - this.temporaryBytes);
  }

  /** Returns the arena's counterpart of a threshold. Without --max-memory, they all count as recovery limits. */
  #arenaLimitFor(limit: number): number {
    const share = limit / this.limits.writes;
    return share <= 1 ? share * this.arenaLimits.writes : this.arenaLimits.recovery;
  }

  /** Admits signals (see `addsOnlySignals`). Their rate is limited too, because the full node may be a backup. */
  admitSignals(bytes: number, nowMs: number): boolean {
    const share = bytes / (SIGNAL_SHARE * Math.min(this.limits.writes, this.arenaLimits.writes));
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
    if (!this.#isSpare(bytes) || this.arenaBytes > this.arenaLimits.spare) return false;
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
    return isNear || this.isArenaNear || this.#ticks <= STARTUP_TICKS || this.#ticks % TICKS_PER_MEASUREMENT === 0;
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
    let unapplied = 0;
    let copies = exportBytes;
    for (let id = 0; id < partitions.length; id += 1) {
      const partition = partitions[id] as Measured | null;
      if (partition === null) continue;
      const { log, state } = partition;
      bytes += log.bytes + state.bytes + (partition.unbuiltBytes ?? 0);
      unapplied += partition.unappliedBytes ?? 0;
      if (log.isInReserve) logs += log.bytes;
      sessions += state.attachments.bytes;
      locks += state.locks.liveBytes;
      copies += state.keys.watchedBytes;
    }
    this.#otherBytes = bytes - this.#arena.usedBytes;
    this.#admittedBytes = 0;
    this.#unappliedBytes = unapplied;
    this.#sessionBytes = sessions;
    this.#lockBytes = locks;
    this.#copyBytes = copies;
    this.reservedLogBytes = Math.min(logs, this.limits.buffers);
    this.full = this.chargedBytes >= this.limits.full || this.arenaBytes >= this.arenaLimits.full;
  }
}
