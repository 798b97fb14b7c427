/**
 * Decides how a call of `lock` or `tryLock` relates to the locks that its caller holds (L22, L23). Pools and
 * queues run one request's callback in the async context of another, so that context is only a hint.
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
import { Body, FLOW_ADVICE, type FlowClaim } from './flows.ts';
import type { HeldLock } from './held-lock.ts';
import { Lock } from './lock.ts';
import { LockGroup } from './lock-group.ts';
import { SlowTurnWait } from './slow-turn-wait.ts';

/** How long a wait that only the async context makes suspect may last, before the client warns or fails it. */
const PATIENCE_MS = 3000;
/** How long a call waits for its turn before the client warns of a deadlock that the async context does not show. */
const LONG_TURN_MS = 30_000;

/** @internal */
export class LockCall<V> {
  readonly #core: ClientCore<V>;
  readonly hasCallback: boolean;
  readonly #context: Body | null = Body.current;
  readonly #wanted: Key | readonly Key[];
  readonly #options: LockOptions;
  /** The call's claim on its flow. It is null for a handle that is acquired outside any flow. */
  claim: FlowClaim | null;
  #warning: TimerHandle | null = null;
  /** The turns that a call for several keys has already started. */
  #turns: Lock<unknown>[] | undefined;

  /** @throws KeyvalError KV_USAGE, KV_NOT_HELD or KV_LOCK_LOST if the call cannot re-enter `options.within`. */
  constructor(core: ClientCore<V>, hasCallback: boolean, wanted: Key | readonly Key[], options: LockOptions) {
    this.#core = core;
    this.hasCallback = hasCallback;
    this.#wanted = wanted;
    this.#options = options;
    if (options.within !== undefined) this.#checkWithin(options.within);
    this.claim = core.flows.claim() ?? (hasCallback ? core.flows.begin() : null);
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

  /**
   * Acquires the locks, runs `callback`, releases the locks, and returns the callback's result.
   * @param isJob True if a shutdown must signal the callback as late as it can.
   */
  async run<T>(callback: (lock: never) => Promise<T> | T, isJob = false): Promise<T> {
    const { flows, drain } = this.#core;
    // `using` would make this frequent call measurably slower.
    let lock: Lock<V> | LockGroup<V> | undefined;
    let body: Body | undefined;
    let running: RunningCall | undefined;
    try {
      lock = await this.#take();
      this.#warning?.cancel();
      body = flows.contextUnder(lock, this.claim as FlowClaim);
      running = drain.enter(lock instanceof LockGroup ? lock.locks : [lock], isJob);
      const result = await running.run(() => callback(lock as never), body);
      lock.throwIfLost(); // It is not an error if the callback released the lock itself.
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
    if (context === null || (!this.hasCallback && context.isTrusted))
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
      const held = context.lockOn(name, flows) ?? this.claim?.flow.lockOn(name);
      if (held === undefined || this.#within?.handleOf(name)) continue;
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

  get #within(): Lock<V> | LockGroup<V> | undefined {
    return this.#options.within as Lock<V> | LockGroup<V> | undefined;
  }

  /**
   * Returns the handle of the lock on `key` that the call re-enters, or null if it must request the lock.
   * @throws KeyvalError KV_DEADLOCK if that lock is held in a weaker, conflicting mode.
   */
  findOuter(key: Key, mode: number): Lock<unknown> | null {
    if (this.#options.within === undefined) return null;
    const outer = this.#within?.handleOf(keyText(key));
    if (!outer) return null;
    if (isDownward(outer.grant.mode, mode)) {
      outer.assertHeld();
      return outer;
    }
    if (!isCompatible(outer.grant.mode, mode)) throw selfDeadlock(outer.grant, mode);
    return null;
  }

  /**
   * Waits until the callbacks that re-entered `given` earlier have ended. The call's own turn lasts until `inner` is
   * released. `waitMs` does not apply, because the caller already holds the lock.
   * @throws KeyvalError KV_DEADLOCK if the call seems to wait for its own caller, unless `strictTurns` is set.
   */
  async takeTurn(given: Lock<unknown>, inner: Lock<unknown>, signal: AbortSignal | undefined): Promise<void> {
    const held = given.grant;
    if (!this.hasCallback || held.mode !== LockMode.exclusive) return;
    const owner = given.turnOwner;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    using cleanup = new DisposableStack();
    const { timers } = this.#core.dispatcher.ports;
    let timer = timers.after(PATIENCE_MS, () => {
      timer = timers.after(LONG_TURN_MS - PATIENCE_MS, () => this.#warnOnce(held, longTurnWarning));
      const wait = cleanup.use(new SlowTurnWait(owner, [...this.#enclosingLocks(), ...(this.#turns ?? [])]));
      if (!wait.isInCycle()) return;
      if (this.#core.settings.strictTurns) this.#warnOnce(held, () => usage(turnCycleText(held)));
      else reject(new KeyvalError('KV_DEADLOCK', `${turnCycleText(held)}; ${FLOW_ADVICE}`));
    });
    cleanup.defer(() => timer.cancel());
    for (const one of [signal, held.signal]) if (one) cleanup.defer(onAbort(one, () => resolve()));
    void inner.awaitTurn(owner).then(resolve);
    await promise;
    throwIfAborted(signal);
    inner.assertHeld();
    this.#turns ??= [];
    this.#turns.push(inner);
  }

  /** Returns the locks of the running callbacks in whose async context the call was made. */
  #enclosingLocks(): Lock<unknown>[] {
    const holdings = this.#context?.holdings() ?? [];
    return holdings.flatMap((one) => (one instanceof LockGroup ? one.locks : one instanceof Lock ? one : []));
  }
}

function turnCycleText({ name }: HeldLock): string {
  return `a nested call has waited ${PATIENCE_MS} ms for its turn under the lock on ${name}, and seems to wait for its own caller; pass the innermost callback's lock as within, and re-enter several keys in one call`;
}

function longTurnWarning({ name }: HeldLock): KeyvalError {
  const text = `a nested call has waited ${LONG_TURN_MS} ms for its turn under the lock on ${name}; if an earlier callback awaits this call, pass that callback's lock as within`;
  return usage(text);
}

function selfWaitWarning({ name }: HeldLock): KeyvalError {
  const text = `a call has waited ${PATIENCE_MS} ms for the lock on ${name}, which its own caller seems to hold; pass the lock to that code as an argument, or re-enter it with { within: lock }; ${FLOW_ADVICE}`;
  return usage(text);
}

function selfDeadlock({ name, mode }: HeldLock, wanted: number): KeyvalError {
  const text = `this flow holds ${name} in mode ${modeName(mode)} and would wait for itself to acquire it in mode ${modeName(wanted)}; call convert() on the held lock instead`;
  return new KeyvalError('KV_DEADLOCK', text);
}
