/**
 * Logs which clients log in with `--accept-secret-file`, so that an operator can find them before that secret is
 * removed.
 */
import type { Log } from '../../base/ports.ts';
import { sourceOf } from './guesses.ts';

/** The node logs at most this many clients. */
const CLIENTS_MAX = 1000;
/** The name of a node's own client, such as `10.0.0.1:6234 (HTTP)`, with an optional `USER@` in front. */
const NODE_CLIENT_NAME = /^(?:[^@]*@)?([^@ ]+) \(/;

export class AcceptedSecretLog {
  readonly #log: Log;
  readonly #members: () => readonly string[];
  readonly #logged: Set<string> = new Set();

  /** @param members returns the addresses of the cluster's members */
  constructor(log: Log, members: () => readonly string[]) {
    this.#log = log;
    this.#members = members;
  }

  /**
   * Writes one line for each combination of host and client name. `from` is `host:port`. A member's own clients are
   * not logged, because they change their secret together with the member.
   */
  onLogin(from: string, client: string): void {
    const key = `${sourceOf(from)} ${client}`;
    if (this.#logged.has(key) || this.#logged.size >= CLIENTS_MAX) return;
    const node = NODE_CLIENT_NAME.exec(client)?.[1];
    if (node !== undefined && this.#members().includes(node)) return;
    this.#logged.add(key);
    this.#log.write('info', 'client logged in with --accept-secret-file', { from, client });
  }
}
