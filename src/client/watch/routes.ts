/**
 * Groups partitions by their primary for all watches of a client, and tells the watches when a group changes or its
 * node stops responding (C12, C13).
 */
import { KeyvalError } from '../../errors.ts';
import { POLL_PARTITIONS_MAX } from '../../protocol/poll-codec.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** The number of checks from one call of `onKeepAlive` to the next. */
const CHECKS_PER_KEEP_ALIVE = 5;
/** A node that has not replied to PINGs for this long counts as unavailable. */
const SILENT_MS = 3000;

/** The partitions that one poll covers. `link` is null if their primary is unknown, disconnected or silent. */
export interface Route {
  readonly link: NodeLink | null;
  readonly partitions: readonly number[];
}

export interface RouteListener {
  /** Called when the routes may have changed. */
  onRoutesChanged(): void;
  /** Called periodically while the listener is in `WatchRoutes.failing`. */
  onTick(): void;
  /** Called twice per second. */
  onKeepAlive(): void;
  /** Called when no watch can continue. */
  fail(error: KeyvalError): void;
}

export class WatchRoutes {
  /** The watches that are waiting for a partition to become available. */
  readonly failing: Set<RouteListener> = new Set();
  readonly #dispatcher: Dispatcher;
  readonly #listeners: Set<RouteListener> = new Set();
  /** The usable link of each partition, from which the routes were computed. */
  #links: readonly (NodeLink | null)[] = [];
  #all: readonly Route[] = [];
  readonly #single: Map<number, readonly Route[]> = new Map();
  #stopChecks: (() => void) | null = null;
  #closedError: KeyvalError | null = null;
  #checks = 0;

  constructor(dispatcher: Dispatcher) {
    this.#dispatcher = dispatcher;
  }

  /** The number of partitions in the cluster, or 0 if it is not known yet. */
  get partitions(): number {
    return this.#links.length;
  }

  /** @throws KeyvalError KV_CLOSED if the client was closed. */
  add(listener: RouteListener): void {
    if (this.#closedError !== null) throw this.#closedError;
    this.#listeners.add(listener);
    if (this.#stopChecks !== null) return;
    this.#stopChecks = this.#dispatcher.silence.listen(() => this.#tick(), true);
    this.update();
  }

  remove(listener: RouteListener): void {
    this.#listeners.delete(listener);
    this.failing.delete(listener);
    if (this.#listeners.size > 0) return;
    this.#stopChecks?.();
    this.#stopChecks = null;
  }

  close(): void {
    this.#closedError = new KeyvalError('KV_CLOSED', 'the client was closed');
    for (const listener of this.#listeners) listener.fail(this.#closedError);
  }

  /** Returns the routes for one partition, or for all if that is -1. An unchanged route remains the same object. */
  of(partition: number): readonly Route[] {
    if (partition < 0) return this.#all;
    const link = this.#links[partition] ?? null;
    const known = this.#single.get(partition);
    if (known?.[0]?.link === link) return known;
    const routes = [{ link, partitions: [partition] }];
    this.#single.set(partition, routes);
    return routes;
  }

  /** Computes the routes again, and notifies the watches if they have changed. */
  update(): void {
    if (this.#listeners.size === 0) return;
    const { router } = this.#dispatcher;
    const links = Array.from({ length: router.partitions }, (_, partition) => {
      const link = router.linkOf(partition);
      link?.open();
      return link?.up && link.silentMs < SILENT_MS ? link : null;
    });
    if (links.length === this.#links.length && links.every((link, partition) => link === this.#links[partition]))
      return;
    this.#links = links;
    this.#all = groupByLink(links).map((route) => this.#all.find((known) => isSame(known, route)) ?? route);
    for (const listener of this.#listeners) listener.onRoutesChanged();
  }

  #tick(): void {
    this.update();
    for (const listener of this.failing) listener.onTick();
    this.#checks += 1;
    if (this.#checks % CHECKS_PER_KEEP_ALIVE === 0) for (const listener of this.#listeners) listener.onKeepAlive();
    const rejection = this.#loginRejection(this.#dispatcher.links);
    if (rejection) for (const listener of this.#listeners) listener.fail(rejection);
  }

  /** Returns the error if no node is connected and waiting cannot change that. */
  #loginRejection(links: readonly NodeLink[]): KeyvalError | null | undefined {
    if (links.some(({ up }) => up)) return null;
    // A client that started offline gets the errors here that `connect` would have thrown.
    const errors = links.map(({ lastError }) => lastError);
    if (!this.#dispatcher.router.known && errors.every((error) => error?.retryable === false)) return errors[0];
    return errors.find((error) => error?.code === 'KV_UNAUTHORIZED');
  }
}

function groupByLink(links: readonly (NodeLink | null)[]): Route[] {
  const routes: Route[] = [];
  const open = new Map<NodeLink | null, number[]>();
  for (const [partition, link] of links.entries()) {
    let partitions = open.get(link);
    if (partitions === undefined || partitions.length === POLL_PARTITIONS_MAX) {
      partitions = [];
      open.set(link, partitions);
      routes.push({ link, partitions });
    }
    partitions.push(partition);
  }
  return routes;
}

function isSame(one: Route, other: Route): boolean {
  return one.link === other.link && one.partitions.join() === other.partitions.join();
}
