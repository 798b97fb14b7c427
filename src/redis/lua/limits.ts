/** The limits of a script, and the errors that report them (X14). */

import { mebibytesText } from '../../base/quantities.ts';
import { threadCpuMs } from '../../io/lua/timers.ts';
import { TooLargeError } from '../reply.ts';

export const SCRIPT_MS_MAX: number = 100;
/** How far a run's elapsed time may exceed its limit on an overloaded machine. It is too short to cause a failover. */
const OVERTIME_MS = 25;
/** The share of its limit that a run always gets as CPU time, however often the node is paused. */
const CPU_SHARE_MIN = 0.1;
export const SCRIPT_BYTES_MAX: number = 65536;
/** Bounds a script's heap. It also bounds, separately, the total size of its commands and its reply. */
export const MEMORY_BYTES_MAX: number = 16 * 1024 * 1024;

/** A script was stopped. The caller must discard its writes. */
export class ScriptLimitError extends TooLargeError {}

/** A script has used up its time. If it has made progress, it may continue in another slice (X24). */
export class TimeLimitError extends ScriptLimitError {}

function stoppedText(problem: string, remedy: string): string {
  return `the script ${problem}, so it was stopped and had no effect; ${remedy}`;
}

export function stopped(problem: string, remedy: string): ScriptLimitError {
  return new ScriptLimitError(stoppedText(problem, remedy), 'its script exceeds a limit');
}

export function outOfTime(): TimeLimitError {
  return new TimeLimitError(
    stoppedText(`exceeded the time limit of ${SCRIPT_MS_MAX} ms`, 'do less work in one script'),
    'its script exceeds the time limit',
  );
}

/**
 * The time limit that the runs of a script, or all scripts of a MULTI block, share. It counts CPU time between `start`
 * and `stop`, because a quota or a busy machine can pause a node. The pause of a virtual machine can look like CPU
 * time, so the longest interval between two checks does not count either.
 */
export class TimeLimit {
  readonly #limitMs: number;
  #elapsedMs = 0;
  #longestIntervalMs = 0;
  #checkedAtMs = 0;
  #startedAtMs = 0;
  /** The CPU time that was used before `#startCpuMs`. */
  #earlierCpuMs = 0;
  #startCpuMs = 0;
  /** The totals at the start of the current run, before which the node could do other work. */
  #runStart = { elapsedMs: 0, cpuMs: 0 };
  #longestRunIntervalMs = 0;
  #isStarved = false;

  constructor(limitMs: number = SCRIPT_MS_MAX) {
    this.#limitMs = limitMs;
  }

  /** Returns the limit for another run. The time used so far still counts if `isShared`, or after a starved run. */
  forNextRun(isShared: boolean): TimeLimit {
    if (!isShared && !this.#isStarved) return new TimeLimit(this.#limitMs);
    this.#runStart = { elapsedMs: this.#elapsedMs, cpuMs: this.#earlierCpuMs };
    this.#longestRunIntervalMs = 0;
    this.#isStarved = false;
    return this;
  }

  start(nowMs: number): void {
    this.#startedAtMs = nowMs;
    this.#checkedAtMs = nowMs;
    this.#startCpuMs = threadCpuMs();
  }

  stop(nowMs: number): void {
    this.#advance(nowMs);
    const runMs = nowMs - this.#startedAtMs;
    // A short run is not worth another system call.
    this.#earlierCpuMs = runMs < 1 ? this.#earlierCpuMs + runMs : this.#countCpu();
  }

  /**
   * Returns true if the CPU time has reached the limit.
   * @throws STARVED if the run has taken too long without exceeding the limit.
   */
  isExceeded(nowMs: number): boolean {
    this.#advance(nowMs);
    if (this.#elapsedMs - this.#longestIntervalMs < this.#limitMs) return false;
    if (this.#countCpu() >= this.#limitMs) return true;
    const runMs = this.#elapsedMs - this.#runStart.elapsedMs - this.#longestRunIntervalMs;
    if (runMs >= this.#limitMs + OVERTIME_MS) this.#endRunAfterShare();
    return false;
  }

  /**
   * Checks that an attempt that the watchdog has interrupted may restart immediately.
   * @throws ScriptLimitError if it has used up its time, or STARVED if the node must do other work first.
   */
  excuseInterruption(): void {
    if (this.#earlierCpuMs >= this.#limitMs) throw outOfTime();
    this.#endRunAfterShare();
  }

  #endRunAfterShare(): void {
    this.#isStarved = this.#earlierCpuMs - this.#runStart.cpuMs >= this.#limitMs * CPU_SHARE_MIN;
    if (this.#isStarved) throw STARVED;
  }

  #advance(nowMs: number): void {
    const intervalMs = nowMs - this.#checkedAtMs;
    this.#checkedAtMs = nowMs;
    this.#elapsedMs += intervalMs;
    if (intervalMs > this.#longestIntervalMs) this.#longestIntervalMs = intervalMs;
    if (intervalMs > this.#longestRunIntervalMs) this.#longestRunIntervalMs = intervalMs;
  }

  #countCpu(): number {
    const nowCpuMs = threadCpuMs();
    this.#earlierCpuMs += nowCpuMs - this.#startCpuMs;
    this.#startCpuMs = nowCpuMs;
    return this.#earlierCpuMs;
  }
}

export function outOfMemory(): ScriptLimitError {
  return stopped(`exceeded the memory limit of ${mebibytesText(MEMORY_BYTES_MAX)}`, 'handle less data in one script');
}

/** Is thrown to end a run that must be repeated after the node has done other work. */
export const STARVED: Error = new Error('this node got too little CPU time to finish the script or MULTI block');
/** Is thrown to end a slice of a script, which continues after the node has done other work (X24). */
export const SUSPENDED: Error = new Error('the script was suspended');
/** Is thrown to abandon an attempt that has no watchdog, before it starts work that the hook could not interrupt. */
export const NEEDS_WATCHDOG: Error = new Error('the script must run under a watchdog');
/** Is thrown when the watchdog has fired, or is about to. */
export const INTERRUPTED: Error = new Error('the watchdog interrupted the script');
