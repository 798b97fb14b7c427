/**
 * Reads the waiting lock requests of one partition for deadlock detection (L10, L16). Each method reads the lock table
 * synchronously, without yielding to the event loop.
 */

import { assert } from '../../base/assert.ts';
import { isCompatible } from '../../base/lock-mode.ts';
import { clientNumber, type OwnerFilter, ownerBucket } from '../../base/owner-filter.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import type { ReportedGrant, ReportedLock, ReportedWait } from '../../lock/messages.ts';
import { displayKey, toDisplayText } from '../../protocol/deadlock-cycle.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';

const NONE = -1;
const U32_MAX = 0xffff_ffff;
const NO_SESSION: string = '0'.repeat(32);

/** Cached details of a session, which many lock requests share. */
interface Client {
  readonly epoch: number;
  readonly operation: number;
  readonly session: string;
  readonly number: number;
  readonly name: string;
}

export class PartitionWaits {
  /** The number of lock requests visited since the caller last reset this counter. */
  visited = 0;
  readonly partition: PartitionPrimary;
  readonly #locks: LockTable;
  readonly #afterMs: number;
  readonly #owners: OwnerFilter | null;
  readonly #sessions: ReadonlySet<number> | null;
  readonly #nowMs: number;
  readonly #clients: Map<number, Client> = new Map();

  /**
   * Creates a reader that considers only requests that have waited for at least `afterMs`. If `owners` is set, it
   * considers only the waits and grants of those owners. If `sessions` is set, it considers only the waits of the
   * sessions in those slots.
   */
  constructor(
    partition: PartitionPrimary,
    afterMs: number,
    owners: OwnerFilter | null,
    sessions: ReadonlySet<number> | null,
  ) {
    this.#sessions = sessions;
    this.partition = partition;
    this.#locks = partition.state.locks;
    this.#afterMs = afterMs;
    this.#owners = owners;
    this.#nowMs = partition.logTimeMs();
  }

  /** Returns the slots of the locks with at least one waiter that is relevant for deadlock detection. */
  slots(): Set<number> {
    const locks = this.#locks;
    const slots: Set<number> = new Set();
    for (const { slot } of this.partition.state.attachments) {
      if (this.#sessions?.has(slot) === false) continue;
      this.visited += locks.waitCount(slot);
      for (let wait = locks.firstWait(slot); wait !== NONE; wait = locks.waitAfter(wait))
        if (this.#counts(wait)) slots.add(locks.requests.lock(wait));
    }
    return slots;
  }

  /** Adds the owners that hold the lock in `slot` to `holders`. */
  addHolders(slot: number, holders: OwnerFilter): void {
    for (let held = this.#locks.firstGranted(slot); held !== NONE; held = this.#locks.grantedAfter(held)) {
      this.visited += 1;
      if (this.#hasOwner(held)) holders.add(this.#bucketOf(held));
    }
  }

  /** Returns the grants and waits of the lock in `slot`, or null if the lock no longer has a relevant waiter. */
  lock(slot: number): ReportedLock | null {
    const locks = this.#locks;
    const waits: ReportedWait[] = [];
    for (let wait = locks.firstConverting(slot); wait !== NONE; wait = locks.convertingAfter(wait))
      waits.push(this.#wait(wait, true, true));
    this.#addQueue(slot, waits);
    if (waits.length === 0) return null;
    const key = new Uint8Array(locks.keyLength(slot));
    locks.copyKey(slot, key, 0);
    const modes = [...new Set(waits.map(({ mode }) => mode))];
    return {
      partition: this.partition.id,
      key: displayKey(key),
      grants: this.#grants(slot, modes),
      waits,
    };
  }

  /**
   * Returns whether a waiting request can be part of a deadlock: its owner is known, holds another lock and has waited
   * long enough. The owner of a conversion always holds a lock, namely the one being converted.
   */
  #counts(wait: number): boolean {
    if (this.#sessions?.has(this.#locks.requests.attachment(wait)) === false) return false;
    const tag = this.#locks.requests.flow(wait);
    const isOwned = this.#locks.requests.isWaiting(wait) ? (tag & 1) !== 0 : tag > 1;
    return isOwned && this.#isSelected(wait) && this.#waitsMs(wait) >= this.#afterMs;
  }

  #isSelected(request: number): boolean {
    return this.#owners === null || this.#owners.has(this.#bucketOf(request));
  }

  #hasOwner(held: number): boolean {
    return this.#locks.requests.flow(held) > 1 && !this.#locks.requests.isAbandoned(held);
  }

  #bucketOf(request: number): number {
    return ownerBucket(this.#clientOf(request).number, this.#locks.requests.flow(request) >>> 1);
  }

  #clientOf(request: number): Client {
    const slot = this.#locks.requests.attachment(request);
    const { attachments } = this.partition.state;
    const known = this.#clients.get(slot);
    // The session's slot may have been reused since the previous page.
    if (known?.operation === attachments.operation(slot) && known.epoch === attachments.epoch(slot)) return known;
    const attachment = attachments.atSlot(slot);
    assert(attachment !== null, 'wait reports: every waiter and holder must have an attached session');
    const { epoch, operation, session, name } = attachment;
    const client = { epoch, operation, session, number: clientNumber(session), name: toDisplayText(name) };
    this.#clients.set(slot, client);
    return client;
  }

  #waitsMs(wait: number): number {
    const since = this.#locks.conversionOf(wait)?.sinceMs ?? this.#locks.requests.sinceMs(wait);
    return Math.min(Math.max(0, Math.floor(this.#nowMs - since)), U32_MAX);
  }

  /**
   * Appends the relevant waiters in the lock's queue to `waits`, including conversions from the null mode. The other
   * waiters between them matter only because of the holders that block them, so only the first in each mode is
   * included.
   */
  #addQueue(slot: number, waits: ReportedWait[]): void {
    const locks = this.#locks;
    const between: number[] = [];
    let modes = 0;
    for (let wait = locks.firstWaiter(slot); wait !== NONE; wait = locks.waiterAfter(wait)) {
      this.visited += 1;
      if (this.#counts(wait)) {
        for (const other of between) waits.push(this.#wait(other, false, false));
        if (modes !== 0) between.length = 0;
        modes = 0;
        waits.push(this.#wait(wait, true, false));
        continue;
      }
      const mode = 1 << locks.wantedMode(wait);
      if ((modes & mode) === 0) between.push(wait);
      modes |= mode;
    }
  }

  #wait(wait: number, hasOwner: boolean, isAhead: boolean): ReportedWait {
    const { requests } = this.#locks;
    const { epoch, operation, session, name } = this.#clientOf(wait);
    const flow = hasOwner ? requests.flow(wait) >>> 1 : 0;
    return {
      epoch,
      operation,
      sequence: this.#locks.waitSequence(wait),
      mode: this.#locks.wantedMode(wait),
      converts: isAhead ? { epoch: requests.tokenEpoch(wait), operation: requests.tokenOperation(wait) } : null,
      session: flow > 0 ? session : NO_SESSION,
      flow,
      name: flow > 0 ? name : '',
      waitsMs: this.#waitsMs(wait),
    };
  }

  /** Returns the grants that have an owner and block one of `modes`. */
  #grants(slot: number, modes: readonly number[]): ReportedGrant[] {
    const { requests } = this.#locks;
    const grants: ReportedGrant[] = [];
    for (let held = this.#locks.firstGranted(slot); held !== NONE; held = this.#locks.grantedAfter(held)) {
      this.visited += 1;
      const mode = requests.mode(held);
      if (!this.#hasOwner(held) || !this.#isSelected(held) || modes.every((one) => isCompatible(one, mode))) continue;
      const { session } = this.#clientOf(held);
      const flow = requests.flow(held) >>> 1;
      grants.push({ epoch: requests.tokenEpoch(held), operation: requests.tokenOperation(held), mode, session, flow });
    }
    return grants;
  }
}
