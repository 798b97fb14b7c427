/**
 * The reports that this node gives to the commander about the partitions it is primary of (L10, L16). A report is a sequence of
 * pages, and producing one page takes a bounded amount of work, apart from a single pass over one partition or one lock.
 */

import { OwnerFilter } from '../../base/owner-filter.ts';
import type { ReportedLock, ReportPage } from '../../lock/messages.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { PartitionWaits } from './partition-waits.ts';

/** The most grants and waits in one page. */
export const PAGE_ENTRIES_MAX = 2048;
/** A page ends after this many requests were visited for it, even if it is empty. */
const PAGE_VISITS_MAX = 32_768;
/** The most grants and waits that a commander below protocol version 5 is sent. */
export const SINGLE_REPORT_ENTRIES_MAX = 8192;
/** That report is produced without pausing, so it ends after this many locks that did not fit. */
const SKIPPED_LOCKS_MAX = 16;

type Primaries = readonly (PartitionPrimary | null)[];
/** The last page has `isLast` set. */
export type Report = Generator<ReportPage, void, void>;

const EMPTY: ReportPage = { isLast: false, isPartial: false, continuesLock: false, holders: null, locks: [] };

/** Takes the time of all partitions at the start, so that the ages of their waits are comparable. */
function readersOf(primaries: Primaries, afterMs: number, owners: OwnerFilter | null): PartitionWaits[] {
  const readers: PartitionWaits[] = [];
  for (const partition of primaries)
    if (partition !== null && partition.state.locks.waiting > 0)
      readers.push(new PartitionWaits(partition, afterMs, owners));
  return readers;
}

/** Visits the locks that have a wait that counts, and keeps track of the work done for the current page. */
class Walk {
  /** A partition with waits was skipped, because this node could not be sure that it is the primary. */
  isPartial = false;
  readonly #primaries: Primaries;
  readonly #readers: readonly PartitionWaits[];
  #visited = 0;

  constructor(primaries: Primaries, afterMs: number, owners: OwnerFilter | null) {
    this.#primaries = primaries;
    this.#readers = readersOf(primaries, afterMs, owners);
  }

  /** Yields each lock, and null whenever the current page has taken enough work. */
  *locks(): Generator<readonly [reader: PartitionWaits, slot: number] | null, void, void> {
    for (const reader of this.#readers) {
      if (!this.#isReadable(reader)) continue;
      const slots = reader.slots();
      if (this.#isPageDue(reader)) yield null;
      for (const slot of slots) {
        if (!this.#isReadable(reader)) break;
        yield [reader, slot];
        if (this.#isPageDue(reader)) yield null;
      }
    }
  }

  /** The epoch of a partition can end between two pages. Its state must not be read after that. */
  #isReadable({ partition }: PartitionWaits): boolean {
    const isReadable = partition.serving && this.#primaries[partition.id] === partition;
    this.isPartial ||= !isReadable;
    return isReadable;
  }

  #isPageDue(reader: PartitionWaits): boolean {
    this.#visited += reader.visited;
    reader.visited = 0;
    if (this.#visited < PAGE_VISITS_MAX) return false;
    this.#visited = 0;
    return true;
  }

  /** Reads one lock. The result is valid only if no other node can have been the primary, so the lease is checked last (R12). */
  read(reader: PartitionWaits, slot: number): ReportedLock | null {
    const lock = reader.lock(slot);
    if (reader.partition.lease.holds) return lock;
    this.isPartial = true;
    return null;
  }
}

/** Reports the owners that hold a lock for which a flow that holds another lock has waited `afterMs`. */
export function* holdersReport(primaries: Primaries, afterMs: number): Report {
  const walk = new Walk(primaries, afterMs, null);
  const holders = new OwnerFilter();
  for (const step of walk.locks()) {
    if (step === null) yield EMPTY;
    else step[0].addHolders(step[1], holders);
  }
  yield { ...EMPTY, isLast: true, isPartial: walk.isPartial, holders };
}

/** Reports the locks for which one of `owners` has waited `afterMs`. A lock that does not fit continues on the next page. */
export function* waitsReport(primaries: Primaries, afterMs: number, owners: OwnerFilter): Report {
  const walk = new Walk(primaries, afterMs, owners);
  let locks: ReportedLock[] = [];
  let room = PAGE_ENTRIES_MAX;
  let continuesLock = false;
  const takePage = (nextContinuesLock: boolean): ReportPage => {
    const page = { ...EMPTY, continuesLock, locks };
    locks = [];
    room = PAGE_ENTRIES_MAX;
    continuesLock = nextContinuesLock;
    return page;
  };
  for (const step of walk.locks()) {
    if (step === null) yield takePage(false);
    const lock = step === null ? null : walk.read(step[0], step[1]);
    for (let from = 0; lock !== null && from < entriesOf(lock); ) {
      if (room === 0) yield takePage(from > 0);
      const part = partOf(lock, from, from + room);
      locks.push(part);
      from += entriesOf(part);
      room -= entriesOf(part);
    }
  }
  yield { ...takePage(false), isLast: true, isPartial: walk.isPartial };
}

export function entriesOf({ grants, waits }: ReportedLock): number {
  return grants.length + waits.length;
}

/** Returns a range of the entries of a lock, where the grants come before the waits. */
function partOf(lock: ReportedLock, from: number, to: number): ReportedLock {
  const { grants, waits } = lock;
  const waitsPart = waits.slice(Math.max(0, from - grants.length), Math.max(0, to - grants.length));
  return { ...lock, grants: grants.slice(from, to), waits: waitsPart };
}

/**
 * Returns the report for a commander below protocol version 5, which reads a single frame. A lock that does not fit is skipped,
 * so one long queue does not hide the other locks.
 */
export function singleReport(primaries: Primaries, afterMs: number): { locks: ReportedLock[]; isCut: boolean } {
  const walk = new Walk(primaries, afterMs, null);
  const locks: ReportedLock[] = [];
  let room = SINGLE_REPORT_ENTRIES_MAX;
  let skipped = 0;
  for (const step of walk.locks()) {
    const lock = step === null ? null : walk.read(step[0], step[1]);
    if (lock === null) continue;
    if (entriesOf(lock) <= room) {
      locks.push(lock);
      room -= entriesOf(lock);
      continue;
    }
    skipped += 1;
    if (skipped === SKIPPED_LOCKS_MAX) break;
  }
  return { locks, isCut: skipped > 0 };
}
