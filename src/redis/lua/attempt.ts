/** The state of one attempt to run a script, which enforces the limits in the host's functions (X14). */
import type { Clock } from '../../base/ports.ts';
import type { Protocol, Reply } from '../reply.ts';
import type { Journal } from './journal.ts';
import {
  INTERRUPTED,
  MEMORY_BYTES_MAX,
  NEEDS_WATCHDOG,
  outOfMemory,
  outOfTime,
  SCRIPT_MS_MAX,
  type TimeLimit,
} from './limits.ts';

export interface Script {
  readonly sha: string;
  readonly source: string;
}

export interface ScriptRun {
  readonly user: string;
  readonly script: Script;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** An integer below 2^48 that determines the results of `math.random`. Each call of a script has a new one (Y11). */
  readonly seed: number;
  /**
   * Runs a command, and returns a failure as a ReplyError. If it throws, the engine unwinds the script so that `pcall`
   * cannot catch the exception, and rethrows it.
   */
  call(args: readonly string[]): Reply;
  /** Discards the effects of this run's calls so far, because the engine has to run the script again. */
  restart(): void;
  readonly limit: TimeLimit;
  /** The replies from earlier slices. The engine replays them before it makes any call, and records further ones. */
  readonly journal?: Journal;
}

/** The approximate size of a value in the host, apart from its content. */
const VALUE_BYTES = 32;

export class Attempt {
  readonly run: ScriptRun;
  readonly hasWatchdog: boolean;
  /** The state of `math.random`, which has 48 bits. */
  randomState: number;
  /** The protocol that `redis.setresp` has chosen. */
  protocol: Protocol = 2;
  /** What `run.call` has thrown, which the engine must not mistake for a trap. */
  callFailure: { readonly error: unknown } | undefined;
  readonly #clock: Clock;
  readonly #interruptAtMs: number;
  #exportedBytes: number;
  #steps = 0;

  constructor(run: ScriptRun, clock: Clock, hasWatchdog: boolean) {
    this.run = run;
    this.randomState = run.seed;
    this.#exportedBytes = run.journal?.exportedBytes ?? 0;
    if (run.journal) run.journal.position = 0;
    this.#clock = clock;
    this.hasWatchdog = hasWatchdog;
    this.#interruptAtMs = hasWatchdog ? clock.monotonicMs() + SCRIPT_MS_MAX : Number.POSITIVE_INFINITY;
  }

  checkTime(): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.run.limit.isExceeded(nowMs)) throw outOfTime();
    if (nowMs >= this.#interruptAtMs) throw INTERRUPTED;
  }

  /** Counts an iteration of a loop in the host, and occasionally checks the time. */
  step(): void {
    if (++this.#steps % 64 === 0) this.checkTime();
  }

  /** Counts a value of a command or of the reply. A small heap can hold many references to one long string. */
  countExport(bytes: number): void {
    this.step();
    this.#exportedBytes += VALUE_BYTES + bytes;
    if (this.#exportedBytes > MEMORY_BYTES_MAX) throw outOfMemory();
  }

  requireWatchdog(): void {
    if (!this.hasWatchdog) throw NEEDS_WATCHDOG;
  }

  /** Returns the reply to the script's next command if an earlier slice has run it. */
  replay(): Reply | undefined {
    const { journal } = this.run;
    return journal?.replies[journal.position++];
  }

  record(reply: Reply): void {
    this.run.journal?.record(reply, this.#exportedBytes);
  }

  call(args: readonly string[]): Reply {
    // A command can be slow. The check also precedes the watchdog, which would terminate a command halfway.
    this.checkTime();
    try {
      return this.run.call(args);
    } catch (error) {
      this.callFailure = { error };
      throw error;
    }
  }
}

/** Gives a library the attempt that is currently running. */
export type CurrentAttempt = () => Attempt;

/** The functions of a library by name. Each takes its arguments from the stack and returns the number of results. */
export type Library = Readonly<Record<string, () => number>>;
