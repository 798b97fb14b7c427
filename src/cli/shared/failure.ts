/**
 * Reports a failed command as one line, `keyval: KV_CODE: message`, and an exit code. Stack traces are never printed.
 */
import { constants } from 'node:os';
import { ExitCode, KeyvalError } from '../../errors.ts';
import { printErrorLine, ReaderGone } from './streams.ts';

/** Wraps a KeyvalError to override the exit code that its error code would produce. */
export class Failure extends Error {
  readonly error: KeyvalError;
  readonly exitCode: number;

  constructor(error: KeyvalError, exitCode: number) {
    super(error.message, { cause: error });
    this.error = error;
    this.exitCode = exitCode;
  }
}

/** Prints an error to standard error and returns the exit code for it. `program` is `keyval` or `keyval-node`. */
export function reportFailure(program: string, failure: unknown): number {
  if (failure instanceof ReaderGone) return ExitCode.ok;
  const error = failure instanceof Failure ? failure.error : toKeyvalError(failure);
  printErrorLine(`${program}: ${error.code}: ${error.message}`);
  return failure instanceof Failure ? failure.exitCode : error.exitCode;
}

/** Returns the error to report. Anything other than a KeyvalError is a bug and becomes KV_INTERNAL. */
export function toKeyvalError(failure: unknown): KeyvalError {
  return failure instanceof KeyvalError ? failure : toInternalError(failure);
}

export function toInternalError(cause: unknown): KeyvalError {
  return new KeyvalError('KV_INTERNAL', cause instanceof Error ? cause.message : String(cause), { cause });
}

const SIGNAL_EXIT_CODE_BASE = 128;

/** Returns the exit code that shells use for a process that was killed by a signal: 128 plus the signal number. */
export function signalExitCode(signal: NodeJS.Signals): number {
  return SIGNAL_EXIT_CODE_BASE + constants.signals[signal];
}
