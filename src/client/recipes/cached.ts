/** Implements `cached`. Every call reads the key, and the calls of one client that miss share a flight. */
import { Bag } from '../../base/bag.ts';
import { KeyvalError, withCaller } from '../../errors.ts';
import { withTimeout } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import type { Key } from '../input/key-buffer.ts';
import { requireBody } from '../input/recipe-names.ts';
import type { RequestOptions } from '../input/request-options.ts';
import { runDetached } from '../locks/flows.ts';
import type { CachedEntry, Reading, Result } from '../namespaces/cached-entry.ts';
import type { Scope } from '../namespaces/scope.ts';
import { throwIfAborted } from '../requests/aborts.ts';
import { CachedComputations, type Job, lateError, type Progress, sourceErrors } from './cached-computations.ts';
import { type CachedOptionsFor, cachedSettings } from './cached-options.ts';

/**
 * The maximum number of takeovers in a row. Without this limit, a computation that waits for its own key would take
 * over from itself forever.
 */
const TAKEOVERS_MAX = 3;
/**
 * How many of a call's waits an invalidation may make futile before the call stops waiting for other processes. With 1,
 * a single invalidation would send every waiting process to the source.
 */
const FUTILE_WAITS_MAX = 2;
/**
 * The number of concurrent flights of a key at which new calls first wait, for a limited time, for one to end. A key
 * can have several, because each invalidation needs a new flight.
 */
const FLIGHTS_MAX = 3;
const VACANCY_WAIT_MS = 1000;

type OpenEntry = (scope: Scope<unknown>, key: Key, options: RequestOptions) => CachedEntry;

/** One call of `cached`. The times of calls and flights are values of `CachedCalls.#sequence`. */
interface Call extends Job {
  readonly startedAt: number;
  /** False once the call has ended. */
  isAwaited: boolean;
  futileWaits: number;
  takeovers: number;
  /** True if the call has outlasted a flight that was aborted. */
  hasSeenAbort: boolean;
  slot: Slot | null;
  /** The index in `CachedCalls.#withoutSlot`. */
  place: number;
}

/** One attempt to obtain a missing value. */
interface Flight extends Progress {
  /** The call whose computation the flight uses. */
  readonly owner: Call;
  /** With `fallbackMs`, how many invalidations of the key the client knew at the start. */
  readonly invalidations: number | undefined;
  readonly startedAt: number;
  endedAt: number;
  /** How many flights in a row have exceeded their limit before this one. */
  readonly takeovers: number;
  readonly result: Promise<Result | undefined>;
  /** The calls that continue after the flight was aborted. */
  readonly survivors: { readonly startedAt: number; resume(): void }[];
}

/** The latest flight of a key. It is retained for the calls whose read is pending when it ends. */
interface Slot {
  users: number;
  flight: Flight | null;
  /** The number of flights that have not ended. */
  running: number;
  /** The wait of the calls that have found `FLIGHTS_MAX` flights. */
  vacancy: { readonly ended: Promise<unknown>; end(): void } | null;
}

/** @internal The `cached` calls of one client and all its namespaces. */
export class CachedCalls {
  readonly #core: ClientCore<unknown>;
  readonly #open: OpenEntry;
  readonly #slots: Map<string, Slot> = new Map();
  /** The calls that have not looked up their slot. A call needs it only once a flight ends, so most hits never do. */
  readonly #withoutSlot: Bag<Call> = new Bag();
  readonly #computations: CachedComputations;
  #sequence = 0;

  constructor(core: ClientCore<unknown>, open: OpenEntry) {
    this.#core = core;
    this.#open = open;
    this.#computations = new CachedComputations(core);
  }

  async get(
    scope: Scope<unknown>,
    key: Key,
    options: CachedOptionsFor<never>,
    compute: () => unknown,
  ): Promise<unknown> {
    requireBody('cached(key, { ttlMs }, compute)', compute);
    const settings = cachedSettings(options);
    const { waitMs, signal } = settings;
    const entry = this.#open(scope, key, options);
    const startedAt = ++this.#sequence;
    const call: Call = {
      entry,
      compute,
      settings,
      startedAt,
      isAwaited: true,
      futileWaits: 0,
      takeovers: 0,
      hasSeenAbort: false,
      slot: null,
      place: -1,
    };
    const { timers, clock } = this.#core.dispatcher.ports;
    const untilMs = clock.monotonicMs() + waitMs;
    if (settings.fallbackMs > 0) entry.retainValues();
    this.#withoutSlot.add(call);
    try {
      let read = entry.read(signal);
      // A hit needs no timer if the read times out early enough by itself.
      if (entry.readMsMax <= waitMs) {
        try {
          const reading = await read;
          if (reading.hit && !signal?.aborted) return this.#serve(call, reading);
        } catch {
          // #obtain handles the failure.
        }
      } else {
        // Both branches take one microtask, so that the first of several concurrent calls starts the flight.
        read = read.then();
      }
      const ms = Math.max(0, Math.round(untilMs - clock.monotonicMs()));
      const limit = { timers, ms, signal, timeoutError: () => lateError(entry, waitMs) };
      return await withTimeout(this.#obtain(call, read), limit);
    } catch (error) {
      if (sourceErrors.has(error as KeyvalError)) throw error;
      // `waitMs` can end before the client recognizes an outage. A read that had succeeded would have discarded the
      // value.
      const isLate = settings.fallbackMs > 0 && (error as KeyvalError | null)?.code === 'KV_LOCK_BUSY';
      const last = isLate ? await entry.readLast(settings.fallbackMs, signal) : undefined;
      if (last?.hit) return last.hit.value;
      throw withCaller(error);
    } finally {
      call.isAwaited = false;
      if (call.slot === null) this.#withoutSlot.delete(call);
      else this.#leaveSlot(entry, call.slot);
    }
  }

  /** Returns the value of a hit, and starts a refresh if it is stale. */
  #serve(call: Call, { hit, revision }: Reading): unknown {
    const { staleMs } = call.settings;
    // A refresh runs concurrently with its caller, so it must not re-enter that caller's locks.
    if (hit && staleMs > 0 && hit.leftMs <= staleMs) void runDetached(() => this.#computations.refresh(call, revision));
    return hit?.value;
  }

  async #obtain(call: Call, firstRead: Promise<Reading>): Promise<unknown> {
    const { entry } = call;
    const { signal, fallbackMs } = call.settings;
    for (let read = firstRead, readAt = call.startedAt; ; read = entry.read(signal)) {
      const reading = await read.catch((error) => this.#computations.bypass(call, error));
      const last = reading === undefined && fallbackMs > 0 ? await entry.readLast(fallbackMs, signal) : undefined;
      throwIfAborted(signal);
      if (reading?.hit) return this.#serve(call, reading);
      if (last?.hit) return last.hit.value;
      const revision = reading?.revision ?? 'unknown';
      const slot = this.#slots.get(entry.name);
      const joined = slot?.flight && canJoin(call, slot.flight, revision, readAt) ? slot.flight : null;
      if (joined === null && slot !== undefined && slot.running >= FLIGHTS_MAX && call.futileWaits === 0) {
        await this.#awaitVacancy(slot);
        if (!call.isAwaited) return undefined;
        call.futileWaits += 1;
        readAt = ++this.#sequence;
        continue;
      }
      const flight = joined ?? this.#startFlight(call, revision);
      // Without a claim, a delete since the start of the flight would go unnoticed, so this call needs the next one.
      const isOutdated = flight.revision === 0n && flight.startedAt < call.startedAt;
      const result = await awaitFlight(call, flight);
      if (!call.isAwaited) return undefined;
      try {
        if (result !== undefined && !isOutdated) return await entry.decode(result, signal);
      } catch (error) {
        // The flight may belong to a namespace with another schema.
        if (flight.owner === call) throw error;
      }
      readAt = flight.endedAt;
    }
  }

  /** Resumes all waiting calls together, so that they share the next flight. */
  #awaitVacancy(slot: Slot): Promise<unknown> {
    if (slot.vacancy !== null) return slot.vacancy.ended;
    const { promise, resolve } = Promise.withResolvers<void>();
    const ended = withTimeout(promise, { timers: this.#core.dispatcher.ports.timers, ms: VACANCY_WAIT_MS }).then(() => {
      slot.vacancy = null;
    });
    slot.vacancy = { ended, end: resolve };
    return ended;
  }

  #enterSlot({ name }: CachedEntry): Slot {
    const slot = this.#slots.get(name) ?? { users: 0, flight: null, running: 0, vacancy: null };
    if (++slot.users === 1) this.#slots.set(name, slot);
    return slot;
  }

  #leaveSlot({ name }: CachedEntry, slot: Slot): void {
    if (--slot.users === 0) this.#slots.delete(name);
  }

  #startFlight(owner: Call, revision: Flight['revision']): Flight {
    const slot = this.#enterSlot(owner.entry);
    const { promise, resolve } = Promise.withResolvers<Result | undefined>();
    const flight: Flight = {
      owner,
      revision,
      invalidations: owner.entry.observe()?.invalidations,
      mayWait: owner.futileWaits < FUTILE_WAITS_MAX,
      startedAt: ++this.#sequence,
      endedAt: Infinity,
      takeovers: owner.takeovers,
      result: promise,
      survivors: [],
    };
    slot.flight = flight;
    slot.running += 1;
    const onEnd = (): void => {
      flight.endedAt = ++this.#sequence;
      if (--slot.running < FLIGHTS_MAX) slot.vacancy?.end();
      for (const call of this.#withoutSlot.all()) {
        this.#withoutSlot.delete(call);
        call.slot = this.#enterSlot(call.entry);
      }
      this.#leaveSlot(owner.entry, slot);
    };
    resolve(this.#computations.fill(owner, flight).finally(onEnd));
    return flight;
  }
}

/** Returns true if a call can use a flight, given that its read started at `readAt` and found `revision`. */
function canJoin(call: Call, flight: Flight, revision: Flight['revision'], readAt: number): boolean {
  if (flight.endedAt <= readAt || (flight.mayWait && call.futileWaits >= FUTILE_WAITS_MAX)) return false;
  const isInvalidated = revision === 'unknown' && flight.invalidations !== call.entry.observe()?.invalidations;
  if (!isInvalidated && (flight.revision === 'claiming' || flight.revision === revision)) return true;
  // Any flight that started after the call is recent enough, but a wait for a replaced revision would be futile.
  return (flight.mayWait ? readAt : call.startedAt) < flight.startedAt;
}

/** Returns the result of a flight, or undefined if the call has to try again. */
async function awaitFlight(call: Call, flight: Flight): Promise<Result | undefined> {
  try {
    const result = await flight.result;
    if (result === undefined) call.futileWaits += 1;
    return result;
  } catch (error) {
    if (flight.owner === call || !call.isAwaited) throw error;
    if (error instanceof KeyvalError && error.code === 'KV_LOCK_BUSY' && !sourceErrors.has(error)) {
      // A call that has time left takes over from a flight that has exceeded its limit.
      call.takeovers = flight.takeovers + 1;
      if (call.takeovers > TAKEOVERS_MAX) throw error;
      return undefined;
    }
    // Without the owner's signal, an abort may also be the source's own timeout, so it justifies only one more attempt.
    if (!flight.owner.settings.signal?.aborted && (call.hasSeenAbort || !isAbort(error))) throw error;
    call.hasSeenAbort = true;
    await resumeNewestFirst(call, flight);
    return undefined;
  }
}

/**
 * Lets the newest call start the next flight. If the signals are timeouts, the oldest call is about to abort too, so no
 * computation would ever finish under steady load.
 */
function resumeNewestFirst({ startedAt }: Call, { survivors }: Flight): Promise<void> {
  queueMicrotask(() => {
    for (const { resume } of survivors.splice(0).sort((a, b) => b.startedAt - a.startedAt)) resume();
  });
  return new Promise((resume) => survivors.push({ startedAt, resume }));
}

function isAbort(error: unknown): boolean {
  return error instanceof KeyvalError ? error.code === 'KV_ABORTED' : (error as Error | null)?.name === 'AbortError';
}
