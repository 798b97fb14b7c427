/**
 * Implements `distribute`. One lock per item excludes other owners, and the plan only decides which member requests it.
 * The members' keys are in one partition, so all members see their changes in the same order. Each plans from the state
 * right after the latest change of an `items/` key, and so they agree without a coordinator (C48).
 */

import { hasTrait, KeyvalError, usage } from '../../errors.ts';
import { afterOrOnAbort, delay } from '../../waiting.ts';
import type { Client } from '../client.ts';
import type { ClientCore } from '../client-core.ts';
import { runOutsideCall } from '../connection/async-context.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { lockSettings } from '../input/lock-options.ts';
import { encodeHashes, ITEMS_PREFIX, SHARE_PREFIX } from '../input/member-values.ts';
import { itemSuffix, requireBody, requireName, statePrefix } from '../input/recipe-names.ts';
import { runDetached } from '../locks/flows.ts';
import type { Lock } from '../locks/lock.ts';
import type { Registration } from '../locks/registration.ts';
import type { Namespace } from '../namespaces/namespace.ts';
import { isOutage, keyvalErrorsIn, limitWarnings } from '../requests/error-classification.ts';
import { CallScope } from './call-scope.ts';
import { reportFailure } from './callback-failures.ts';
import { Failures } from './distribution-failures.ts';
import {
  assignDuties,
  createDuties,
  type Duties,
  failuresKeyOf,
  findExtraItem,
  type GroupKeys,
  Identity,
  idOf,
  isFailuresKey,
  isNeeded,
  listMembers,
  type Plan,
  readHashes,
} from './distribution-group.ts';
import { hashItems, pollLists } from './distribution-items.ts';
import {
  type DistributedItems,
  type DistributeOptions,
  type ItemCallback,
  type Ownership,
  validateDistribution,
} from './distribution-options.ts';
import { planShares } from './distribution-plan.ts';
import { runItem, type Setup, untilAborted } from './distribution-run.ts';

export type { DistributedItems, DistributeOptions, ItemCallback, Ownership };

/** How long the members must stay unchanged before items move, so that processes that start together cause one plan. */
const SETTLE_MS = 200;
const SETTLE_ROUNDS_MAX = 5;
/** How many items start or stop in one turn of the event loop. */
const SLICE = 100;
/** The minimum pause between two announcements of a member's failing items. */
const FAILURES_PAUSE_MS = 1000;
/** The time within which live members are expected to respond to a newcomer. */
const RESPONSE_MS = 500;

function haveDifferentKeys<K>(a: Set<K> | Map<K, unknown>, b: typeof a): boolean {
  return a.size !== b.size || [...a.keys()].some((key) => !b.has(key));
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
  const subject = `distribute(${formatKey(name)})`;
  validateDistribution(subject, items, options);
  lockSettings(options, core.settings);
  using call = new CallScope(core, subject, options.signal);
  call.endOnDrain(core);
  using identity = new Identity(core.dispatcher, core.dispatcher.ports.random);
  const keys = client.namespace(statePrefix(name, 'distribute'), { codec: 'buffer' });
  const member = new Member({ core, name, relativeName, subject, options, body }, call, keys, identity);
  // The callbacks are concurrent, so they must not inherit the caller's flow.
  return await runDetached(() => member.run(items));
}

/** One call of `distribute`. */
class Member<V, I extends string | number> {
  readonly #setup: Setup<V, I>;
  readonly #call: CallScope;
  readonly #ports: ClientCore<V>['dispatcher']['ports'];
  readonly #keys: Namespace<Uint8Array>;
  readonly #identity: Identity;
  readonly #failures: Failures;
  readonly #warn: (cause: KeyvalError) => void;
  readonly #tasks: Set<Promise<void>> = new Set();
  readonly #registrations: Map<string, Registration<Uint8Array>> = new Map();
  /** The items that this member owns, waits for or is stopping. */
  readonly #workers: Map<I, CallScope> = new Map();
  /** The items whose callbacks ignore their signal. They are not announced, so that another member requests them. */
  readonly #overdue: Set<I> = new Set();
  #items: Map<I, number> = new Map();
  #share: Set<number> = new Set();
  #duties: Duties = createDuties();
  /** An item that the stored share omits, so that the next plan gives it to a newcomer. */
  #offered: number | undefined;
  /** The members' current keys. */
  #state: GroupKeys = new Map();
  /** The members' keys right after the latest change of a list. */
  #snapshot: GroupKeys = new Map();
  #plan: Plan = new Map();
  #plannedFrom: GroupKeys | undefined;
  /** Counts the changes of lists and the arrivals of newcomers. */
  #changes = 0;
  /** The members that must respond or leave before this one announces its list. It is null until the first listing. */
  #awaited: Set<string> | null = null;
  #cancelProbation: (() => void) | undefined;

  constructor(setup: Setup<V, I>, call: CallScope, keys: Namespace<Uint8Array>, identity: Identity) {
    const { core, subject } = setup;
    this.#setup = setup;
    this.#call = call;
    this.#ports = core.dispatcher.ports;
    this.#keys = keys;
    this.#identity = identity;
    this.#failures = new Failures(
      this.#ports,
      call.signal,
      (hash) => this.#share.has(hash),
      () => {
        this.#publishFailures();
        this.#runTrials();
      },
    );
    this.#warn = limitWarnings(this.#ports.clock, core.warn, ({ message }) => `${subject} continues, but ${message}`);
  }

  async run(source: DistributedItems<I>): Promise<never> {
    const { signal } = this.#call;
    const { refreshMs } = this.#setup.options;
    const items =
      typeof source === 'function' ? pollLists(source, this.#ports.timers, signal, this.#warn, refreshMs) : source;
    if (Symbol.asyncIterator in Object(items))
      this.#readLists(items as AsyncIterable<unknown>).catch((error) => this.#call.end(error));
    else this.#join(items);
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
      this.#failures.retain(new Set(this.#items.values()));
      this.#announce();
      this.#rebalance(); // Removed items must stop even if the announcement fails.
    }
  }

  async #watchMembers(): Promise<void> {
    let isListing = true;
    let listed = new Map<string, Buffer | null>();
    for await (const update of this.#keys.watch({ prefix: '', signal: this.#call.signal })) {
      if (update.type === 'reset') listed = new Map();
      if (update.type === 'synced' && isListing) this.#onListed(listed);
      isListing = update.type === 'reset' || (isListing && update.type !== 'synced');
      for (const event of update.type === 'changes' ? update.events : []) {
        const { type, key } = event;
        const value = event.error ? null : event.value;
        const isNew = !listed.has(key);
        if (type === 'put') listed.set(key, value && Buffer.from(value));
        else listed.delete(key);
        if (!isListing) this.#onKeyChanged(key, isNew);
      }
    }
  }

  /**
   * Handles a listing of the members' keys. A newcomer first stores an empty share, and joins when all members have
   * responded to that or have left. Otherwise, each restart in a crash loop would take another share, because a crashed
   * member retains its share for a lease.
   */
  #onListed(keys: GroupKeys): void {
    this.#state = keys;
    const isFirst = this.#awaited === null;
    this.#awaited = new Set(isFirst ? listMembers(keys) : []);
    if (this.#awaited.size > 0 && !this.#call.signal.aborted) {
      const { leaseMs = this.#setup.core.settings.leaseMs } = this.#setup.options;
      const [{ timers }, { signal }, silent] = [this.#ports, this.#call, this.#awaited];
      this.#cancelProbation = afterOrOnAbort(timers, Math.min(RESPONSE_MS, leaseMs), signal, (isAborted) => {
        if (isAborted || isNeeded(keys, silent, this.#items.values())) return this.#endProbation();
        this.#cancelProbation = afterOrOnAbort(timers, Math.max(0, leaseMs - RESPONSE_MS), signal, () =>
          this.#endProbation(),
        );
      });
      this.#publishShare();
    }
    // A listing does not show the state from which the others have planned, so all members must plan again.
    else this.#endProbation();
  }

  #endProbation(): void {
    this.#cancelProbation?.();
    this.#awaited?.clear();
    this.#announce();
  }

  #onKeyChanged(key: string, isNew: boolean): void {
    const id = idOf(key);
    const hasLeft = key.startsWith(ITEMS_PREFIX) && !this.#state.has(key);
    if (this.#awaited?.size && (hasLeft || this.#state.has(key))) {
      // A newcomer also replaces a member that has responded and then left, as in a deployment.
      if (this.#awaited.delete(id) ? this.#awaited.size === 0 : hasLeft) this.#endProbation();
    }
    if (key.startsWith(ITEMS_PREFIX)) {
      this.#changes += 1;
      this.#snapshot = new Map(this.#state);
      this.#rebalance();
    } else if (isFailuresKey(key)) this.#rebalance();
    else if (isNew && !this.#state.has(ITEMS_PREFIX + id)) {
      this.#changes += 1;
      if (this.#awaited?.size === 0) this.#publishShare();
    }
  }

  readonly #announce: () => void = this.#coalesce(async () => {
    if (this.#awaited?.size !== 0) return;
    await this.#publish(ITEMS_PREFIX + this.#identity.id, () =>
      [...this.#items].flatMap(([item, hash]) => (this.#overdue.has(item) ? [] : hash)),
    );
  });

  readonly #publishShare: () => void = this.#coalesce(async () => {
    await this.#publish(SHARE_PREFIX + this.#identity.id, () =>
      [...this.#share].filter((hash) => hash !== this.#offered),
    );
    if (this.#offered === undefined) return;
    await this.#pause(SETTLE_MS); // The next plan must start from the new shares of all members.
    this.#announce();
  });

  readonly #publishFailures: () => void = this.#coalesce(async () => {
    await this.#publish(failuresKeyOf(this.#identity.id), () => this.#failures.failing);
    await this.#pause(FAILURES_PAUSE_MS);
  });

  readonly #runTrials: () => void = this.#coalesce(() => this.#failures.runTrials());

  #publish(key: string, hashes: () => Iterable<number>): Promise<void> {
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
    for (let round = 0, seen = -1; seen !== this.#changes && round < SETTLE_ROUNDS_MAX; round += 1) {
      seen = this.#changes;
      await this.#pause(SETTLE_MS);
      this.#call.signal.throwIfAborted();
    }
    if (this.#plannedFrom !== this.#snapshot) this.#replan();
    this.#duties = assignDuties(this.#state, this.#plan, this.#identity.id, this.#duties);
    this.#failures.onOthersChanged(this.#duties);
    const moved = new KeyvalError('KV_ABORTED', `${this.#setup.subject} no longer assigns the item to this caller`);
    const surplus = [...this.#workers].filter(([item]) => !this.#isAssigned(item));
    await this.#inSlices(surplus, ([, worker]) => worker.end(moved));
    const assigned = [...this.#items.keys()].filter((item) => this.#isAssigned(item));
    await this.#inSlices(assigned, (item) => this.#workers.has(item) || this.#spawn(() => this.#work(item)));
  });

  #replan(): void {
    const { id, hasOtherGroups } = this.#identity;
    const [keys, plan, share, offered] = [this.#snapshot, this.#plan, this.#share, this.#offered];
    this.#plannedFrom = keys;
    this.#plan = planShares(keys);
    this.#share = new Set(this.#plan.get(id));
    // Otherwise, the first process to start would keep the extra item of each of its groups.
    if (hasOtherGroups && this.#plan.keys().some((member) => !plan.has(member)))
      this.#offered = findExtraItem(keys, this.#plan, id);
    else if (offered !== undefined && !readHashes(keys, SHARE_PREFIX + id).has(offered)) this.#offered = undefined;
    if ((offered ?? this.#offered) !== undefined || haveDifferentKeys(share, this.#share)) this.#publishShare();
  }

  #isAssigned(item: I): boolean {
    return !this.#call.signal.aborted && this.#duties.assigned.has(this.#items.get(item) ?? -1);
  }

  /** Acquires the item's lock and runs its callback, again after each loss or failure, while the item is assigned. */
  async #work(item: I): Promise<void> {
    const { core, name, subject, options } = this.#setup;
    const { clock } = this.#ports;
    const key = name + itemSuffix(name, String(item));
    const hash = this.#items.get(item) ?? -1;
    const warnOfItem = limitWarnings(clock, core.warn, ({ message }) => `${subject}: ${message}`);
    // When the client closes, `run` stops the workers in slices.
    const host = { dispatcher: core.dispatcher, onClose: () => () => undefined };
    while (this.#isAssigned(item)) {
      using worker = new CallScope(host, subject, undefined);
      this.#workers.set(item, worker);
      for (let waits = 0; waits < (this.#duties.assigned.get(hash) ?? 0); waits += 1)
        await this.#failures.backOff(hash, worker.signal);
      const request = { ...options, signal: worker.signal, fetch: false, label: 'distribute' };
      const lock = await this.#retry(worker, () => core.lock(key, request)).catch((error) => {
        if (!worker.signal.aborted) throw error;
      });
      if (lock === undefined) continue;
      const startMs = clock.monotonicMs();
      try {
        await using held = lock;
        if (held.held && this.#isAssigned(item) && !worker.signal.aborted)
          await this.#own(item, hash, held, worker.signal);
      } catch (cause) {
        // An outage causes one warning for all items.
        const warn = keyvalErrorsIn(cause).some(isOutage) ? this.#warn : warnOfItem;
        const onError = options.onError?.bind(undefined, cause, item);
        reportFailure(warn, `the callback for ${formatKey(String(item))} failed`, cause, onError);
        if (!worker.signal.aborted && this.#items.has(item))
          this.#failures.onError(hash, clock.monotonicMs() - startMs);
        await this.#failures.backOff(hash, worker.signal);
      }
    }
    this.#workers.delete(item);
  }

  async #own(item: I, hash: number, lock: Lock<V>, stop: AbortSignal): Promise<void> {
    const onEnd = this.#failures.onStart(hash, stop);
    try {
      await runItem(this.#setup, item, lock, stop, (ms) => {
        const text = `the callback for ${formatKey(String(item))} has ignored ownership.signal for ${ms} ms; pass that signal to all of its work, or limit the wait with stopTimeoutMs`;
        this.#warn(usage(text));
        this.#overdue.add(item);
        this.#announce();
      });
    } finally {
      onEnd?.();
      if (this.#overdue.delete(item)) this.#announce();
    }
  }

  #pause(ms: number): Promise<void> {
    return delay(this.#ports.timers.pauses ?? this.#ports.timers, ms, this.#call.signal);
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
