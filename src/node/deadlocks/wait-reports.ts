/**
 * Produces the reports on lock holders and waiters that this node sends to the commander for deadlock detection (L10,
 * L16). A report is a sequence of pages. Each page takes a bounded amount of work, apart from a single pass over one
 * partition or one lock.
 */

import { OwnerFilter } from '../../base/owner-filter.ts';
import type { ReportedLock, ReportPage } from '../../lock/messages.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { PartitionWaits } from './partition-waits.ts';

/** The maximum number of grants and waits in one report page. */
export const PAGE_ENTRIES_MAX = 2048;
/** A report page ends after this many lock requests have been visited, even if the page is still empty. */
const PAGE_VISITS_MAX = 32_768;

/** The maximum number of waits that a node considers in a short search (L19). */
export const SHORT_SEARCH_WAITS_MAX = 4096;

type Primaries = readonly (PartitionPrimary | null)[];
/** A deadlock detection report, produced one page at a time. The last page has `isLast` set. */
export type Report = Generator<ReportPage, void, void>;

const EMPTY: ReportPage = { isLast: false, isPartial: false, continuesLock: false, holders: null, locks: [] };

/**
 * Creates a reader for each partition that has waiting lock requests. All readers capture their time now, so that the
 * ages of waits are comparable across partitions.
 */
function readersOf(
  primaries: Primaries,
  afterMs: number,
  owners: OwnerFilter | null,
  isShort: boolean,
): PartitionWaits[] {
  const contended = primaries.filter((one): one is PartitionPrimary => one !== null && one.state.locks.waiting > 0);
  const chosen = isShort ? smallestSessions(contended) : contended.map((partition) => [partition, null] as const);
  return [...chosen].map(([partition, sessions]) => new PartitionWaits(partition, afterMs, owners, sessions));
}

/**
 * Chooses the sessions for a short search, and returns their slots by partition. Each user gets an equal part of
 * SHORT_SEARCH_WAITS_MAX as far as it needs it, and within a user, the sessions with the fewest waits come first.
 */
function smallestSessions(partitions: readonly PartitionPrimary[]): Map<PartitionPrimary, Set<number>> {
  const sessions: { partition: PartitionPrimary; slot: number; waits: number; rank: number }[] = [];
  for (const partition of partitions) {
    for (const { slot } of partition.state.attachments) {
      const waits = partition.state.locks.waitCount(slot);
      if (waits > 0) sessions.push({ partition, slot, waits, rank: 0 });
    }
  }
  const waitsOfUsers: Map<number, number> = new Map();
  for (const session of sessions.sort((one, other) => one.waits - other.waits)) {
    const user = session.partition.state.attachments.user(session.slot);
    session.rank = (waitsOfUsers.get(user) ?? 0) + session.waits;
    waitsOfUsers.set(user, session.rank);
  }
  const chosen: Map<PartitionPrimary, Set<number>> = new Map();
  let capacity = SHORT_SEARCH_WAITS_MAX;
  for (const { partition, slot, waits } of sessions.sort((one, other) => one.rank - other.rank)) {
    if (waits > capacity) continue;
    capacity -= waits;
    chosen.set(partition, (chosen.get(partition) ?? new Set<number>()).add(slot));
  }
  return chosen;
}

/**
 * Iterates over the locks that have waiters relevant for deadlock detection, and tracks the work done for the current
 * page.
 */
class Walk {
  /** True if a partition with waiters was skipped because this node could not be sure that it is still the primary. */
  isPartial = false;
  readonly #primaries: Primaries;
  readonly #readers: readonly PartitionWaits[];
  #visited = 0;

  constructor(primaries: Primaries, afterMs: number, owners: OwnerFilter | null, isShort: boolean) {
    this.#primaries = primaries;
    this.#readers = readersOf(primaries, afterMs, owners, isShort);
  }

  /** Yields each lock, and yields null whenever the current page has used up its work budget. */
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

  /**
   * Returns whether this node is still serving as the partition's primary. Its epoch can end between two pages, and its
   * state must not be read after that.
   */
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

  /**
   * Reads the grants and waits of one lock. Returns null if the primary's lease is not valid after the read, because
   * another node may then have been primary (R12).
   */
  read(reader: PartitionWaits, slot: number): ReportedLock | null {
    const lock = reader.lock(slot);
    if (reader.partition.lease.holds) return lock;
    this.isPartial = true;
    return null;
  }
}

/**
 * Reports the owners that hold a contended lock. A lock counts as contended if an owner that holds another lock has
 * been waiting for it for at least `afterMs`.
 */
export function* holdersReport(primaries: Primaries, afterMs: number, isShort = false): Report {
  const walk = new Walk(primaries, afterMs, null, isShort);
  const holders = new OwnerFilter();
  for (const step of walk.locks()) {
    if (step === null) yield EMPTY;
    else step[0].addHolders(step[1], holders);
  }
  yield { ...EMPTY, isLast: true, isPartial: walk.isPartial, holders };
}

/**
 * Reports the locks for which one of `owners` has been waiting for at least `afterMs`. A lock that does not fit on a
 * page continues on the next page.
 */
export function* waitsReport(primaries: Primaries, afterMs: number, owners: OwnerFilter, isShort = false): Report {
  const walk = new Walk(primaries, afterMs, owners, isShort);
  let locks: ReportedLock[] = [];
  let capacity = PAGE_ENTRIES_MAX;
  let continuesLock = false;
  const takePage = (nextContinuesLock: boolean): ReportPage => {
    const page = { ...EMPTY, continuesLock, locks };
    locks = [];
    capacity = PAGE_ENTRIES_MAX;
    continuesLock = nextContinuesLock;
    return page;
  };
  for (const step of walk.locks()) {
    if (step === null) yield takePage(false);
    const lock = step === null ? null : walk.read(step[0], step[1]);
    for (let from = 0; lock !== null && from < entriesOf(lock);) {
      if (capacity === 0) yield takePage(from > 0);
      const part = partOf(lock, from, from + capacity);
      locks.push(part);
      from += entriesOf(part);
      capacity -= entriesOf(part);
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
