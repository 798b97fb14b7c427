/**
 * Turns Ctrl-C, SIGTERM and SIGHUP into an abort signal, so that a long command can stop cleanly and be resumed.
 * Another signal, at least a second later, terminates the process immediately.
 */

import { signalExitCode } from '../shared/failure.ts';
import { onStopSignal } from '../shared/stop-signals.ts';

export class Interruption {
  readonly #controller: AbortController = new AbortController();
  #received: NodeJS.Signals | null = null;

  constructor() {
    const abort = (signal: NodeJS.Signals): void => {
      this.#received ??= signal;
      this.#controller.abort(signal);
    };
    onStopSignal(abort, (signal) => process.removeAllListeners(signal).kill(process.pid, signal));
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Aborts the remaining work after a failure. */
  stop(): void {
    this.#controller.abort();
  }

  /** The exit code for the signal that was received, or null if there was none. */
  get exitCode(): number | null {
    return this.#received === null ? null : signalExitCode(this.#received);
  }
}
