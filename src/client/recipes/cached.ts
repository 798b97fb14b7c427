/** Implements `cached`. Every call reads the key, and the calls of one client that miss share a flight. */
import { number, OptionTable } from '../../base/option-table.ts';
import { hasTrait, KeyvalError, withCaller } from '../../errors.ts';
import { delay, withTimeout } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { type RequestOptions, requestKinds, validateOptions } from '../input/request-options.ts';
import { runDetached } from '../locks/flows.ts';
import type { Lock } from '../locks/lock.ts';
import type { CachedEntry, Result } from '../namespaces/cached-entry.ts';
import type { Scope } from '../namespaces/scope.ts';
import { throwIfAborted } from '../requests/aborts.ts';
import { WARNING_INTERVAL_MS } from '../requests/error-classification.ts';
import { CallScope } from './call-scope.ts';
import { reportFailure } from './callback-failures.ts';
import { DURATION_MS_MAX, requireBody, requireInteger } from './names.ts';

/** The options of `cached`. `failFast` is on by default, and `signal` ends only this caller's wait. */
export interface CachedOptions extends RequestOptions {
  /** How long a computed value is fresh, in milliseconds. */
  readonly ttlMs: number;
  /** How much longer the value is served while one caller refreshes it, in milliseconds. The default is 0. */
  readonly staleMs?: number;
  /** How long the entire call may take, in milliseconds. The default is 30,000, and the maximum one hour. */
  readonly waitMs?: number;
}

/** This outlasts the default lease of a process that has crashed. Every computation gets at least this long. */
const WAIT_MS = 30_000;
const WAIT_MS_MAX = 3_600_000;
/** A placeholder lasts this many time limits, which allows for takeovers and late results. */
const CLAIM_LIMITS = 10;
/** Without this limit, a computation that waits for its own key would take over from itself forever. */
const TAKEOVERS_MAX = 3;
const REFRESH_PAUSE_MS = 1000;
const RECHECK_MS = 1000;
const CLOSE_CHECK_MS = 100;
const table = new OptionTable<CachedOptions>('cached', {
  ...requestKinds,
  ttlMs: number,
  staleMs: number,
  waitMs: number,
});

/** The errors that computations have thrown. They reach every caller unchanged. */
const sourceErrors = new WeakSet<KeyvalError>();

type OpenEntry = (scope: Scope<unknown>, key: Key, options: RequestOptions) => CachedEntry;

interface Job {
  readonly entry: CachedEntry;
  readonly compute: () => unknown;
  readonly staleMs: number;
  readonly storedMs: number;
  readonly limitMs: number;
  /** False once the call has ended. */
  isAwaited: boolean;
}

/** One attempt to obtain a missing value. Its times are values of `CachedCalls.#sequence`. */
interface Flight {
  /** The revision to replace. It is 0n if the key could not be claimed, and `unknown` if it could not be read. */
  revision: bigint | 'claiming' | 'unknown';
  readonly startedAt: number;
  endedAt: number;
  /** How many flights in a row have exceeded their limit before this one. */
  readonly takeovers: number;
  readonly result: Promise<Result>;
}

/** The latest flight of a key. It is retained for the calls whose read is pending when it ends. */
interface Slot extends Disposable {
  users: number;
  flight?: Flight;
}

/** @internal The `cached` calls of one client and all its namespaces. */
export class CachedCalls {
  readonly #core: ClientCore<unknown>;
  readonly #open: OpenEntry;
  readonly #slots: Map<string, Slot> = new Map();
  readonly #refreshes: Set<string> = new Set();
  readonly #warnedAtMs: Map<string, number> = new Map();
  #sequence = 0;

  constructor(core: ClientCore<unknown>, open: OpenEntry) {
    this.#core = core;
    this.#open = open;
  }

  async get(scope: Scope<unknown>, key: Key, options: CachedOptions, compute: () => unknown): Promise<unknown> {
    requireBody('cached(key, { ttlMs }, compute)', compute);
    validateOptions(table, options);
    const ttlMs = roundDuration('ttlMs', options?.ttlMs, DURATION_MS_MAX);
    const { staleMs = 0, signal } = options;
    const storedMs = ttlMs + (staleMs === 0 ? 0 : roundDuration('a non-zero staleMs', staleMs, DURATION_MS_MAX));
    const waitMs = roundDuration('waitMs', options.waitMs ?? WAIT_MS, WAIT_MS_MAX);
    const entry = this.#open(scope, key, options);
    const job = { entry, compute, staleMs, storedMs, limitMs: Math.max(waitMs, WAIT_MS), isAwaited: true };
    const { timers } = this.#core.dispatcher.ports;
    const limit = { timers, ms: waitMs, signal, timeoutError: () => lateError(entry, waitMs) };
    try {
      return await withTimeout(this.#obtain(job, signal), limit);
    } catch (error) {
      throw sourceErrors.has(error as KeyvalError) ? error : withCaller(error);
    } finally {
      job.isAwaited = false;
    }
  }

  async #obtain(job: Job, signal: AbortSignal | undefined): Promise<unknown> {
    const { entry, staleMs } = job;
    using slot = this.#useSlot(entry.key);
    let takeovers = 0;
    for (let calledAt = ++this.#sequence; ; ) {
      const reading = await entry.read(signal).catch((error) => this.#bypass(entry, error));
      throwIfAborted(signal);
      if (reading?.hit) {
        // A refresh runs concurrently with its caller, so it must not re-enter that caller's locks.
        if (staleMs > 0 && reading.hit.leftMs <= staleMs) void runDetached(() => this.#refresh(job, reading.revision));
        return reading.hit.value;
      }
      const revision = reading?.revision ?? 'unknown';
      const latest = slot.flight;
      const isJoined =
        latest !== undefined &&
        calledAt < latest.endedAt &&
        (calledAt < latest.startedAt || latest.revision === 'claiming' || latest.revision === revision);
      const flight = isJoined ? latest : this.#startFlight(job, revision, takeovers);
      // Without a claim, a delete since the start of the flight would go unnoticed, so this call needs the next one.
      const isOutdated = flight.revision === 0n && flight.startedAt < calledAt;
      const result = await flight.result.catch((error) => {
        // A call that has time left takes over from a flight that has exceeded its limit.
        const isLate = error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY' && !sourceErrors.has(error);
        takeovers = flight.takeovers + 1;
        if (!(isLate && isJoined && job.isAwaited) || takeovers > TAKEOVERS_MAX) throw error;
        return undefined;
      });
      try {
        if (result !== undefined && !isOutdated) return await entry.decode(result, signal);
      } catch (error) {
        // The flight may belong to a namespace with another schema.
        if (!isJoined) throw error;
      }
      calledAt = flight.endedAt;
    }
  }

  #useSlot(key: Key): Slot {
    const name = keyText(key);
    const slot: Slot = this.#slots.get(name) ?? {
      users: 0,
      [Symbol.dispose]: () => void (--slot.users === 0 && this.#slots.delete(name)),
    };
    this.#slots.set(name, slot);
    slot.users += 1;
    return slot;
  }

  #startFlight(job: Job, revision: Flight['revision'], takeovers: number): Flight {
    const slot = this.#useSlot(job.entry.key);
    const { promise, resolve } = Promise.withResolvers<Result>();
    const flight: Flight = { revision, startedAt: ++this.#sequence, endedAt: Infinity, takeovers, result: promise };
    slot.flight = flight;
    const onEnd = (): void => {
      flight.endedAt = ++this.#sequence;
      slot[Symbol.dispose]();
    };
    resolve(this.#fill(job, flight).finally(onEnd));
    return flight;
  }

  /** Returns the result of another process, or else computes it. */
  async #fill(job: Job, flight: Flight): Promise<Result> {
    const { entry } = job;
    let revision = typeof flight.revision === 'bigint' ? flight.revision : 0n;
    let lock: Lock<unknown> | null = null;
    let awaited = 0n;
    const preparing = this.#core.drain.enter([]);
    try {
      while (flight.revision !== 'unknown') {
        if (revision === 0n) {
          flight.revision = 'claiming';
          revision = await entry.claim(CLAIM_LIMITS * job.limitMs);
        }
        flight.revision = revision;
        // Read locks wake all waiters together. If there is still no value, they queue, or they would block each other.
        lock = await entry.lock(revision, awaited === revision ? {} : { waitMs: 0 });
        if (lock === null) {
          awaited = revision;
          release(await entry.lock(revision, { mode: 'read' }));
        }
        const reading = await entry.read();
        if (reading.hit) {
          release(lock);
          return reading.hit.result;
        }
        if (lock !== null && reading.revision === revision) break;
        revision = reading.revision;
        lock = release(lock);
      }
    } catch (error) {
      lock = release(lock);
      // A closing client computes without the lock. A wait for another process ends, unless a callback may need the value.
      const { state, awaitsCallback } = this.#core.drain;
      const isClosing = (error as KeyvalError | null)?.code === 'KV_CLOSED' && state === 'draining';
      const isNeeded = isClosing && (revision !== awaited || awaitsCallback);
      if (revision !== awaited && !isNeeded && !isBypassed(error)) await entry.unclaim(revision);
      flight.revision = revision;
      if (!isNeeded) this.#bypass(entry, error);
    } finally {
      preparing[Symbol.dispose]();
    }
    const computed = this.#compute(job, revision, lock, revision === awaited).then(({ result }) => result);
    return (revision === 0n ? computed : this.#firstResult(entry, computed)).finally(() => release(lock));
  }

  /** Returns the computed result, or one that is stored sooner, as by a computation that has exceeded its limit. */
  async #firstResult(entry: CachedEntry, computed: Promise<Result>): Promise<Result> {
    for (;;) {
      const result = await withTimeout(computed, { timers: this.#core.dispatcher.ports.timers, ms: RECHECK_MS });
      if (result !== undefined) return result;
      const stored = entry.read().then(
        ({ hit }) => hit?.result,
        () => undefined,
      );
      const first = await Promise.race([computed, stored]);
      if (first !== undefined) return first;
    }
  }

  /** Computes and stores the value. If that takes too long, this fails, but a late result is still stored. */
  async #compute(
    job: Job,
    revision: bigint,
    lock: Lock<unknown> | null,
    isClaimedByOther = false,
  ): Promise<{ result: Result; isStored: boolean }> {
    const { entry, compute, storedMs, limitMs } = job;
    const { drain, dispatcher, onClose } = this.#core;
    const { timers } = dispatcher.ports;
    const work = drain.track(async () => {
      let isStored = false;
      try {
        const result = await entry.encode(await runSource(compute));
        if (revision !== 0n)
          isStored =
            (await entry.store(revision, result, storedMs).catch((error) => this.#bypass(entry, error))) ?? false;
        return { result, isStored };
      } finally {
        if (!isStored && (lock?.held ?? (revision !== 0n && !isClaimedByOther))) await entry.unclaim(revision);
      }
    });
    const closing = Promise.withResolvers<Awaited<typeof work>>();
    const unlisten = onClose(() => closing.resolve(this.#untilClosed(job, work)));
    const limit = { timers, ms: limitMs, timeoutError: () => lateError(entry, limitMs) };
    return withTimeout(Promise.race([work, closing.promise]), limit).finally(unlisten);
  }

  /** Waits for a computation of a closing client, for one timeout or as long as `close` waits for it. */
  async #untilClosed<T extends object>({ entry, limitMs }: Job, work: Promise<T>): Promise<T> {
    const { drain, dispatcher, settings } = this.#core;
    for (let ms = Math.min(settings.timeoutMs, limitMs); ; ms = CLOSE_CHECK_MS) {
      const result = await withTimeout(work, { timers: dispatcher.ports.timers, ms });
      if (result !== undefined) return result;
      if (drain.state === 'ended')
        throw new KeyvalError('KV_CLOSED', `the client was closed during the computation of ${formatKey(entry.key)}`);
    }
  }

  /** Replaces a stale value. After a failure it retains the lock for a while, so that all processes pause. */
  async #refresh(job: Job, revision: bigint): Promise<void> {
    const { entry } = job;
    const name = `${revision}/${keyText(entry.key)}`;
    if (this.#refreshes.has(name) || this.#core.drain.state !== 'open') return;
    this.#refreshes.add(name);
    using call = new CallScope(this.#core, 'a refresh', undefined);
    let lock: Lock<unknown> | null = null;
    let isDone = false;
    try {
      lock = await entry.lock(revision, { waitMs: 0 });
      isDone = lock !== null && (await entry.read()).revision !== revision;
      if (lock !== null && !isDone) {
        const work = this.#compute(job, revision, lock);
        this.#core.dispatcher.ports.timers.holdDuring?.(work);
        isDone = (await work).isStored;
      }
    } catch (cause) {
      const failure = `cached could not refresh ${formatKey(entry.key)}, and serves the stale value until it expires`;
      if (!call.signal.aborted) reportFailure(this.#core.warn, failure, cause);
    }
    if (!isDone) await delay(this.#core.dispatcher.ports.timers, REFRESH_PAUSE_MS, call.signal);
    release(lock);
    this.#refreshes.delete(name);
  }

  /** Rethrows `cause`, unless the call can continue without the cluster. */
  #bypass(entry: CachedEntry, cause: unknown): undefined {
    if (!isBypassed(cause)) throw cause;
    const nowMs = this.#core.dispatcher.ports.clock.monotonicMs();
    if (nowMs - (this.#warnedAtMs.get(cause.code) ?? -Infinity) < WARNING_INTERVAL_MS) return;
    this.#warnedAtMs.set(cause.code, nowMs);
    const text = `cached cannot share the value of ${formatKey(entry.key)}, so each process computes it: ${cause.message}`;
    this.#core.warn(new KeyvalError(cause.code, text, { cause }));
  }
}

/** Rounds a duration up, because one with jitter is rarely an integer. Throws KV_USAGE if it is out of range. */
function roundDuration(name: string, ms: number, max: number): number {
  const rounded = ms > 0 ? Math.ceil(ms) : ms;
  requireInteger('cached', name, rounded, max);
  return rounded;
}

async function runSource(compute: () => unknown): Promise<unknown> {
  try {
    return await compute();
  } catch (error) {
    if (error instanceof KeyvalError) sourceErrors.add(error);
    throw error;
  }
}

/** Starts to release a lock. Its loss is harmless, and no caller has to wait for the reply. */
function release(lock: Lock<unknown> | null): null {
  lock?.release().catch(() => undefined);
  return null;
}

function lateError({ key }: CachedEntry, waitMs: number): KeyvalError {
  const text = `the value of ${formatKey(key)} was not read or computed within ${waitMs} ms; check its source and the cluster, and that the computation does not wait for its own key, or raise waitMs`;
  return new KeyvalError('KV_LOCK_BUSY', text);
}

/** Returns true if the cluster cannot cache a value, although the call and its permissions are in order. */
function isBypassed(error: unknown): error is KeyvalError {
  if (!(error instanceof KeyvalError)) return false;
  const { code } = error;
  return hasTrait(code, 'outage') || hasTrait(code, 'transient') || hasTrait(code, 'unstorable');
}
