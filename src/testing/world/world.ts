/**
 * The core of the deterministic simulator: virtual time, the event queue, one seeded random stream per subsystem, and a
 * rolling hash of all events. Two runs with the same seed have the same hash.
 *
 * Nodes and clients use promises, so an event is complete only when all the microtasks that it triggered have run. The
 * event loop below itself runs as a microtask and awaits `process.nextTick` between events, which Node.js serves only
 * after it has drained the microtask queue. This is several times faster than yielding to the real event loop. It also
 * keeps real timers and I/O from interleaving, because the entire run takes a single real event-loop turn.
 */
import { absorb, finish } from '../../base/mix.ts';
import { Prng } from '../../base/prng.ts';
import { EventHeap, SimEvent } from './event-heap.ts';
import { WORLD_START_UNIX_MS } from './sim-clock.ts';
import type { SimProcess } from './sim-process.ts';

/** The maximum number of events at the same virtual time. Exceeding it is reported as a livelock. */
const EVENTS_PER_INSTANT_MAX = 200_000;

/**
 * The size up to which a network write is hashed in full. For longer writes, only one in every `SAMPLE_STEP` bytes is
 * hashed.
 */
const FULL_HASH_BYTES_MAX = 4096;
const SAMPLE_STEP = 61;

export interface WorldOptions {
  /** If true, retains the full trace instead of only its most recent lines. */
  readonly trace?: boolean | undefined;
  /** The reading of each process's monotonic clock when the process starts. The default is 0. */
  readonly uptimeMs?: number | undefined;
  /** The true Unix time at which the simulation starts. */
  readonly startUnixMs?: number | undefined;
}

/** The failure that ended a simulation run, such as a violated invariant or an uncaught exception. */
export interface Breach {
  /** A short identifier of the failed check. It is the same for all failures of the same type. */
  readonly rule: string;
  /** A description of the failure. */
  readonly text: string;
  /** The virtual time of the failure, in milliseconds since the simulation started. */
  readonly atMs: number;
}

export class World {
  readonly seed: number;
  readonly trace: Trace;
  readonly uptimeMs: number;
  readonly startUnixMs: number;
  /** The virtual time since the simulation started, in milliseconds. */
  nowMs = 0;
  /** The number of events that have run so far. */
  steps = 0;
  /** The first failure, which ends the run. Null if nothing has failed. */
  breach: Breach | null = null;
  /** Called after each event that belongs to a simulated process. */
  afterStep: ((process: SimProcess) => void) | null = null;
  readonly #random: Prng;
  readonly #heap: EventHeap = new EventHeap();
  readonly #soon: { process: SimProcess; run: () => void }[] = [];
  #lastId = 0;
  #hash = 0;
  #eventsAtThisInstant = 0;

  constructor(seed: number, options: WorldOptions = {}) {
    this.seed = seed;
    this.uptimeMs = options.uptimeMs ?? 0;
    this.startUnixMs = options.startUnixMs ?? WORLD_START_UNIX_MS;
    this.#random = new Prng(seed);
    this.trace = new Trace(() => this.nowMs, options.trace ?? false);
  }

  /**
   * Returns a random number generator derived from the seed and `name`. Streams with different names are independent,
   * so one subsystem's draws do not affect another's.
   */
  random(name: string): Prng {
    return this.#random.fork(name);
  }

  /** A hash of all events and network writes so far, used to verify that runs are deterministic. */
  get hash(): number {
    return finish(this.#hash);
  }

  /** Mixes an integer, such as the result of a request, into the run's hash. */
  note(word: number): void {
    this.#hash = absorb(this.#hash, word);
  }

  noteBytes(bytes: Uint8Array): void {
    let hash = absorb(this.#hash, bytes.length);
    const step = bytes.length > FULL_HASH_BYTES_MAX ? SAMPLE_STEP : 1;
    for (let at = 0; at < bytes.length; at += step) hash = (Math.imul(hash, 31) + (bytes[at] as number)) | 0;
    this.#hash = hash;
  }

  /**
   * Schedules `run` after `afterMs` of virtual time, as an event of `process` or, if that is null, of the simulator
   * itself.
   */
  schedule(process: SimProcess | null, afterMs: number, run: () => void): SimEvent {
    const event = new SimEvent(this.nowMs + Math.max(afterMs || 0, 0), ++this.#lastId, process, run);
    this.#heap.push(event);
    return event;
  }

  /** Requeues an event for the current virtual time, after the events that are already due. */
  reschedule(event: SimEvent): void {
    event.atMs = this.nowMs;
    event.id = ++this.#lastId;
    this.#heap.push(event);
  }

  /** Calls `run` after the current event has finished and before the next event starts. */
  soon(process: SimProcess, run: () => void): void {
    this.#soon.push({ process, run });
  }

  /** Records a failure, which ends the run after the current event. Only the first failure is recorded. */
  fail(rule: string, text: string): void {
    if (this.breach !== null) return;
    this.breach = { rule, text, atMs: this.nowMs };
    this.trace.line('world', `BROKEN ${rule}: ${text}`);
  }

  /**
   * Runs events until `forMs` of virtual time have passed, `done()` returns true, or a failure is recorded. Returns
   * true if `done()` returned true.
   */
  async run(forMs: number, done: () => boolean = () => false): Promise<boolean> {
    const untilMs = this.nowMs + forMs;
    // The caller may be in a tick or an I/O callback, where `drainMicrotasks` would resolve too early.
    await undefined;
    await drainMicrotasks();
    while (this.breach === null) {
      if (done()) return true;
      const event = this.#heap.peek();
      if (event === undefined || event.atMs > untilMs) {
        this.nowMs = untilMs;
        return done();
      }
      this.#heap.pop();
      if (!this.#runEvent(event)) continue;
      await drainMicrotasks();
      for (let next = this.#soon.shift(); next !== undefined; next = this.#soon.shift()) {
        if (next.process.state === 'dead') continue;
        this.#call(next.process, next.run);
        await drainMicrotasks();
      }
      if (event.process !== null) this.afterStep?.(event.process);
    }
    return false;
  }

  /**
   * Advances virtual time to the event and runs it. Returns false without doing so if the event was cancelled or its
   * process is paused or dead.
   */
  #runEvent(event: SimEvent): boolean {
    const { process } = event;
    if (event.cancelled) return false;
    if (process !== null && process.state !== 'running') {
      process.missed(event);
      return false;
    }
    if (event.atMs > this.nowMs) this.#eventsAtThisInstant = 0;
    this.nowMs = event.atMs;
    this.steps += 1;
    this.#eventsAtThisInstant += 1;
    if (this.#eventsAtThisInstant > EVENTS_PER_INSTANT_MAX)
      this.fail('livelock', `${EVENTS_PER_INSTANT_MAX} events ran without virtual time advancing`);
    this.#hash = absorb(absorb(this.#hash, (event.atMs * 1000) | 0), process === null ? -1 : process.number);
    this.#call(process, event.run);
    return true;
  }

  #call(process: SimProcess | null, run: () => void): void {
    try {
      run();
    } catch (error) {
      const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
      this.fail('crash', `${process?.name ?? 'world'}: ${text}`);
    }
  }
}

/** Resolves after all pending microtasks have run. It must be called from a microtask. */
function drainMicrotasks(): Promise<void> {
  return new Promise((resolve) => process.nextTick(resolve));
}

/** The number of trace lines that are retained by default. `LINES_MAX` applies when a full trace is requested. */
const LINES_RETAINED = 400;
const LINES_MAX = 500_000;

/**
 * The human-readable log of a simulation run. It retains only the most recent lines unless a full trace is requested,
 * for example when replaying a seed.
 */
class Trace {
  readonly #now: () => number;
  /** True if a full trace was requested, so callers should also log details that are expensive to format. */
  readonly wanted: boolean;
  #lines: string[] = [];

  constructor(now: () => number, wanted: boolean) {
    this.#now = now;
    this.wanted = wanted;
  }

  line(who: string, text: string): void {
    this.#lines.push(`${(this.#now() / 1000).toFixed(4).padStart(9)} s  ${who.padEnd(8)} ${text}`);
    const retained = this.wanted ? LINES_MAX : LINES_RETAINED;
    if (this.#lines.length > 2 * retained) this.#lines = this.#lines.slice(-retained);
  }

  get lines(): readonly string[] {
    return this.#lines;
  }
}
