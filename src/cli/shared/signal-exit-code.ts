/** Computes the exit code that shells use for a process that was killed by a signal: 128 plus the signal number. */
import { constants } from 'node:os';

const SIGNAL_EXIT_CODE_BASE = 128;

export function signalExitCode(signal: NodeJS.Signals): number {
  return SIGNAL_EXIT_CODE_BASE + constants.signals[signal];
}
