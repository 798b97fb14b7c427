/** Computes the exit code that shells use for a process that was killed by a signal: 128 plus the signal number. */
import { constants } from 'node:os';

const FIRST = 128;

export function signalExitCode(signal: NodeJS.Signals): number {
  return FIRST + constants.signals[signal];
}
