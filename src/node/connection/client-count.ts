/**
 * Counts the connected clients for `--max-connections`. A client that holds locks opens a second connection for its
 * lease renewal thread. Both connections send the same owner ID in HELO and count as one client. Each further pair
 * counts as another client, so the number of connections is bounded too.
 */
export class ClientCount {
  size = 0;
  /** The number of open connections for each client's owner ID. */
  readonly #connections: Map<string, number> = new Map();

  /**
   * Returns whether another connection from `client` would increase the client count. `client` is null for a connection
   * that sent no owner ID, which always counts.
   */
  countsAsNewClient(client: string | null): boolean {
    return client === null || (this.#connections.get(client) ?? 0) % 2 === 0;
  }

  add(client: string | null): void {
    if (this.countsAsNewClient(client)) this.size += 1;
    if (client !== null) this.#connections.set(client, (this.#connections.get(client) ?? 0) + 1);
  }

  remove(client: string | null): void {
    const left = client === null ? 0 : (this.#connections.get(client) ?? 0) - 1;
    if (client !== null && left > 0) this.#connections.set(client, left);
    else if (client !== null) this.#connections.delete(client);
    if (this.countsAsNewClient(client)) this.size -= 1;
  }
}
