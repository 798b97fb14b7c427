/**
 * The sessions for locks whose lease differs from the client's (L18). A lease belongs to a session, and each session is
 * a client with its own connections, so their number is bounded: a few lengths get an exact session, and further
 * lengths share a longer one. A lease is never shortened. Sessions that are no longer used are closed.
 */
import { smallestOf } from '../../base/arrays.ts';
import type { TimerHandle, Timers } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import { LEASE_MS_MAX } from '../../protocol/limits.ts';

/** The lengths to which leases are rounded up. Each is at most twice the previous one. */
export const LEASE_STEPS_MS: readonly number[] = [125, 250, 500, 1000, 2000, 4000, 8000, 15_000, 30_000, LEASE_MS_MAX];
/** The maximum number of sessions whose lease is not one of the standard lengths in `LEASE_STEPS_MS`. */
export const EXACT_SESSIONS_MAX = 6;
/** The interval of the idle check. An extra session is closed after it has been unused for a full interval. */
export const IDLE_PERIOD_MS = 5000;

export interface LeaseSession {
  /**
   * The session's current lease in milliseconds. It is shorter than the requested lease if the cluster's limit is
   * lower.
   */
  readonly sessionLeaseMs: number;
  /** True while the session holds a lock or still has to send something for one, such as a release. */
  readonly isInUse: boolean;
  endSession(timeoutMs?: number): Promise<void>;
}

interface Entry<S> {
  readonly session: S;
  /** The number of lock calls in progress. */
  calls: number;
  /** True if the session was used since the last idle check. */
  wasUsed: boolean;
}

export class LeaseSessions<S extends LeaseSession> {
  readonly #own: S;
  readonly #timers: Timers;
  readonly #open: (leaseMs: number) => S;
  /** The open sessions, keyed by the lease in milliseconds that each was opened with. */
  readonly #entries: Map<number, Entry<S>> = new Map();
  readonly #closing: Set<Promise<void>> = new Set();
  #timer: TimerHandle | null = null;
  #isClosed = false;

  /**
   * `own` is the client's main session. Locks can be assigned to it like to any other session, but this class never
   * closes it.
   */
  constructor(own: S, timers: Timers, open: (leaseMs: number) => S) {
    this.#own = own;
    this.#timers = timers;
    this.#open = open;
  }

  /**
   * Selects or opens the session for a lock that requests `leaseMs`, and calls `take` with it.
   * @throws KeyvalError KV_CLOSED if the client is closed.
   */
  async use<T>(leaseMs: number, take: (session: S) => Promise<T>): Promise<T> {
    if (this.#isClosed) throw new KeyvalError('KV_CLOSED', 'the client was closed');
    const chosenMs = this.#choose(leaseMs);
    if (chosenMs === this.#own.sessionLeaseMs) return take(this.#own);
    const entry = this.#entries.get(chosenMs) ?? this.#add(chosenMs);
    entry.calls += 1;
    try {
      return await take(entry.session);
    } finally {
      entry.calls -= 1;
      // A lease that exceeds the cluster's limit does not count as use. The session then closes, and a later request
      // can discover a raised limit.
      if (leaseMs <= entry.session.sessionLeaseMs) entry.wasUsed = true;
    }
  }

  /** Returns the lease of the session to use: at least `leaseMs` and less than twice that. */
  #choose(leaseMs: number): number {
    const lengths = [...this.#entries.keys()];
    if (lengths.filter((ms) => !LEASE_STEPS_MS.includes(ms)).length < EXACT_SESSIONS_MAX) return leaseMs;
    const stepMs = LEASE_STEPS_MS.find((ms) => ms >= leaseMs) as number;
    return smallestOf(
      [this.#own.sessionLeaseMs, ...lengths].filter((ms) => ms >= leaseMs),
      stepMs,
    );
  }

  #add(leaseMs: number): Entry<S> {
    const entry = { session: this.#open(leaseMs), calls: 0, wasUsed: false };
    this.#entries.set(leaseMs, entry);
    if (this.#timer === null) this.#startPeriod();
    return entry;
  }

  #startPeriod(): void {
    this.#timer = this.#timers.after(IDLE_PERIOD_MS, () => this.#closeIdle());
    this.#timer.markPeriodic?.();
    this.#timer.keepProcess?.(false);
  }

  #closeIdle(): void {
    this.#timer = null;
    for (const [leaseMs, entry] of this.#entries) {
      const isInUse = entry.calls > 0 || entry.session.isInUse;
      if (!isInUse && !entry.wasUsed) {
        this.#entries.delete(leaseMs);
        const closing = entry.session.endSession().finally(() => this.#closing.delete(closing));
        this.#closing.add(closing);
      }
      entry.wasUsed = isInUse;
    }
    if (this.#entries.size > 0) this.#startPeriod();
  }

  /** Iterates over the open sessions, without the client's main session. */
  *[Symbol.iterator](): IterableIterator<S> {
    for (const { session } of this.#entries.values()) yield session;
  }

  async close(timeoutMs?: number): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await Promise.all([...[...this].map((session) => session.endSession(timeoutMs)), ...this.#closing]);
  }
}
