/** The limits of a script, and the errors that report them (X14). */
import { threadCpuMs } from '../../io/lua/timers.ts';
import { ReplyError } from '../reply.ts';

export const SCRIPT_MS_MAX: number = 100;
/** On an overloaded machine, elapsed time may exceed a limit by this much, which is too short to cause a failover. */
const OVERTIME_MS = 25;
/** Work always gets this share of its limit as CPU time, however often the node is paused. */
const CPU_SHARE_MIN = 0.1;
/** An interrupted attempt is repeated if it has used less than this share of its limit as CPU time. */
const PAUSED_CPU_SHARE_MAX = 0.25;
export const SCRIPT_BYTES_MAX: number = 65536;
/** Bounds a script's heap. It also bounds, separately, the total size of its commands and its reply. */
export const MEMORY_BYTES_MAX: number = 16 * 1024 * 1024;

/** A script was stopped. The caller must discard its writes. */
export class ScriptLimitError extends ReplyError {}

export function stopped(problem: string, remedy: string): ScriptLimitError {
  return new ScriptLimitError(`ERR the script ${problem}, so it was stopped and had no effect; ${remedy}`);
}

export function outOfTime(): ScriptLimitError {
  return stopped(`exceeded the time limit of ${SCRIPT_MS_MAX} ms`, 'do less work in one script');
}

/**
 * The time limit that the runs of a script, or all scripts of a MULTI block, share. It counts CPU time between `start`
 * and `stop`, because a quota or a busy machine can pause a node. The pause of a virtual machine can look like CPU time,
 * so the longest interval between two checks does not count either.
 */
export class TimeLimit {
  readonly #limitMs: number;
  #elapsedMs = 0;
  #longestIntervalMs = 0;
  #checkedAtMs = 0;
  #startedAtMs = 0;
  /** The CPU time of the runs that have stopped. */
  #earlierCpuMs = 0;
  #startCpuMs = 0;
  #wasInterrupted = false;

  constructor(limitMs: number = SCRIPT_MS_MAX) {
    this.#limitMs = limitMs;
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
    this.#earlierCpuMs = runMs < 1 ? this.#earlierCpuMs + runMs : this.#cpuMs();
  }

  isExceeded(nowMs: number): boolean {
    this.#advance(nowMs);
    const overtimeMs = this.#elapsedMs - this.#longestIntervalMs - this.#limitMs;
    return overtimeMs >= 0 && this.#cpuMs() >= this.#limitMs * (overtimeMs < OVERTIME_MS ? 1 : CPU_SHARE_MIN);
  }

  /**
   * Prepares another attempt after the watchdog, which knows only elapsed time, has interrupted one.
   *
   * @throws ScriptLimitError unless the CPU time shows that the node was paused.
   */
  excuseInterruption(): void {
    if (this.#earlierCpuMs >= this.#limitMs * (this.#wasInterrupted ? CPU_SHARE_MIN : PAUSED_CPU_SHARE_MAX))
      throw outOfTime();
    this.#wasInterrupted = true;
    this.#elapsedMs = 0;
    this.#longestIntervalMs = 0;
  }

  #advance(nowMs: number): void {
    const intervalMs = nowMs - this.#checkedAtMs;
    this.#checkedAtMs = nowMs;
    this.#elapsedMs += intervalMs;
    if (intervalMs > this.#longestIntervalMs) this.#longestIntervalMs = intervalMs;
  }

  #cpuMs(): number {
    return this.#earlierCpuMs + threadCpuMs() - this.#startCpuMs;
  }
}

export function outOfMemory(): ScriptLimitError {
  return stopped(`exceeded the memory limit of ${MEMORY_BYTES_MAX / 2 ** 20} MiB`, 'handle less data in one script');
}

/** Is thrown to abandon an attempt that has no watchdog, before it starts work that the hook could not interrupt. */
export const NEEDS_WATCHDOG: Error = new Error('the script must run under a watchdog');
/** Is thrown when the watchdog has fired, or is about to. */
export const INTERRUPTED: Error = new Error('the watchdog interrupted the script');
