/** Tracks a client's running callbacks and requests, so that its shutdown can wait for them (L24). */

import { largestOf } from '../base/arrays.ts';
import { Bag } from '../base/bag.ts';
import { hasReason, KeyvalError } from '../errors.ts';
import { OmitFlag, ReadsFlag } from '../protocol/client-codec.ts';
import { GETK, PING, STGE, ULKK } from '../protocol/opcode.ts';
import { withTimeout } from '../waiting.ts';
import type { NodeLink } from './connection/node-link.ts';
import { PUSH_MESSAGE_ID } from './connection/pending.ts';
import { Shape } from './connection/reply-decoders.ts';
import { SILENCE_MS } from './connection/silence-watch.ts';
import { keyText } from './input/key-buffer.ts';
import { type Body, contexts } from './locks/flows.ts';
import type { HeldLock, HeldLocks } from './locks/held-lock.ts';
import { OUTAGE_MS } from './requests/availability.ts';
import type { Dispatcher } from './requests/dispatcher.ts';
import { Operation } from './requests/operation.ts';

/** The interval at which a drain looks for an outage and checks what it waits for. */
const CHECK_MS = 100;
const STORE_PROBE_MS = 5 * CHECK_MS;
/**
 * The maximum number of rounds of requests that a drain waits for. A call may need several requests in a row, but a
 * loop of calls must not keep the client open.
 */
const ROUNDS_MAX = 8;
/** The time and the round trips that it takes to replace a connection. */
const RECONNECT_MS = 200;
const RECONNECT_ROUND_TRIPS = 5;
/** The idle time after which a connection gets extra time to reconnect, because a NAT may have dropped it. */
const IDLE_MS = 20_000;
/** The lowest expected bandwidth. A node cannot reply to a request before it has received all of it. */
const BYTES_PER_MS_MIN = 8;

/** The running call in whose async context another call was made, if there is one. */
export type Caller = RunningCall | undefined;
/** Returns the error with which a closing client rejects a caller's lock request, or null if it admits the request. */
export type LockGate = (caller: Caller) => KeyvalError | null;

const NO_LOCKS: RunningCall['locks'] = [];

class RunningCalls extends Bag<RunningCall> {
  /** How many of the calls have started a callback. */
  callbacks = 0;
}

/**
 * A call that `close` waits for until it is disposed, with the locks that its callback holds. A job is a call of
 * `schedule`, `oncePer`, `idempotent`, `withPermit` or Web Locks. Its signal can cause it to be repeated, so a shutdown
 * signals it late.
 */
export class RunningCall implements Disposable {
  /** Empty after the call has ended. A lock refers to its caller, so a chain of calls would otherwise retain them all. */
  locks: readonly { readonly grant: HeldLock }[];
  readonly #calls: RunningCalls;
  parent: Caller = contexts.getStore()?.call;
  /** Like `parent`, but after this call has ended, it is the nearest ancestor that was still running then. */
  ancestor: Caller = this.parent;
  place = -1;
  /** True while `close` is awaited in the callback's context, perhaps by unrelated code. */
  awaitsClose = false;
  isJob = false;
  isStopped = false;
  /** True if the owner of the call signals the callback when the client closes. */
  stopsItself = false;
  #hasCallback = false;
  /** Is called before the shutdown aborts the signals of the call's locks. */
  onStop: (() => void) | null = null;
  onEnd: (() => void) | null = null;

  constructor(calls: RunningCalls, locks: RunningCall['locks']) {
    this.locks = locks;
    this.#calls = calls;
    calls.add(this);
  }

  run<T>(callback: () => T, body: Body | undefined = contexts.getStore()?.body): Promise<Awaited<T>> {
    if (!this.#hasCallback && this.place !== -1) this.#calls.callbacks += 1;
    this.#hasCallback = true;
    // A callback may return the promise of `close`, which must be awaited in this context too.
    return contexts.run({ body, call: this }, () => Promise.resolve(callback()));
  }

  stop(): void {
    if (this.stopsItself || this.isStopped) return;
    this.isStopped = true;
    this.onStop?.();
    for (const { grant } of this.locks) grant.interrupt();
  }

  [Symbol.dispose](): void {
    if (this.#calls.delete(this) && this.#hasCallback) this.#calls.callbacks -= 1;
    this.parent = undefined;
    while (this.ancestor?.place === -1) this.ancestor = this.ancestor.ancestor;
    this.locks = NO_LOCKS;
    this.onStop = null;
    this.onEnd?.();
  }
}

/** A session of the closing client. */
export interface DrainedSession {
  readonly dispatcher: Dispatcher;
  readonly locks: { readonly held: HeldLocks; readonly waits: Operation[]; endWaits(gate: LockGate): void };
}

/**
 * The phases of a shutdown, in order. `Client.drain` lets the work run in `finishing`, and has aborted its signals in
 * `signalled`. `Client.close` skips to `closing`, which waits only for callbacks and requests, and signals the jobs
 * later. In `ended`, the client accepts no more calls.
 */
const PHASES = ['open', 'finishing', 'signalled', 'closing', 'ended'] as const;
type Phase = (typeof PHASES)[number];

/** @internal */
export class Drain {
  /** Only `advance` changes the phase. */
  phase: Phase = 'open';
  /** True if an outage ended the drain while callbacks still held locks and had time left. */
  isInterrupted = false;
  /** True if running callbacks may acquire further locks until the drain ends. */
  allowsNestedLocks = false;
  /** True once `Client.drain` was called. */
  isGraceful = false;
  /** Returns the client's sessions. The shutdown sets it when it starts. */
  sessions: () => DrainedSession[] = () => [];
  #hasSignalledJobs = false;
  /** Makes `run` check again what it waits for. */
  #wake: (() => void) | null = null;
  readonly #calls: RunningCalls = new RunningCalls();
  #idle: PromiseWithResolvers<void> = Promise.withResolvers();

  /** Enters a phase, unless the shutdown has already passed it. */
  advance(phase: Phase): void {
    if (PHASES.indexOf(phase) <= PHASES.indexOf(this.phase)) return;
    this.phase = phase;
    if (phase === 'finishing') this.isGraceful = true;
    else if (phase !== 'ended') this.#wake?.();
  }

  /** True once the shutdown has aborted the signals of the running work, possibly except those of jobs. */
  get hasSignalled(): boolean {
    return this.phase !== 'open' && this.phase !== 'finishing';
  }

  /** True once the client has stopped serving watches and new lock calls. */
  get isClosing(): boolean {
    return this.phase === 'closing' || this.phase === 'ended';
  }

  /** True while the shutdown waits for running work. */
  get isWaiting(): boolean {
    return this.phase !== 'open' && this.phase !== 'ended';
  }

  /** Registers a call, and throws KV_CLOSED if the drain has ended. */
  enter(locks: RunningCall['locks'], isJob = false): RunningCall {
    if (this.phase === 'ended') throw new KeyvalError('KV_CLOSED', 'the client was closed');
    const call = new RunningCall(this.#calls, locks);
    call.isJob = isJob;
    if (this.phase === 'closing' && !this.admits(call.parent) && (!isJob || this.#hasSignalledJobs)) call.stop();
    return call;
  }

  /**
   * Aborts the signals of the locks of running callbacks. During `Client.drain`, it aborts those of all locks.
   * @param includesJobs False to spare the jobs and the locks that they have taken.
   */
  signalWork(includesJobs: boolean): void {
    this.#hasSignalledJobs ||= includesJobs;
    const hasEnded = this.phase === 'ended';
    // The calls that `allowsNestedLocks` has admitted outside jobs get no signal.
    const includesOthers = !hasEnded && (this.isGraceful || !includesJobs || !this.allowsNestedLocks);
    for (const call of this.#calls.all()) {
      const job = this.#jobOf(call);
      // A job that awaits `close` cannot return before the other work has, so a signal would get it repeated.
      if (job === undefined ? includesOthers : includesJobs && (hasEnded || !job.awaitsClose)) call.stop();
    }
    for (const held of this.#heldLocks())
      if ((this.isGraceful && !hasEnded) || this.#jobOf(held.caller)?.isStopped) held.interrupt();
  }

  #heldLocks(): HeldLock[] {
    return this.sessions().flatMap(({ locks }) => locks.held.all());
  }

  /** Returns the innermost running job that is `caller` or encloses it. */
  #jobOf(caller: Caller): Caller {
    let call = caller;
    while (call !== undefined && !(call.isJob && this.#calls.has(call))) call = call.ancestor;
    return call;
  }

  /** Returns a function that reports whether the shutdown may be waiting for the current caller, and lets it lock. */
  trackCaller(): () => boolean {
    const caller = contexts.getStore()?.call;
    return () => this.admits(caller) || this.#awaitsHandle();
  }

  /** Returns true if the drain waits for a lock without a callback. No context shows which calls its holder makes. */
  #awaitsHandle(): boolean {
    if (this.phase !== 'finishing') return false;
    const withCallbacks = new Set(this.locks);
    return this.#heldLocks().some((held) => !held.isInternal && !withCallbacks.has(held));
  }

  /** Returns true if `caller` may acquire locks although the client is closing. */
  admits(caller: Caller): boolean {
    if (!this.#isAwaited(caller)) return false;
    return this.allowsNestedLocks || this.isGraceful || this.#jobOf(caller)?.isStopped === false;
  }

  /** Returns true if the drain waits for `caller` or for a call that encloses it. */
  #isAwaited(caller: Caller): boolean {
    let call = this.phase === 'ended' ? undefined : caller;
    while (call !== undefined && !this.#calls.has(call)) call = call.ancestor;
    return call !== undefined;
  }

  readonly lockGate: LockGate = (caller) => {
    if (this.admits(caller)) return null;
    const advice = '; to let running callbacks take further locks, call close({ allowNestedLocks: true })';
    return new KeyvalError('KV_CLOSED', `the client was closed${this.#isAwaited(caller) ? advice : ''}`);
  };

  /** True while `close` is waiting for a callback. */
  get awaitsCallback(): boolean {
    return this.isWaiting && this.#calls.callbacks > 0;
  }

  /** Runs `callback` as a call that `close` waits for, and returns its result. */
  async track<T>(callback: () => Promise<T> | T, locks: RunningCall['locks'] = [], isJob = false): Promise<T> {
    using call = this.enter(locks, isJob);
    return await call.run(callback);
  }

  /** The locks whose callbacks are running. */
  get locks(): HeldLock[] {
    return this.#calls.all().flatMap(({ locks }) => locks.map(({ grant }) => grant));
  }

  /**
   * Returns a promise like `closed`. An `await` of it, or of a promise chained to it, in the context of a running call
   * ends once all other work has finished. The drain still waits for that call, because the context may be inherited.
   * @param early Returns the result for such an `await`.
   */
  observe<T>(closed: Promise<T>, early = (): Promise<T> => this.#idle.promise as Promise<T>): Promise<T> {
    const drain = this;
    class Closing extends Promise<T> {
      static override readonly [Symbol.species] = Promise;

      // biome-ignore lint/suspicious/noThenProperty: `await` calls this method in the async context of its function.
      override then<A, B>(...handlers: Parameters<typeof closed.then<A, B>>): Promise<A | B> {
        const { promise, resolve, reject } = Promise.withResolvers<T>();
        void super.then(resolve, reject);
        const next = promise.then(...handlers);
        const endEarly = (): Promise<A | B> => {
          void early().then(resolve, reject);
          return next;
        };
        for (let call = contexts.getStore()?.call; call !== undefined; call = call.parent) {
          if (!drain.#calls.has(call) || !isResolver(handlers[0])) continue;
          call.awaitsClose = true;
          call.onEnd?.();
          void endEarly();
        }
        return drain.observe(next, endEarly);
      }

      // The handlers of the inherited method would look like those of an `await`.
      override finally(onEnd?: (() => void) | null): Promise<T> {
        return this.then<T, never>(
          (value) => Promise.resolve(value).finally(onEnd),
          (error) => Promise.reject(error).finally(onEnd),
        );
      }
    }
    return new Closing((resolve) => resolve(closed));
  }

  /** Ends the waits for `close` in the contexts of running calls. Returns false if the drain can end instead. */
  #resumeCalls(): boolean {
    const waiting = this.#calls.all().filter(({ awaitsClose }) => awaitsClose);
    if (waiting.length === 0) return false;
    for (const call of waiting) call.awaitsClose = false;
    this.#idle.resolve();
    this.#idle = Promise.withResolvers();
    return true;
  }

  /**
   * Waits for the callbacks and for all requests until `leftMs` returns 0 or an outage starts. Before the phase
   * `closing`, it also waits for all locks, and lets the work outlast an outage. In `finishing`, it also waits for the
   * lock requests that are queued behind the client's own holders.
   * @returns True if it ended because most members are silent.
   */
  async run(main: Dispatcher, leftMs: () => number): Promise<boolean> {
    const { availability, order, ports } = main;
    const { sessions } = this;
    const inFlight = (): Operation[] => sessions().flatMap(({ dispatcher }) => dispatcher.requests);
    const waits = (): Operation[] => (this.phase === 'finishing' ? sessions().flatMap(({ locks }) => locks.waits) : []);
    // Only the reply to an earlier lock request shows whether it is a standby.
    const unanswered = new WeakSet(waits().filter(({ queued }) => !queued));
    const requests = (): Operation[] => [
      ...inFlight().filter(isAwaited),
      ...waits().filter((wait) => unanswered.has(wait) && !wait.queued),
    ];
    // A request retains this status if another process, which was queued before it, gets the lock in between.
    const behindOwn = new WeakSet<Operation>();
    const successors = (): Operation[] => {
      const all = waits();
      if (all.length === 0) return all;
      const holders = [...this.#heldLocks(), ...inFlight().filter(({ opcode }) => opcode === ULKK)];
      const ownKeys = new Set(holders.map(({ key }) => keyText(key)));
      for (const wait of all) if (ownKeys.has(keyText(wait.key))) behindOwn.add(wait);
      return all.filter((wait) => behindOwn.has(wait));
    };
    const calls = (): RunningCall[] => this.#calls.all().filter(({ awaitsClose }) => !awaitsClose);
    const held = (): HeldLock[] => calls().flatMap(({ locks }) => locks.map(({ grant }) => grant));
    const holders = (): HeldLocks[] =>
      this.isClosing ? [] : sessions().flatMap(({ locks }) => (locks.held.size > 0 ? locks.held : []));
    const hasWork = (): boolean =>
      !this.isClosing && this.#calls.callbacks + holders().length + successors().length > 0;
    const majority = new MajorityWatch(main);
    const waitFor = async (finished: Promise<unknown>): Promise<boolean> => {
      if (!hasWork() && availability.isUnreachable()) return false;
      for (let waitedMs = CHECK_MS, failedChecks = 0; failedChecks < 2; waitedMs += CHECK_MS) {
        const ms = Math.min(CHECK_MS, leftMs());
        if (ms <= 0) break;
        if (await withTimeout(finished, { timers: ports.timers, ms })) return true;
        if (hasWork()) continue;
        availability.monitor();
        const pending = main.links.flatMap((link) => [...link.pending]);
        const uploadMs = largestOf(pending.map(uploadBytesOf), 0) / BYTES_PER_MS_MIN;
        if (majority.checkIfLost(uploadMs)) break;
        if (waitedMs < Math.min(uploadMs, OUTAGE_MS)) continue;
        if (availability.isUnreachable()) break;
        if (waitedMs % STORE_PROBE_MS === 0) probeStore(main, requests());
        failedChecks = isStuck(main, requests(), held()) ? failedChecks + 1 : 0;
      }
      return false;
    };
    for (let rounds = 0; this.isWaiting;) {
      const replies = requests().map((request) => replyTo(request, () => majority.reset()));
      const work = [
        ...calls().map(endOfCall),
        ...holders().map((locks) => locks.untilEmpty()),
        ...successors().map((wait) => endOfRequest(wait, () => undefined)),
        ...replies,
        order.allUnblocked() ?? [],
      ].flat();
      rounds = held().length > 0 || hasWork() ? 0 : rounds + 1;
      if ((work.length === 0 || rounds > ROUNDS_MAX) && this.#resumeCalls()) continue;
      if (rounds > ROUNDS_MAX) this.advance('ended');
      // A caller sends its next request in the event-loop turn in which the previous one has ended.
      const finish = (resolve: (isDone: true) => void): void => {
        const wake = (): void => ports.timers.atTurnEnd(() => resolve(true));
        this.#wake = wake;
        void Promise.all(work).then(wake);
      };
      if (work.length === 0 || !(await waitFor(new Promise(finish)))) this.advance('ended');
    }
    this.isInterrupted = held().length > 0 && leftMs() > 0;
    return majority.isSilent;
  }
}

/** Recognises an outage sooner than R28 does: if most members do not respond, there is no failover to wait for. */
class MajorityWatch {
  /** True if the majority was lost after a silence, which has used up the time for an acknowledgement. */
  isSilent = false;
  readonly #dispatcher: Dispatcher;
  /** How long each link has received nothing. It grows by checks, so that a process pause does not count. */
  readonly #quietMs: Map<NodeLink, number> = new Map();
  #checkedAtMs: number;

  constructor(dispatcher: Dispatcher) {
    this.#dispatcher = dispatcher;
    this.#checkedAtMs = dispatcher.ports.clock.monotonicMs();
  }

  /** Starts again, because a request has succeeded. */
  reset(): void {
    this.#quietMs.clear();
  }

  /**
   * Probes the quiet members, and returns true if most have failed and no other serves a partition. Call it every
   * `CHECK_MS`.
   */
  checkIfLost(uploadMs: number): boolean {
    const { router, ports, availability } = this.#dispatcher;
    const failed = router.links.filter((link) => this.#checkLink(link, uploadMs));
    this.#checkedAtMs = ports.clock.monotonicMs();
    // One frozen node silences all the links that it relays.
    const nodes = new Set(failed.map(({ up, relayedBy, endpoint }) => (up && relayedBy) || endpoint));
    const isServing = router.links.some((link) => !failed.includes(link) && availability.isServing(link));
    const isLost = nodes.size > router.links.length / 2 && !isServing;
    this.isSilent = isLost && failed.some(({ up }) => up);
    return isLost;
  }

  #checkLink(link: NodeLink, uploadMs: number): boolean {
    const idleMs = this.#checkedAtMs - link.lastReceivedAtMs;
    const quietMs = idleMs < 0 ? 0 : (this.#quietMs.get(link) ?? 0) + CHECK_MS;
    this.#quietMs.set(link, quietMs);
    const lateMs = quietMs + CHECK_MS / 2 - RECONNECT_ROUND_TRIPS * link.roundTripMs;
    if (!link.up) return link.lastError !== null && lateMs >= RECONNECT_MS;
    if (quietMs === CHECK_MS) {
      link.frames.begin(PING, PUSH_MESSAGE_ID);
      link.frames.end();
    }
    return link.silentMs > 0 && lateMs >= SILENCE_MS + uploadMs + (idleMs > IDLE_MS ? 3 * RECONNECT_MS : 0);
  }
}

function uploadBytesOf({ opcode, payload, body }: Operation): number {
  return opcode === STGE ? Number.POSITIVE_INFINITY : ((payload ?? body)?.length ?? 0);
}

/** Returns true for the anonymous built-in functions that `await` and `Promise.all` pass to `then`. */
function isResolver(handler: unknown): boolean {
  return typeof handler === 'function' && handler.name === '' && String(handler).includes('[native code]');
}

function isAwaited({ row, payload, released }: Operation): boolean {
  if (row.delaysClose === 'if-storing') return payload !== null;
  return row.delaysClose === 'always' && !released;
}

/** Returns true if an outage or a stalled store blocks all requests, and an outage affects all of the locks. */
function isStuck({ availability }: Dispatcher, requests: Operation[], locks: HeldLock[]): boolean {
  return (
    requests.length + locks.length > 0 &&
    locks.every(({ partition }) => availability.isBlocked({ partition, link: null, isStale: false })) &&
    requests.every((request) => availability.isBlocked(request) || hasReason(request.lastError, 'store-stall'))
  );
}

/** Records a stall of the store in the writes that wait for it. A node reports the stall only to new requests. */
function probeStore(dispatcher: Dispatcher, requests: Operation[]): void {
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + SILENCE_MS;
  for (const waiting of Map.groupBy(requests, ({ partition }) => partition).values()) {
    const write = waiting.find(({ row, key }) => row.mutates && key.length > 0);
    if (write === undefined) continue;
    const onEnd = (): void => {
      if (hasReason(probe.lastError, 'store-stall')) for (const request of waiting) request.lastError = probe.lastError;
    };
    const probe = new Operation(GETK, write.key, null, deadlineMs, onEnd, onEnd);
    probe.flags = ReadsFlag.lease | OmitFlag.any;
    probe.shape = Shape.body;
    probe.isUnordered = true;
    probe.once = true;
    dispatcher.submit(probe);
  }
}

function endOfCall(call: RunningCall): Promise<void> {
  return new Promise((resolve) => {
    call.onEnd = resolve;
  });
}

/** Like `endOfRequest`, but also resolves when a node has queued a lock request. */
function replyTo(request: Operation, onSuccess: () => void): Promise<void> {
  const { progress } = request;
  return new Promise((end) => {
    request.progress = { ...progress, onQueued: () => end(progress?.onQueued?.()) };
    void endOfRequest(request, onSuccess).then(end);
  });
}

function endOfRequest(request: Operation, onSuccess: () => void): Promise<void> {
  const { resolve, reject } = request;
  return new Promise((end) => {
    const onResolved: typeof resolve = (result) => {
      onSuccess();
      end(resolve(result));
    };
    const onRejected: typeof reject = (error) => end(reject(error));
    request.resolve = onResolved;
    request.reject = onRejected;
  });
}
