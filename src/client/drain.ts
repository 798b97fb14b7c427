/** Lets a closing client finish its running callbacks and its requests before it ends its sessions (L24). */

import { Bag } from '../base/bag.ts';
import { hasReason, KeyvalError } from '../errors.ts';
import { UNPL } from '../protocol/opcode.ts';
import { withTimeout } from '../waiting.ts';
import { type Body, contexts } from './locks/flows.ts';
import type { HeldLock } from './locks/held-lock.ts';
import type { Dispatcher } from './requests/dispatcher.ts';
import type { Operation } from './requests/operation.ts';

/** The interval at which a drain looks for an outage. It leaves a broken connection time to be replaced. */
const CHECK_MS = 100;
/** A call may need several requests in a row, but a loop of calls must not keep the client open. */
const ROUNDS_MAX = 8;

/** A call that `close` waits for until it is disposed, with the locks that its callback holds. */
export class RunningCall implements Disposable {
  readonly locks: readonly { readonly grant: HeldLock }[];
  readonly #calls: Bag<RunningCall>;
  parent: RunningCall | undefined = contexts.getStore()?.call;
  place = -1;
  awaitsClose = false;
  /** True for `withLock`, which loses its lock when `close` is awaited in its context. */
  trustsContext = false;
  onEnd: (() => void) | null = null;

  constructor(calls: Bag<RunningCall>, locks: RunningCall['locks']) {
    this.locks = locks;
    this.#calls = calls;
    calls.add(this);
  }

  run<T>(callback: () => T, body: Body | undefined = contexts.getStore()?.body): Promise<Awaited<T>> {
    // A callback may return the promise of `close`, which must be awaited in this context too.
    return contexts.run({ body, call: this }, () => Promise.resolve(callback()));
  }

  stop(): void {
    for (const { grant } of this.locks)
      grant.stop(
        new KeyvalError('KV_CLOSED', `the client is closing; finish the work under the lock on ${grant.name}`),
      );
  }

  [Symbol.dispose](): void {
    this.#calls.delete(this);
    this.parent = undefined;
    this.onEnd?.();
  }
}

/** @internal */
export class Drain {
  /** In the state `ended`, the client accepts no more calls. */
  state: 'open' | 'draining' | 'ended' = 'open';
  readonly #calls: Bag<RunningCall> = new Bag();
  #idle: PromiseWithResolvers<void> = Promise.withResolvers();

  /** Registers a call, and throws KV_CLOSED if the drain has ended. */
  enter(locks: RunningCall['locks']): RunningCall {
    if (this.state === 'ended') throw new KeyvalError('KV_CLOSED', 'the client was closed');
    const call = new RunningCall(this.#calls, locks);
    if (this.state === 'draining') call.stop();
    return call;
  }

  /** Runs `callback` as a call that `close` waits for, and returns its result. */
  async track<T>(callback: () => Promise<T> | T, locks: RunningCall['locks'] = []): Promise<T> {
    using call = this.enter(locks);
    return await call.run(callback);
  }

  /** The locks whose callbacks are running. */
  get locks(): HeldLock[] {
    return this.#calls.all().flatMap(({ locks }) => locks.map(({ grant }) => grant));
  }

  /**
   * Returns a promise like `closed`. An `await` of it, or of a promise chained to it, in the context of a running call
   * ends once all other work has finished. The drain still waits for that call, because the context may be inherited.
   * @param early Returns the result for such an `await`.
   */
  observe<T>(closed: Promise<T>, early = (): Promise<T> => this.#idle.promise as Promise<T>): Promise<T> {
    const drain = this;
    class Closing extends Promise<T> {
      static override readonly [Symbol.species] = Promise;

      // biome-ignore lint/suspicious/noThenProperty: `await` calls this method in the async context of its function.
      override then<A, B>(...handlers: Parameters<typeof closed.then<A, B>>): Promise<A | B> {
        const { promise, resolve, reject } = Promise.withResolvers<T>();
        void super.then(resolve, reject);
        const next = promise.then(...handlers);
        const endEarly = (): Promise<A | B> => {
          void early().then(resolve, reject);
          return next;
        };
        for (let call = contexts.getStore()?.call; call !== undefined; call = call.parent) {
          if (!drain.#calls.has(call) || !isResolver(handlers[0])) continue;
          call.awaitsClose = true;
          call.onEnd?.();
          void endEarly();
        }
        return drain.observe(next, endEarly);
      }

      // The handlers of the inherited method would look like those of an `await`.
      override finally(onEnd?: (() => void) | null): Promise<T> {
        return this.then<T, never>(
          (value) => Promise.resolve(value).finally(onEnd),
          (error) => Promise.reject(error).finally(onEnd),
        );
      }
    }
    return new Closing((resolve) => resolve(closed));
  }

  /** Ends the waits for `close` in the contexts of running calls. Returns false if the drain can end instead. */
  #resumeCalls(): boolean {
    const waiting = this.#calls.all().filter(({ awaitsClose }) => awaitsClose);
    if (waiting.every(({ trustsContext }) => trustsContext)) return false;
    for (const call of waiting) call.awaitsClose = false;
    this.#idle.resolve();
    this.#idle = Promise.withResolvers();
    return true;
  }

  /**
   * Signals the callbacks, and waits for them and for all requests until `leftMs` returns 0 or an outage starts.
   * @param others Returns the dispatchers of the client's extra sessions.
   */
  async run(main: Dispatcher, others: () => Dispatcher[], leftMs: () => number): Promise<void> {
    const { availability, order, ports } = main;
    const requests = (): Operation[] => [main, ...others()].flatMap((one) => one.requests).filter(isAwaited);
    const calls = (): RunningCall[] => this.#calls.all().filter(({ awaitsClose }) => !awaitsClose);
    const hasHolders = (): boolean => calls().some(({ locks }) => locks.length > 0);
    const isStuck = (request: Operation): boolean =>
      availability.isBlocked(request) || hasReason(request.lastError, 'store-stall');
    const waitFor = async (finished: Promise<unknown>): Promise<boolean> => {
      for (let failedChecks = 0; failedChecks < 2 && !availability.isUnreachable(); ) {
        const ms = Math.min(CHECK_MS, leftMs());
        if (ms <= 0) break;
        if (await withTimeout(finished, { timers: ports.timers, ms })) return true;
        availability.monitor();
        const left = hasHolders() ? [] : requests();
        failedChecks = hasLostMajority(main) || (left.length > 0 && left.every(isStuck)) ? failedChecks + 1 : 0;
      }
      return false;
    };
    this.state = 'draining';
    for (const call of this.#calls.all()) call.stop();
    for (let rounds = 0; this.state === 'draining'; ) {
      const work = [...calls().map(endOfCall), ...requests().map(endOfRequest), order.allUnblocked() ?? []].flat();
      rounds = hasHolders() ? 0 : rounds + 1;
      if ((work.length === 0 || rounds > ROUNDS_MAX) && this.#resumeCalls()) continue;
      if (rounds > ROUNDS_MAX) this.state = 'ended';
      // A caller sends its next request in the event-loop turn in which the previous one has ended.
      const finish = (resolve: (isDone: true) => void): unknown =>
        Promise.all(work).then(() => ports.timers.atTurnEnd(() => resolve(true)));
      if (work.length === 0 || !(await waitFor(new Promise(finish)))) this.state = 'ended';
    }
  }
}

/** Returns true for the anonymous built-in functions that `await` and `Promise.all` pass to `then`. */
function isResolver(handler: unknown): boolean {
  return typeof handler === 'function' && handler.name === '' && String(handler).includes('[native code]');
}

/** Returns false for requests that only maintain locks, watches or connections, which end with the session. */
function isAwaited({ row, payload, released }: Operation): boolean {
  if (row.callOrder === 'release') return payload !== null;
  return row.mayFailFast === 'always' && row.callerRetries === 'never' && row.opcode !== UNPL && !released;
}

function hasLostMajority({ router: { links } }: Dispatcher): boolean {
  return links.filter(({ up, lastError }) => !up && lastError !== null).length > links.length / 2;
}

function endOfCall(call: RunningCall): Promise<void> {
  return new Promise((resolve) => {
    call.onEnd = resolve;
  });
}

function endOfRequest(request: Operation): Promise<void> {
  const { resolve, reject } = request;
  return new Promise((end) => {
    request.resolve = (result) => end(resolve(result));
    request.reject = (error) => end(reject(error));
  });
}
