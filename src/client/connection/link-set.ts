/**
 * The client's links, one per node, indexed by endpoint. Links to nodes that have left the cluster are closed. The
 * endpoints passed to `connect` are remembered as a fallback for when no member is reachable.
 */

import type { Random } from '../../base/ports.ts';
import { hasReason, KeyvalError } from '../../errors.ts';
import type { Operation } from '../requests/operation.ts';
import type { NodeLink } from './node-link.ts';

/** How long a link to a former member may take to flush its send buffer before it is closed. */
const CLOSE_FLUSH_MS = 1000;

export class LinkSet {
  readonly #links: Map<string, NodeLink> = new Map();
  readonly #given: ReadonlySet<string>;
  readonly #make: (endpoint: string) => NodeLink;

  constructor(given: readonly string[], make: (endpoint: string) => NodeLink) {
    this.#given = new Set(given);
    this.#make = make;
  }

  get size(): number {
    return this.#links.size;
  }

  /** Returns the link to `endpoint`, creating it on first use. */
  to(endpoint: string): NodeLink {
    let link = this.#links.get(endpoint);
    if (link === undefined) {
      link = this.#make(endpoint);
      this.#links.set(endpoint, link);
    }
    return link;
  }

  /**
   * Returns an error that lists why each node is unreachable, followed by `advice`. The advice is omitted if an HTTP
   * server has replied, because that error has its own.
   */
  unreachableError(advice = ''): KeyvalError {
    const reasons = [...this].map((link) => link.lastError?.message ?? `${link.endpoint}: no reply`).join('; ');
    const hasAdvice = [...this].some((link) => hasReason(link.lastError, 'http-server'));
    return new KeyvalError('KV_UNREACHABLE', `no node is reachable: ${reasons}${hasAdvice ? '' : advice}`);
  }

  openGiven(): void {
    for (const endpoint of this.#given) this.to(endpoint).open();
  }

  isGiven(endpoint: string): boolean {
    return this.#given.has(endpoint);
  }

  /**
   * Returns the endpoints that may be able to relay a connection to `target`. Endpoints that are currently connected
   * come first, starting at a random one, followed by the other endpoints passed to `connect`.
   *
   * The address of a member that is down is omitted, unless `target` has no other route. In that case, the failure at
   * that address is the error to report.
   */
  gatewaysFor(target: NodeLink, random: Random): string[] {
    const inUse = [...this].flatMap((link) => (link === target ? [] : (link.dialled ?? [])));
    const start = inUse.length > 1 ? random.u32() % inUse.length : 0;
    const dependsOnRelay = target.relayedBy !== null || target.routes.directEndpoints().length === 0;
    const isMemberAddress = (endpoint: string): boolean =>
      this.#links.get(endpoint)?.routes.directEndpoint === endpoint;
    const given = [...this.#given].filter(
      (endpoint) => endpoint !== target.endpoint && (dependsOnRelay || !isMemberAddress(endpoint)),
    );
    return [...new Set([...inUse.slice(start), ...inUse.slice(0, start), ...given])];
  }

  /** Removes a link that has no connection. */
  remove(link: NodeLink): void {
    this.#links.delete(link.endpoint);
    void link.close(0);
  }

  /** Returns true if any link other than `except` is connected. */
  anyUp(except: NodeLink | null = null): boolean {
    for (const link of this) if (link.up && link !== except) return true;
    return false;
  }

  /**
   * Closes and returns the links that are not in `members` and have no pending requests. Closes nothing while no member
   * is connected.
   */
  closeRemovedMembers(members: readonly NodeLink[]): NodeLink[] {
    if (this.#links.size <= members.length || !members.some((link) => link.up)) return [];
    // An endpoint passed to `connect` may be the only direct route to a member, so let its first connection attempt
    // finish.
    const lacksDirectRoute = !members.every(isDirect);
    const isOnFirstAttempt = (link: NodeLink): boolean =>
      lacksDirectRoute && link.state === 'dialling' && link.lastError === null && this.#given.has(link.endpoint);
    const gone = [...this].filter(
      (link) => link.pending.size === 0 && !members.includes(link) && !isOnFirstAttempt(link),
    );
    for (const link of gone) {
      this.#links.delete(link.endpoint);
      void link.close(CLOSE_FLUSH_MS);
    }
    return gone;
  }

  [Symbol.iterator](): IterableIterator<NodeLink> {
    return this.#links.values();
  }

  /** Removes `operation` from the pending requests of all links, so that a late reply is ignored. */
  forget(operation: Operation): void {
    for (const link of this) if (link.pending.get(operation.messageId) === operation) link.pending.remove(operation);
  }

  /** Removes and returns the pending requests of all links. */
  drain(): Operation[] {
    return [...this].flatMap((link) => link.pending.drain());
  }

  /** Closes all links, waiting at most `flushMs` for buffered data to be sent. */
  async close(flushMs: number): Promise<void> {
    await Promise.all([...this].map((link) => link.close(flushMs)));
  }
}

function isDirect(link: NodeLink): boolean {
  return link.up && link.relayedBy === null;
}
