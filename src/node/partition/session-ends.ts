/**
 * Ends of sessions at the primary (L3, R22). One entry ends a session and lets go of all its locks, which is work for every
 * replica: of a session with many, the others go first, some in each turn, by entries that take back one grant each. To
 * everybody else it has ended at once: a client that asks for one of its locks gets it before.
 */

import { writeU32 } from '../../base/bytes.ts';
import type { LockTable } from '../../lock/lock-table.ts';
import { LOSSES_MAX } from '../../lock/losses.ts';
import { keyEndOf, WRITE_KEY } from '../../protocol/write.ts';
import type { Attachments } from '../../replication/attachments.ts';
import { EntryKind } from '../../replication/entry-kind.ts';
import {
  CANCEL_BYTES,
  CANCEL_RELEASE,
  CANCEL_SEQUENCE,
  DETACH_BYTES,
  DETACH_LOST,
} from '../../replication/entry-layout.ts';
import type { Primary } from '../../replication/primary.ts';

/** So many locks go with the session at once: it may be attached to hundreds of partitions, which it leaves in one turn. */
export const LOCKS_AT_ONCE_MAX = 32;
/**
 * Of one with more, so many go last. They are more than losses are remembered (L14): those that went before are forgotten anyway.
 */
const LAST_LOCKS: number = 2 * LOSSES_MAX;
/** Locks looked at in one turn; what cannot go by itself is passed over. */
const LOOKS_MAX = 1024;
const NONE = -1;

export interface SessionEndsHost {
  readonly applied: number;
  logTimeMs(): number;
  /** `clear` can go on. */
  clearSoon(): void;
}

interface Ending {
  readonly slot: number;
  readonly isLoss: boolean;
  /** What the session has asked for itself stands before this position. */
  readonly askedUntil: number;
  /** Its locks are looked at when everything before this position is applied. */
  from: number;
  /** The slots of the locks that the session waited for when it had `waits` waits. */
  waited: { readonly slots: ReadonlySet<number>; readonly waits: number } | null;
}

export class SessionEnds {
  readonly #attachments: Attachments;
  readonly #locks: LockTable;
  readonly #primary: Primary;
  readonly #host: SessionEndsHost;
  #endings: Ending[] = [];

  constructor(attachments: Attachments, locks: LockTable, primary: Primary, host: SessionEndsHost) {
    this.#attachments = attachments;
    this.#locks = locks;
    this.#primary = primary;
    this.#host = host;
  }

  /** Something can be let go of now. */
  get isReady(): boolean {
    return this.#endings.length > 0 && this.#host.applied >= (this.#endings[0] as Ending).from;
  }

  /** The session in `slot` ends. */
  begin(slot: number, isLoss: boolean): void {
    if (this.#locks.heldOf(slot) <= LOCKS_AT_ONCE_MAX) return this.#detach(slot, isLoss);
    const { next } = this.#primary.replica.log;
    this.#endings.push({ slot, isLoss, askedUntil: next, from: next, waited: null });
    this.#host.clearSoon();
  }

  /** Lets go of about `most` locks; gives of how many. */
  clear(most: number): number {
    let spent = 0;
    while (spent < most && this.isReady && !this.#primary.exhausted)
      spent += this.#letGo(this.#endings[0] as Ending, most - spent);
    return spent;
  }

  #letGo(ending: Ending, most: number): number {
    const { slot } = ending;
    const held = this.#locks.heldOf(slot);
    const count = Math.min(most, held - LAST_LOCKS);
    let appended = 0;
    let request = this.#locks.firstHeld(slot);
    for (let looks = 0; request !== NONE && appended < count && looks < LOOKS_MAX; looks += 1) {
      if (this.#primary.exhausted) return appended;
      if (this.#goesByItself(ending, request)) {
        this.#takeBack(slot, request);
        appended += 1;
      }
      request = this.#locks.heldAfter(request);
    }
    if (appended === 0) this.#finish(ending);
    ending.from = this.#primary.replica.log.next;
    return appended === 0 ? held + 1 : appended;
  }

  /** A lock-delay is for the end itself to begin, and a conversion would only be undone. */
  #goesByItself(ending: Ending, request: number): boolean {
    const { slot, isLoss } = ending;
    const locks = this.#locks;
    if (locks.formerOf(request) !== undefined || locks.conversionOf(request) !== undefined) return false;
    if (isLoss && locks.requests.delayMs(request) > 0) return false;
    return locks.waitsOf(slot) === 0 || !this.#waitedBy(ending).has(locks.requests.lock(request));
  }

  /**
   * Returns the slots of the locks that the session may wait for; such a lock would pass to the session itself (L5). An ending
   * session starts no waits, so the set stays sufficient. It is rebuilt when half of the waits have ended.
   */
  #waitedBy(ending: Ending): ReadonlySet<number> {
    const locks = this.#locks;
    const waits = locks.waitsOf(ending.slot);
    if (ending.waited !== null && 2 * waits > ending.waited.waits) return ending.waited.slots;
    const slots: Set<number> = new Set();
    for (let wait = locks.firstWait(ending.slot); wait !== NONE; wait = locks.waitAfter(wait))
      slots.add(locks.requests.lock(wait));
    ending.waited = { slots, waits };
    return slots;
  }

  #takeBack(slot: number, request: number): void {
    const body = this.#bodyFor(slot, CANCEL_BYTES);
    writeU32(body, CANCEL_SEQUENCE, this.#locks.requests.sequence(request));
    body[CANCEL_RELEASE] = 1;
    this.#primary.append(EntryKind.cancel, this.#host.logTimeMs(), body, 0, body.length);
  }

  #bodyFor(slot: number, bytes: number): Uint8Array {
    const body = new Uint8Array(bytes);
    writeU32(body, 0, this.#attachments.epoch(slot));
    writeU32(body, 4, this.#attachments.operation(slot));
    return body;
  }

  #detach(slot: number, isLoss: boolean): void {
    const body = this.#bodyFor(slot, DETACH_BYTES);
    body[DETACH_LOST] = isLoss ? 1 : 0;
    this.#primary.append(EntryKind.detach, this.#host.logTimeMs(), body, 0, body.length);
  }

  #finish(ending: Ending): void {
    this.#endings = this.#endings.filter((other) => other !== ending);
    this.#detach(ending.slot, ending.isLoss);
  }

  /** The session in `slot` is about to be attached again: what is left of it goes now. */
  finish(slot: number): void {
    const ending = this.#endings.find((one) => one.slot === slot);
    if (ending !== undefined) this.#finish(ending);
  }

  /** Somebody asks for the lock that the body of a write at `start` names. */
  asked(bytes: Uint8Array, start: number): void {
    if (this.#endings.length === 0) return;
    // What a session had asked for before its end may be that lock.
    for (const ending of this.#endings) if (this.#host.applied < ending.askedUntil) this.#finish(ending);
    const locks = this.#locks;
    const lock = locks.find(bytes, start + WRITE_KEY, keyEndOf(bytes, start));
    let request = lock < 0 ? NONE : locks.firstGranted(lock);
    for (; request !== NONE; request = locks.grantedAfter(request)) {
      const slot = locks.requests.attachment(request);
      const ending = this.#endings.find((one) => one.slot === slot);
      if (ending === undefined) continue;
      if (this.#goesByItself(ending, request)) this.#takeBack(slot, request);
      else this.#finish(ending);
    }
  }
}
