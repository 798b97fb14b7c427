/**
 * Implements `distribute`. One lock per item excludes other owners, and the plan only decides which member requests it.
 * The members' keys are in one partition, so all members see their changes in the same order. Each plans from the state
 * right after the latest change of an `items/` key, and so they agree without a coordinator (C48).
 */

import { onAbort } from '../../base/abort-listeners.ts';
import { describeValue, number, OptionTable, signal } from '../../base/option-table.ts';
import { KEEP_SUFFIX } from '../../base/protected-keys.ts';
import { hasTrait, KeyvalError, usage } from '../../errors.ts';
import { Backoff, type BackoffPolicy, delay, withTimeout } from '../../waiting.ts';
import type { Client } from '../client.ts';
import type { ClientCore } from '../client-core.ts';
import { runOutsideCall } from '../connection/async-context.ts';
import { fenceNamed } from '../input/fence.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { type LockOptions, lockSettings } from '../input/lock-options.ts';
import { validateOptions } from '../input/request-options.ts';
import { runDetached } from '../locks/flows.ts';
import type { Lock } from '../locks/lock.ts';
import type { Registration } from '../locks/registration.ts';
import type { Namespace } from '../namespaces/namespace.ts';
import { isOutage, keyvalErrorsIn, limitWarnings } from '../requests/error-classification.ts';
import { CallScope, unwrapAbort } from './call-scope.ts';
import { errorHandler, reportFailure } from './callback-failures.ts';
import { encodeHashes, hashOf, ITEMS_MAX, ITEMS_PREFIX, planShares, SHARE_PREFIX } from './distribution-plan.ts';
import { itemSuffix, requireBody, requireName, statePrefix } from './names.ts';

/** The options of `distribute`. `leaseMs` and `delayMs` have the same meaning as for a lock. */
export interface DistributeOptions<I = string> extends Pick<LockOptions, 'leaseMs' | 'delayMs'> {
  /** Hands this caller's items over to the others. The call ends when all of its callbacks have ended. */
  readonly signal?: AbortSignal;
  /** Receives the errors of the callback, instead of the client's `warning` event. */
  readonly onError?: (error: unknown, item: I) => unknown;
}

/** The ownership of one item, as passed to the callback of `distribute`. Pass it as the `fence` of writes. */
export interface Ownership {
  /** The key of the item's lock. */
  readonly key: string;
  /** The fencing token. It is greater than that of every earlier owner of the item. */
  readonly token: bigint;
  /** Aborts when the item must move, its lock is lost, the callback throws or the call ends. */
  readonly signal: AbortSignal;
  /** True until the lock is released or lost. Reading this property checks the lease against the local clock. */
  readonly held: boolean;
}

type ItemList<I> = readonly I[] | ReadonlySet<I>;
/** Up to 10,000 different strings or integers, or a source of such lists, each of which replaces the previous one. */
export type DistributedItems<I> = ItemList<I> | AsyncIterable<ItemList<I>>;
/** Works on one item until `ownership.signal` aborts. */
export type ItemCallback<I> = (item: I, ownership: Ownership) => unknown;

const table = new OptionTable<DistributeOptions<never>>('distribute', {
  signal,
  leaseMs: number,
  delayMs: number,
  onError: errorHandler,
});
const ITEM_BYTES_MAX = 1024;
/** Items move once the members have not changed for this long, so that processes that start together cause one plan. */
const SETTLE_MS = 200;
const SETTLE_ROUNDS_MAX = 5;
/** How many items start or stop in one turn of the event loop. */
const SLICE = 100;
const RESTART_BACKOFF: BackoffPolicy = { baseMs: 500, capMs: 30_000 };

/** Returns the hash of each item, and throws KV_USAGE if the list is invalid. */
function hashItems<I>(subject: string, list: unknown): Map<I, number> {
  const items = list instanceof Set ? [...list] : list;
  const invalid = (problem: string): KeyvalError => usage(`${subject}: ${problem}`);
  if (!Array.isArray(items))
    throw invalid(
      `the items must be an array, a Set or an async iterable that yields arrays or Sets, got ${describeValue(items)}`,
    );
  if (items.length > ITEMS_MAX)
    throw invalid(`got ${items.length} items, but the limit is ${ITEMS_MAX}; group them into shards`);
  const seen = new Set<string>();
  for (const item of items) {
    if (typeof item === 'string' ? Buffer.byteLength(item) > ITEM_BYTES_MAX : !Number.isSafeInteger(item))
      throw invalid(`items must be integers or strings of up to ${ITEM_BYTES_MAX} bytes, got ${describeValue(item)}`);
    if (seen.has(String(item))) throw invalid(`${formatKey(String(item))} is listed twice; remove the duplicate`);
    seen.add(String(item));
  }
  return new Map(items.map((item) => [item, hashOf(String(item))]));
}

function haveDifferentKeys<K>(a: Set<K> | Map<K, unknown>, b: typeof a): boolean {
  return a.size !== b.size || [...a.keys()].some((key) => !b.has(key));
}

function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => (signal.aborted ? resolve() : onAbort(signal, resolve)));
}

/** @internal Works on this caller's share of the items until the call is aborted, the client closes or a step fails. */
export async function distribute<V, I extends string | number>(
  { core, client }: { readonly core: ClientCore<V>; readonly client: Client<V> },
  name: string,
  items: DistributedItems<I>,
  rest: readonly unknown[],
  relativeName: string = name,
): Promise<never> {
  const [options = {}, body] = (rest.length > 1 ? rest : [{}, ...rest]) as [DistributeOptions<I>, ItemCallback<I>];
  requireName('distribute', name);
  requireBody('distribute(name, items, options, callback)', body);
  validateOptions(table, options);
  lockSettings(options, core.settings);
  const subject = `distribute(${formatKey(name)})`;
  using call = new CallScope(core, subject, options.signal);
  const member = new Member({ core, client, name, relativeName, subject, options, body }, call);
  // The callbacks are concurrent, so they must not inherit the caller's flow.
  return await runDetached(() => member.run(items));
}

interface Setup<V, I> {
  readonly core: ClientCore<V>;
  readonly client: Client<V>;
  readonly name: string;
  readonly relativeName: string;
  readonly subject: string;
  readonly options: DistributeOptions<I>;
  readonly body: ItemCallback<I>;
}

/** One call of `distribute`. */
class Member<V, I extends string | number> {
  readonly #setup: Setup<V, I>;
  readonly #call: CallScope;
  readonly #ports: ClientCore<V>['dispatcher']['ports'];
  readonly #keys: Namespace<Uint8Array>;
  readonly #id: string;
  readonly #warn: (cause: KeyvalError) => void;
  readonly #tasks: Set<Promise<void>> = new Set();
  readonly #registrations: Map<string, Registration<Uint8Array>> = new Map();
  /** The items that this member owns, waits for or is stopping. */
  readonly #workers: Map<I, CallScope> = new Map();
  /** The items whose callbacks ignore their signal. They are not announced, so that another member requests them. */
  readonly #overdue: Set<I> = new Set();
  #items: Map<I, number> = new Map();
  #share: Set<number> = new Set();
  /** The members' keys right after the latest change of a list. */
  #snapshot: Map<string, Buffer | null> = new Map();

  constructor(setup: Setup<V, I>, call: CallScope) {
    const { core, client, name, subject } = setup;
    this.#setup = setup;
    this.#call = call;
    this.#ports = core.dispatcher.ports;
    this.#keys = client.namespace(statePrefix(name, 'distribute'), { codec: 'buffer' });
    const id = Buffer.alloc(12);
    this.#ports.random.fill(id);
    this.#id = id.toString('hex') + KEEP_SUFFIX;
    this.#warn = limitWarnings(this.#ports.clock, core.warn, ({ message }) => `${subject} continues, but ${message}`);
  }

  async run(items: DistributedItems<I>): Promise<never> {
    if (Symbol.asyncIterator in Object(items))
      this.#readLists(items as AsyncIterable<unknown>).catch((error) => this.#call.end(error));
    else this.#join(items);
    const { signal } = this.#call;
    await untilAborted(signal);
    // The member leaves first, so that one slow callback does not delay the other items.
    for (const registration of this.#registrations.values()) this.#spawn(() => registration.close());
    this.#spawn(() => this.#inSlices([...this.#workers.values()], (worker) => worker.end(signal.reason)));
    while (this.#tasks.size > 0) await Promise.all(this.#tasks);
    throw signal.reason;
  }

  #join(items: unknown): void {
    this.#items = hashItems(this.#setup.subject, items);
    this.#spawn(() => this.#retry(this.#call, () => this.#watchMembers()));
  }

  async #readLists(source: AsyncIterable<unknown>): Promise<void> {
    const { signal } = this.#call;
    const lists = runOutsideCall(() => source[Symbol.asyncIterator]());
    // The call does not wait for the source, because a generator only returns at its next `yield`.
    untilAborted(signal)
      .then(() => lists.return?.())
      .catch(() => undefined);
    const first = await runOutsideCall(() => lists.next());
    if (first.done) throw usage(`${this.#setup.subject}: the iterable ended without a list; yield an array or a Set`);
    this.#join(first.value);
    while (!signal.aborted) {
      const { done, value } = await runOutsideCall(() => lists.next());
      if (done) return;
      const before = this.#items;
      try {
        this.#items = hashItems('it ignores a new list', value);
      } catch (error) {
        this.#warn(error as KeyvalError);
      }
      if (!haveDifferentKeys(before, this.#items)) continue;
      this.#announce();
      this.#rebalance(); // Removed items must stop even if the announcement fails.
    }
  }

  async #watchMembers(): Promise<void> {
    const state = new Map<string, Buffer | null>();
    let isListing = true;
    for await (const update of this.#keys.watch({ prefix: '', signal: this.#call.signal })) {
      if (update.type === 'reset') state.clear();
      // A listing does not show the state from which the others have planned, so all members must plan again.
      if (update.type === 'synced' && isListing) this.#announce();
      isListing = update.type === 'reset' || (isListing && update.type !== 'synced');
      for (const { type, key, value } of update.type === 'changes' ? update.events : []) {
        if (type === 'put') state.set(key, value && Buffer.from(value));
        else state.delete(key);
        if (isListing || !key.startsWith(ITEMS_PREFIX)) continue;
        this.#snapshot = new Map(state);
        this.#rebalance();
      }
    }
  }

  readonly #announce: () => void = this.#coalesce(() =>
    this.#publish(ITEMS_PREFIX, () =>
      [...this.#items].flatMap(([item, hash]) => (this.#overdue.has(item) ? [] : hash)),
    ),
  );

  readonly #publishShare: () => void = this.#coalesce(() => this.#publish(SHARE_PREFIX, () => this.#share));

  #publish(prefix: string, hashes: () => Iterable<number>): Promise<void> {
    const key = prefix + this.#id;
    const { signal } = this.#call;
    const { leaseMs } = this.#setup.options;
    return this.#retry(this.#call, async () => {
      const value = encodeHashes(key, hashes());
      if (this.#registrations.has(key)) return this.#registrations.get(key)?.update(value, { signal });
      const registration = await this.#keys.register(key, value, { signal, ...(leaseMs && { leaseMs }) });
      registration.on('error', (error) => this.#tolerate(error) || this.#call.fail(error));
      this.#registrations.set(key, registration);
      if (signal.aborted) await registration.close();
    });
  }

  readonly #rebalance: () => void = this.#coalesce(async () => {
    for (let round = 0, seen: unknown; seen !== this.#snapshot && round < SETTLE_ROUNDS_MAX; round += 1) {
      seen = this.#snapshot;
      await delay(this.#ports.timers.pauses ?? this.#ports.timers, SETTLE_MS, this.#call.signal);
      this.#call.signal.throwIfAborted();
    }
    const before = this.#share;
    this.#share = new Set(planShares(this.#snapshot).get(this.#id));
    if (haveDifferentKeys(before, this.#share)) this.#publishShare();
    const moved = new KeyvalError('KV_ABORTED', `${this.#setup.subject} no longer assigns the item to this caller`);
    const surplus = [...this.#workers].filter(([item]) => !this.#isAssigned(item));
    await this.#inSlices(surplus, ([, worker]) => worker.end(moved));
    const assigned = [...this.#items.keys()].filter((item) => this.#isAssigned(item));
    await this.#inSlices(assigned, (item) => this.#workers.has(item) || this.#spawn(() => this.#work(item)));
  });

  #isAssigned(item: I): boolean {
    return !this.#call.signal.aborted && this.#share.has(this.#items.get(item) ?? -1);
  }

  /** Acquires the item's lock and runs its callback, again after each loss or failure, while the item is assigned. */
  async #work(item: I): Promise<void> {
    const { core, name, subject, options } = this.#setup;
    const { clock, timers, random } = this.#ports;
    const key = name + itemSuffix(name, String(item));
    const backoff = new Backoff(RESTART_BACKOFF, random);
    const warnOfItem = limitWarnings(clock, core.warn, ({ message }) => `${subject}: ${message}`);
    // When the client closes, `run` stops the workers in slices.
    const host = { dispatcher: core.dispatcher, onClose: () => () => undefined };
    while (this.#isAssigned(item)) {
      using worker = new CallScope(host, subject, undefined);
      this.#workers.set(item, worker);
      const request = { ...options, signal: worker.signal, fetch: false, label: 'distribute' };
      const lock = await this.#retry(worker, () => core.lock(key, request)).catch((error) => {
        if (!worker.signal.aborted) throw error;
      });
      if (lock === undefined) continue;
      const startMs = clock.monotonicMs();
      try {
        await using held = lock;
        if (held.held && this.#isAssigned(item) && !worker.signal.aborted) await this.#own(item, held, worker.signal);
      } catch (cause) {
        // An outage causes one warning for all items.
        const warn = keyvalErrorsIn(cause).some(isOutage) ? this.#warn : warnOfItem;
        const onError = options.onError?.bind(undefined, cause, item);
        reportFailure(warn, `the callback for ${formatKey(String(item))} failed`, cause, onError);
        if (clock.monotonicMs() - startMs > RESTART_BACKOFF.capMs) backoff.reset();
        await backoff.wait(timers, worker.signal);
      }
    }
    this.#workers.delete(item);
  }

  /** Runs the callback once, and resolves when it has ended and its signal has aborted. Rejects if it fails. */
  async #own(item: I, lock: Lock<V>, stop: AbortSignal): Promise<void> {
    const { core, name, relativeName, options, body } = this.#setup;
    const term = new AbortController();
    const { signal } = term;
    for (const source of [stop, lock.grant.signal]) onAbort(source, () => term.abort(source.reason));
    const ownership: Ownership = {
      ...fenceNamed(relativeName + itemSuffix(name, String(item)), lock.grant),
      signal,
      get held() {
        return lock.held;
      },
    };
    const run = async (): Promise<void> => {
      using tracked = core.drain.enter([lock]);
      tracked.stopsItself = true;
      await tracked.run(() => body(item, ownership));
    };
    const running = run().catch((error) => {
      if (lock.held && !(signal.aborted && unwrapAbort(error, signal) === signal.reason)) throw error;
    });
    const ended = running.catch((error) => term.abort(error)).then(() => true);
    await untilAborted(signal);
    const ms = options.leaseMs ?? core.settings.leaseMs;
    if (await withTimeout(ended, { timers: this.#ports.timers, ms })) return running;
    const text = `the callback for ${formatKey(String(item))} has ignored ownership.signal for ${ms} ms; pass that signal to all of its work`;
    this.#warn(usage(text));
    this.#overdue.add(item);
    this.#announce();
    await ended;
    this.#overdue.delete(item);
    this.#announce();
    return running;
  }

  /** Runs a task that the call waits for, and whose failure ends the call. */
  #spawn(task: () => Promise<void>): void {
    const running = task().catch((error) => this.#call.fail(error));
    this.#tasks.add(running);
    void running.then(() => this.#tasks.delete(running));
  }

  /** Returns a function that starts `task`, or makes it run once more if it is running. */
  #coalesce(task: () => Promise<void>): () => void {
    let requests = 0;
    const run = async (): Promise<void> => {
      for (; requests > 0; requests -= 1) {
        requests = 1;
        await task();
      }
    };
    return () => {
      if (++requests === 1) this.#spawn(run);
    };
  }

  async #inSlices<T>(values: readonly T[], visit: (value: T) => void): Promise<void> {
    for (const [index, value] of values.entries()) {
      if (index > 0 && index % SLICE === 0) await delay(this.#ports.timers.pauses ?? this.#ports.timers, 1);
      visit(value);
    }
  }

  #retry<T>(scope: CallScope, step: () => Promise<T>): Promise<T> {
    return scope.retry(step, undefined, (error) => this.#tolerate(error as KeyvalError));
  }

  /** Returns true if a later attempt can succeed, and warns unless an outage explains the error. */
  #tolerate(error: KeyvalError): boolean {
    if (!hasTrait(error.code, 'contended')) return isOutage(error);
    this.#warn(error);
    return true;
  }
}
