/**
 * Returns sparsely used arena chunks to the process (C36). A chunk holds blocks of one size class, so when the size of
 * the values changes, a few surviving keys could otherwise retain every chunk of the previous size.
 * The compactor visits all keys, a bounded number per event-loop turn, and moves those in sparse chunks.
 */
import { CHUNK_BYTES, SPARSE_SHARE } from '../../base/arena.ts';
import type { NodeContext } from '../context.ts';

/** A pass starts when this share of the memory limit has become fragmented since the previous pass. */
const FRAGMENTED_SHARE = 1 / 16;
const FRAGMENTED_BYTES_MIN: number = 4 * CHUNK_BYTES;
const RETRY_MS = 5000;
/** The work of one event-loop turn. Each visited slot counts as 1, and so does each `BYTES_PER_UNIT` that is moved. */
const UNITS_PER_TURN = 4096;
const BYTES_PER_UNIT = 64;

export class Compactor {
  readonly #context: NodeContext;
  #isRunning = false;
  #partition = 0;
  #slot = 0;
  /** The lowest fragmentation since the end of the previous pass, which another pass would not reduce. */
  #floorBytes = 0;
  /** The time and the arena's usage at the start of the previous pass. */
  #startedAtMs = 0;
  #usedBytes = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Starts a pass if one is worthwhile. */
  check(): void {
    const { memory, arena, ports, nowMs } = this.#context;
    const bytes = this.#fragmentedBytes;
    this.#floorBytes = Math.min(this.#floorBytes, bytes);
    const isArenaHigh = memory.arenaBytes >= memory.arenaLimits.warning;
    const inArena = isArenaHigh ? memory.arenaLimits.fragmentation / 2 : Number.POSITIVE_INFINITY;
    const allowed = Math.max(FRAGMENTED_BYTES_MIN, Math.min(memory.limits.writes * FRAGMENTED_SHARE, inArena));
    // Keys that were removed during a pass can leave much behind, so a high floor is tried again from time to time.
    const isRetryDue =
      bytes > 2 * allowed && nowMs - this.#startedAtMs > RETRY_MS && arena.usedBytes !== this.#usedBytes;
    if (this.#isRunning || (bytes - this.#floorBytes < allowed && !isRetryDue)) return;
    arena.sparseShare = isArenaHigh ? SPARSE_SHARE.nearlyFull : SPARSE_SHARE.default;
    this.#startedAtMs = nowMs;
    this.#usedBytes = arena.usedBytes;
    this.#isRunning = true;
    this.#partition = 0;
    this.#slot = 0;
    ports.timers.atTurnEnd(this.#step);
  }

  get #fragmentedBytes(): number {
    const { memory, arena } = this.#context;
    return memory.fragmentedBytes - arena.spareBytes;
  }

  readonly #step = (): void => {
    const { replicas, ports, stopping } = this.#context;
    let units = 0;
    while (units < UNITS_PER_TURN && this.#partition < replicas.length) {
      const keys = replicas[this.#partition]?.state.keys;
      for (; keys !== undefined && this.#slot < keys.capacity && units < UNITS_PER_TURN; this.#slot += 1)
        units += 1 + keys.compact(this.#slot) / BYTES_PER_UNIT;
      if (units >= UNITS_PER_TURN) break;
      this.#partition += 1;
      this.#slot = 0;
    }
    this.#isRunning = this.#partition < replicas.length && !stopping;
    if (this.#isRunning) ports.timers.atTurnEnd(this.#step);
    else this.#floorBytes = this.#fragmentedBytes;
  };
}
