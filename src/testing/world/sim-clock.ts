/**
 * Simulated clocks and timers. Each machine has a monotonic clock that may run fast or slow, and a wall clock that may
 * be offset and may jump. Timers may fire late, but never early.
 */
import type { Clock, TimerHandle, Timers } from '../../base/ports.ts';
import type { Prng } from '../../base/prng.ts';
import type { SimProcess } from './sim-process.ts';
import type { World } from './world.ts';

/** The true Unix time at which every simulation starts: 2026-01-01 00:00 UTC. */
export const WORLD_START_UNIX_MS = 1_767_225_600_000;

/** The minimum timer delay. As in Node.js, shorter delays are rounded up to 1 ms. */
const TIMER_MS_MIN = 1;
/** The maximum simulated duration of one event-loop turn. */
const TURN_MS_MAX = 0.2;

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
    return WORLD_START_UNIX_MS + this.#offsetMs + this.#world.nowMs;
  }

  /** Moves the wall clock forward by `byMs`, or backward if `byMs` is negative. */
  jump(byMs: number): void {
    this.#offsetMs += byMs;
    this.errorsMs[0] = Math.min(this.errorsMs[0], this.#offsetMs);
    this.errorsMs[1] = Math.max(this.errorsMs[1], this.#offsetMs);
  }
}

export class SimClock implements Clock {
  readonly #machine: MachineClock;
  readonly #startedAtMs: number;

  constructor(machine: MachineClock) {
    this.#machine = machine;
    this.#startedAtMs = machine.monotonicMs;
  }

  monotonicMs(): number {
    return this.#machine.monotonicMs - this.#startedAtMs;
  }

  unixMs(): number {
    return Math.floor(this.#machine.unixMs);
  }
}

export class SimTimers implements Timers {
  readonly #world: World;
  readonly #process: SimProcess;
  readonly #rate: number;
  readonly #random: Prng;
  readonly #lateMsMax: number;

  constructor(world: World, process: SimProcess, rate: number, random: Prng, lateMsMax: number) {
    this.#world = world;
    this.#process = process;
    this.#rate = rate;
    this.#random = random;
    this.#lateMsMax = lateMsMax;
  }

  after(afterMs: number, run: () => void): TimerHandle {
    const ownMs = afterMs >= TIMER_MS_MIN ? afterMs : TIMER_MS_MIN;
    const event = this.#world.schedule(this.#process, ownMs / this.#rate + this.#random.float() * this.#lateMsMax, run);
    event.isTimer = true;
    return event;
  }

  soon(run: () => void): void {
    this.#world.soon(this.#process, run);
  }

  atTurnEnd(run: () => void): void {
    this.#world.schedule(this.#process, this.#random.float() * TURN_MS_MAX, run);
  }
}
