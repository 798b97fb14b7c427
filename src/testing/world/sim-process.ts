/**
 * A simulated operating system process, which is running, paused (as by SIGSTOP) or dead. Time continues to pass while
 * it is paused. Once it is dead, its timers never fire, its connections are closed, and promises that depend on its
 * events never settle.
 */
import type { Clock, Random, Timers, Transport } from '../../base/ports.ts';
import type { SimEvent } from './event-heap.ts';
import type { MachineClock } from './sim-clock.ts';
import type { SimNetwork } from './sim-network.ts';
import { simRandom } from './sim-random.ts';
import type { World } from './world.ts';

/** The minimum timer delay. As in Node.js, shorter delays are rounded up to 1 ms. */
const TIMER_MS_MIN = 1;
/** The maximum simulated duration of one event-loop turn. */
const TURN_MS_MAX = 0.2;

export interface ProcessOptions {
  /** The process name, which is unique across restarts, for example `n1.2`. */
  readonly name: string;
  /** The host name of the machine on which the process runs. */
  readonly host: string;
  readonly machine: MachineClock;
  /** The maximum random delay that is added to each timer. */
  readonly timersLateMs: number;
}

export class SimProcess {
  readonly name: string;
  readonly host: string;
  readonly number: number;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly transport: Transport;
  state: 'running' | 'paused' | 'dead' = 'running';
  readonly #world: World;
  readonly #network: SimNetwork;
  /** The events that became due while the process was paused. */
  #missed: SimEvent[] = [];

  constructor(world: World, network: SimNetwork, number: number, options: ProcessOptions) {
    this.#world = world;
    this.#network = network;
    this.name = options.name;
    this.host = options.host;
    this.number = number;
    const { machine } = options;
    const startedAtMs = machine.monotonicMs - world.uptimeMs;
    this.clock = { monotonicMs: () => machine.monotonicMs - startedAtMs, unixMs: () => Math.floor(machine.unixMs) };
    this.timers = this.#createTimers(options);
    this.random = simRandom(world.random(`random numbers of ${this.name}`));
    this.transport = {
      connect: (address, handlerOf, timeoutMs) => network.connect(this, address, handlerOf, timeoutMs),
    };
  }

  /** Returns timers that may fire late, but never early. */
  #createTimers({ machine, timersLateMs }: ProcessOptions): Timers {
    const world = this.#world;
    const random = world.random(`timers of ${this.name}`);
    return {
      after: (afterMs, run) => {
        // As in Node.js, a delay of NaN is the shortest delay.
        const ownMs = Math.max(afterMs || 0, TIMER_MS_MIN);
        const event = world.schedule(this, ownMs / machine.rate + random.float() * timersLateMs, run);
        event.isTimer = true;
        return event;
      },
      soon: (run) => world.soon(this, run),
      atTurnEnd: (run) => void world.schedule(this, random.float() * TURN_MS_MAX, run),
    };
  }

  /** Defers an event until the process resumes. The event is dropped if the process is dead. */
  missed(event: SimEvent): void {
    if (this.state === 'paused') this.#missed.push(event);
  }

  pause(): void {
    if (this.state === 'running') this.state = 'paused';
  }

  /**
   * Resumes a paused process and schedules its deferred events in order. If `timersFirst` is true, timers run before
   * socket events, as in Node.js.
   */
  resume(timersFirst = false): void {
    if (this.state !== 'paused') return;
    this.state = 'running';
    const missed = this.#missed;
    this.#missed = [];
    if (timersFirst) missed.sort((a, b) => Number(b.isTimer) - Number(a.isTimer));
    for (const event of missed) if (!event.cancelled) this.#world.reschedule(event);
  }

  /** Kills the process. If `silently` is true, its machine also loses power, so peers see no connection close. */
  crash(silently: boolean): void {
    if (this.state === 'dead') return;
    this.state = 'dead';
    this.#missed = [];
    this.#network.processDied(this, silently);
  }
}
