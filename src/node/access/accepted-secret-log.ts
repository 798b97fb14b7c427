/**
 * Logs which clients log in with `--accept-secret-file`, so that an operator can find them before that secret is
 * removed.
 */
import type { Log } from '../../base/ports.ts';
import { sourceOf } from './guesses.ts';

/** The node logs at most this many clients. */
const CLIENTS_MAX = 1000;

export class AcceptedSecretLog {
  readonly #log: Log;
  readonly #logged: Set<string> = new Set();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Writes one line for each combination of host and client name. `from` is `host:port`. */
  onLogin(from: string, client: string): void {
    const key = `${sourceOf(from)} ${client}`;
    if (this.#logged.has(key) || this.#logged.size >= CLIENTS_MAX) return;
    this.#logged.add(key);
    this.#log.write('info', 'client logged in with --accept-secret-file', { from, client });
  }
}
