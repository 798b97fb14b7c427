/**
 * Builds and sends the client's lock requests: acquire or convert (LCKK), release (ULKK), cancel (CNCL), and watch or
 * verify (WANT).
 */

import { onAbort } from '../../base/abort-listeners.ts';
import { Bag } from '../../base/bag.ts';
import { highU32, lowU32 } from '../../base/bytes.ts';
import { LockMode } from '../../base/lock-mode.ts';
import { hasReason, KeyvalError, reasonOf, withCaller } from '../../errors.ts';
import * as op from '../../protocol/opcode.ts';
import {
  conversionPayload,
  LOCK_STEALS,
  lockPayload,
  permitsPayload,
  WAIT_FOREVER,
  WantSpan,
  WriteFlag,
} from '../../protocol/write.ts';
import { afterOrOnAbort, nextDelayMs } from '../../waiting.ts';
import { type Grant, Shape } from '../connection/reply-decoders.ts';
import type { Caller, LockGate } from '../drain.ts';
import type { Key } from '../input/key-buffer.ts';
import type { LockSettings, WaitSettings } from '../input/lock-options.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { type Fail, Operation } from '../requests/operation.ts';
import { sequenceBytes } from '../requests/session.ts';
import { contexts } from './flows.ts';
import type { HeldLock } from './held-lock.ts';

/** A lock grant and the request that obtained it. */
export interface Granted {
  readonly grant: Grant;
  readonly operation: Operation;
}

/** A lock request in flight and the promise of its grant. */
export interface PendingGrant {
  readonly operation: Operation;
  readonly granted: Promise<Granted>;
}

/**
 * The parameters of a lock acquisition, retained so that it can be retried while the partition temporarily grants no
 * locks.
 */
interface LockAttempt {
  readonly key: Key;
  readonly settings: LockSettings;
  readonly payload: Uint8Array | null;
  readonly untilMs: number;
  readonly caller: Caller;
}

/**
 * The minimum random delay before a lock request is retried after a period in which no locks are granted. The jitter
 * keeps waiting clients from retrying simultaneously (L12).
 */
const PAUSE_MS = 50;
const PAUSE_MS_MAX = 200;
/**
 * A node ends expired waits at its next 100 ms tick. The client allows this long for that reply, even with a shorter
 * `timeoutMs`.
 */
const WAIT_END_MS = 500;
/** The wait settings of a downgrade, which never has to wait for other holders. */
const NO_WAIT: WaitSettings = { waitMs: 0, timeoutMs: 0, fetch: false, signal: undefined };

export class LockRequests {
  readonly #dispatcher: Dispatcher;
  readonly #waiting: Bag<Operation> = new Bag();
  /** For each request that waits for a retry, the function that fails it, and its caller. */
  readonly #delayed: Map<Fail, Caller> = new Map();
  /** The callers of the requests in `#waiting` that were made inside a callback. */
  readonly #callers: WeakMap<Operation, Caller> = new WeakMap();

  constructor(dispatcher: Dispatcher) {
    this.#dispatcher = dispatcher;
  }

  #now(): number {
    return this.#dispatcher.ports.clock.monotonicMs();
  }

  /** The lock requests and upgrades that have not been granted yet. */
  get waits(): Operation[] {
    return this.#waiting.all();
  }

  /** Requests a lock and resolves with its grant. `flow` is the requesting flow's `Flow.tag`, or 0 outside a flow. */
  acquire(key: Key, settings: LockSettings, flow: number, caller?: Caller): Promise<Granted> {
    const payload = payloadOf(settings, flow);
    const nowMs = this.#now();
    const wanted = { key, settings, payload, untilMs: nowMs + settings.waitMs, caller };
    return new Promise((resolve, reject) => this.#begin(wanted, nowMs, settings.waitMs, resolve, reject));
  }

  #begin(wanted: LockAttempt, nowMs: number, waitMs: number, resolve: (granted: Granted) => void, reject: Fail): void {
    const { key, settings, payload, caller } = wanted;
    const fail = (error: KeyvalError): void => {
      this.#waiting.delete(operation);
      if (!isDefiniteRejection(error) || operation.unknown) {
        const cancelled = this.cancel(operation);
        settings.progress?.onCancel?.(cancelled);
      }
      const retry = (leftMs: number): void => this.#begin(wanted, this.#now(), leftMs, resolve, reject);
      this.#retryLater(error, wanted, retry, reject);
    };
    const granted = (grant: unknown): void => {
      this.#waiting.delete(operation);
      resolve({ grant: grant as Grant, operation });
    };
    const operation = new Operation(op.LCKK, key, payload, nowMs + settings.timeoutMs, granted, fail);
    operation.minLeaseMs = settings.minLeaseMs;
    operation.progress = settings.progress;
    this.#waiting.add(operation);
    if (caller !== undefined) this.#callers.set(operation, caller);
    this.#submit(operation, settings, waitMs, nowMs);
  }

  /**
   * Schedules a retry if the partition temporarily grants no locks, as after a full restart, so that the caller waits
   * as for a busy lock (R9). Any other error, or the end of the caller's wait time, rejects the request.
   */
  #retryLater(
    error: KeyvalError,
    { untilMs, settings: { signal }, caller }: LockAttempt,
    retry: (waitMs: number) => void,
    reject: Fail,
  ): void {
    const reason = reasonOf(error);
    const leftMs = untilMs - this.#now();
    if (reason?.kind !== 'too-early' || leftMs <= 0) return reject(error);
    const { random, timers } = this.#dispatcher.ports;
    const jitterMs = nextDelayMs(PAUSE_MS, PAUSE_MS, PAUSE_MS_MAX, random);
    // The node rounds the remaining time up to whole seconds, so retry up to a second early.
    const pauseMs = Math.max(reason.forMs - 1000, 0) + jitterMs;
    const fail = (cause: KeyvalError): void => {
      cancel();
      this.#delayed.delete(fail);
      reject(cause);
    };
    const cancel = afterOrOnAbort(timers, Math.min(pauseMs, leftMs), signal, (isAborted) => {
      this.#delayed.delete(fail);
      if (isAborted) reject(abortedWaitError(signal));
      else retry(Math.max(0, untilMs - this.#now()));
    });
    this.#delayed.set(fail, caller);
  }

  /** Requests an upgrade of a held lock to a stronger mode. */
  convert(held: HeldLock, mode: number, settings: WaitSettings): PendingGrant {
    const pending = this.#convert(held, mode, this.#now() + settings.timeoutMs, settings);
    const forget = (): boolean => this.#waiting.delete(pending.operation);
    this.#waiting.add(pending.operation);
    this.#callers.set(pending.operation, contexts.getStore()?.call);
    pending.granted.then(forget, forget);
    return pending;
  }

  /** Requests a downgrade of a held lock to a weaker mode. The request is retried until a node replies. */
  downgrade(held: HeldLock, mode: number): PendingGrant {
    return this.#convert(held, mode, Number.POSITIVE_INFINITY, NO_WAIT);
  }

  #convert(held: HeldLock, mode: number, deadlineMs: number, settings: WaitSettings): PendingGrant {
    const { promise: granted, resolve, reject } = Promise.withResolvers<Granted>();
    const take = (grant: unknown): void => resolve({ grant: grant as Grant, operation });
    const payload = conversionPayload(mode, held.sequence);
    const operation = new Operation(op.LCKK, held.key, payload, deadlineMs, take, reject);
    setToken(operation, held.token);
    this.#submit(operation, settings, settings.waitMs, this.#now());
    return { operation, granted };
  }

  #submit(operation: Operation, settings: WaitSettings, waitMs: number, nowMs: number): void {
    const { timeoutMs, fetch, signal } = settings;
    operation.failsFast = settings.failFast;
    if (fetch) operation.flags |= WriteFlag.wantsValue;
    operation.span = Math.min(Math.ceil(waitMs), WAIT_FOREVER);
    operation.timeoutMs = timeoutMs;
    operation.sentAtMs = nowMs;
    operation.queuedUntilMs = nowMs + waitMs + Math.max(timeoutMs, WAIT_END_MS);
    if (signal !== undefined) this.#listen(operation, signal);
    this.#dispatcher.submit(operation);
  }

  #listen(operation: Operation, signal: AbortSignal): void {
    operation.unlisten = onAbort(signal, () => this.giveUp(operation, abortedWaitError(signal)));
  }

  /**
   * Fails the pending lock requests that `gate` rejects.
   */
  giveUpAll(gate: LockGate): void {
    for (const operation of this.#waiting.all()) {
      const error = gate(this.#callers.get(operation));
      if (error !== null) this.giveUp(operation, error);
    }
    for (const [fail, caller] of [...this.#delayed]) {
      const error = gate(caller);
      if (error !== null) fail(error);
    }
  }

  giveUp(operation: Operation, error: KeyvalError): void {
    this.#dispatcher.giveUp(operation, error);
  }

  /**
   * Cancels a lock request, retrying until the node acknowledges the cancellation (L5). If the request was granted
   * meanwhile, the node releases the lock or, for a conversion, restores the previous mode.
   */
  cancel({ key, attempts, sequence, attachEpoch, attachOperation }: Operation): Promise<void> {
    if (attempts === 0 || attachEpoch === 0 || this.#dispatcher.closed) return Promise.resolve();
    return new Promise((resolve) => {
      const settle = (): void => resolve();
      const cancel = new Operation(op.CNCL, key, sequenceBytes(sequence), Number.POSITIVE_INFINITY, settle, settle);
      cancel.attachEpoch = attachEpoch;
      cancel.attachOperation = attachOperation;
      cancel.shape = Shape.nothing;
      this.#dispatcher.submit(cancel);
    });
  }

  /**
   * Sends a release and retries it until a node replies. To store a value with the release, pass the value as
   * `payload`, its TTL as `span` and the store flag in `flags`. Such a release waits at most `storeWaitMs` for a
   * stalled durable store, so that the lock does not stay taken for the whole outage.
   */
  release(
    held: HeldLock,
    payload: Uint8Array | null,
    span: number,
    flags: number,
    released: () => void,
    failed: Fail,
    storeWaitMs?: number,
  ): void {
    const operation = new Operation(op.ULKK, held.key, payload, Number.POSITIVE_INFINITY, released, failed);
    operation.shape = Shape.nothing;
    if (storeWaitMs !== undefined) operation.storeWaitUntilMs = this.#now() + storeWaitMs;
    operation.flags = flags;
    operation.span = span;
    setToken(operation, held.token);
    if (held.mode !== LockMode.exclusive) {
      operation.flags |= WriteFlag.namesGrant;
      operation.grantSequence = held.sequence;
    }
    this.#dispatcher.submit(operation);
  }

  /** Subscribes to notifications that this lock is blocking another request. */
  watch(held: HeldLock): void {
    const ignore = (): void => undefined;
    this.#sendWant(held, WantSpan.watch, ignore, ignore);
  }

  /**
   * Queries the node whether the lock is still held with its token. Resolves with false only if the node replies
   * KV_NOT_HELD; any other failure, such as the end of the session, resolves with true.
   */
  isHeld(held: HeldLock): Promise<boolean> {
    return new Promise((resolve) => {
      this.#sendWant(
        held,
        WantSpan.ask,
        () => resolve(true),
        (error) => resolve(error.code !== 'KV_NOT_HELD'),
      );
    });
  }

  #sendWant({ key, token, sequence, partition }: HeldLock, span: number, resolve: () => void, reject: Fail): void {
    if (this.#dispatcher.closed) return;
    const { epoch, operation } = this.#dispatcher.session.at(partition);
    const want = new Operation(op.WANT, key, sequenceBytes(sequence), Number.POSITIVE_INFINITY, resolve, reject);
    want.attachEpoch = epoch;
    want.attachOperation = operation;
    want.span = span;
    want.shape = Shape.nothing;
    setToken(want, token);
    this.#dispatcher.submit(want);
  }
}

function payloadOf({ mode, flags, permits, delayMs, label }: LockSettings, flow: number): Uint8Array | null {
  if (permits !== null) return permitsPayload(permits.count, permits.limit, delayMs, label);
  const isPlain = mode === LockMode.exclusive && flags === 0 && flow === 0 && delayMs === 0 && label === '';
  return isPlain ? null : lockPayload(mode | flags, flow, delayMs, label);
}

/**
 * Returns true if the node rejected the lock request and retains no state for it, so that no cancellation is needed.
 */
function isDefiniteRejection(error: KeyvalError): boolean {
  return error.code === 'KV_LOCK_BUSY' || error.code === 'KV_DEADLOCK' || hasReason(error, 'too-early');
}

function setToken(operation: Operation, token: bigint): void {
  operation.epoch = highU32(token);
  operation.operation = lowU32(token);
}

/**
 * Returns a copy of the error for a lock call that hands out no lock. The client cancels or releases whatever the node
 * has granted, so the call had no effect, unless it may have stolen the lock from its holder.
 */
export function failedCallError(error: KeyvalError, { flags }: LockSettings): KeyvalError {
  return Object.assign(withCaller(error), (flags & LOCK_STEALS) === 0 && { outcome: 'not-done' });
}

export function abortedWaitError(signal: AbortSignal | undefined): KeyvalError {
  return new KeyvalError('KV_ABORTED', 'the wait for the lock was aborted', { cause: signal?.reason });
}
