/**
 * Decides how a call of `lock`, `tryLock` or `withLock` relates to the locks that its caller holds (L22, L23). Pools
 * and queues run one request's callback in the async context of another, so that context is only a hint.
 */

import { onAbort } from '../../base/abort-listeners.ts';
import { isCompatible, isDownward, LockMode } from '../../base/lock-mode.ts';
import { describeValue } from '../../base/option-table.ts';
import type { TimerHandle } from '../../base/ports.ts';
import { KeyvalError, usage } from '../../errors.ts';
import type { ClientCore } from '../client-core.ts';
import type { RunningCall } from '../drain.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { type LockOptions, modeName } from '../input/lock-options.ts';
import { addCallerToReason, throwIfAborted } from '../requests/aborts.ts';
import { Body, contexts, FLOW_ADVICE, type FlowClaim } from './flows.ts';
import type { HeldLock } from './held-lock.ts';
import { Lock } from './lock.ts';
import { LockGroup } from './lock-group.ts';

/** How long a wait that only the async context makes suspect may last, before the client warns or fails it. */
const PATIENCE_MS = 3000;

/** Whether the call returns a handle, is `lock` with a callback, or is `withLock`. */
export type LockForm = 'handle' | 'callback' | 'withLock';

let hasWarnedOfReentry = false;

/** @internal */
export class LockCall<V> {
  readonly #core: ClientCore<V>;
  readonly #form: LockForm;
  readonly #context: Body | null = Body.current;
  readonly #wanted: Key | readonly Key[];
  readonly #options: LockOptions;
  /** The call's claim on its flow. It is null for a handle that is acquired outside any flow. */
  claim: FlowClaim | null;
  #warning: TimerHandle | null = null;

  /** @throws KeyvalError KV_USAGE, KV_NOT_HELD or KV_LOCK_LOST if the call cannot re-enter `options.within`. */
  constructor(core: ClientCore<V>, form: LockForm, wanted: Key | readonly Key[], options: LockOptions) {
    this.#core = core;
    this.#form = form;
    this.#wanted = wanted;
    this.#options = options;
    if (options.within !== undefined) this.#checkWithin(options.within);
    this.claim = core.flows.claim() ?? (form === 'handle' ? null : core.flows.begin());
  }

  get hasCallback(): boolean {
    return this.#form !== 'handle';
  }

  #checkWithin(within: unknown): void {
    if (!(within instanceof Lock || within instanceof LockGroup))
      throw usage(`within must be a lock or a group of locks, got ${describeValue(within)}`);
    const keys = [this.#wanted].flat();
    const locks = keys.flatMap((key) => within.handleOf(keyText(key)) ?? []);
    if (locks[0]?.grant.flows !== this.#core.flows)
      throw usage(`within must be this client's lock on ${formatKey(keys[0] ?? '')}; omit it to acquire another lock`);
    for (const lock of locks) lock.assertHeld();
  }

  /** Acquires the locks and returns their handle. */
  async acquire(): Promise<Lock<V> | LockGroup<V>> {
    try {
      return await this.#take();
    } finally {
      this.#end();
    }
  }

  /** Acquires the locks, runs `callback`, releases the locks, and returns the callback's result. */
  async run<T>(callback: (lock: never) => Promise<T> | T): Promise<T> {
    const { flows, drain } = this.#core;
    // `using` would make this frequent call measurably slower.
    let lock: Lock<V> | LockGroup<V> | undefined;
    let body: Body | undefined;
    let running: RunningCall | undefined;
    try {
      lock = await this.#take();
      this.#warning?.cancel();
      const isReentrant = this.#form === 'withLock' && this.#options.within === undefined;
      body = flows.contextUnder(lock, this.claim as FlowClaim, isReentrant);
      running = drain.enter(lock instanceof LockGroup ? lock.locks : [lock]);
      running.trustsContext = isReentrant;
      const result = await running.run(() => callback(lock as never), body);
      lock.throwIfLost(); // It is not an error if the callback released the lock itself.
      if (this.#form === 'withLock') lock.throwIfInterrupted();
      return result;
    } catch (error) {
      throw addCallerToReason(error, lock);
    } finally {
      running?.[Symbol.dispose]();
      body?.[Symbol.dispose]();
      await lock?.[Symbol.asyncDispose]();
      this.#end();
    }
  }

  #end(): void {
    this.#warning?.cancel();
    this.claim?.end();
  }

  #take(): Promise<Lock<V> | LockGroup<V>> {
    const context = this.#context;
    if (context === null || (this.#form !== 'callback' && context.isTrusted))
      return this.#core.take(this.#wanted, this.#options, this);
    this.#checkSelfWait(context);
    return this.#takeUnlessCyclePersists();
  }

  /**
   * Requests the locks again after KV_DEADLOCK, for `PATIENCE_MS`. If this call has merely inherited its flow, the
   * holder is not waiting for it, and the cycle dissolves when the holder finishes.
   */
  async #takeUnlessCyclePersists(): Promise<Lock<V> | LockGroup<V>> {
    const { clock } = this.#core.dispatcher.ports;
    const untilMs = clock.monotonicMs() + (this.#options.waitMs ?? Number.POSITIVE_INFINITY);
    let reportedAtMs: number | undefined;
    for (let options = this.#options; ;) {
      try {
        return await this.#core.take(this.#wanted, options, this);
      } catch (error) {
        const nowMs = clock.monotonicMs();
        reportedAtMs ??= nowMs;
        if (!(error instanceof KeyvalError && error.cycle?.length) || nowMs - reportedAtMs >= PATIENCE_MS) throw error;
        options = { ...options, waitMs: Math.max(0, untilMs - nowMs) };
      }
    }
  }

  /** Moves a call that seems to wait for its own caller to a new flow, so that it is not aborted as a deadlock. */
  #checkSelfWait(context: Body): void {
    const { flows } = this.#core;
    for (const name of [this.#wanted].flat().map(keyText)) {
      const held = context.locksOn(name, flows)[0]?.grant ?? this.claim?.flow.lockOn(name);
      if (held === undefined || this.#candidates(name).length > 0) continue;
      this.#end();
      this.claim = flows.begin();
      this.#warning = this.#core.dispatcher.ports.timers.after(PATIENCE_MS, () =>
        this.#warnOnce(held, selfWaitWarning),
      );
      return;
    }
  }

  #warnOnce(held: HeldLock, createWarning: (held: HeldLock) => KeyvalError): void {
    if (held.state === 'held' && !held.hasWarned) this.#core.warn(createWarning(held));
    held.hasWarned = true;
  }

  /** Returns the handles through which the call may re-enter the lock on a key, innermost first. */
  #candidates(name: string): Lock<unknown>[] {
    const { flows } = this.#core;
    const given = (this.#options.within as Lock<V> | LockGroup<V> | undefined)?.handleOf(name);
    if (given) return [given];
    return this.#form === 'callback' ? [] : (this.#context?.locksOn(name, flows, true) ?? []);
  }

  /**
   * Returns the handle of the lock on `key` that the call re-enters, or null if it must request the lock.
   * @throws KeyvalError KV_DEADLOCK if that lock is held in a weaker, conflicting mode.
   */
  findOuter(key: Key, mode: number): Lock<unknown> | null {
    const { within } = this.#options;
    if (this.#context === null && within === undefined) return null;
    for (const outer of this.#candidates(keyText(key))) {
      const held = outer.grant;
      if (isDownward(held.mode, mode)) {
        if (within !== undefined) outer.assertHeld();
        else if (!hasWarnedOfReentry) {
          hasWarnedOfReentry = true;
          this.#core.warn(reentryWarning(held));
        }
        return outer.held ? outer : null;
      }
      if (!isCompatible(held.mode, mode)) throw selfDeadlock(held, mode, within === undefined);
    }
    return null;
  }

  /**
   * Waits until the callbacks that re-entered `given` earlier have ended. The call's own turn lasts until `inner` is
   * released. `waitMs` does not apply, because the caller already holds the lock.
   */
  async takeTurn(given: Lock<unknown>, inner: Lock<unknown>, signal: AbortSignal | undefined): Promise<void> {
    const held = given.grant;
    if (!this.hasCallback || held.mode !== LockMode.exclusive) return;
    const { timers } = this.#core.dispatcher.ports;
    const limit = this.#core.settings.strictTurns ? null : { timers, ms: PATIENCE_MS };
    const parent = limit === null ? given.turnOwner : this.#findEnclosingTurn(given);
    const mayDeadlock = limit === null && isInOtherTurn(parent);
    const warning = mayDeadlock ? timers.after(PATIENCE_MS, () => this.#warnOnce(held, turnWaitWarning)) : null;
    const { promise, resolve } = Promise.withResolvers<boolean | undefined>();
    const subscriptions = [signal, held.signal].map((one) => one && onAbort(one, () => resolve(false)));
    void inner.awaitTurn(parent, limit).then(resolve);
    const hasEnded = await promise;
    warning?.cancel();
    for (const unsubscribe of subscriptions) unsubscribe?.();
    throwIfAborted(signal);
    inner.assertHeld();
    if (!hasEnded) this.#core.warn(longTurnWarning(held));
  }

  /**
   * Returns the handle inside `given` in whose turn the call seems to run, or else `given`. The call must not wait for
   * that turn. Strict turns cannot rely on this, because an unrelated call may have inherited the context.
   */
  #findEnclosingTurn(given: Lock<unknown>): Lock<unknown> {
    const held = given.grant;
    return this.#context?.locksOn(held.keyText, held.flows).find((lock) => lock.isInside(given)) ?? given;
  }
}

/**
 * Returns true if the caller seems to hold a turn that does not enclose `outer`, so that its wait may be a deadlock.
 */
function isInOtherTurn(outer: Lock<unknown>): boolean {
  const isOther = (lock: object): boolean =>
    lock instanceof Lock && lock.hasTurn && lock !== outer && !outer.isInside(lock);
  for (let call = contexts.getStore()?.call; call !== undefined; call = call.parent)
    if (call.locks.some(isOther)) return true;
  return false;
}

function turnWaitWarning({ name }: HeldLock): KeyvalError {
  const text = `a nested call has waited ${PATIENCE_MS} ms for its turn under the lock on ${name}, and may be deadlocked; pass the innermost callback's lock as within, and re-enter several keys in one call`;
  return usage(text);
}

function selfWaitWarning({ name }: HeldLock): KeyvalError {
  const text = `a call has waited ${PATIENCE_MS} ms for the lock on ${name}, which its own caller seems to hold; pass the lock to that code as an argument, or re-enter it with { within: lock }; ${FLOW_ADVICE}`;
  return usage(text);
}

function reentryWarning({ name }: HeldLock): KeyvalError {
  const text = `a call re-entered the lock on ${name} because it runs in the async context of a withLock callback, as an unrelated request can after using a pool or a queue; replace withLock with kv.lock(key, callback), and re-enter with { within: lock }`;
  return usage(text);
}

function longTurnWarning({ name }: HeldLock): KeyvalError {
  const text = `two callbacks that re-entered the lock on ${name} now run concurrently, because the first has run for ${PATIENCE_MS} ms and may be waiting for the second; connect with strictTurns: true so that they never overlap, or await one before you start the next`;
  return usage(text);
}

function selfDeadlock({ name, mode }: HeldLock, wanted: number, isImplicit: boolean): KeyvalError {
  const text = `this flow holds ${name} in mode ${modeName(mode)} and would wait for itself to acquire it in mode ${modeName(wanted)}; call convert() on the held lock instead`;
  return new KeyvalError('KV_DEADLOCK', isImplicit ? `${text}; ${FLOW_ADVICE}` : text);
}
