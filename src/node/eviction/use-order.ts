/**
 * Orders the evictable keys of one replica by their last use, for `eviction=lru` (C37). The order is local to the node:
 * it is not in the log, in snapshots or in the store, but a primary can send it to other replicas (order-transfer.ts).
 *
 * The keys form a circular, doubly linked list in one column that is indexed by slot. Recording a use and finding the
 * next victim therefore take constant time, however many other keys the table has.
 */

import { FloatColumn, IntColumn } from '../../base/column.ts';
import { DeadlineTree } from '../../keyspace/deadline-tree.ts';
import type { Victims } from '../../keyspace/expiration.ts';
import type { KeyTable, UseTracker } from '../../keyspace/key-table.ts';

/** The largest idle time that a frame can carry. It also stands for an idle time that is not known yet. */
export const IDLE_MS_MAX: number = 2 ** 32 - 1;

/**
 * A link is `previous | next | time of the last use`, and the link of a slot starts at `(slot + 1) * LINK`. The link at
 * offset 0 closes the circle: its next link is the oldest key, and its previous link is the newest. Any other
 * link whose next link is 0 is not in the list.
 */
const LINK = 3;
const PREVIOUS = 0;
const NEXT = 1;
const USED_AT = 2;
const ENDS = 0;
/** Times are stored in 32 bits in this unit, so they wrap around after 497 days; see `capIdleTimes`. */
const TICK_MS = 10;
/** The number of slots that one call of `capIdleTimes` examines. */
const CAP_STEPS = 256;
/** The maximum number of keys that one report of the primary moves. */
const MOVES_MAX = 1024;
const TWO_TO_32 = 0x1_0000_0000;
/** Makes the relative age of a revision positive, as the tree requires. */
const BASE_AGE: number = 2 ** 52;

interface Time {
  readonly nowMs: number;
}

/** Selects the evictable keys that an order tracks. */
export type UseScope = (keys: KeyTable, slot: number) => boolean;

export class UseOrder implements UseTracker, Victims {
  readonly #keys: KeyTable;
  readonly #time: Time;
  /** Null if the order tracks all evictable keys. */
  readonly #scope: UseScope | null;
  readonly #links: IntColumn = new IntColumn(grownLength);
  /** The time that counts as the last use of the keys that the table already had. */
  readonly #createdAt: number;
  /** Those keys, from when `build` has found them until it links them, newest revision first. */
  #found: DeadlineTree | null = null;
  /** The next slot that `build` examines, or -1 if it has examined all of them. */
  #scanSlot: number;
  /** The epoch of the first key that `build` found. Other epochs are relative to it, so that revisions fit a number. */
  #baseEpoch = 0;
  /** On a backup, the last use of the oldest key on the primary, as far as the primary has reported it. */
  #reportedUseMs: number = Number.NEGATIVE_INFINITY;
  /** The link of the last victim of the current iteration, and the idle time below which the iteration ends. */
  #victim: number = ENDS;
  #victimIdleMs = 0;
  /** The link of the last key that was sent to other replicas. */
  #sent: number = ENDS;
  /**
   * The link of the last key that a primary's order has placed, the epoch of that primary, and when its order started.
   */
  #placed: number = ENDS;
  #placingEpoch = -1;
  #placingSince = 0;
  /** The next slot that `capIdleTimes` examines, and when its last pass ended. */
  #capSlot = 0;
  #cappedAtMs: number;

  /** Creates an order for `keys`. The keys that the table already has are not victims until `build` has added them. */
  constructor(keys: KeyTable, time: Time, scope: UseScope | null = null) {
    this.#scope = scope;
    this.#keys = keys;
    this.#time = time;
    this.#links.set(ENDS, ENDS);
    this.#createdAt = this.#now;
    this.#cappedAtMs = time.nowMs;
    this.#scanSlot = keys.evictableCount === 0 ? -1 : 0;
  }

  get bytes(): number {
    return this.#links.bytes + (this.#found === null ? 0 : this.#found.bytes + this.#found.deadlines.bytes);
  }

  get isBuilt(): boolean {
    return this.#scanSlot < 0 && this.#found === null;
  }

  /** For how long the least recently used key has not been used on this node. */
  get oldestIdleMs(): number {
    if (!this.isBuilt) return this.#msSince(this.#createdAt);
    const oldest = this.#links.get(ENDS + NEXT);
    return oldest === ENDS ? 0 : this.#idleMsAt(oldest);
  }

  /** On a backup, an upper estimate of the primary's `oldestIdleMs`. */
  get reportedIdleMs(): number {
    return Math.min(IDLE_MS_MAX, this.#time.nowMs - this.#reportedUseMs);
  }

  /** Returns for how long the evictable key in `slot` has not been used on this node. */
  idleMs(slot: number): number {
    const link = linkOf(slot);
    return this.#isLinked(link) ? this.#idleMsAt(link) : this.#msSince(this.#createdAt);
  }

  tracks(slot: number): boolean {
    return this.#keys.isEvictable(slot) && (this.#scope?.(this.#keys, slot) ?? true);
  }

  use(slot: number): void {
    const link = linkOf(slot);
    if (this.#scope === null || this.#isLinked(link) || this.#scope(this.#keys, slot)) this.#moveToNewest(link);
  }

  forget(slot: number): void {
    const link = linkOf(slot);
    if (this.#isLinked(link)) this.#unlink(link);
  }

  /**
   * Records on a backup that no key has been idle on the primary for more than `idleMs`. A key that looks older here
   * must have been read there, so it becomes a recent key, and stays one if this replica takes over (C38).
   */
  onPrimaryReport(idleMs: number): void {
    this.#reportedUseMs = this.#time.nowMs - idleMs;
    for (let moves = 0; moves < MOVES_MAX && this.isBuilt && this.oldestIdleMs > idleMs + TICK_MS; moves += 1)
      this.#moveToNewest(this.#links.get(ENDS + NEXT));
  }

  /**
   * Limits the stored idle times to `IDLE_MS_MAX`, so that they never wrap around. Call it periodically. It makes one
   * pass over the keys every 49 days, in small steps.
   */
  capIdleTimes(): void {
    if (this.#time.nowMs - this.#cappedAtMs < IDLE_MS_MAX) return;
    const earliest = (this.#now - Math.ceil(IDLE_MS_MAX / TICK_MS)) | 0;
    for (let left = CAP_STEPS; left > 0 && this.#capSlot < this.#keys.capacity; left -= 1) {
      const link = linkOf(this.#capSlot++);
      if (this.#isLinked(link) && this.#idleMsAt(link) === IDLE_MS_MAX) this.#links.set(link + USED_AT, earliest);
    }
    if (this.#capSlot < this.#keys.capacity) return;
    this.#capSlot = 0;
    this.#cappedAtMs = this.#time.nowMs;
  }

  startSending(): void {
    this.#sent = ENDS;
  }

  /** Returns the slot of the oldest key that has not been sent, or -1 if there is none. */
  takeUnsent(): number {
    this.#sent = this.#links.get(this.#sent + NEXT);
    return this.#sent / LINK - 1;
  }

  /** Returns whether a chunk of the order of the primary of `epoch` belongs to the latest transfer. */
  acceptChunk(epoch: number, isFirst: boolean): boolean {
    if (isFirst && epoch >= this.#placingEpoch) {
      this.#placingEpoch = epoch;
      this.#placingSince = this.#now;
      this.#placed = ENDS;
    }
    return epoch === this.#placingEpoch;
  }

  /**
   * Places the next key of a primary's order after the previous one and before all others, unless it has been used here
   * since the transfer started. An incomplete transfer therefore still determines the next victims.
   */
  place(slot: number, idleMs: number): void {
    const link = linkOf(slot);
    if (this.idleMs(slot) < this.#msSince(this.#placingSince)) return;
    this.forget(slot);
    this.#link(link, this.#placed, this.#now - Math.floor(idleMs / TICK_MS));
    this.#placed = link;
  }

  /**
   * Continues to add the keys that the table had before this order existed, and returns how many of the `steps` it
   * used. Their reads are unknown, so they are ordered by their last write, before all keys that were used since.
   */
  build(steps: number): number {
    let left = steps;
    for (; left > 0 && this.#scanSlot >= 0; left -= 1) this.#scanNext();
    for (; left > 0 && this.#found !== null; left -= 1) {
      const slot = this.#found.take();
      if (slot < 0) this.#found = null;
      else if (this.tracks(slot) && !this.#isLinked(linkOf(slot)))
        this.#link(linkOf(slot), this.#placed, this.#createdAt);
    }
    return steps - left;
  }

  #scanNext(): void {
    const keys = this.#keys;
    const slot = this.#scanSlot;
    this.#scanSlot = slot + 1 < keys.capacity ? slot + 1 : -1;
    if (!this.tracks(slot)) return;
    if (this.#found === null) this.#baseEpoch = keys.epoch(slot);
    this.#found ??= new DeadlineTree(new FloatColumn(), 1);
    const age = Math.max(1, BASE_AGE + (this.#baseEpoch - keys.epoch(slot)) * TWO_TO_32 - keys.operation(slot));
    this.#found.deadlines.set(slot, age);
    this.#found.add(slot, age);
  }

  /** Starts an iteration over the keys that have not been used for at least `idleMs`, oldest first. */
  idleFor(idleMs: number): Victims {
    this.#victimIdleMs = idleMs;
    return this;
  }

  take(): number {
    const link = this.#links.get(this.#victim + NEXT);
    if (link === ENDS || !this.isBuilt || this.#idleMsAt(link) < this.#victimIdleMs) return -1;
    this.#victim = link;
    return link / LINK - 1;
  }

  restore(): void {
    this.#victim = ENDS;
  }

  get #now(): number {
    return (this.#time.nowMs / TICK_MS) | 0;
  }

  #msSince(time: number): number {
    return Math.min(IDLE_MS_MAX, ((this.#now - time) >>> 0) * TICK_MS);
  }

  #idleMsAt(link: number): number {
    return this.#msSince(this.#links.get(link + USED_AT));
  }

  #isLinked(link: number): boolean {
    return this.#links.get(link + NEXT) !== ENDS || this.#links.get(ENDS + PREVIOUS) === link;
  }

  #moveToNewest(link: number): void {
    if (this.#isLinked(link)) this.#unlink(link);
    this.#link(link, this.#links.get(ENDS + PREVIOUS), this.#now);
  }

  #link(link: number, previous: number, usedAt: number): void {
    const links = this.#links;
    const next = links.get(previous + NEXT);
    links.set(link + PREVIOUS, previous);
    links.set(link + NEXT, next);
    links.set(link + USED_AT, usedAt);
    links.replace(previous + NEXT, link);
    links.replace(next + PREVIOUS, link);
  }

  #unlink(link: number): void {
    const links = this.#links;
    const previous = links.at(link + PREVIOUS);
    const next = links.at(link + NEXT);
    links.replace(previous + NEXT, next);
    links.replace(next + PREVIOUS, previous);
    links.replace(link + NEXT, ENDS);
    if (link === this.#sent) this.#sent = previous;
    if (link === this.#placed) this.#placed = previous;
  }
}

/** Grows the column by an eighth instead of doubling it, because its spare capacity displaces cached keys. */
function grownLength(link: number): number {
  return link === ENDS ? LINK : link + LINK * (8 + ((link / LINK) >>> 3));
}

function linkOf(slot: number): number {
  return (slot + 1) * LINK;
}
