/**
 * Turns Ctrl-C, SIGTERM and SIGHUP into an abort signal, so that a long command can stop cleanly and be resumed.
 * Sending the same signal again terminates the process immediately.
 */

import { signalExitCode } from '../shared/failure.ts';
import { signalsToHandle } from '../shared/parent-process.ts';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export class Interruption {
  readonly #controller: AbortController = new AbortController();
  #received: NodeJS.Signals | null = null;

  constructor() {
    for (const signal of signalsToHandle(SIGNALS)) {
      process.once(signal, () => {
        this.#received = signal;
        this.#controller.abort(signal);
      });
    }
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
