/** Queries the gateways of the other nodes, because pools and load balancers spread a program's connections. */
import { NO_PARTITION, requestJson } from '../client/requests/body-request.ts';
import { KeyvalError } from '../errors.ts';
import type { Clients } from '../gateway/clients.ts';
import type { RedisQuery } from '../node/admin/redis-queries.ts';
import type { NodeContext } from '../node/context.ts';
import { queryAllowanceMs } from '../node/peers/peer.ts';
import { delay, withTimeout } from '../waiting.ts';

/** How long a query of all nodes waits for a node that has stalled but is not yet marked as down. */
const QUERY_ALL_MS = 1000;
const QUERY_ONE_MS = 5000;
/** How often a query that needs a reply checks whether its member is still running. */
const CHECK_MS = 50;
/** The length of silence after which a member that is marked as down counts as dead rather than paused. */
const PAUSE_MS_MAX = 3000;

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

  /** Returns what the member in `slot` has found, or null if it has nothing, is down or does not reply. */
  async queryOne(slot: number, query: RedisQuery): Promise<unknown> {
    const member = this.#members().find((other) => other.slot === slot);
    return member === undefined ? null : this.#query(member, query, false);
  }

  /** Queries all other members concurrently. It does not wait for a member whose connection has failed. */
  queryAll(query: RedisQuery): Promise<unknown>[] {
    return this.#members().map((member) => this.#query(member, query, true));
  }

  /**
   * Returns what a member has found, or null if it has nothing or stops running meanwhile.
   * @throws KeyvalError KV_UNREACHABLE if it stays up without replying.
   */
  async queryOrFail(address: string, query: RedisQuery, command: string): Promise<unknown> {
    const { clock, timers } = this.#context.ports;
    const deadlineMs = clock.monotonicMs() + QUERY_ONE_MS + queryAllowanceMs(this.#context.peers);
    let request: Promise<unknown> | null = null;
    while (this.running().includes(address)) {
      const leftMs = deadlineMs - clock.monotonicMs();
      if (leftMs <= 0 || this.#context.stopping)
        throw new KeyvalError(
          'KV_UNREACHABLE',
          `${command} needs a reply from every running node, but ${address} has sent none; try again, or check \`keyval status\``,
        );
      try {
        request ??= this.#request(address, query, leftMs, false);
        const found = await withTimeout(request, { timers, ms: CHECK_MS });
        if (found !== undefined) return found;
      } catch (error) {
        if (!(error instanceof KeyvalError)) throw error;
        request = null;
        await delay(timers, CHECK_MS);
      }
    }
    return null;
  }

  /**
   * Returns the addresses of the other members that may have clients. A member that has only paused is marked as down
   * too, so it is included until its connection fails or stays silent.
   */
  running(): string[] {
    const { clusterMap, settings } = this.#context;
    const links = this.#clients.keys.dispatcher.router.links.filter(
      ({ up, silentMs }) => up && silentMs < PAUSE_MS_MAX,
    );
    return (clusterMap?.members ?? [])
      .filter((member) => member !== null)
      .filter(({ address, health }) => health !== 'down' || links.some(({ endpoint }) => endpoint === address))
      .map(({ address }) => address)
      .filter((address) => address !== settings.address);
  }

  #members(): Member[] {
    const { clusterMap, settings } = this.#context;
    return (clusterMap?.members ?? [])
      .filter((member) => member !== null)
      .filter(({ address, health }) => address !== settings.address && health !== 'down');
  }

  async #query({ address }: Member, query: RedisQuery, isOneOfAll: boolean): Promise<unknown> {
    try {
      const timeoutMs = isOneOfAll ? QUERY_ALL_MS + queryAllowanceMs(this.#context.peers) : QUERY_ONE_MS;
      return await this.#request(address, query, timeoutMs, isOneOfAll);
    } catch (error) {
      if (error instanceof KeyvalError) return null;
      throw error;
    }
  }

  async #request(address: string, query: RedisQuery, timeoutMs: number, skipsFailedLink: boolean): Promise<unknown> {
    const dispatcher = await this.#clients.awaitRouting(this.#clients.keys);
    const link = dispatcher.router.links.find(({ endpoint }) => endpoint === address);
    if (link === undefined || (skipsFailedLink && !link.up && link.lastError !== null))
      throw new KeyvalError('KV_UNREACHABLE', `there is no connection to ${address}`);
    const target = { partition: NO_PARTITION, link, deadlineMs: this.#context.ports.clock.monotonicMs() + timeoutMs };
    return (await requestJson<{ found?: unknown }>(dispatcher, { command: 'redis', ...query }, target)).found ?? null;
  }
}
