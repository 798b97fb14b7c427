/**
 * The read-only part of a partition's lock table: queries for the holders, modes, fencing tokens and waiters of each
 * lock. `LockTable` extends it with the operations that change locks.
 *
 * Locks, requests and attachments are all identified by small integers. An attachment is a session's registration with
 * this partition.
 */
import type { Arena } from '../base/arena.ts';
import { KeyIndex } from '../base/key-index.ts';
import { isCompatible, LOCK_MODES, LockMode, mayWrite } from '../base/lock-mode.ts';
import { type Conversion, Conversions } from './conversions.ts';
import { LinkedLists } from './linked-lists.ts';
import { Permits } from './permits.ts';
import { Requests } from './requests.ts';
import { SessionLists } from './session-lists.ts';
import { WantedModes } from './wanted-modes.ts';

const NONE = -1;
const SLOTS_MIN = 8;
/** The approximate memory used by one lock holder or waiter, excluding its key and label. */
export const LOCK_BYTES = 192;

export class LockView {
  readonly requests: Requests = new Requests();
  readonly permits: Permits = new Permits(this.requests);
  readonly wanted: WantedModes = new WantedModes(this);
  protected readonly index: KeyIndex;
  protected readonly conversions: Conversions = new Conversions();
  // These lists of requests are indexed by lock slot.
  protected readonly writers: LinkedLists = new LinkedLists(); // Holders in a mode that permits writing.
  protected readonly others: LinkedLists = new LinkedLists(); // All other holders.
  protected readonly converting: LinkedLists = new LinkedLists();
  protected readonly queues: LinkedLists = new LinkedLists();
  // These lists of requests are indexed by attachment.
  protected readonly held: SessionLists = new SessionLists((request) => this.requests.sequence(request));
  protected readonly waits: SessionLists = new SessionLists((request) => this.waitSequence(request));
  /** The number of holders for each lock slot and mode. */
  #modeCounts: Uint32Array = new Uint32Array(SLOTS_MIN * LOCK_MODES);

  constructor(arena: Arena) {
    this.index = new KeyIndex(arena);
  }

  /** The number of locked keys. */
  get size(): number {
    return this.index.size;
  }

  get waiting(): number {
    return this.waits.size;
  }

  get bytes(): number {
    const sessions = this.held.bytes + this.waits.bytes;
    return this.index.bytes + this.#modeCounts.length * 4 + this.requests.bytes + this.permits.bytes + sessions;
  }

  /**
   * Estimates the memory of the current holders and waiters. Unlike `bytes`, it returns to 0 when all locks are
   * released.
   */
  get liveBytes(): number {
    return this.index.blockBytes + this.requests.size * LOCK_BYTES + this.permits.bytes;
  }

  /** Estimates the part of `liveBytes` that belongs to one session. It stops counting once it has reached `most`. */
  liveBytesOf(attachment: number, most: number): number {
    let bytes = 0;
    for (const list of [this.held, this.waits]) {
      for (let request = list.first(attachment); request !== NONE && bytes < most; request = list.after(request))
        bytes += LOCK_BYTES + this.keyLength(this.requests.lock(request));
    }
    return bytes;
  }

  /** Like `liveBytesOf`, but for the lost locks whose lock-delay has not ended (L13). */
  abandonedBytes(most: number): number {
    let bytes = 0;
    for (const request of this.requests.abandoned) {
      if (bytes >= most) break;
      bytes += LOCK_BYTES + this.keyLength(this.requests.lock(request));
    }
    return bytes;
  }

  /** Returns the slot of the lock on a key, or -1 if the key is not locked. */
  find(key: Uint8Array, start: number, end: number): number {
    return this.index.find(key, start, end);
  }

  copyKey(slot: number, target: Uint8Array, at: number): void {
    this.index.copyKey(slot, target, at);
  }

  keyLength(slot: number): number {
    return this.index.keyLength(slot);
  }

  /** Returns the first slot at or after `slot` that contains a lock, or -1 if there is none. */
  next(slot: number): number {
    return this.index.next(slot);
  }

  /**
   * Returns the first holder of a lock, or -1 if there is none. Use `grantedAfter` to iterate over the rest. Holders in
   * a write mode come first, because a fencing check needs only those (L9). Within each group the oldest comes first.
   */
  firstGranted(slot: number): number {
    const first = this.writers.first(slot);
    return first === NONE ? this.others.first(slot) : first;
  }

  grantedAfter(request: number): number {
    const { requests } = this;
    const chain = this.holdersIn(requests.mode(request));
    const next = chain.after(request);
    return next === NONE && chain === this.writers ? this.others.first(requests.lock(request)) : next;
  }

  protected holdersIn(mode: number): LinkedLists {
    return mayWrite(mode) ? this.writers : this.others;
  }

  /**
   * Returns the first holder that is waiting to upgrade from a mode other than null, or -1 if there is none. Use
   * `convertingAfter` to iterate over the rest in the order in which they will be granted.
   */
  firstConverting(slot: number): number {
    return this.converting.first(slot);
  }

  convertingAfter(request: number): number {
    return this.converting.after(request);
  }

  /**
   * Returns the first request in a lock's queue, or -1 if the queue is empty. The queue includes conversions from the
   * null mode.
   */
  firstWaiter(slot: number): number {
    return this.queues.first(slot);
  }

  waiterAfter(request: number): number {
    return this.queues.after(request);
  }

  /**
   * Returns true if a request is waiting for a conversion from a mode other than null, which has priority over the
   * queue.
   */
  isAheadOfQueue(request: number): boolean {
    return this.conversions.pending(request) !== undefined && this.requests.mode(request) !== LockMode.null;
  }

  /** Returns the pending conversion of a request, or undefined if it has none. */
  conversionOf(request: number): Conversion | undefined {
    return this.conversions.pending(request);
  }

  /** Returns the grant that a request had before its last upgrade, or undefined if it was not upgraded. */
  previousGrantOf(request: number): Conversion | undefined {
    return this.conversions.previous(request);
  }

  /** Returns the mode that a request is waiting for, or the mode it holds if it is not waiting. */
  wantedMode(request: number): number {
    return this.conversions.pending(request)?.mode ?? this.requests.mode(request);
  }

  isWaiting(request: number): boolean {
    return this.requests.isWaiting(request) || this.conversions.pending(request) !== undefined;
  }

  /** Returns the number of locks that an attached session holds. */
  heldCount(attachment: number): number {
    return this.held.count(attachment);
  }

  /** Returns the number of locks that an attached session is waiting for. */
  waitCount(attachment: number): number {
    return this.waits.count(attachment);
  }

  /**
   * Returns the maximum number of requests that must be scanned to find one of a session's requests by sequence number.
   */
  scanCost(attachment: number): number {
    return scanCostIn(this.held, attachment) + scanCostIn(this.waits, attachment);
  }

  /** Returns the session's waiting request with the given sequence number, or -1 if there is none. */
  waiterOf(attachment: number, sequence: number): number {
    return this.waits.find(attachment, sequence);
  }

  /** Returns the sequence number that identifies a request's wait. A pending conversion has its own sequence number. */
  waitSequence(request: number): number {
    return this.conversions.pending(request)?.sequence ?? this.requests.sequence(request);
  }

  /** Returns the session's granted request with the given sequence number, or -1 if there is none. */
  heldFor(attachment: number, sequence: number): number {
    return this.held.find(attachment, sequence);
  }

  /**
   * Returns the session's granted request that has the given sequence number or had it before its last upgrade, or -1
   * if there is none.
   */
  everHeldFor(attachment: number, sequence: number): number {
    const held = this.heldFor(attachment, sequence);
    if (held !== NONE) return held;
    let request = this.held.first(attachment);
    while (request !== NONE && this.conversions.previous(request)?.sequence !== sequence)
      request = this.held.after(request);
    return request;
  }

  /**
   * Returns the grant that belongs to `sequence` for a request found by `everHeldFor`. This is either the current grant
   * or the grant before the last upgrade.
   */
  grantFor(request: number, sequence: number): Conversion {
    const previous = this.conversions.previous(request);
    return previous === undefined || this.requests.sequence(request) === sequence ? this.grantOf(request) : previous;
  }

  /** Returns the current mode, sequence number, fencing token and grant time of a granted request. */
  grantOf(request: number): Conversion {
    const { requests } = this;
    return {
      mode: requests.mode(request),
      sequence: requests.sequence(request),
      epoch: requests.tokenEpoch(request),
      operation: requests.tokenOperation(request),
      sinceMs: requests.sinceMs(request),
    };
  }

  /**
   * Returns the request through which `attachment` holds the lock in `slot` with the fencing token (epoch, operation),
   * or -1 if there is none. Requests granted together share a token, so `sequence` distinguishes them. A `sequence` of
   * 0 selects the exclusive holder.
   */
  findHolder(slot: number, attachment: number, epoch: number, operation: number, sequence: number): number {
    if (sequence === 0) return this.#findExclusiveHolder(slot, attachment, epoch, operation);
    const { requests } = this;
    let request = this.held.find(attachment, sequence);
    while (request !== NONE && (requests.lock(request) !== slot || !requests.hasToken(request, epoch, operation)))
      request = this.held.findAfter(attachment, request, sequence);
    return request;
  }

  #findExclusiveHolder(slot: number, attachment: number, epoch: number, operation: number): number {
    const { requests } = this;
    const request = this.writers.first(slot); // An exclusive holder is always the only writer.
    if (request === NONE || requests.mode(request) !== LockMode.exclusive) return NONE;
    if (requests.attachment(request) !== attachment) return NONE;
    return requests.hasToken(request, epoch, operation) ? request : NONE;
  }

  /**
   * Returns the lost request with the given fencing token whose lock-delay has elapsed by `nowMs`, or -1 if the lock in
   * `slot` has none.
   */
  findExpiredDelay(slot: number, epoch: number, operation: number, nowMs: number): number {
    const { requests } = this;
    let request = this.firstGranted(slot);
    for (; request !== NONE; request = this.grantedAfter(request)) {
      if (!requests.isAbandoned(request) || !requests.hasToken(request, epoch, operation)) continue;
      if (requests.untilMs(request) <= nowMs) break;
    }
    return request;
  }

  /**
   * Returns true if the lock in `slot` is held in a write mode with the fencing token (epoch, operation) (L9). The
   * token from before an upgrade is also accepted, because the lock has been held without interruption.
   */
  isHeldUnder(slot: number, epoch: number, operation: number): boolean {
    const { requests } = this;
    for (let request = this.writers.first(slot); request !== NONE; request = this.writers.after(request)) {
      if (requests.isAbandoned(request)) continue;
      if (requests.hasToken(request, epoch, operation)) return true;
      const previous = this.conversions.previous(request);
      if (previous?.epoch === epoch && previous.operation === operation && mayWrite(previous.mode)) return true;
    }
    return false;
  }

  /** Returns true if a session holds the lock in `slot` in exclusive mode. */
  isHeldExclusively(slot: number): boolean {
    const request = this.writers.first(slot);
    return (
      request !== NONE && this.requests.mode(request) === LockMode.exclusive && !this.requests.isAbandoned(request)
    );
  }

  /** Returns a session's oldest granted request, or -1 if there is none. Use `heldAfter` to iterate over the rest. */
  firstHeld(attachment: number): number {
    return this.held.first(attachment);
  }

  heldAfter(request: number): number {
    return this.held.after(request);
  }

  /** Returns a session's oldest waiting request, or -1 if there is none. Use `waitAfter` to iterate over the rest. */
  firstWait(attachment: number): number {
    return this.waits.first(attachment);
  }

  waitAfter(request: number): number {
    return this.waits.after(request);
  }

  /**
   * Returns true if `mode` is compatible with all holders of the lock in `slot`. For a conversion, `own` is the mode
   * that the requester already holds, which is ignored. Otherwise `own` is -1.
   */
  allows(slot: number, mode: number, own: number): boolean {
    for (let held = 0; held < LOCK_MODES; held += 1) {
      const holders = (this.#modeCounts[slot * LOCK_MODES + held] as number) - (held === own ? 1 : 0);
      if (holders > 0 && !isCompatible(mode, held)) return false;
    }
    return true;
  }

  /** Returns true if a request needs no permits, or if granting them leaves the total within its own limit. */
  protected hasPermitsFor(slot: number, request: number): boolean {
    const count = this.requests.permits(request);
    return count === 0 || this.permits.heldOf(slot) + count <= this.requests.permitLimit(request);
  }

  /**
   * Returns true if granting a waiting request with the token (epoch, operation) would make a permit share its token with
   * another writer. A fence with that token would then still be accepted after one of the two was lost (C24).
   */
  protected wouldSharePermitToken(slot: number, request: number, epoch: number, operation: number): boolean {
    const { requests } = this;
    const newest = this.writers.last(slot);
    if (newest === NONE || !requests.hasToken(newest, epoch, operation)) return false;
    return requests.permits(request) > 0 || (requests.permits(newest) > 0 && mayWrite(this.wantedMode(request)));
  }

  /** Returns true if the first waiter for the lock in `slot` waits only for a token of its own (C24). */
  canGrantFirstWaiter(slot: number): boolean {
    const request = this.queues.first(slot);
    if (request === NONE || this.converting.first(slot) !== NONE) return false;
    return this.allows(slot, this.wantedMode(request), NONE) && this.hasPermitsFor(slot, request);
  }

  protected count(slot: number, mode: number, by: number): void {
    this.#modeCounts[slot * LOCK_MODES + mode] = (this.#modeCounts[slot * LOCK_MODES + mode] as number) + by;
  }

  protected ensureLockCapacity(slot: number): void {
    if ((slot + 1) * LOCK_MODES > this.#modeCounts.length) {
      const larger = new Uint32Array(Math.max(this.index.capacity, slot + 1) * LOCK_MODES);
      larger.set(this.#modeCounts);
      this.#modeCounts = larger;
    }
  }
}

function scanCostIn(chains: SessionLists, attachment: number): number {
  return chains.indexOf(attachment) === null ? chains.count(attachment) : 0;
}
