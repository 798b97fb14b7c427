/**
 * Handles SIGTERM, SIGINT and SIGHUP for a node. The first signal requests a graceful shutdown. A second signal exits
 * immediately with 128 plus the signal number.
 */

import { signalsToHandle } from '../shared/parent-process.ts';
import { signalExitCode } from '../shared/signal-exit-code.ts';

const SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;

export class StopRequest {
  /** Resolves when a shutdown is requested, with the name of the signal or another reason. */
  readonly requested: Promise<string>;
  readonly #resolve: (reason: string) => void;
  #signalled = false;

  constructor() {
    const { promise, resolve } = Promise.withResolvers<string>();
    this.requested = promise;
    this.#resolve = resolve;
  }

  request(reason: string): void {
    this.#resolve(reason);
  }

  listen(): void {
    for (const signal of signalsToHandle(SIGNALS)) process.on(signal, () => this.#onSignal(signal));
  }

  #onSignal(signal: NodeJS.Signals): void {
    if (this.#signalled) process.exit(signalExitCode(signal));
    this.#signalled = true;
    this.request(signal);
  }
}
