/**
 * The client's connections, one per node, by endpoint. Nodes that are members no more are let go; the endpoints that the
 * caller gave stay known, to come back to when no member can be reached.
 */

import type { Random } from '../../base/ports.ts';
import { RECOVERY_VERSION } from '../../base/versions.ts';
import type { Operation } from '../requests/operation.ts';
import type { NodeLink } from './node-link.ts';

/** How long a link that is let go may take to send what is queued. */
const LEAVE_MS = 1000;

export class LinkSet {
  readonly #links: Map<string, NodeLink> = new Map();
  readonly #given: ReadonlySet<string>;
  readonly #make: (endpoint: string) => NodeLink;

  constructor(given: readonly string[], make: (endpoint: string) => NodeLink) {
    this.#given = new Set(given);
    this.#make = make;
  }

  /** The link to a node, made when it is asked for first. */
  to(endpoint: string): NodeLink {
    let link = this.#links.get(endpoint);
    if (link === undefined) {
      link = this.#make(endpoint);
      this.#links.set(endpoint, link);
    }
    return link;
  }

  first(): NodeLink | null {
    for (const link of this) return link;
    return null;
  }

  openGiven(): void {
    for (const endpoint of this.#given) this.to(endpoint).open();
  }

  isGiven(endpoint: string): boolean {
    return this.#given.has(endpoint);
  }

  /**
   * Returns the endpoints that may be able to relay to `target`: first those that carry a connection now, starting at a random one,
   * then the other given endpoints. The address of a member that is down or too old to relay is left out,
   * unless the target has no other route, in which case the failure there is the one to report.
   */
  gatewaysFor(target: NodeLink, random: Random): string[] {
    const inUse = [...this].flatMap((link) => {
      const isTooOld = link.dialled === link.endpoint && link.version < RECOVERY_VERSION;
      return link === target || isTooOld ? [] : (link.dialled ?? []);
    });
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

  /** Whether any but `except` is connected. */
  anyUp(except: NodeLink | null = null): boolean {
    for (const link of this) if (link.up && link !== except) return true;
    return false;
  }

  /** Closes what leads to none of the `members` and awaits no answer; gives those closed. None while no member is reached. */
  letGo(members: readonly NodeLink[]): NodeLink[] {
    if (this.#links.size <= members.length || !members.some((link) => link.up)) return [];
    // A given endpoint may be the only direct route to a member, so its first attempt is allowed to finish.
    const lacksDirectRoute = !members.every(isDirect);
    const isOnFirstAttempt = (link: NodeLink): boolean =>
      lacksDirectRoute && link.state === 'dialling' && link.lastError === null && this.#given.has(link.endpoint);
    const gone = [...this].filter(
      (link) => link.pending.size === 0 && !members.includes(link) && !isOnFirstAttempt(link),
    );
    for (const link of gone) {
      this.#links.delete(link.endpoint);
      void link.close(LEAVE_MS);
    }
    return gone;
  }

  [Symbol.iterator](): IterableIterator<NodeLink> {
    return this.#links.values();
  }

  /** No answer to `operation` is awaited any more. */
  forget(operation: Operation): void {
    for (const link of this) if (link.pending.get(operation.messageId) === operation) link.pending.remove(operation);
  }

  /** Gives the requests that are unanswered; none is any longer. */
  drain(): Operation[] {
    return [...this].flatMap((link) => link.pending.drain());
  }

  /** Closes all, waiting at most `flushMs` until what is queued has left. */
  async close(flushMs: number): Promise<void> {
    await Promise.all([...this].map((link) => link.close(flushMs)));
  }
}

function isDirect(link: NodeLink): boolean {
  return link.up && link.relayedBy === null;
}
