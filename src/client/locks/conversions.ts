/**
 * Changes the mode of a held lock (L7).
 *
 * An upgrade waits in the node's queue like any lock request. If it is cancelled, the lock keeps its previous mode. A
 * downgrade takes effect in the client as soon as it is requested, because the node may admit other holders from then
 * on. Neither concurrent-write nor protected-read includes the other, so a conversion between them first downgrades to
 * concurrent-read.
 *
 * The caller's wait is bounded, but the conversion can outlive it: the client repeats the cancellation (CNCL) of an
 * upgrade, or the downgrade request itself, until the node replies. Until then, the node holds the lock in the client's
 * mode or a stronger one, and the client starts no other conversion of that lock.
 *
 * A direct conversion between concurrent-write and protected-read could admit conflicting holders before the client
 * has received its grant.
 */

import { isDownward, LockMode } from '../../base/lock-mode.ts';
import type { Timers } from '../../base/ports.ts';
import { type Code, hasReason, KeyvalError, usage } from '../../errors.ts';
import { withTimeout } from '../../waiting.ts';
import type { Content } from '../connection/reply-decoders.ts';
import type { Key } from '../input/key-buffer.ts';
import {
  type ConvertOptions,
  type LockModeName,
  modeOf,
  type WaitSettings,
  waitSettings,
} from '../input/lock-options.ts';
import type { ReadOptions } from '../input/request-options.ts';
import { throwIfAborted } from '../requests/aborts.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { ambiguous } from '../requests/error-classification.ts';
import type { Operation } from '../requests/operation.ts';
import type { HeldLock, HeldLocks } from './held-lock.ts';
import type { Granted, LockRequests } from './lock-requests.ts';

/** A sentinel for a key's value that was requested but could not be read. */
export const UNREAD: Content = { bytes: null, revision: 0n };

/**
 * Returns true if a read of a lock's key failed because the key's last change has not reached the durable store yet
 * (S11). `awaitsStore` is true if the lock grant reported such a pending change.
 */
export function isUnstored(error: unknown, awaitsStore: boolean): error is KeyvalError {
  if (!(error instanceof KeyvalError)) return false;
  return (
    hasReason(error, 'store-stall') || (awaitsStore && (error.code === 'KV_DEADLINE' || error.code === 'KV_OVERLOADED'))
  );
}

interface Keys {
  readonly timeoutMs: number;
  contentOf(key: Key, options: ReadOptions): Promise<Content>;
}

export class Conversions {
  readonly #dispatcher: Dispatcher;
  readonly #requests: LockRequests;
  readonly #keys: Keys;
  readonly #held: HeldLocks;
  readonly #onSettled: (held: HeldLock) => void;
  /** The locks that have an upgrade or downgrade in progress. */
  readonly #inProgress: Set<HeldLock> = new Set();

  /** `settled` is called when the node finishes a conversion whose caller has already stopped waiting. */
  constructor(
    dispatcher: Dispatcher,
    requests: LockRequests,
    keys: Keys,
    held: HeldLocks,
    settled: (held: HeldLock) => void,
  ) {
    this.#dispatcher = dispatcher;
    this.#requests = requests;
    this.#keys = keys;
    this.#held = held;
    this.#onSettled = settled;
  }

  /**
   * Converts a held lock to another mode. Returns the key's value and revision, UNREAD if they could not be read, or
   * the read error if the durable store lacks the key's last change. Returns null if no value was requested or the mode
   * was not upgraded.
   */
  async convert(held: HeldLock, name: LockModeName, options: ConvertOptions): Promise<Content | KeyvalError | null> {
    const mode = modeOf(name);
    const { timeoutMs } = this.#keys;
    const settings = waitSettings(options, { timeoutMs, leaseMs: this.#dispatcher.session.leaseMs });
    throwIfAborted(settings.signal);
    if (this.#inProgress.has(held))
      throw usage(`the lock on ${held.name} is already being converted; wait for that conversion to finish`);
    this.#inProgress.add(held);
    try {
      if (held.unsettled !== null) await this.#waitForPrevious(held, held.unsettled, settings);
      return await this.#convert(held, mode, settings);
    } finally {
      this.#inProgress.delete(held);
    }
  }

  get #timeouts(): Pick<Timers, 'after'> {
    return this.#dispatcher.session.pauses.timeouts(this.#dispatcher.ports);
  }

  /**
   * Waits for the node to finish the lock's previous conversion.
   * @throws KeyvalError KV_DEADLINE after `timeoutMs`; KV_ABORTED if the wait is aborted or the lock is released;
   *   KV_LOCK_LOST.
   */
  async #waitForPrevious(held: HeldLock, unsettled: Promise<void>, settings: WaitSettings): Promise<void> {
    const { timeoutMs: ms, signal } = settings;
    const text = `the previous conversion of the lock on ${held.name} has not been acknowledged yet`;
    const timeoutError = (): KeyvalError => new KeyvalError('KV_DEADLINE', text);
    await withTimeout(unsettled, { timers: this.#timeouts, ms, timeoutError, signal });
    assertStillHeld(held);
  }

  async #convert(held: HeldLock, mode: number, settings: WaitSettings): Promise<Content | KeyvalError | null> {
    if (mode === held.mode) return null;
    if (isDownward(mode, held.mode)) return this.#upgrade(held, mode, settings);
    if (held.handles > 1)
      throw usage(
        `this flow acquired the lock on ${held.name} ${held.handles} times; release the other handles before downgrading it`,
      );
    if (isDownward(held.mode, mode)) {
      await this.#downgrade(held, mode, settings);
      return null;
    }
    // The node may admit holders that are compatible with the new mode before this client receives the grant, so first
    // give up the rights that only the previous mode had.
    await this.#downgrade(held, LockMode.concurrentRead, settings);
    assertStillHeld(held);
    return this.#upgrade(held, mode, settings);
  }

  /** Downgrades a lock. A downgrade cannot be cancelled: like a release, it is retried until a node replies. */
  async #downgrade(held: HeldLock, mode: number, { timeoutMs: ms, signal }: WaitSettings): Promise<void> {
    const { mode: previous } = held;
    held.mode = mode;
    const { operation, granted } = this.#requests.downgrade(held, mode);
    const lost = (): void => this.#requests.giveUp(operation, held.signal.reason);
    held.signal.addEventListener('abort', lost, { once: true });
    const replied = granted
      .then(
        () => undefined,
        (error: KeyvalError) => {
          if (error.outcome === 'not-done') held.mode = previous; // The node rejected the downgrade.
          throw error;
        },
      )
      .finally(() => held.signal.removeEventListener('abort', lost));
    try {
      const timeoutError = (): KeyvalError =>
        ambiguous(operation, 'no reply arrived before the deadline; the client keeps retrying the downgrade');
      await withTimeout(replied, { timers: this.#timeouts, ms, timeoutError, signal });
    } catch (error) {
      if (!operation.done) this.#settleLater(held, replied);
      throw error;
    }
  }

  /** Tracks a conversion whose caller has stopped waiting, until the node replies to it. */
  #settleLater(held: HeldLock, replied: Promise<void>): void {
    const settled = (): void => {
      held.unsettled = null;
      held.endConversion = null;
      this.#onSettled(held);
    };
    held.unsettled = replied.then(settled, settled);
  }

  async #upgrade(held: HeldLock, mode: number, settings: WaitSettings): Promise<Content | KeyvalError | null> {
    const { grant } = await this.#awaitUpgrade(held, mode, settings);
    return settings.fetch && grant.content === null ? this.#read(held, settings, grant.awaitsStore) : grant.content;
  }

  /**
   * Reads the key's value when the grant of an upgrade did not include it. The lock keeps its new mode even if the read
   * fails.
   */
  async #read(
    held: HeldLock,
    { timeoutMs, signal, failFast }: WaitSettings,
    awaitsStore: boolean,
  ): Promise<Content | KeyvalError> {
    const options = { timeoutMs, failFast, ...(signal && { signal }) };
    const content = await this.#keys
      .contentOf(held.key, options)
      .catch((error) => (isUnstored(error, awaitsStore) ? error : UNREAD));
    const isHeld = held.state === 'held' && held.owner.leaseHolds(held);
    held.signal.throwIfAborted();
    if (!isHeld) throw releasedError(held);
    return content;
  }

  async #awaitUpgrade(held: HeldLock, mode: number, settings: WaitSettings): Promise<Granted> {
    const { operation, granted } = this.#requests.convert(held, mode, settings);
    let cancelled: Promise<void> | null = null;
    const cancel = (): Promise<void> => {
      cancelled ??= this.#requests.cancel(operation);
      return cancelled;
    };
    let ended: Promise<void> | null = null;
    const endConversion = (): Promise<void> => {
      this.#requests.giveUp(operation, releasedError(held));
      ended ??= this.#waitAtMostOneLease(cancel());
      return ended;
    };
    held.endConversion = endConversion;
    const lost = (): void => void held.endConversion?.();
    held.signal.addEventListener('abort', lost, { once: true });
    try {
      const grant = await granted;
      if (cancelled !== null || held.state !== 'held') throw releasedError(held);
      this.#applyUpgrade(held, mode, grant);
      held.endConversion = null;
      return grant;
    } catch (error) {
      if (isDefiniteRejection(error, operation)) held.endConversion = null;
      else this.#settleLater(held, cancel());
      held.signal.throwIfAborted();
      throw error;
    } finally {
      held.signal.removeEventListener('abort', lost);
    }
  }

  /**
   * Resolves when the node has confirmed the cancellation of an upgrade, or after one lease, so that a release cannot
   * block forever.
   */
  #waitAtMostOneLease(cancelled: Promise<void>): Promise<void> {
    const { ports, session } = this.#dispatcher;
    return withTimeout(cancelled, { timers: ports.timers, ms: session.leaseMs });
  }

  /**
   * Records a granted upgrade. If the node held the lock in a stronger mode than the client assumed, the node treats
   * the request as a downgrade, and the token and the grant's sequence number stay the same.
   */
  #applyUpgrade(held: HeldLock, mode: number, { grant, operation }: Granted): void {
    held.mode = mode;
    if (grant.token === held.token) return;
    this.#held.setToken(held, grant.token);
    held.previousSequence = held.sequence;
    held.sequence = operation.sequence;
  }
}

/**
 * Throws unless the lock is still held. A released lock must not be converted, because its in-flight release would not
 * cover the new grant.
 * @throws KeyvalError KV_LOCK_LOST if the lock was lost; KV_ABORTED if it was released.
 */
function assertStillHeld(held: HeldLock): void {
  held.signal.throwIfAborted();
  if (held.state !== 'held') throw releasedError(held);
}

function releasedError({ name }: HeldLock): KeyvalError {
  return new KeyvalError('KV_ABORTED', `the lock on ${name} was released during the conversion`);
}

/** Returns true if the node definitely rejected the conversion, so that there is nothing to cancel. */
function isDefiniteRejection(error: unknown, { unknown }: Operation): boolean {
  return error instanceof KeyvalError && REJECTION_CODES.has(error.code) && !unknown;
}

const REJECTION_CODES: ReadonlySet<Code> = new Set(['KV_LOCK_BUSY', 'KV_DEADLOCK', 'KV_NOT_HELD']);
