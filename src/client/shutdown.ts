/** Runs the steps of `close` and `drain` in order, within their time limit (L24). */

import type { TimerHandle } from '../base/ports.ts';
import { withTimeout } from '../waiting.ts';
import { runWithoutContext } from './connection/async-context.ts';
import type { Drain, DrainedSession } from './drain.ts';
import type { ClosingTime } from './requests/closing-time.ts';
import type { Dispatcher } from './requests/dispatcher.ts';

/** How long a client waits for the nodes to acknowledge the end of a session. */
export const LEAVE_TIMEOUT_MS = 1000;
/** The share of its time after which `drain` signals all running work, and `close` the jobs. */
const SIGNAL_SHARE = 0.8;

/** @internal The parts of a client that its shutdown ends. */
export interface ShutdownHost {
  readonly dispatcher: Dispatcher;
  readonly drain: Drain;
  readonly closingTime: ClosingTime;
  /** Returns the client's default timeout. */
  timeoutMs(): number;
  /** Returns the main session and the extra ones. */
  sessions(): DrainedSession[];
  closeWatches(): void;
  /** Ends the client's vine, or returns null if it has none. */
  endVine(): Promise<void> | null;
  /** Ends all sessions and closes their connections within `ms`. */
  endSessions(ms: number): Promise<unknown>;
}

/** @internal Returns how long the end of a session may take. */
export function leaveMsOf({ availability }: Dispatcher): number {
  return LEAVE_TIMEOUT_MS + availability.allowanceMs;
}

/** @internal */
export class Shutdown {
  /** True if an adapter uses the client. Its calls submit their first request asynchronously. */
  hasAdapter = false;
  readonly #host: ShutdownHost;
  readonly #closeListeners: Set<() => void> = new Set();
  readonly #drainListeners: Set<() => void> = new Set();
  /** Resolves when the client has closed. It is null until the shutdown starts. */
  #closed: Promise<void> | null = null;
  /** The promise that `close` returns, which notices when a callback awaits it. */
  #closeResult: Promise<void> | null = null;
  #signalTimer: TimerHandle | undefined;
  #limit = { untilMs: Number.POSITIVE_INFINITY, reserveMs: 0, isGiven: false };

  constructor(host: ShutdownHost) {
    this.#host = host;
  }

  /** Calls `listener` when the shutdown aborts its first signals, and returns a function that removes it. */
  readonly onClose = (listener: () => void): (() => void) =>
    subscribe(this.#closeListeners, listener, this.#host.drain.hasSignalled);

  /** Calls `listener` when `drain` starts, and returns a function that removes the listener. */
  readonly onDrain = (listener: () => void): (() => void) =>
    subscribe(this.#drainListeners, listener, this.#host.drain.isGraceful);

  /** Implements `Client.close`. */
  close(timeoutMs: number | undefined): Promise<void> {
    if (this.#closeResult === null || timeoutMs !== undefined) this.#shortenLimit(timeoutMs);
    if (this.#closeResult !== null) {
      this.#signalJobs();
      return this.#closeResult;
    }
    this.#host.drain.sessions = this.#host.sessions;
    // The listeners may close the client again, so the promises must exist first.
    const { promise, resolve } = Promise.withResolvers<void>();
    const draining = this.#closed;
    this.#closed ??= promise;
    this.#closeResult = this.#host.drain.observe(promise);
    if (draining === null) this.#signalLater(() => this.#signalJobs());
    this.#interrupt('closing', draining !== null);
    resolve(draining ?? this.#finish());
    return this.#closeResult;
  }

  /** The promise of the shutdown, or null if none has started. Unlike another `close`, it aborts no signals. */
  get started(): Promise<void> | null {
    return this.#closeResult ?? this.#closed;
  }

  /** Implements `Client.drain`. */
  drain(timeoutMs: number | undefined): Promise<void> {
    if (this.#closed !== null) return this.#closed;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#closed = promise;
    this.#shortenLimit(timeoutMs);
    this.#host.drain.sessions = this.#host.sessions;
    this.#host.drain.advance('finishing');
    this.#signalLater(() => this.#interrupt('signalled', true));
    notify(this.#drainListeners);
    resolve(this.#finish());
    return promise;
  }

  #signalLater(signal: () => void): void {
    this.#signalTimer = this.#host.dispatcher.ports.timers.after(Math.ceil(SIGNAL_SHARE * this.#leftMs()), signal);
  }

  /** Aborts the signals of a closing client's jobs, and ends their lock waits. */
  #signalJobs(): void {
    this.#signalTimer?.cancel();
    this.#host.drain.signalWork(true);
    this.#endLockWaits();
  }

  /** Aborts the signals of the running work. In the phase `closing`, it also ends the watches and the lock waits. */
  #interrupt(phase: 'signalled' | 'closing', includesJobs: boolean): void {
    const { drain } = this.#host;
    if (includesJobs) this.#signalTimer?.cancel();
    drain.advance(phase);
    notify(this.#closeListeners);
    if (phase === 'closing') {
      this.#host.closeWatches();
      this.#endLockWaits();
    }
    drain.signalWork(includesJobs);
  }

  #endLockWaits(): void {
    for (const { locks } of this.#host.sessions()) locks.endWaits(this.#host.drain.lockGate);
  }

  /** Sets the time limit, unless there already is an earlier one. */
  #shortenLimit(givenMs: number | undefined): void {
    const { dispatcher, closingTime } = this.#host;
    const isGiven = givenMs !== undefined;
    const timeoutMs = givenMs ?? this.#host.timeoutMs();
    const reserveMs = Math.min(leaveMsOf(dispatcher), timeoutMs / 5);
    const untilMs = dispatcher.ports.clock.monotonicMs() + timeoutMs - reserveMs - (isGiven ? 0 : closingTime.spentMs);
    if (untilMs <= this.#limit.untilMs) this.#limit = { untilMs, reserveMs, isGiven };
  }

  /** Returns the time that remains for the running work. */
  readonly #leftMs = (): number =>
    Math.min(Math.max(0, this.#limit.untilMs - this.#host.dispatcher.ports.clock.monotonicMs()), 2 ** 31 - 1);

  /** Waits for the running work, and then ends the sessions. */
  async #finish(): Promise<void> {
    const host = this.#host;
    const { drain, dispatcher, closingTime } = host;
    const { timers } = dispatcher.ports;
    if (this.hasAdapter && drain.phase !== 'ended') {
      const adapterCalls = drain.enter([]);
      timers.atTurnEnd(() => adapterCalls[Symbol.dispose]());
    }
    // Unless a callback may still need the vine, its elections must not deliver another result.
    const earlyVineEnd = drain.isGraceful || drain.locks.length > 0 ? null : host.endVine();
    const isSilent = drain.phase !== 'ended' && (await drain.run(dispatcher, this.#leftMs));
    this.#interrupt('closing', true); // Nested lock calls may still be waiting.
    const vineEnd = earlyVineEnd ?? host.endVine();
    if (vineEnd !== null) await (this.#limit.isGiven ? withTimeout(vineEnd, { timers, ms: this.#leftMs() }) : vineEnd);
    const leaveMs = isSilent ? 0 : leaveMsOf(dispatcher);
    await host.endSessions(Math.min(leaveMs, this.#leftMs() + this.#limit.reserveMs, closingTime.leftMs(4 / 5)));
  }
}

function subscribe(listeners: Set<() => void>, listener: () => void, hasHappened: boolean): () => void {
  if (hasHappened) listener();
  else listeners.add(listener);
  return () => listeners.delete(listener);
}

/** Calls each listener once, even if a listener causes another call of this function. */
function notify(listeners: Set<() => void>): void {
  for (const listener of listeners) {
    listeners.delete(listener);
    runWithoutContext(listener);
  }
}
