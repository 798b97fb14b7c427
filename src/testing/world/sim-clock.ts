/**
 * Simulated clocks. Each machine has a monotonic clock that may run fast or slow, and a wall clock that may be offset
 * and may jump.
 */
import type { World } from './world.ts';

/** The true Unix time at which a simulation starts by default: 2026-01-01 00:00 UTC. */
export const WORLD_START_UNIX_MS = 1_767_225_600_000;

/** The monotonic clock and wall clock of a simulated machine. They keep running when a process on the machine dies. */
export class MachineClock {
  /** The speed of the monotonic clock relative to true time. 1 means no drift. */
  readonly rate: number;
  /** The smallest and largest offset from true time that the wall clock has ever had. */
  readonly errorsMs: [least: number, most: number];
  readonly #world: World;
  #offsetMs: number;

  constructor(world: World, rate: number, offsetMs: number) {
    this.#world = world;
    this.rate = rate;
    this.#offsetMs = offsetMs;
    this.errorsMs = [offsetMs, offsetMs];
  }

  get monotonicMs(): number {
    return this.#world.nowMs * this.rate;
  }

  /**
   * The wall-clock time. Unlike the monotonic clock, it does not drift, because the simulator assumes that NTP keeps
   * its offset constant.
   */
  get unixMs(): number {
    return this.#world.startUnixMs + this.#offsetMs + this.#world.nowMs;
  }

  /** Moves the wall clock forward by `byMs`, or backward if `byMs` is negative. */
  jump(byMs: number): void {
    this.#offsetMs += byMs;
    this.errorsMs[0] = Math.min(this.errorsMs[0], this.#offsetMs);
    this.errorsMs[1] = Math.max(this.errorsMs[1], this.#offsetMs);
  }
}
