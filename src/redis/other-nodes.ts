/** Queries the gateways of the other nodes, because pools and load balancers spread a program's connections. */
import { NO_PARTITION, requestJson } from '../client/requests/body-request.ts';
import { KeyvalError } from '../errors.ts';
import type { Clients } from '../gateway/clients.ts';
import type { RedisQuery } from '../node/admin/redis-queries.ts';
import type { NodeContext } from '../node/context.ts';
import { queryAllowanceMs } from '../node/peers/peer.ts';

/** How long a query of all nodes waits for a node that has stalled but is not yet marked as down. */
const QUERY_ALL_MS = 1000;
const QUERY_ONE_MS = 5000;

interface Member {
  readonly slot: number;
  readonly address: string;
}

export class OtherNodes {
  readonly #context: NodeContext;
  readonly #clients: Clients;

  constructor(context: NodeContext, clients: Clients) {
    this.#context = context;
    this.#clients = clients;
  }

  /** This node's slot in the cluster map, which is below 256. */
  get ownSlot(): number {
    const { clusterMap, settings } = this.#context;
    return clusterMap?.members.find((member) => member?.address === settings.address)?.slot ?? 0;
  }

  /** Returns what the member in `slot` has found, or null if it has nothing, is down or too old, or does not reply. */
  async queryOne(slot: number, query: RedisQuery): Promise<unknown> {
    const member = this.#members().find((other) => other.slot === slot);
    return member === undefined ? null : this.#query(member, query, false);
  }

  /** Queries all other members concurrently. It does not wait for a member whose connection has failed. */
  queryAll(query: RedisQuery): Promise<unknown>[] {
    return this.#members().map((member) => this.#query(member, query, true));
  }

  #members(): Member[] {
    const { clusterMap, settings } = this.#context;
    return (clusterMap?.members ?? [])
      .filter((member) => member !== null)
      .filter(({ address, health }) => address !== settings.address && health !== 'down');
  }

  async #query({ address }: Member, query: RedisQuery, isOneOfAll: boolean): Promise<unknown> {
    try {
      const dispatcher = await this.#clients.awaitRouting(this.#clients.keys);
      const link = dispatcher.router.links.find(({ endpoint }) => endpoint === address);
      if (link === undefined || (isOneOfAll && !link.up && link.lastError !== null)) return null;
      const timeoutMs = isOneOfAll ? QUERY_ALL_MS + queryAllowanceMs(this.#context.peers) : QUERY_ONE_MS;
      const deadlineMs = this.#context.ports.clock.monotonicMs() + timeoutMs;
      const target = { partition: NO_PARTITION, link, deadlineMs };
      return (await requestJson<{ found?: unknown }>(dispatcher, { command: 'redis', ...query }, target)).found ?? null;
    } catch (error) {
      if (error instanceof KeyvalError) return null;
      throw error;
    }
  }
}
