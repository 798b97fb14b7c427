/**
 * The client's internal state of a granted lock. A flow that re-enters a lock gets several `Lock` handles that share
 * this state.
 */
import { KeyvalError } from '../../errors.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import type { FullLockModeName } from '../input/lock-options.ts';
import type { Operation } from '../requests/operation.ts';
import { type Flow, type Flows, runOutsideFlow } from './flows.ts';
import { notifyAll } from './listeners.ts';
import { type LockLoss, type LossCause, publishLoss } from './lock-loss.ts';

/** The payload of a lock's `wanted` event: the lock is blocking another request. */
export interface LockWanted {
  /** The key of the lock. */
  readonly key: Key;
  /** The mode that the blocked request is waiting for. */
  readonly mode: FullLockModeName;
}

/** The session that holds a lock, and the flow tracker of that session's client. */
export interface LockOwner {
  readonly flows: Flows;
  /** Returns true while the lock's lease has not expired. */
  leaseHolds(held: HeldLock): boolean;
}

export class HeldLock<O extends LockOwner = LockOwner> {
  readonly owner: O;
  readonly key: Key;
  readonly partition: number;
  /**
   * With `attachOperation`, identifies the attachment (the session's registration with the partition) that received the
   * grant.
   */
  readonly attachEpoch: number;
  readonly attachOperation: number;
  readonly flow: Flow | null;
  /** The fencing token (L2). Upgrading the lock to a stronger mode assigns a new token. */
  token: bigint;
  /** The current mode, as a `LockMode` value. */
  mode: number;
  /** The sequence number of the request that was granted. */
  sequence: number;
  handles = 1;
  /** The lock-delay in milliseconds: how long the key stays locked after the lock is lost (L13). */
  delayMs = 0;
  /** The slots that were granted, if the lock is used as a semaphore (C24). */
  slots: readonly number[] | undefined = undefined;
  /** The state is `storing` while a release stores a value or waits for `unsentWrites`. */
  state: 'held' | 'storing' | 'released' | 'lost' = 'held';
  /** True if an operator may have broken the lock while a release that stores a value was in flight. */
  mayBeBroken = false;
  /**
   * For a lock with `renew: false`, the monotonic time in milliseconds at which it expires. Infinity for a renewed
   * lock.
   */
  untilMs: number = Number.POSITIVE_INFINITY;
  /** The lease that was requested, in milliseconds. The lease of the session may be longer (L18). */
  leaseMs = 0;
  /** The ID of the lock's entry in `LockExpiries`, or -1 if it has none. */
  expiryId = -1;
  /**
   * Cancels a pending upgrade, and resolves when the node has confirmed that or after one lease. Null if no upgrade is
   * pending.
   */
  endConversion: (() => Promise<void>) | null = null;
  /**
   * Resolves when the node finishes a conversion whose caller has stopped waiting. Null if there is no such conversion.
   */
  unsettled: Promise<void> | null = null;
  /** Resolves when the fenced writes that wait for a schema have been sent or have failed. Null if there are none. */
  unsentWrites: Promise<void> | null = null;
  loss: LockLoss | null = null;
  /** The lock's index in the `Bag` of its partition's held locks, or -1 if it is not in the bag. */
  place = -1;
  // These fields are created lazily, because most locks never get a listener.
  #wantedListeners: Set<(wanted: LockWanted) => void> | null = null;
  #lostListeners: Set<(loss: LockLoss) => void> | null = null;
  #abort: AbortController | null = null;
  #keyText: string | null = null;

  /** `request` is the lock request that was granted. */
  constructor(owner: O, request: Operation, flow: Flow | null, token: bigint, mode: number) {
    this.owner = owner;
    this.key = request.key;
    this.partition = request.partition;
    this.attachEpoch = request.attachEpoch;
    this.attachOperation = request.attachOperation;
    this.flow = flow;
    this.token = token;
    this.mode = mode;
    this.sequence = request.sequence;
  }

  get signal(): AbortSignal {
    if (this.#abort === null) {
      this.#abort = new AbortController();
      if (this.state === 'lost') this.#abort.abort(this.loss?.error);
    }
    return this.#abort.signal;
  }

  get keyText(): string {
    this.#keyText ??= keyText(this.key);
    return this.#keyText;
  }

  get isWatched(): boolean {
    return this.#wantedListeners !== null;
  }

  get wanted(): Set<(wanted: LockWanted) => void> {
    this.#wantedListeners ??= new Set();
    return this.#wantedListeners;
  }

  /** The listeners that are called once when the lock is lost. */
  get lostListeners(): Set<(loss: LockLoss) => void> {
    this.#lostListeners ??= new Set();
    return this.#lostListeners;
  }

  get flows(): Flows {
    return this.owner.flows;
  }

  get name(): string {
    return typeof this.key === 'string' ? `'${this.key}'` : 'the key';
  }

  /** Adds a fenced write to `unsentWrites` until it settles, unless the release has already been called. */
  addUnsentWrite(write: Promise<unknown>): void {
    if (this.state !== 'held') return;
    const all = Promise.allSettled([this.unsentWrites, write]).then(() => {
      if (this.unsentWrites === all) this.unsentWrites = null;
    });
    this.unsentWrites = all;
  }

  lose(cause: LossCause, reason: string): void {
    if (this.state !== 'held' && this.state !== 'storing') return;
    this.state = 'lost';
    const loss = this.#recordLoss(
      cause,
      new KeyvalError('KV_LOCK_LOST', `the lock on ${this.name} is lost: ${reason}`),
    );
    runOutsideFlow(() => this.#abort?.abort(loss.error));
    this.#notifyLost(loss);
  }

  /**
   * Reports a failed unconfirmed release as a lock loss (L6). The signal is not aborted, because the holder has already
   * moved on.
   */
  reportFailedRelease(cause: LossCause, reason: string, failure: KeyvalError): void {
    const text = `releasing the lock on ${this.name} failed: ${reason}`;
    this.#notifyLost(this.#recordLoss(cause, new KeyvalError('KV_LOCK_LOST', text, { cause: failure })));
  }

  #notifyLost(loss: LockLoss): void {
    if (this.#lostListeners !== null) notifyAll(this.#lostListeners, loss);
  }

  #recordLoss(cause: LossCause, error: KeyvalError): LockLoss {
    const loss: LockLoss = { key: this.key, token: this.token, cause, error };
    this.loss = loss;
    runOutsideFlow(() => publishLoss(loss));
    return loss;
  }
}
