/**
 * Makes a client's operations on one key take effect in the order of the calls (R29). All sessions of a client share it.
 *
 * A read waits until the earlier writes of its key have ended, and a write until the earlier reads have. Requests of one
 * kind are pipelined on a connection. A pipelined write names its predecessor, and the primary appends it only after that
 * one. A pipelined read is repeated if an earlier read may have been served after it.
 */

import type { Timers } from '../../base/ports.ts';
import { VERSION_6 } from '../../base/versions.ts';
import { ReadsFlag } from '../../protocol/client-codec.ts';
import { ATOM, GETK, LCKK, MGET, PUTS, ULKK } from '../../protocol/opcode.ts';
import type { KeyCursor, KeyList } from '../../protocol/request-keys.ts';
import { TurnFlag } from '../../protocol/turn-codec.ts';
import { WriteFlag } from '../../protocol/write.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Key, KeyBuffer } from '../input/key-buffer.ts';
import type { Operation } from '../requests/operation.ts';
import type { Session } from '../requests/session.ts';
import type { Waiting } from '../requests/waiting.ts';
import { BlockedRequests } from './blocked-requests.ts';
import { Access, hashOfBytes, hashOfKey, KeyLists, KeyUse } from './key-lists.ts';
import { PrefixSweeps } from './sweeps.ts';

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
  readonly #lists: KeyLists = new KeyLists();
  readonly sweeps: PrefixSweeps = new PrefixSweeps(this.#lists);
  readonly #blocked: BlockedRequests;
  /** A promise for each call of `inOrder` that has not submitted its requests yet. */
  readonly #unsubmitted: Set<Promise<void>> = new Set();
  /** The uses of the reservation whose `run` is in progress, by the hash of their key. */
  #reserved: ReadonlyMap<number, KeyUse> | null = null;

  constructor({ timers }: { readonly timers: Timers }) {
    this.#blocked = new BlockedRequests(timers);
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
      for (const step = keysOf(operation); step.next(); )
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
    if (operation.row.keys !== null) return this.#enterKeys(operation, waiting);
    if (this.#blocked.size > 0 && isLockRequestInOrder(operation)) this.#blocked.delay(operation, waiting);
    const access = accessOf(operation);
    if (access === null) return;
    const hash = key === null ? hashOfKey(operation.key) : hashOfBytes(key.bytes, 0, key.length);
    const use = new KeyUse(hash, access, operation, null);
    operation.keyUse = use;
    if (this.#reserved === null) this.#lists.append(use);
    else this.#link(use);
  }

  #link(use: KeyUse): void {
    const reserved = this.#reserved?.get(use.hash);
    if (reserved === undefined) this.#lists.append(use);
    else this.#lists.insertBefore(use, reserved);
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
    for (const step = keysOf(operation); step.next(); ) {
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
    if (publishes && this.#reserved === null && operation.operation === 0) this.#blocked.delay(operation, waiting);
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
    if (this.#blocked.size === 0 && (use === null || use.isAlone)) return true;
    return this.#admitsAmongOthers(operation, link, session, waiting);
  }

  #admitsAmongOthers(operation: Operation, link: NodeLink | null, session: Session, waiting: Waiting): boolean {
    const blocked = this.#blocked;
    const isAdmitted = !blocked.isDelayed(operation) && maySend(operation, link, session);
    if (!isAdmitted) blocked.add(operation, waiting);
    else if (blocked.has(operation)) {
      blocked.delete(operation);
      // This error belongs to an earlier request; see `review`.
      if (operation.attempts === 0) operation.lastError = null;
    }
    return isAdmitted;
  }

  /** Records an attempt of a request that has a `keyUse`, so that the next requests can be pipelined behind it. */
  onSent(operation: Operation): void {
    const first = operation.keyUse as KeyUse;
    first.isAhead = false;
    // This read may wait for the commit of a later request (C40), so nothing must wait for it.
    if (isTurnRead(operation)) this.leave(operation);
    else if (!first.isAlone) this.#wakePipelined(first);
  }

  #wakePipelined(first: KeyUse): void {
    for (let use: KeyUse | null = first; use !== null; use = use.sibling) {
      if (use.next === null || use.access === Access.check) continue;
      this.#wake(use.access === Access.read ? use.nextRead() : use.next, true);
    }
  }

  /**
   * Handles a reply that came too early, after which the request must be sent again. Returns true if it can be attempted
   * now. Otherwise the caller must park it in `waiting`, until an earlier request ends or is sent again.
   */
  mayRepeatNow(operation: Operation, waiting: Waiting): boolean {
    const follows = operation.row.mutates ? predecessorOf(operation) !== null : followsRead(operation);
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
      if (operation.keyUse !== null) operation.flags &= ~WriteFlag.follows;
      this.leave(operation);
      waiting.wake([operation]);
    }
  }
}

/** Returns false for the multi-key requests that are not ordered: a batch of rows, and the read that ends a turn. */
function hasOrderedKeys({ opcode, flags }: Operation): boolean {
  return opcode !== PUTS && (opcode !== MGET || (flags & TurnFlag.ends) === 0);
}

function keysOf({ row, payload }: Operation): KeyCursor {
  return (row.keys as KeyList).keysIn(payload as Uint8Array, 0, (payload as Uint8Array).length);
}

/** Returns how a request with one key uses that key, or null if the request is not ordered. */
function accessOf(operation: Operation): number | null {
  const { opcode } = operation;
  if (operation.body !== null) return operation.key === '' ? null : Access.check;
  if (opcode === GETK) return operation.isStale ? null : operation.cached === null ? Access.read : Access.check;
  if (opcode === ULKK) return (operation.flags & WriteFlag.store) === 0 ? null : Access.write;
  return operation.row.writesKey === 'always' ? Access.write : null;
}

/**
 * Returns true for a lock request or release that must wait for the client's blocked writes. The release of a lost lock
 * must overtake the writes that it fences.
 */
function isLockRequestInOrder({ opcode, body, flags }: Operation): boolean {
  return body === null && (opcode === LCKK || (opcode === ULKK && (flags & WriteFlag.givenBack) === 0));
}

/** Returns the unfinished write that a write must name as its predecessor, or null if there is none. */
export function predecessorOf(write: Operation): Operation | null {
  for (let use = write.keyUse; use !== null; use = use.sibling)
    if (use.previous !== null && use.access === Access.write && !use.overtakes) return use.previous.operation;
  return null;
}

/** Returns true if the reply to a read must be discarded, because an earlier read of its key may return a newer value. */
export function isEarlyRead(operation: Operation): boolean {
  const use = operation.keyUse;
  return use !== null && use.access === Access.read && (use.isAhead || (!use.isAlone && followsRead(operation)));
}

function followsRead(operation: Operation): boolean {
  for (let use = operation.keyUse; use !== null; use = use.sibling) if (use.previousRead() !== null) return true;
  return false;
}

function maySend(operation: Operation, link: NodeLink | null, session: Session): boolean {
  for (let use = operation.keyUse; use !== null; use = use.sibling) {
    const { previous } = use;
    if (previous === null) continue;
    if (use.access !== Access.write) {
      if (!mayRead(operation, use, link)) return false;
    } else if (use.overtakes ? previous.isReadable : !mayFollow(operation, previous, link, session)) return false;
  }
  return true;
}

function mayRead(operation: Operation, use: KeyUse, link: NodeLink | null): boolean {
  if (!use.isReadable) return isTurnRead(operation) && isOrderedByPrimary(operation, use.previous as KeyUse, link);
  const earlier = use.access === Access.read ? (use.previousRead()?.operation ?? null) : null;
  // The replies to reads with different consistency levels would overtake each other.
  return earlier === null || (isInFlight(earlier, link) && ((earlier.flags ^ operation.flags) & ReadsFlag.mask) === 0);
}

/** Returns true if a write can be pipelined behind `previous`. A write can name only one predecessor. */
function mayFollow(write: Operation, previous: KeyUse, link: NodeLink | null, session: Session): boolean {
  const earlier = previous.operation;
  if (earlier === null || previous.access !== Access.write || (previous.overtakes && previous.previous !== null))
    return false;
  if (link === null || link.version < VERSION_6 || !isInFlight(earlier, link) || write.isLarge || earlier.isLarge)
    return false;
  // The primary may reject it without a log entry. Then `write` would be repeated, behind a later release or close.
  if ((earlier.flags & WriteFlag.onlyAttempt) !== 0) return false;
  const attachment = session.at(write.partition);
  const isInSession =
    earlier.partition === write.partition && attachment.is(earlier.attachEpoch, earlier.attachOperation);
  return isInSession && predecessorOf(write) === earlier;
}

function isInFlight(operation: Operation, link: NodeLink | null): boolean {
  return link !== null && link.pending.get(operation.messageId) === operation;
}

function isTurnRead({ opcode, flags }: Operation): boolean {
  return opcode === MGET && (flags & TurnFlag.named) !== 0;
}

/**
 * Returns true if the read of a turn need not wait for the request before it, because that request is in flight on the
 * same connection and the primary orders the two. The primary serves the read after:
 *
 * - the commit of the previous turn, if no other use of the key precedes that commit (C40);
 * - a write that is not large, if the read is a later read of a guarded turn. The exception is a write that the turn's
 *   own guard delays, and waiting for that write would outlast the guard (C42).
 */
function isOrderedByPrimary(read: Operation, { operation, previous, access }: KeyUse, link: NodeLink | null): boolean {
  if (operation === null || !isInFlight(operation, link)) return false;
  const isTurnCommit = operation.opcode === ATOM && operation.operation !== 0;
  const isGuarded = (read.ordering?.overtakes ?? null) !== null;
  return (isTurnCommit && previous === null) || (isGuarded && access === Access.write && !operation.isLarge);
}
