/** Implements the `LockManager` interface of the W3C Web Locks API on the cluster's locks (C29). */

import { withCaller } from '../../errors.ts';
import { defineInspect } from '../input/inspect.ts';
import { prefixOfScope } from './names.ts';
import { ScopeQuery } from './scope-query.ts';
import { StepOrder } from './step-order.ts';
import type { WebLockCallback, WebLockOptions, WebLockSnapshot } from './types.ts';
import { parseRequestArguments, type WebLockHost, WebLockRequest } from './web-lock-request.ts';

/** The state of each client that has used Web Locks. Managers have none, so they can be created freely. */
const hosts: WeakMap<WebLockHost['core'], WebLockHost> = new WeakMap();

/**
 * The Web Locks API for all clients of a cluster that use the same scope. It can replace `navigator.locks`.
 * @example
 * ```ts
 * await kv.locks.request('report', async () => console.log('no other process is in this section'));
 * ```
 */
export class WebLockManager {
  /** The prefix of the keys of this scope's locks. A user needs the `lock` permission for it. */
  readonly prefix: string;
  readonly #host: WebLockHost;

  /** @internal Applications use `Client.locks` or `Client.lockManager`. */
  constructor(core: WebLockHost['core'], scope: string) {
    this.prefix = prefixOfScope(scope);
    this.#host = hosts.get(core) ?? {
      core,
      order: new StepOrder(core.dispatcher.ports.clock, core.settings.timeoutMs),
      holders: new Map(),
    };
    hosts.set(core, this.#host);
  }

  /**
   * Waits for the exclusive lock with this name, calls `callback`, and releases the lock when the callback's result has
   * settled. Returns that result after the release. Requests are served in FIFO order and are not reentrant.
   * @throws DOMException AbortError as soon as the lock is stolen or lost, while the callback continues to run;
   *   NotSupportedError if the name starts with `-` or is too long. TypeError if an argument has the wrong type.
   *   KeyvalError KV_CLOSED, KV_FORBIDDEN or KV_NO_QUORUM, among others, if the request fails in the cluster.
   * @example
   * ```ts
   * const total = await kv.locks.request('total', async () => Number(await kv.get('total')));
   * ```
   */
  request<T>(name: string, callback: WebLockCallback<T>): Promise<Awaited<T>>;
  /**
   * Requests a lock with the given options, and returns the result of `callback` after the release.
   * @throws The signal's reason if it aborts before the callback is called. DOMException NotSupportedError if the
   *   options conflict.
   * @example
   * ```ts
   * await kv.locks.request('report', { ifAvailable: true }, (lock) => console.log(lock ? 'granted' : 'busy'));
   * ```
   */
  request<T>(name: string, options: WebLockOptions, callback: WebLockCallback<T>): Promise<Awaited<T>>;
  request(...given: unknown[]): Promise<unknown> {
    try {
      return new WebLockRequest(this.#host, this.prefix, parseRequestArguments(given)).start();
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Returns all holders and waiting requests of the scope. The result reflects this client's earlier calls.
   * @throws KeyvalError KV_OVERLOADED if the result would be incomplete; KV_FORBIDDEN without the `lock` permission
   *   for the scope.
   * @example
   * ```ts
   * const { held, pending } = await kv.locks.query();
   * console.log(held.map(({ name }) => name), pending.length);
   * ```
   */
  async query(): Promise<WebLockSnapshot> {
    const { core, order } = this.#host;
    try {
      return await order.run(this.prefix, null, async (outage) => {
        if (outage !== null) throw outage;
        return new ScopeQuery(core.dispatcher, this.prefix, core.settings.timeoutMs).run();
      });
    } catch (error) {
      throw withCaller(error);
    }
  }
}

defineInspect(WebLockManager, ({ prefix }) => ({ prefix }));
