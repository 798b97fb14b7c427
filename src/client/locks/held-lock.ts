/**
 * The client's internal state of a granted lock, the collections of such locks in a session, and the report of a loss.
 * A flow that re-enters a lock gets several `Lock` handles that share this state.
 */

import { channel } from 'node:diagnostics_channel';
import { Bag } from '../../base/bag.ts';
import { BinaryHeap } from '../../base/binary-heap.ts';
import { origins } from '../../base/origins.ts';
import { KeyvalError, withKey } from '../../errors.ts';
import { runWithoutContext } from '../connection/async-context.ts';
import type { Caller } from '../drain.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import type { FullLockModeName } from '../input/lock-options.ts';
import type { Operation } from '../requests/operation.ts';
import type { Flow, Flows } from './flows.ts';
import { notifyAll } from './listeners.ts';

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
  /** The sequence number before the last upgrade. The node finds the lock by this number too. */
  previousSequence: number;
  handles = 1;
  /** The running call in whose async context the lock was requested. */
  caller: Caller = undefined;
  /** True if a recipe holds the lock, so that the application has no handle to release. */
  isInternal = false;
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
  /** The `maxHoldMs` of the calls that hold the lock, and when each is reached. A re-entry is keyed by its handle. */
  limits: Map<object, { readonly ms: number; readonly atMs: number }> | null = null;
  /** The time at which the first limit is reached. After that, the time at which the lock is given up. */
  limitAtMs: number = Number.POSITIVE_INFINITY;
  /** The `maxHoldMs` that the holder has exceeded, or 0. */
  exceededMs = 0;
  /** The lease that was requested, in milliseconds. The lease of the session may be longer (L18). */
  leaseMs = 0;
  /**
   * Cancels a pending upgrade, and resolves when the node has confirmed that or after one lease. Null if no upgrade is
   * pending.
   */
  endConversion: (() => Promise<void>) | null = null;
  /**
   * Resolves when the node finishes a conversion whose caller has stopped waiting. Null if there is no such conversion.
   */
  unsettled: Promise<void> | null = null;
  /** Resolves when the fenced writes that wait for a schema or a read have been sent or have failed, if any. */
  unsentWrites: Promise<void> | null = null;
  loss: LockLoss | null = null;
  /** True once the client has warned that a call from the holder seems to wait for this lock. */
  hasWarned = false;
  /** The lock's index in the `Bag` of its partition's held locks, or -1 if it is not in the bag. */
  place = -1;
  // These fields are created lazily, because most locks never get a listener.
  #wantedListeners: Set<(wanted: LockWanted) => void> | null = null;
  #lostListeners: Set<(loss: LockLoss) => void> | null = null;
  #abort: AbortController | null = null;
  #stop: AbortController | null = null;
  #isInterrupted = false;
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
    this.previousSequence = request.sequence;
  }

  /** The holder's signal, which aborts when the lock is lost or `stop` is called. */
  get stopSignal(): AbortSignal {
    this.#stop ??= new AbortController();
    return this.#stop.signal;
  }

  /** Signals the holder to finish its work. */
  stop(reason: KeyvalError): void {
    this.#stop ??= new AbortController();
    runWithoutContext(() => this.#stop?.abort(withKey(reason, this.key)));
  }

  /** Signals the holder that the client is closing. */
  interrupt(): void {
    if (this.#isInterrupted) return;
    this.#isInterrupted = true;
    this.stop(new KeyvalError('KV_CLOSED', `the client is closing; finish the work under the lock on ${this.name}`));
  }

  /** Throws KV_CLOSED if a shutdown has signalled the lock before its job starts, because that job could never count. */
  requireUninterrupted(): void {
    if (this.#isInterrupted) throw withKey(new KeyvalError('KV_CLOSED', 'the client was closed'), this.key);
  }

  /** Throws KV_LOCK_LOST if a shutdown has signalled the holder, whose callback may then have returned early. */
  throwIfInterrupted(): void {
    if (!this.#isInterrupted) return;
    const text = `a callback of the lock on ${this.name} returned after the shutdown had aborted its signal, so treat its work as unfinished; raise the timeoutMs of drain() or close() if it needs longer`;
    throw withKey(new KeyvalError('KV_LOCK_LOST', text, { cause: this.stopSignal.reason }), this.key);
  }

  /** Aborts only when the lock is lost. */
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
    runWithoutContext(() => this.#abort?.abort(loss.error));
    this.stop(loss.error);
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
    const loss: LockLoss = { key: this.key, token: this.token, cause, error: withKey(error, this.key) };
    this.loss = loss;
    runWithoutContext(() => publishLoss(loss));
    return loss;
  }
}

const NONE: readonly HeldLock[] = [];

/** The collection of locks that a session holds, indexed by partition and by fencing token. */
export class HeldLocks {
  /** The held locks, indexed by partition. Each bag is created on first use and never removed. */
  readonly #bags: Bag<HeldLock>[] = [];
  /** The index by fencing token. It is built on the first lookup by token, which most programs never make. */
  #byToken: Map<bigint, Set<HeldLock>> | null = null;
  #size = 0;
  #emptied: PromiseWithResolvers<void> | null = null;

  get size(): number {
    return this.#size;
  }

  add(held: HeldLock): void {
    let bag = this.#bags[held.partition];
    if (bag === undefined) {
      bag = new Bag();
      this.#bags[held.partition] = bag;
    }
    bag.add(held);
    this.#size += 1;
    held.flow?.add(held);
    this.#index(held);
  }

  /** Removes a lock. Does nothing if the lock is not in the collection. */
  delete(held: HeldLock): void {
    if (!this.#bags[held.partition]?.delete(held)) return;
    this.#size -= 1;
    held.flow?.delete(held);
    this.#unindex(held);
    if (this.#size > 0) return;
    this.#emptied?.resolve();
    this.#emptied = null;
  }

  /** Resolves when the last lock is removed. */
  untilEmpty(): Promise<void> {
    this.#emptied ??= Promise.withResolvers();
    return this.#emptied.promise;
  }

  /** Replaces a lock's fencing token after an upgrade, and updates the index. */
  setToken(held: HeldLock, token: bigint): void {
    this.#unindex(held);
    held.token = token;
    if (this.#bags[held.partition]?.has(held)) this.#index(held);
  }

  /** Returns the locks with this fencing token. There can be several, because tokens are unique only per key. */
  withToken(token: bigint): HeldLock[] {
    if (this.#byToken === null) {
      if (this.#size === 0) return [];
      this.#byToken = new Map();
      for (const held of this.all()) this.#index(held);
    }
    return [...(this.#byToken.get(token) ?? NONE)];
  }

  #index(held: HeldLock): void {
    this.#byToken?.set(held.token, (this.#byToken.get(held.token) ?? new Set<HeldLock>()).add(held));
  }

  #unindex(held: HeldLock): void {
    const locks = this.#byToken?.get(held.token);
    if (locks?.delete(held) && locks.size === 0) this.#byToken?.delete(held.token);
  }

  /** Returns a snapshot of the locks held in `partition`. Later changes to the collection do not affect it. */
  at(partition: number): readonly HeldLock[] {
    const bag = this.#bags[partition];
    return bag === undefined || bag.size === 0 ? NONE : bag.all();
  }

  all(): HeldLock[] {
    return this.#bags.flatMap((bag) => bag.all());
  }

  /** Returns the partitions in which at least one lock is held. */
  partitions(): number[] {
    const found: number[] = [];
    this.#bags.forEach((bag, partition) => {
      if (bag.size > 0) found.push(partition);
    });
    return found;
  }
}

const IDS = 2 ** 31;

/** The deadlines of locks, ordered so that the next one is found without a search. */
export class LockDeadlines {
  /** The deadlines in order. An outdated entry stays until it is the first, or until most entries are outdated. */
  readonly #heap: BinaryHeap = new BinaryHeap();
  /** The locks, keyed by the ID of their heap entry, and the reverse. */
  readonly #locks: Map<number, HeldLock> = new Map();
  readonly #entries: Map<HeldLock, { readonly id: number; readonly atMs: number }> = new Map();
  #lastId: number = origins.lockDeadline;
  readonly #idCount: number;

  /** `idCount` is the number of IDs for heap entries. Only tests set it. */
  constructor(idCount: number = IDS) {
    this.#idCount = idCount;
  }

  /** The next deadline in monotonic milliseconds, or Infinity if there is none. */
  get nextMs(): number {
    return this.#heap.peekDeadline();
  }

  /** Replaces the deadline of a lock. Infinity removes it. */
  set(held: HeldLock, atMs: number): void {
    this.#locks.delete(this.#entries.get(held)?.id ?? -1);
    this.#entries.delete(held);
    if (this.#heap.size > 2 * this.#entries.size) {
      this.#heap.clear();
      for (const entry of this.#entries.values()) this.#heap.push(entry.atMs, entry.id);
    }
    while (this.#heap.size > 0 && this.#isFirstOutdated()) this.#heap.pop();
    if (atMs === Number.POSITIVE_INFINITY) return;
    do this.#lastId = (this.#lastId + 1) % this.#idCount;
    while (this.#locks.has(this.#lastId));
    this.#entries.set(held, { id: this.#lastId, atMs });
    this.#locks.set(this.#lastId, held);
    this.#heap.push(atMs, this.#lastId);
  }

  /** Returns true if the heap's first entry is outdated. It compares the deadline too, because IDs are reused. */
  #isFirstOutdated(): boolean {
    const held = this.#locks.get(this.#heap.peekId());
    return held === undefined || this.#entries.get(held)?.atMs !== this.nextMs;
  }

  /** Removes and yields the locks whose deadlines have passed. */
  *takeDue(nowMs: number): Generator<HeldLock> {
    while (this.nextMs <= nowMs) {
      const held = this.#locks.get(this.#heap.peekId()) as HeldLock;
      this.set(held, Number.POSITIVE_INFINITY);
      yield held;
    }
  }
}

/**
 * The reason why a lock was lost.
 *
 * - `lease`: the lease expired in the client before a renewal was acknowledged.
 * - `session`: the node ended the session because it received no renewal for a full lease.
 * - `hang`: the main thread was blocked for longer than `hangBudgetMs`.
 * - `max-hold`: the lock was still held one lease after `maxHoldMs`.
 * - `broken`: an operator broke the lock, or another client stole it.
 * - `closed`: the client was closed.
 * - `release`: the node rejected the release of the lock.
 *
 * A failed unconfirmed release is also reported as a loss. In that case, `session`, `broken` and `closed` name the
 * event that occurred before the release was acknowledged.
 */
export type LossCause = 'lease' | 'session' | 'hang' | 'max-hold' | 'broken' | 'closed' | 'release';

/** The payload of a lock's `lost` event and of the messages on {@link LOCK_LOST_CHANNEL}. */
export interface LockLoss {
  /** The key of the lost lock. */
  readonly key: Key;
  /** The fencing token with which the lock was held. */
  readonly token: bigint;
  /** The reason why the lock was lost. */
  readonly cause: LossCause;
  /** A KV_LOCK_LOST error whose message describes the loss. */
  readonly error: KeyvalError;
}

/**
 * The name of the `node:diagnostics_channel` on which every lock loss in this process is published as a {@link
 * LockLoss}.
 * @example
 * ```ts
 * diagnosticsChannel.subscribe(LOCK_LOST_CHANNEL, (loss) => console.error('lock lost', loss));
 * ```
 */
export const LOCK_LOST_CHANNEL = 'keyval:lock:lost';

const lost = channel(LOCK_LOST_CHANNEL);

/** Describes the loss of a lock, and publishes losses on a `node:diagnostics_channel` for monitoring tools. */
function publishLoss(loss: LockLoss): void {
  if (lost.hasSubscribers) lost.publish(loss);
}
