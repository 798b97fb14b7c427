/**
 * Makes a client's operations on one key take effect in the order of the calls (R29). All sessions of a client share
 * it.
 *
 * It lists the unfinished requests of each key, blocks those that pipelining.ts does not allow to be sent yet, and
 * resumes them when an earlier request is sent or ends.
 */

import type { Timers } from '../../base/ports.ts';
import { LOGGED_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import type { KeyCursor, KeyList } from '../../protocol/request-keys.ts';
import { TurnFlag } from '../../protocol/turn-codec.ts';
import { WriteFlag } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Key, KeyBuffer } from '../input/key-buffer.ts';
import type { Operation } from '../requests/operation.ts';
import type { Session } from '../requests/session.ts';
import type { Waiting } from '../requests/waiting.ts';
import { BlockedRequests } from './blocked-requests.ts';
import { FencedWrites } from './fenced-writes.ts';
import { Access, hashOfBytes, hashOfKey, KeyLists, KeyUse, Pipelining } from './key-lists.ts';
import {
  canName,
  chooseNextTrial,
  followsRead,
  hasLogEntry,
  isTurnRead,
  maySend,
  NO_PREDECESSORS,
  predecessorsOf,
} from './pipelining.ts';
import { PrefixSweeps } from './sweeps.ts';

const RECENT_USES = 16;

/** A position among the operations on some keys, reserved for a call that submits its requests later. */
export interface Reservation {
  /** Calls `submit`. The requests that it submits synchronously take the reserved position. */
  run<T>(submit: () => T): T;
  /** Lets the later operations on the keys proceed. It must be called exactly once. */
  release(): void;
}

export class CallOrder {
  /** False for a client that serves unrelated callers, whose requests must not wait for each other. */
  isEnabled = true;
  /** The router of the client's first session. */
  router: { readonly partitions: number } | null = null;
  readonly #lists: KeyLists = new KeyLists();
  readonly sweeps: PrefixSweeps = new PrefixSweeps(this.#lists);
  readonly #blocked: BlockedRequests;
  readonly #fenced: FencedWrites;
  /** A promise for each call of `inOrder` that has not submitted its requests yet. */
  readonly #unsubmitted: Set<Promise<void>> = new Set();
  /** The uses of the reservation whose `run` is in progress, by the hash of their key. */
  #reserved: ReadonlyMap<number, KeyUse> | null = null;

  constructor({ timers }: { readonly timers: Timers }) {
    this.#blocked = new BlockedRequests(timers);
    this.#fenced = new FencedWrites(this.#blocked);
  }

  // ---- the start and end of a request

  /**
   * Lets the running sweeps delete the keys of a new request first. This submits other requests, so it must precede the
   * encoding of the request's key.
   */
  sweepKeysOf(operation: Operation): void {
    const { payload } = operation;
    if (!this.isEnabled || operation.isUnordered) return;
    if (operation.row.keys === null) {
      if (accessOf(operation) !== null) this.sweeps.beforeUseOfKey(operation.key);
    } else if (hasOrderedKeys(operation)) {
      // A deletion can run application code whose requests reset the shared cursor, so the keys are collected first.
      const keys: Uint8Array[] = [];
      for (const step = keysOf(operation); step.next();)
        if (!step.isChannel) keys.push((payload as Uint8Array).subarray(step.keyStart, step.keyEnd));
      for (const key of keys) this.sweeps.beforeUseOfKey(key);
    }
  }

  /**
   * Adds a new request to the lists of its keys. `key` has its first key if that is already encoded. `waiting` is where
   * the request is parked if it is blocked.
   */
  enter(operation: Operation, key: KeyBuffer | null, waiting: Waiting): void {
    if (!this.isEnabled || operation.isUnordered) return;
    if (operation.fence !== null) this.#fenced.add(operation);
    else if (this.#fenced.byLock.size > 0 && isLockRequestInOrder(operation)) this.#fenced.addLockRequest(operation);
    if (operation.row.keys !== null) return this.#enterKeys(operation, waiting);
    if (this.#blocked.size > 0 && isLockRequestInOrder(operation)) this.#delay(operation, waiting);
    const access = accessOf(operation);
    if (access === null) return;
    const hash = key === null ? hashOfKey(operation.key) : hashOfBytes(key.bytes, 0, key.length);
    const use = new KeyUse(hash, access, operation, null);
    operation.keyUse = use;
    if (this.#reserved !== null) return this.#link(use);
    this.#lists.append(use);
    if (use.previous !== null) this.#markAwaited(use);
  }

  /**
   * Delays a request behind blocked writes. A lock request follows only its tag, so that a busy key cannot delay it.
   */
  #delay(operation: Operation, waiting: Waiting): void {
    this.#blocked.delay(operation, waiting, this.router?.partitions === 1 && operation.row.callOrder !== 'lock');
  }

  #link(use: KeyUse): void {
    const reserved = this.#reserved?.get(use.hash);
    if (reserved !== undefined) return this.#lists.insertBefore(use, reserved);
    this.#lists.append(use);
    this.#markAwaited(use);
  }

  /** Marks the reads directly before a new write, which may now be logged, or the writes directly before a new read. */
  #markAwaited({ access, operation, previous }: KeyUse): void {
    const isWrite = access === Access.write;
    if (!isWrite && operation?.row.mutates !== false) return;
    for (
      let use = previous;
      use !== null && !use.isAwaited && (use.access === Access.write) !== isWrite;
      use = use.previous
    ) {
      use.isAwaited = true;
      if (isWrite && hasLogEntry(use.previous?.operation)) this.#blocked.wake(use.operation);
    }
  }

  #enterKeys(operation: Operation, waiting: Waiting): void {
    if (!hasOrderedKeys(operation)) return;
    const { row, ordering } = operation;
    const payload = operation.payload as Uint8Array;
    const isInTurn = isTurnRead(operation);
    const readAccess = !row.mutates && !isInTurn ? Access.read : Access.check;
    const accesses = new Map<number, number>();
    const overtaken = new Set<number>();
    let publishes = false;
    for (const step = keysOf(operation); step.next();) {
      publishes ||= step.isChannel === true;
      if (step.isChannel) continue;
      const hash = hashOfBytes(payload, step.keyStart, step.keyEnd);
      if (ordering?.overtakes?.has(hash)) overtaken.add(hash);
      if (step.isWrite) accesses.set(hash, Access.write);
      else if (!accesses.has(hash) && !overtaken.has(hash)) accesses.set(hash, readAccess);
    }
    // Later reads of the other keys must not wait for the write that blocks this read.
    if (accesses.size > 1 && readAccess === Access.read && [...accesses.keys()].some((hash) => this.#isWritten(hash)))
      for (const hash of accesses.keys()) accesses.set(hash, Access.check);
    // The blocked writes may be waiting for a commit that has a reserved position or a turn.
    if (publishes && this.#reserved === null && operation.turnId === 0) this.#delay(operation, waiting);
    operation.keyUse = this.#linkAll(accesses, operation);
    for (let use = operation.keyUse; use !== null; use = use.sibling) use.overtakes = overtaken.has(use.hash);
  }

  /** Adds a use of each key, and returns the first. */
  #linkAll(accesses: ReadonlyMap<number, number>, operation: Operation | null): KeyUse | null {
    const reserved = this.#reserved;
    // A request that is early on one key and late on another could wait in a cycle.
    const isReserved = reserved !== null && [...accesses.keys()].some((hash) => reserved.has(hash));
    let first: KeyUse | null = null;
    for (const [hash, access] of accesses) {
      if (isReserved && !reserved.has(hash)) continue;
      first = new KeyUse(hash, access, operation, first);
      this.#link(first);
    }
    return first;
  }

  /** Removes a request that has ended, and resumes the requests that waited for it. */
  leave(operation: Operation, hasSucceeded = false): void {
    if (this.#blocked.size > 0) this.#leaveBlocked(operation, hasSucceeded);
    if (operation.fence !== null || this.#fenced.waits.size > 0) this.#fenced.remove(operation);
    const first = operation.keyUse;
    if (first === null) return;
    operation.keyUse = null;
    if (first.isAlone) this.#lists.remove(first);
    else this.#unlinkAll(first);
  }

  #leaveBlocked(operation: Operation, hasSucceeded: boolean): void {
    this.#blocked.delete(operation);
    if (hasSucceeded && operation.row.mutates && operation.keyUse !== null) this.#blocked.onProgress(operation);
  }

  #unlinkAll(first: KeyUse | null): void {
    for (let use = first; use !== null; use = use.sibling) {
      this.#lists.remove(use);
      if (use.next !== null) this.#wakeSuccessors(use, (first as KeyUse).isAhead);
    }
  }

  #wakeSuccessors(removed: KeyUse, wasAhead: boolean): void {
    const { next } = removed;
    if (removed.pipelining !== Pipelining.full) chooseNextTrial(removed);
    this.#blocked.wake((next as KeyUse).operation);
    if (removed.access === Access.read) this.#wake(removed.nextRead(), wasAhead);
    for (let use = next; use !== null && !use.isReadable && use.updateReadable(); use = use.next)
      this.#blocked.wake(use.operation);
  }

  #wake(use: KeyUse | null, isAhead: boolean): void {
    if (use === null || use.operation === null) return;
    if (isAhead) (use.operation.keyUse as KeyUse).isAhead = true;
    this.#blocked.wake(use.operation);
  }

  /** Reserves the next position on keys for a call that will write `written` and read `read`. */
  reserve(written: readonly Key[], read: readonly Key[] = []): Reservation {
    const onReleased = this.sweeps.beforeReservation([...written, ...read]);
    const accesses = new Map<number, number>();
    for (const key of read) accesses.set(hashOfKey(key), Access.check);
    for (const key of written) accesses.set(hashOfKey(key), Access.write);
    const first = this.isEnabled ? this.#linkAll(accesses, null) : null;
    const uses = new Map<number, KeyUse>();
    for (let use = first; use !== null; use = use.sibling) uses.set(use.hash, use);
    return {
      run: (submit) => {
        const outer = this.#reserved;
        this.#reserved = uses;
        try {
          return submit();
        } finally {
          this.#reserved = outer;
        }
      },
      release: () => {
        onReleased();
        this.#unlinkAll(first);
      },
    };
  }

  /** Calls `action` when `ready` has resolved. The requests on `keys` that it submits synchronously are ordered as of now. */
  async inOrder<T, R>(keys: readonly Key[], ready: PromiseLike<T>, action: (value: T) => Promise<R>): Promise<R> {
    const reservation = this.reserve(keys);
    const submitted = Promise.withResolvers<void>();
    this.#unsubmitted.add(submitted.promise);
    let result: Promise<R>;
    try {
      const value = await ready;
      result = reservation.run(() => action(value));
    } finally {
      reservation.release();
      this.#unsubmitted.delete(submitted.promise);
      submitted.resolve();
    }
    return result;
  }

  /** Returns true if a write of the key has been called and has not ended. */
  hasWrite(key: Key): boolean {
    return (this.#lists.size > 0 && this.#isWritten(hashOfKey(key))) || this.sweeps.includesKey(key);
  }

  /** Returns true if one of the last unfinished requests on a key writes a value that a logged read can return. */
  hasSmallWrite(key: Key): boolean {
    let use = this.#lists.lastOf(hashOfKey(key));
    for (let left = RECENT_USES; use && use.access !== Access.write && left > 0; left -= 1) use = use.previous;
    const write = use?.access === Access.write ? use.operation : null;
    // A conditional write may leave a large value in place.
    if (!write?.payload || write.row.keys !== null || (write.flags & WriteFlag.ifRevision) !== 0) return false;
    return write.payload.length <= LOGGED_VALUE_BYTES_MAX && !write.isLarge;
  }

  #isWritten(hash: number): boolean {
    return this.#lists.lastOf(hash)?.isReadable === false;
  }

  // ---- attempts

  /**
   * Returns true if a request may be sent on `link`, which is null if it has no destination yet. Otherwise the caller
   * must park the request in `waiting`.
   */
  admits(operation: Operation, link: NodeLink | null, session: Session, waiting: Waiting): boolean {
    const use = operation.keyUse;
    if (this.#blocked.size === 0 && this.#fenced.waits.size === 0 && (use === null || use.isAlone)) return true;
    return this.#admitsAmongOthers(operation, link, session, waiting);
  }

  #admitsAmongOthers(operation: Operation, link: NodeLink | null, session: Session, waiting: Waiting): boolean {
    const blocked = this.#blocked;
    if (
      blocked.isDelayed(operation) ||
      !maySend(operation, link, session) ||
      !this.#mayRelease(operation, link, session)
    ) {
      blocked.add(operation, waiting);
      return false;
    }
    // This error belongs to an earlier request; see `review`.
    if (operation.attempts === 0 && blocked.has(operation)) operation.lastError = null;
    blocked.onAdmitted(operation, this.predecessorsOf(operation), waiting);
    if (operation.fence !== null) this.#fenced.wakeWaitersOf(operation);
    return true;
  }

  #mayRelease(release: Operation, link: NodeLink | null, session: Session): boolean {
    const wait = this.#fenced.waits.get(release);
    if (wait === undefined) return true;
    // A conversion can name no predecessor, and a release that stores a value may already have one.
    const mayName = (write: Operation): boolean =>
      release.row.callOrder === 'release' && !release.isLarge && (predecessorsOf(release)[0] ?? write) === write;
    return this.#fenced.admits(
      wait,
      link?.roundTripMs ?? 0,
      (write) => mayName(write) && canName(release, write, link, session),
    );
  }

  /** Returns the requests that the primary must append before an admitted request. */
  predecessorsOf(operation: Operation): readonly Operation[] {
    const { waits } = this.#fenced;
    const fenced = waits.size === 0 ? null : waits.get(operation)?.predecessor;
    if (fenced) return [fenced];
    const use = operation.keyUse;
    return use === null || (use.previous === null && use.sibling === null)
      ? NO_PREDECESSORS
      : predecessorsOf(operation);
  }

  /** Records an attempt of a request that has a `keyUse`, so that the next requests can be pipelined behind it. */
  onSent(operation: Operation): void {
    const first = operation.keyUse as KeyUse;
    first.isAhead = false;
    // This read may wait for the commit of a later request (C40), so nothing must wait for it.
    if (isTurnRead(operation)) this.leave(operation);
    else if (!first.isAlone) this.#onSentAmongOthers(first);
  }

  #onSentAmongOthers(first: KeyUse): void {
    for (let use: KeyUse | null = first; use !== null; use = use.sibling) {
      if (use.access === Access.write)
        for (let earlier = use.previous; earlier?.hasSentWrite === false; earlier = earlier.previous)
          earlier.hasSentWrite = true;
      if (!hasLogEntry(use.operation)) this.#wake(use.access === Access.read ? use.nextRead() : null, true);
      else if (!use.isIndependent || !use.next?.isReadable) this.#wake(use.next, true);
    }
  }

  /**
   * Handles a reply that came too early, after which the request must be sent again. Returns true if it can be attempted
   * now. Otherwise the caller must park it in `waiting`, until an earlier request ends or is sent again.
   */
  mayRepeatNow(operation: Operation, waiting: Waiting): boolean {
    const follows = hasLogEntry(operation) ? predecessorsOf(operation).length > 0 : followsRead(operation);
    if (!follows || operation.keyUse?.isAhead) return true;
    this.#blocked.add(operation, waiting);
    return false;
  }

  // ---- deadlines and shutdown

  isBlocked(operation: Operation): boolean {
    return this.#blocked.size > 0 && this.#blocked.has(operation);
  }

  /** Updates a parked request before its deadline is checked. Call it in the order in which requests were parked. */
  review(operation: Operation): void {
    if (!this.isBlocked(operation)) return;
    this.#fenced.checkProgress(operation);
    this.#blocked.checkDelay(operation);
    if (operation.ordering !== null)
      operation.deadlineMs = Math.max(operation.deadlineMs, operation.ordering.waitsUntilMs());
    if (operation.attempts > 0) return;
    // If the request times out, it reports why an earlier one makes no progress.
    operation.lastError = null;
    for (let use = operation.keyUse; use !== null; use = use.sibling)
      operation.lastError ??= use.previous?.operation?.lastError ?? null;
  }

  /** Returns a promise that resolves when the calls so far have sent their requests, or null if none of them waits. */
  allUnblocked(): Promise<void> | null {
    if (this.#blocked.size === 0 && this.#unsubmitted.size === 0) return null;
    return Promise.all(this.#unsubmitted).then(() => this.#blocked.allUnblocked());
  }

  /** Sends all blocked writes without waiting any longer, because the process is exiting and will receive no reply. */
  flushWrites(): void {
    for (const { operation, waiting } of this.#blocked.all()) {
      if (!operation.row.mutates) continue;
      this.leave(operation);
      waiting.add(operation);
      waiting.wake([operation]);
    }
  }
}

/** Returns false for the multi-key requests that are not ordered: a batch of rows, and the read that ends a turn. */
function hasOrderedKeys({ row, flags }: Operation): boolean {
  return row.callOrder === 'per-key' && (row.mutates || (flags & TurnFlag.ends) === 0);
}

function keysOf({ row, payload }: Operation): KeyCursor {
  return (row.keys as KeyList).keysIn(payload as Uint8Array, 0, (payload as Uint8Array).length);
}

/** Returns how a request with one key uses that key, or null if the request is not ordered. */
function accessOf(operation: Operation): number | null {
  const { callOrder } = operation.row;
  if (operation.body !== null) return operation.key === '' ? null : Access.check;
  if (callOrder === 'read') return operation.isStale ? null : operation.cached === null ? Access.read : Access.check;
  if (callOrder === 'release') return (operation.flags & WriteFlag.store) === 0 ? null : Access.write;
  return callOrder === 'write' ? Access.write : null;
}

/**
 * Returns true for a lock request or release that must wait for the client's blocked writes. The release of a lost lock
 * must overtake the writes that it fences.
 */
function isLockRequestInOrder({ row: { callOrder }, body, flags }: Operation): boolean {
  return body === null && (callOrder === 'lock' || (callOrder === 'release' && (flags & WriteFlag.givenBack) === 0));
}
