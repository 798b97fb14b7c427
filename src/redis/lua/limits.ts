/** The limits of a script, and the errors that report them (X14). */
import { ReplyError } from '../reply.ts';

export const SCRIPT_MS_MAX: number = 100;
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

export function outOfMemory(): ScriptLimitError {
  return stopped(`exceeded the memory limit of ${MEMORY_BYTES_MAX / 2 ** 20} MiB`, 'handle less data in one script');
}

/** Is thrown to abandon an attempt that has no watchdog, before it starts work that the hook could not interrupt. */
export const NEEDS_WATCHDOG: Error = new Error('the script must run under a watchdog');
