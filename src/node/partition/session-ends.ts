/**
 * Ends sessions on a partition's primary (L3, R22). One log entry ends a session and releases all its locks, which
 * would stall every replica if there were many. The waits and locks of such a session are therefore removed gradually
 * first, with one entry each. These are ordinary `cancel` entries.
 *
 * To other clients the session appears to end immediately, because a request for one of its locks releases that lock
 * first. Only an expired session with many waits holds its locks until the batches reach them.
 *
 * If the primary changes before the session has ended, the session gets a new lease at the next primary.
 */

import { writeU32 } from '../../base/bytes.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import { LOSSES_MAX } from '../../lock/losses.ts';
import { keyEndOf, WRITE_KEY } from '../../protocol/write.ts';
import type { Attachments } from '../../replication/attachments.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import { DETACH_BYTES, DETACH_LOST, encodeCancel, ReleaseGrant } from '../../replication/entry-layout.ts';
import { isVeryOld } from '../../replication/outcomes.ts';
import type { PartitionPrimary } from './partition-primary.ts';

/**
 * The maximum number of locks for which a session is ended with a single entry. It is small because a session may leave
 * hundreds of partitions in one event-loop turn.
 */
export const SINGLE_ENTRY_LOCKS_MAX = 32;
/**
 * The maximum number of waits for which an expired session is ended with a single entry. Waits cost much less to remove
 * than held locks.
 */
export const SINGLE_ENTRY_WAITS_MAX = 1024;
/**
 * The number of a large session's locks that are left for the entry that ends it. Only that entry records them as lost,
 * and this number exceeds the size of the history of lost locks, so the history is unaffected (L14).
 */
const LAST_LOCKS: number = 2 * LOSSES_MAX;
/** The maximum number of locks examined in one batch, including those that cannot be released individually. */
const EXAMINED_MAX = 1024;
const NONE = -1;

interface Ending {
  readonly slot: number;
  readonly isLoss: boolean;
  /** True if the session's waits are cancelled in batches before its locks are released. */
  readonly hadManyWaits: boolean;
  /** The end of the log when the session started ending. All of the session's own requests precede this position. */
  readonly askedUntil: number;
  /** The log position up to which entries must be applied before the session's next batch of locks is released. */
  from: number;
  /**
   * A cache of the slots of the locks that the session is waiting for, with its number of waits when the cache was
   * built.
   */
  waited: { readonly slots: ReadonlySet<number>; readonly waits: number } | null;
}

export class SessionEnds {
  readonly #attachments: Attachments;
  readonly #locks: LockTable;
  readonly #partition: PartitionPrimary;
  #endings: Ending[] = [];

  constructor(partition: PartitionPrimary) {
    this.#attachments = partition.state.attachments;
    this.#locks = partition.state.locks;
    this.#partition = partition;
  }

  /** True if the next batch of an ending session's locks can be released now. */
  get isReady(): boolean {
    return this.#endings.length > 0 && this.#partition.applied >= (this.#endings[0] as Ending).from;
  }

  /** Starts ending the session in `slot`. `isLoss` is true if its lease expired. */
  begin(slot: number, isLoss: boolean): void {
    // A client that has closed its session relies on its waits being gone, but the moment of an expiry is not exact.
    const hadManyWaits = isLoss && this.#locks.waitCount(slot) > SINGLE_ENTRY_WAITS_MAX;
    if (this.#locks.heldCount(slot) <= SINGLE_ENTRY_LOCKS_MAX && !hadManyWaits) return this.#detach(slot, isLoss);
    const { next } = this.#partition.log;
    this.#endings.push({ slot, isLoss, hadManyWaits, askedUntil: next, from: next, waited: null });
    this.#partition.clearSoon();
  }

  /** Releases the first lock of the session in `slot`, if it holds one and the partition is writable. */
  releaseFirst(slot: number): void {
    const held = this.#locks.firstHeld(slot);
    if (held === NONE || !this.#partition.writable) return;
    this.#appendRelease(slot, held);
    this.#partition.changed();
  }

  /** Releases up to about `limit` locks of ending sessions. Returns the approximate number released. */
  clear(limit: number): number {
    let spent = 0;
    while (spent < limit && this.isReady && !this.#partition.primary.exhausted)
      spent += this.#releaseBatch(this.#endings[0] as Ending, limit - spent);
    return spent;
  }

  /** Cancels a session's oldest waits, which the replicas find without an index. */
  #cancelWaits(ending: Ending, count: number): number {
    let wait = this.#locks.firstWait(ending.slot);
    for (let left = count; left > 0 && !this.#partition.primary.exhausted; left -= 1) {
      this.#appendCancel(ending.slot, this.#locks.waitSequence(wait), ReleaseGrant.no);
      wait = this.#locks.waitAfter(wait);
    }
    ending.from = this.#partition.log.next;
    return count;
  }

  #releaseBatch(ending: Ending, limit: number): number {
    const { slot } = ending;
    const waits = this.#locks.waitCount(slot);
    if (ending.hadManyWaits && waits > 0) return this.#cancelWaits(ending, Math.min(limit, waits));
    const held = this.#locks.heldCount(slot);
    const count = Math.min(limit, held - LAST_LOCKS);
    let appended = 0;
    let request = this.#locks.firstHeld(slot);
    for (let examined = 0; request !== NONE && appended < count && examined < EXAMINED_MAX; examined += 1) {
      if (this.#partition.primary.exhausted) return appended;
      if (this.#canReleaseAlone(ending, request)) {
        this.#appendRelease(slot, request);
        appended += 1;
      }
      request = this.#locks.heldAfter(request);
    }
    if (appended === 0) this.#finish(ending);
    ending.from = this.#partition.log.next;
    return appended === 0 ? held + 1 : appended;
  }

  /**
   * Returns whether a lock of an ending session can be released with its own log entry. A lock-delay starts only when
   * the session ends, and cancelling a converted lock would merely undo the conversion.
   */
  #canReleaseAlone(ending: Ending, request: number): boolean {
    const { slot, isLoss } = ending;
    const locks = this.#locks;
    if (locks.previousGrantOf(request) !== undefined || locks.conversionOf(request) !== undefined) return false;
    if (isLoss && locks.requests.delayMs(request) > 0) return false;
    return locks.waitCount(slot) === 0 || !this.#waitedBy(ending).has(locks.requests.lock(request));
  }

  /**
   * Returns the slots of the locks that the session may wait for; such a lock would pass to the session itself (L5). An
   * ending session starts no waits, so the set stays sufficient. It is rebuilt when half of the waits have ended.
   */
  #waitedBy(ending: Ending): ReadonlySet<number> {
    const locks = this.#locks;
    const waits = locks.waitCount(ending.slot);
    if (ending.waited !== null && 2 * waits > ending.waited.waits) return ending.waited.slots;
    const slots: Set<number> = new Set();
    for (let wait = locks.firstWait(ending.slot); wait !== NONE; wait = locks.waitAfter(wait))
      slots.add(locks.requests.lock(wait));
    ending.waited = { slots, waits };
    return slots;
  }

  #appendRelease(slot: number, request: number): void {
    const sequence = this.#locks.requests.sequence(request);
    // The session may continue, and recording the outcome of a very old request would move its window.
    const isOld = isVeryOld(sequence, this.#attachments.outcomes.lowestUnanswered(slot));
    this.#appendCancel(slot, sequence, isOld ? ReleaseGrant.unrecorded : ReleaseGrant.yes);
  }

  #appendCancel(slot: number, sequence: number, release: number): void {
    const body = encodeCancel(this.#attachments.epoch(slot), this.#attachments.operation(slot), sequence, release);
    this.#partition.primary.append(EntryKind.cancel, this.#partition.logTimeMs(), body, 0, body.length);
  }

  #detach(slot: number, isLoss: boolean): void {
    const body = new Uint8Array(DETACH_BYTES);
    writeU32(body, 0, this.#attachments.epoch(slot));
    writeU32(body, 4, this.#attachments.operation(slot));
    body[DETACH_LOST] = isLoss ? 1 : 0;
    this.#partition.primary.append(EntryKind.detach, this.#partition.logTimeMs(), body, 0, body.length);
  }

  #finish(ending: Ending): void {
    this.#endings = this.#endings.filter((other) => other !== ending);
    this.#detach(ending.slot, ending.isLoss);
  }

  /** Immediately completes the ending of the session in `slot`, because the session is about to attach again. */
  finish(slot: number): void {
    const ending = this.#endings.find((one) => one.slot === slot);
    if (ending !== undefined) this.#finish(ending);
  }

  /** Releases any grants that ending sessions have on the lock that the request at `bytes[start]` asks for. */
  onLockRequested(bytes: Uint8Array, start: number): void {
    if (this.#endings.length === 0 || this.#endings.every((ending) => ending.hadManyWaits)) return;
    // An unapplied request of an ending session may be for the same lock, so such a session is ended immediately.
    for (const ending of this.#endings)
      if (!ending.hadManyWaits && this.#partition.applied < ending.askedUntil) this.#finish(ending);
    const locks = this.#locks;
    const lock = locks.find(bytes, start + WRITE_KEY, keyEndOf(bytes, start));
    let request = lock < 0 ? NONE : locks.firstGranted(lock);
    for (; request !== NONE; request = locks.grantedAfter(request)) {
      const slot = locks.requests.attachment(request);
      const ending = this.#endings.find((one) => one.slot === slot);
      if (ending === undefined || ending.hadManyWaits) continue;
      if (this.#canReleaseAlone(ending, request)) this.#appendRelease(slot, request);
      else this.#finish(ending);
    }
  }
}
