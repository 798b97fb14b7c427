/** The limits of a script, and the errors that report them (X14). */
import { threadCpuMs } from '../../io/lua/timers.ts';
import { ReplyError } from '../reply.ts';

export const SCRIPT_MS_MAX: number = 100;
/** A script that reaches its time limit with less CPU time than this was suspended for most of it. */
const SUSPENDED_CPU_MS_MAX = SCRIPT_MS_MAX / 4;
export const SCRIPT_BYTES_MAX: number = 65536;
/** Bounds a script's heap. It also bounds, separately, the total size of its commands and its reply. */
export const MEMORY_BYTES_MAX: number = 16 * 1024 * 1024;

/** A script was stopped. The caller must discard its writes. */
export class ScriptLimitError extends ReplyError {
  isTimeout = false;
}

export function stopped(problem: string, remedy: string): ScriptLimitError {
  return new ScriptLimitError(`ERR the script ${problem}, so it was stopped and had no effect; ${remedy}`);
}

export function outOfTime(): ScriptLimitError {
  const error = stopped(`exceeded the time limit of ${SCRIPT_MS_MAX} ms`, 'do less work in one script');
  error.isTimeout = true;
  return error;
}

/**
 * The time limit of a script, or of all scripts of a MULTI block. A CPU quota or a busy machine can suspend a node for
 * longer than the limit. That is not the fault of the script, so it then gets a second attempt.
 */
export class TimeLimit {
  #deadlineMs: number | null = null;
  readonly #startCpuMs: number = threadCpuMs();
  #hasRestarted = false;

  /** Returns the deadline, and starts the time if it is not running. */
  deadlineFrom(nowMs: number): number {
    this.#deadlineMs ??= nowMs + SCRIPT_MS_MAX;
    return this.#deadlineMs;
  }

  /** Resets the time and returns true if `error` is the first timeout and is due to a suspension. */
  tryRestart(error: unknown): boolean {
    const isTimeout = error instanceof ScriptLimitError && error.isTimeout;
    if (!isTimeout || this.#hasRestarted || threadCpuMs() - this.#startCpuMs >= SUSPENDED_CPU_MS_MAX) return false;
    this.#hasRestarted = true;
    this.#deadlineMs = null;
    return true;
  }
}

export function outOfMemory(): ScriptLimitError {
  return stopped(`exceeded the memory limit of ${MEMORY_BYTES_MAX / 2 ** 20} MiB`, 'handle less data in one script');
}

/** Is thrown to abandon an attempt that has no watchdog, before it starts work that the hook could not interrupt. */
export const NEEDS_WATCHDOG: Error = new Error('the script must run under a watchdog');
