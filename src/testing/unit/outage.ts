/**
 * An outage of a test cluster. The node continues to run, but no client can reach it. Because the clock stands still,
 * the outage also ends the calls that would otherwise wait forever for their timeout.
 */
import { smallestOf } from '../../base/arrays.ts';
import type { TimerHandle } from '../../base/ports.ts';
import type { Dispatcher } from '../../client/requests/dispatcher.ts';
import { ambiguous, mayFailFast } from '../../client/requests/error-classification.ts';
import type { Operation } from '../../client/requests/operation.ts';
import { PING } from '../../protocol/opcode.ts';
import type { TestClock } from './test-clock.ts';

/** The interval of the periodic checks with which a client detects an outage and times out its requests. */
const STEP_MS = 100;
/** The start and the end of each `advance`, in which all timers run on time. */
const EXACT_MS = { first: 60_000, last: 5000 };
/** In between, timers may be late by this share of the elapsed time. Otherwise a day of retries would take minutes. */
const LATE_SHARE = 0.01;

/** A wait for the cluster, which `expire` ends as if the time `atMs` had come. */
interface Timeout {
  readonly atMs: number;
  expire(): void;
}

export class Outage {
  readonly #clock: TestClock;
  readonly #getDispatchers: () => readonly Dispatcher[];
  readonly #cleanups: (() => void)[] = [];
  /** The pending timeouts of lock releases and conversions, whose requests have no deadline. */
  readonly #lockTimeouts: Set<Timeout> = new Set();
  /** The pending calls of `runClockFor`. Those of a crashed client never end. */
  readonly #waits: Set<{ readonly crash: AbortSignal }> = new Set();
  /** The latest step of the clock for those calls. */
  #step: Promise<void> | undefined;
  #advance = { fromMs: 0, targetMs: 0 };

  constructor(clock: TestClock, getDispatchers: () => readonly Dispatcher[]) {
    this.#clock = clock;
    this.#getDispatchers = getDispatchers;
    clock.onIdle = (): boolean => this.#expireNext() || this.#moveClock();
    for (const dispatcher of getDispatchers()) {
      this.#limitLeases(dispatcher);
      this.#trackLockTimeouts(dispatcher);
    }
    // The failed attempt makes the clients' errors name the outage.
    clock.createTimers().soon(() => this.#redial());
  }

  /** Makes the clients reconnect without waiting for their backoff. */
  end(): void {
    this.#clock.onIdle = null;
    for (const cleanup of this.#cleanups) cleanup();
    this.#redial();
  }

  /** Lets the clock run by itself until `call` has ended. It is for calls that time out by a timer of their own. */
  async runClockFor<T>(call: Promise<T>, crash: AbortSignal): Promise<T> {
    const wait = { crash };
    this.#waits.add(wait);
    try {
      return await call;
    } finally {
      this.#waits.delete(wait);
      await this.#step;
    }
  }

  /** Returns how far the clock may jump, if the next timer is due at `limitMs` and `advance` ends at `targetMs`. */
  stepMs(limitMs: number, targetMs: number): number {
    const { nowMs } = this.#clock;
    if (targetMs !== this.#advance.targetMs) this.#advance = { fromMs: nowMs, targetMs };
    const elapsedMs = nowMs - this.#advance.fromMs;
    const skipMs = Math.min(Math.floor(elapsedMs * LATE_SHARE), targetMs - EXACT_MS.last - nowMs);
    return elapsedMs > EXACT_MS.first && skipMs > 0 ? skipMs : Math.min(STEP_MS, limitMs - nowMs);
  }

  #redial(): void {
    for (const { links } of this.#getDispatchers()) for (const link of links) link.redial();
  }

  /** Ends a session's leases on time although a running `advance` has already renewed them beyond its own end. */
  #limitLeases(dispatcher: Dispatcher): void {
    const { session, ports } = dispatcher;
    for (const partition of session.attached()) {
      if (session.at(partition).leaseUntilMs <= this.#clock.nowMs + session.leaseMs) continue;
      const expire = (): void => dispatcher.attachmentLost(partition, 'the lease expired without a renewal');
      this.#cleanups.push(ports.timers.after(session.leaseMs, expire).cancel);
    }
  }

  /** Replaces the session's timers for request timeouts with ones that `#expireNext` can run early. */
  #trackLockTimeouts({ session: { pauses }, ports }: Dispatcher): void {
    const after = (ms: number, run: () => void): TimerHandle => {
      const cancel = (): void => {
        timer.cancel();
        this.#lockTimeouts.delete(timeout);
      };
      const expire = (): void => {
        cancel();
        ports.timers.soon(run);
      };
      const timeout = { atMs: this.#clock.read() + ms, expire };
      const timer = ports.timers.after(ms, expire);
      this.#lockTimeouts.add(timeout);
      return { cancel };
    };
    pauses.timeouts = () => ({ after });
    this.#cleanups.push(() => Reflect.deleteProperty(pauses, 'timeouts'));
  }

  /** Ends the waits that would end first if time passed. Returns false if there are none. */
  #expireNext(): boolean {
    const timeouts = [...this.#getDispatchers().flatMap(requestTimeoutsOf), ...this.#lockTimeouts];
    const firstMs = smallestOf(timeouts.map(({ atMs }) => atMs));
    if (firstMs === Number.POSITIVE_INFINITY) return false;
    for (const { atMs, expire } of timeouts) if (atMs === firstMs) expire();
    return true;
  }

  #moveClock(): boolean {
    if ([...this.#waits].every(({ crash }) => crash.aborted)) return false;
    this.#step = this.#clock.advance(STEP_MS);
    return true;
  }
}

/** Returns the timeouts of a session's requests, except those that maintain the session, its locks and its watches. */
function requestTimeoutsOf(dispatcher: Dispatcher): Timeout[] {
  const fail = (request: Operation): void => {
    const error = dispatcher.unreachableError('');
    dispatcher.giveUp(request, request.unknown ? ambiguous(request, error.message) : error);
  };
  return dispatcher.requests
    .filter((request) => mayFailFast(request) || request.opcode === PING)
    .map((request) => ({ atMs: request.failsFast ? 0 : request.deadlineMs, expire: () => fail(request) }));
}
