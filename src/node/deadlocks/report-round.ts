/** Collects the pages of each member's report during one round of the commander's deadlock search (L16). */

import { OwnerFilter } from '../../base/owner-filter.ts';
import type { ReportedGrant, ReportedLock, ReportedWait, ReportPage } from '../../lock/messages.ts';
import { entriesOf } from './wait-reports.ts';

/** The round stops waiting for a member that has sent no page for this long. */
const PAGE_TIMEOUT_MS = 1000;
/** Bounds the commander's memory: it requests no further pages once a round has this many grants and waits. */
export const ROUND_ENTRIES_MAX = 1_000_000;

/** The rounds of a short search (L19) have this bit set in their number. */
export const SHORT_ROUND: number = 2 ** 31;

export function isShortRound(round: number): boolean {
  return round >= SHORT_ROUND;
}

interface GrowingLock extends ReportedLock {
  readonly grants: ReportedGrant[];
  readonly waits: ReportedWait[];
}

interface Pending {
  heardAtMs: number;
  /** The last lock of the member's previous page, which its next page may continue. */
  lastLock: GrowingLock | null;
}

export class ReportRound {
  readonly number: number;
  readonly locks: ReportedLock[] = [];
  /** The lock owners that the members have reported as holding a contended lock. */
  readonly holders: OwnerFilter = new OwnerFilter();
  /** Maps each partition to the slot of the member that reported its locks. */
  readonly reporters: Map<number, number> = new Map();
  /** The slots of the members that did not time out. */
  readonly responsive: Set<number>;
  /** True if a member skipped a partition that has waiting lock requests. */
  isPartial = false;
  /** True if a report was truncated because the round reached ROUND_ENTRIES_MAX. */
  isCut = false;
  /** The number of grants and waits received so far. */
  entries = 0;
  readonly #pending: Map<number, Pending> = new Map();

  constructor(number: number, slots: readonly number[], nowMs: number) {
    this.number = number;
    this.responsive = new Set(slots);
    for (const slot of slots) this.#pending.set(slot, { heardAtMs: nowMs, lastLock: null });
  }

  get isOver(): boolean {
    return this.#pending.size === 0;
  }

  /** Returns whether the round expects another page from the member in `slot`. */
  expects(slot: number): boolean {
    return this.#pending.has(slot);
  }

  /** Adds the next report page from the member in `slot`. Call it only if `expects(slot)` is true. */
  add(slot: number, page: ReportPage, nowMs: number): void {
    const pending = this.#pending.get(slot) as Pending;
    pending.heardAtMs = nowMs;
    this.isPartial ||= page.isPartial;
    for (const bucket of page.holders?.buckets ?? []) this.holders.add(bucket);
    for (const [index, lock] of page.locks.entries()) {
      if (index > 0 || !page.continuesLock || pending.lastLock === null) {
        // Only the last lock of a page can be continued, so only its arrays need to be copied.
        const isLast = index === page.locks.length - 1;
        pending.lastLock = isLast ? { ...lock, grants: [...lock.grants], waits: [...lock.waits] } : null;
        this.locks.push(pending.lastLock ?? lock);
        this.reporters.set(lock.partition, slot);
      } else {
        for (const grant of lock.grants) pending.lastLock.grants.push(grant);
        for (const wait of lock.waits) pending.lastLock.waits.push(wait);
      }
      this.entries += entriesOf(lock);
    }
    if (!page.isLast && this.entries < ROUND_ENTRIES_MAX) return;
    this.isCut ||= !page.isLast;
    this.#pending.delete(slot);
  }

  /**
   * Stops waiting for members that have timed out. The pages that they have already sent are kept, because their
   * contents were accurate when they were read.
   */
  dropSilent(nowMs: number): void {
    for (const [slot, { heardAtMs }] of this.#pending) {
      if (nowMs - heardAtMs < PAGE_TIMEOUT_MS) continue;
      this.#pending.delete(slot);
      this.responsive.delete(slot);
    }
  }
}
