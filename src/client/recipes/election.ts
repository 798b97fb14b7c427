/** Implements `lead` and `leaders`. The leader holds an ordinary lock and writes its key as an ephemeral key (C23). */

import { anything, number, OptionTable, signal, text } from '../../base/option-table.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type { ClientCore } from '../client-core.ts';
import { fenceNamed } from '../input/fence.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { LockOptions } from '../input/lock-options.ts';
import { requireBody, requireName } from '../input/recipe-names.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import type { Lock } from '../locks/lock.ts';
import { isOutage, isUnavailable, keyvalErrorsIn, limitWarnings } from '../requests/error-classification.ts';
import { withoutValue } from '../requests/scan-entries.ts';
import { startKinds } from '../watch/feed-stream.ts';
import type { MirrorOptions, WatchEvent, WatchOptions } from '../watch/updates.ts';
import type { Watch } from '../watch/watch.ts';
import { CallScope, unavailableError, unwrapAbort } from './call-scope.ts';
import { clientValues, type EphemeralValues } from './ephemeral-values.ts';
import type { StateView } from './state-view.ts';
import { statesOf } from './states.ts';

/** The options of `lead`. `leaseMs`, `delayMs` and `label` have the same meaning as for a lock. */
export interface LeadOptions<V = string> extends Pick<LockOptions, 'leaseMs' | 'delayMs' | 'label'> {
  /** The value that observers see while this caller leads, such as its address. It may have at most 64 KiB. */
  readonly value: V;
  /** Ends the campaign. If the caller is leading, it aborts the body's signal, and the call waits for the body. */
  readonly signal?: AbortSignal;
  /** How long each campaign may take, in milliseconds; 0 tries only once. By default, there is no limit. */
  readonly waitMs?: number;
}

/** One term of a leader, as passed to the body of `lead`. Pass it as the `fence` of writes. */
export interface Leadership<V = string> {
  /** The name of the election, which is also the key of its lock. */
  readonly key: string;
  /** The key of the lock with its namespace's prefix, which identifies the lock to an external resource. */
  readonly fullKey: string;
  /** The fencing token. It is greater than that of every earlier term. */
  readonly token: bigint;
  /** Aborts when the leadership is lost, an outage fails the body, the caller's signal aborts or the client closes. */
  readonly signal: AbortSignal;
  /** True until the term ends. Reading this property checks the lease against the local clock. */
  readonly held: boolean;
  /**
   * Changes the value that observers see for the rest of this term.
   * @throws KeyvalError the errors of `Lock.put`.
   * @example
   * ```ts
   * await kv.lead('indexer', { value: 'starting' }, (leadership) => leadership.update('ready'));
   * ```
   */
  update(value: V, options?: RequestOptions): Promise<void>;
}

/** The current leader of an election, as `leaders` reports it. */
export interface Leader<V = string> {
  /**
   * The value that the leader has published.
   * @throws KeyvalError `error` on access, if that is set.
   */
  readonly value: V;
  /** Set if the codec cannot decode the value. */
  readonly error?: KeyvalError;
  /** The revision of that value. It grows with each new leader and each update. */
  readonly revision: bigint;
}

const leadTable = new OptionTable<LeadOptions<unknown>>('lead', {
  value: anything,
  signal,
  waitMs: number,
  leaseMs: number,
  delayMs: number,
  label: text,
});
const leadersTable = new OptionTable<MirrorOptions>('leaders', startKinds);
const updateTable = new OptionTable<RequestOptions>('leadership.update', requestKinds);
const LOST: unique symbol = Symbol('lost');
/** How long a campaign may exceed `waitMs`, so that the node's reply or the error of an outage can still arrive. */
const GRACE_MS = 400;

/** @internal Campaigns and runs `body` until it returns during a term, or throws an error that no outage explains. */
export async function lead<V, T>(
  core: ClientCore<V>,
  view: StateView,
  name: string,
  options: LeadOptions<V>,
  body: (leadership: Leadership<V>) => Promise<T> | T,
  values: EphemeralValues<V> = clientValues(core, name),
): Promise<T> {
  requireName('lead', name);
  if (typeof options === 'function')
    throw usage("lead requires options before its function, as in lead(name, { value: 'host-1' }, body)");
  requireBody('lead(name, { value }, body)', body);
  validateOptions(leadTable, options);
  if (options?.value === undefined)
    throw usage('lead requires the option value, which identifies the leader to observers');
  const { value, signal, waitMs = Number.POSITIVE_INFINITY, ...lockOptions } = options;
  if (!(waitMs >= 0)) throw usage(`waitMs must be 0 or more, got ${waitMs}`);
  const validated = values.validate(value, options);
  if (validated) await validated;
  const subject = `the campaign for ${formatKey(name)}`;
  using call = new CallScope(core, `lead(${formatKey(name)})`, signal);
  call.endOnDrain(core);
  const warn = limitWarnings(
    core.dispatcher.ports.clock,
    core.warn,
    ({ message }) =>
      `the leader of ${formatKey(name)} has resigned and campaigns again, because a request failed: ${message}`,
  );
  const warnOfMemory = limitWarnings(
    core.dispatcher.ports.clock,
    core.warn,
    ({ message }) => `${subject} continues, but the cluster has no memory for it at present: ${message}`,
  );
  const campaignOptions = { ...lockOptions, label: lockOptions.label ?? 'election', waitMs, signal: call.signal };
  for (let hasFailed = false; ;) {
    if (hasFailed) await call.backOff();
    hasFailed = false;
    call.signal.throwIfAborted();
    await using lock = await campaignWithin(core, values, name, value, campaignOptions, warnOfMemory);
    call.signal.throwIfAborted();
    if (!lock.held) continue;
    using term = new CallScope(core, subject, undefined);
    term.endOn(call.signal);
    term.endOn(lock.signal);
    try {
      const result = await core.drain.track(() => runTerm(view, lock, term.signal, body), [lock]);
      // Closing the client ends the leadership, even if the body returns before the lock is marked as lost.
      if (result !== LOST && call.signal.reason?.code !== 'KV_CLOSED') return result;
    } catch (error) {
      const outage = keyvalErrorsIn(error).find(isUnavailable);
      if (outage === undefined) throw error;
      if (!call.signal.aborted) warn(outage);
      term.end(outage);
      hasFailed = true;
    }
  }
}

/**
 * Campaigns until `waitMs` has elapsed, across outages and while the reserves of a full cluster are exhausted. If `waitMs`
 * is 0, it tries once, within the client's timeout.
 */
async function campaignWithin<V>(
  core: ClientCore<V>,
  values: EphemeralValues<V>,
  name: string,
  value: V,
  options: LockOptions & { readonly waitMs: number; readonly signal: AbortSignal },
  warnOfMemory: (error: KeyvalError) => void,
): Promise<Lock<V>> {
  const { waitMs } = options;
  const { clock } = core.dispatcher.ports;
  const untilMs = clock.monotonicMs() + waitMs;
  const subject = `the campaign for ${formatKey(name)}`;
  const failure = `${subject} did not succeed within ${waitMs} ms`;
  using scope = new CallScope(core, subject, undefined);
  scope.endOn(options.signal);
  if (waitMs === 0) return await scope.retry(() => campaign(values, name, value, options), untilMs);
  const errorAfter = (last: unknown): KeyvalError => (lacksMemory(last) ? last : unavailableError(failure, last));
  const { allowanceMs } = core.dispatcher.availability;
  scope.endAfter(waitMs + GRACE_MS + allowanceMs, () => errorAfter(scope.lastOutage));
  const attempt = (): Promise<Lock<V>> => {
    const leftMs = Math.max(0, Math.ceil(untilMs - clock.monotonicMs()));
    const timeoutMs = Math.min(core.settings.timeoutMs, leftMs + GRACE_MS / 2 + allowanceMs);
    return campaign(values, name, value, { ...options, waitMs: leftMs, timeoutMs, signal: scope.signal });
  };
  try {
    return await scope.retry(attempt, untilMs, (error) => {
      if (lacksMemory(error)) warnOfMemory(error);
      return lacksMemory(error) || isOutage(error);
    });
  } catch (error) {
    throw isOutage(error) ? errorAfter(error) : error;
  }
}

function lacksMemory(error: unknown): error is KeyvalError {
  return error instanceof KeyvalError && error.code === 'KV_OUT_OF_MEMORY';
}

/** Acquires the lock and publishes the value. */
async function campaign<V>(
  values: EphemeralValues<V>,
  name: string,
  value: V,
  options: LockOptions & { readonly signal: AbortSignal },
): Promise<Lock<V>> {
  const lock = await values.lock(name, { ...options, fetch: false });
  try {
    await lock.put(value, { ephemeral: true, signal: options.signal });
    lock.assertHeld(); // A loss before the term starts belongs to this campaign, and must not restart its `waitMs`.
    return lock;
  } catch (error) {
    await lock[Symbol.asyncDispose]();
    throw error;
  }
}

/** Runs the body once. Returns LOST instead of its result or error if the leadership was lost in the meantime. */
async function runTerm<V, T>(
  view: StateView,
  lock: Lock<V>,
  signal: AbortSignal,
  body: (leadership: Leadership<V>) => Promise<T> | T,
): Promise<T | typeof LOST> {
  try {
    const result = await body({
      ...fenceNamed(lock.key as string, lock.grant),
      signal,
      get held() {
        return lock.held;
      },
      update: async (value, options) => {
        validateOptions(updateTable, options);
        await lock.put(value, { ...options, ephemeral: true });
      },
    });
    return lock.held ? result : LOST;
  } catch (error) {
    if (!lock.held || (await isFencedOut(view, lock, error)) || !lock.held) return LOST;
    throw unwrapAbort(error, signal);
  }
}

/**
 * Returns true if `error` reports a rejected fence and the cluster cannot confirm the leadership. The error can arrive
 * before the notice that the leadership is lost, but it may also concern another lock.
 */
async function isFencedOut(view: StateView, lock: Lock<unknown>, error: unknown): Promise<boolean> {
  if (!keyvalErrorsIn(error).some(({ code }) => code === 'KV_FENCED')) return false;
  return view.touch(lock.grant.key, { fence: lock }).then(() => false, isOutage);
}

/** @internal Returns the leaders of an election. Each loop over the result has its own watch. */
export function leaders<V>(
  client: { watch(options: WatchOptions): Watch<V> },
  name: string,
  options: MirrorOptions,
): AsyncIterable<Leader<V> | null> {
  requireName('leaders', name);
  validateOptions(leadersTable, options);
  return { [Symbol.asyncIterator]: () => followLeaders(client.watch({ ...options, key: name })) };
}

function leaderOf<V>(event: WatchEvent<V>): Leader<V> {
  const { revision, error } = event;
  return error === undefined
    ? { value: event.value as V, revision }
    : withoutValue({ value: null as V, revision }, error);
}

function followLeaders<V>(watch: Watch<V>): AsyncIterator<Leader<V> | null, void, undefined> {
  const states = statesOf(watch);
  let reported: bigint | null = null;
  return {
    async next() {
      for (let step = await states.next(); step.done !== true; step = await states.next()) {
        const [event] = step.value.values();
        if (reported === (event?.revision ?? 0n)) continue;
        reported = event?.revision ?? 0n;
        return { value: event === undefined ? null : leaderOf(event) };
      }
      return { done: true, value: undefined };
    },
    // Unlike that of a generator, this `return` also ends a `next` that is waiting.
    return: () => watch.close().then(() => ({ done: true, value: undefined })),
  };
}
