/** Computes and stores the missing and stale values of `cached`, in coordination with other processes (C47). */
import { hasTrait, KeyvalError } from '../../errors.ts';
import { delay, withTimeout } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import { formatKey } from '../input/key-in-errors.ts';
import type { Lock } from '../locks/lock.ts';
import type { CachedEntry, Result } from '../namespaces/cached-entry.ts';
import { WARNING_INTERVAL_MS } from '../requests/error-classification.ts';
import { type CachedSettings, storedMsOf } from './cached-options.ts';
import { CallScope } from './call-scope.ts';
import { reportFailure } from './callback-failures.ts';

/** The TTL of a placeholder, as a multiple of a computation's time limit. It allows for takeovers and late results. */
const CLAIM_LIMITS = 10;
const REFRESH_PAUSE_MS = 1000;
const RECHECK_MS = 1000;
const CLOSE_CHECK_MS = 100;

/** @internal The errors that computations have thrown. They reach every caller unchanged. */
export const sourceErrors: WeakSet<KeyvalError> = new WeakSet();

/** @internal The arguments of a call. */
export interface Job {
  readonly entry: CachedEntry;
  readonly compute: () => unknown;
  readonly settings: CachedSettings;
}

/** @internal The state of a flight, which decides whether a call can join it. */
export interface Progress {
  /** The revision to replace. It is 0n if the key could not be claimed, and `unknown` if it could not be read. */
  revision: bigint | 'claiming' | 'unknown';
  /** False if the flight is computing, or will do so even if another process holds the lock. */
  mayWait: boolean;
}

/** @internal */
export class CachedComputations {
  readonly #core: ClientCore<unknown>;
  readonly #refreshes: Set<string> = new Set();
  readonly #warnedAtMs: Map<string, number> = new Map();

  constructor(core: ClientCore<unknown>) {
    this.#core = core;
  }

  /**
   * Returns the result of another process, or else computes it. Returns undefined if the key was invalidated before
   * either happened, which is possible only if the flight may wait.
   */
  async fill(job: Job, flight: Progress): Promise<Result | undefined> {
    const { entry } = job;
    let revision = typeof flight.revision === 'bigint' ? flight.revision : 0n;
    let lock: Lock<unknown> | null = null;
    let awaited = 0n;
    const preparing = this.#core.drain.enter([]);
    try {
      while (flight.revision !== 'unknown') {
        if (revision === 0n) {
          flight.revision = 'claiming';
          revision = await entry.claim(CLAIM_LIMITS * job.settings.limitMs);
        }
        flight.revision = revision;
        // Read locks wake all waiters together. If there is still no value, they queue, or they would block each other.
        lock = await entry.lock(revision, awaited === revision ? {} : { waitMs: 0 });
        if (lock === null) {
          awaited = revision;
          if (flight.mayWait) release(await entry.lock(revision, { mode: 'read' }));
        }
        const reading = await entry.read();
        if (reading.hit) {
          release(lock);
          return reading.hit.result;
        }
        if (!flight.mayWait || (lock !== null && reading.revision === revision)) break;
        lock = release(lock);
        if (reading.revision !== revision) return undefined;
      }
    } catch (error) {
      lock = release(lock);
      // A closing client computes without the lock. A wait for another process ends, unless a callback may need the
      // value.
      const { isWaiting, awaitsCallback } = this.#core.drain;
      const isClosing = (error as KeyvalError | null)?.code === 'KV_CLOSED' && isWaiting;
      const isNeeded = isClosing && (revision !== awaited || awaitsCallback);
      if (revision !== awaited && !isNeeded && !isBypassed(error)) await entry.unclaim(revision);
      flight.revision = revision;
      if (!isNeeded) this.bypass(job, error);
    } finally {
      preparing[Symbol.dispose]();
    }
    flight.mayWait = false;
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
    const { entry, compute, settings } = job;
    const { limitMs } = settings;
    const { drain, dispatcher, onClose } = this.#core;
    const { timers } = dispatcher.ports;
    const work = drain.track(async () => {
      let isStored = false;
      try {
        const start = entry.observe();
        const value = await runSource(compute);
        const result = await entry.encode(value);
        const storing = entry.store(revision, result, storedMsOf(settings, value), start);
        isStored = (await storing.catch((error) => this.bypass(job, error))) ?? false;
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
  async #untilClosed<T extends object>({ entry, settings: { limitMs } }: Job, work: Promise<T>): Promise<T> {
    const { drain, dispatcher, settings } = this.#core;
    for (let ms = Math.min(settings.timeoutMs, limitMs); ; ms = CLOSE_CHECK_MS) {
      const result = await withTimeout(work, { timers: dispatcher.ports.timers, ms });
      if (result !== undefined) return result;
      if (drain.phase === 'ended')
        throw new KeyvalError('KV_CLOSED', `the client was closed during the computation of ${formatKey(entry.key)}`);
    }
  }

  /** Replaces a stale value. After a failure it retains the lock for a while, so that all processes pause. */
  async refresh(job: Job, revision: bigint): Promise<void> {
    const { entry } = job;
    const name = `${revision}/${entry.name}`;
    if (this.#refreshes.has(name) || this.#core.drain.phase !== 'open') return;
    this.#refreshes.add(name);
    using call = new CallScope(this.#core, 'a refresh', undefined);
    call.endOnDrain(this.#core);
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
  bypass({ entry, settings }: Job, cause: unknown): undefined {
    if (!isBypassed(cause)) throw cause;
    const nowMs = this.#core.dispatcher.ports.clock.monotonicMs();
    if (nowMs - (this.#warnedAtMs.get(cause.code) ?? -Infinity) < WARNING_INTERVAL_MS) return;
    this.#warnedAtMs.set(cause.code, nowMs);
    const action = settings.fallbackMs > 0 ? 'computes it or serves its last value' : 'computes it';
    const text = `cached cannot share the value of ${formatKey(entry.key)}, so each process ${action}: ${cause.message}`;
    this.#core.warn(new KeyvalError(cause.code, text, { cause }));
  }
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

/** @internal */
export function lateError({ key }: CachedEntry, waitMs: number): KeyvalError {
  const text = `the value of ${formatKey(key)} was not read or computed within ${waitMs} ms; check its source and the cluster, and that the computation does not wait for its own key, or raise waitMs`;
  return new KeyvalError('KV_LOCK_BUSY', text);
}

/** Returns true if the cluster cannot cache a value, although the call and its permissions are in order. */
function isBypassed(error: unknown): error is KeyvalError {
  if (!(error instanceof KeyvalError)) return false;
  const { code } = error;
  return hasTrait(code, 'outage') || hasTrait(code, 'transient') || hasTrait(code, 'unstorable');
}
