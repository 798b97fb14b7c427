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

  /** Returns a promise like `closed`. The drain does not wait for a call that waits for this promise. */
  observe(closed: Promise<void>): Promise<void> {
    const calls = this.#calls;
    class Closing extends Promise<void> {
      static override readonly [Symbol.species] = Promise;

      // biome-ignore lint/suspicious/noThenProperty: `await` calls this method in the async context of its function.
      override then<A, B>(...handlers: Parameters<typeof closed.then<A, B>>): Promise<A | B> {
        for (let call = contexts.getStore()?.call; call !== undefined; call = call.parent) {
          if (!calls.has(call)) continue;
          call.awaitsClose = true;
          call.onEnd?.();
        }
        return super.then(...handlers);
      }
    }
    return new Closing((resolve) => resolve(closed));
  }

  /**
   * Signals the callbacks, and waits for them and for all requests until the monotonic time `untilMs` or an outage.
   * @param others Returns the dispatchers of the client's extra sessions.
   */
  async run(main: Dispatcher, others: () => Dispatcher[], untilMs: number): Promise<void> {
    const { availability, order, ports } = main;
    const requests = (): Operation[] => [main, ...others()].flatMap((one) => one.requests).filter(isAwaited);
    const calls = (): RunningCall[] => this.#calls.all().filter(({ awaitsClose }) => !awaitsClose);
    const hasHolders = (): boolean => calls().some(({ locks }) => locks.length > 0);
    const isStuck = (request: Operation): boolean =>
      availability.isBlocked(request) || hasReason(request.lastError, 'store-stall');
    const waitFor = async (finished: Promise<unknown>): Promise<boolean> => {
      for (let failedChecks = 0; failedChecks < 2 && !availability.isUnreachable(); ) {
        const ms = Math.min(CHECK_MS, untilMs - ports.clock.monotonicMs());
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
      if (!hasHolders() && ++rounds > ROUNDS_MAX) this.state = 'ended';
      // A caller sends its next request in the event-loop turn in which the previous one has ended.
      const finish = (resolve: (isDone: true) => void): unknown =>
        Promise.all(work).then(() => ports.timers.atTurnEnd(() => resolve(true)));
      if (work.length === 0 || !(await waitFor(new Promise(finish)))) this.state = 'ended';
    }
  }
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
