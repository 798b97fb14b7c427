/** Completes the lock listings of the nodes (L14): merges them, and fetches the holders and waiters that they omit. */
import type {
  HolderFacts,
  LockFacts,
  LockPage,
  LockPageRequest,
  LocksAnswer,
  OwnerFacts,
  WaiterFacts,
} from '../../protocol/lock-facts.ts';
import type { LockInfo } from './lock-admin.ts';

/** Fetches one page of a lock's holders or waiters. Resolves with undefined if the node cannot provide the page. */
export type PageSource = (request: LockPageRequest) => Promise<LockPage | undefined>;

/**
 * Paging through a lock's holders or waiters stops after this many times the list's initial length, because a list that
 * changes quickly could restart or grow forever.
 */
const LENGTHS_READ_MAX = 4;

/** Whether a lock has holders or waiters that are counted but not listed. */
export function isTruncated(lock: LockFacts | LockInfo): boolean {
  return lock.holders.length < lock.holderCount || lock.waiters.length < lock.waiterCount;
}

/**
 * Returns a copy of `lock` with all of its holders and waiters. A list that cannot be read completely is left
 * unchanged.
 */
export async function fetchFullLists(lock: LockFacts, source: PageSource): Promise<LockFacts> {
  const holders = await readAll<HolderFacts>(source, 'holders', lock.holders.length, lock.holderCount);
  const waiters = await readAll<WaiterFacts>(source, 'waiters', lock.waiters.length, lock.waiterCount);
  return {
    ...lock,
    ...(holders && { holders, holderCount: holders.length }),
    ...(waiters && { waiters, waiterCount: waiters.length }),
  };
}

/**
 * Reads all pages of a lock's holder or waiter list. Resolves with null if the list is already complete or cannot be
 * read.
 */
async function readAll<T extends OwnerFacts>(
  source: PageSource,
  list: LockPageRequest['list'],
  listed: number,
  count: number,
): Promise<T[] | null> {
  if (listed >= count) return null;
  const entries: T[] = [];
  let request: LockPageRequest = { list };
  for (let read = 0; read < LENGTHS_READ_MAX * count;) {
    const page = await source(request);
    if (!Array.isArray(page?.entries)) return null;
    if (page.isFirst) entries.length = 0;
    for (const entry of page.entries) entries.push(entry as T);
    if (page.next === null) return entries;
    read += Math.max(1, page.entries.length);
    request = { list, from: page.next };
  }
  return null;
}

// Merges the lock listings of all nodes. Each node lists the partitions of which it is the primary. A partition that
// changed its primary during the listing may be reported twice, in which case it counts once, or not at all.

interface MergedLocks {
  readonly locks: readonly LockFacts[];
  readonly matching: number;
  /** The number of partitions that the merged listing covers. */
  readonly partitions: number;
}

/** Merges the lock listings of all nodes. `replies` holds, for each node, all pages of its listing. */
export function mergeListings(replies: readonly (readonly LocksAnswer[])[]): MergedLocks {
  const locks: LockFacts[] = [];
  const counted = new Set<number>();
  let matching = 0;
  for (const pages of replies) {
    const own = new Set<number>();
    for (const { locks: listed, walked } of pages) {
      for (const lock of listed) if (!counted.has(lock.partition)) locks.push(lock);
      for (const [partition, count] of walked) {
        if (counted.has(partition)) continue;
        matching += count;
        own.add(partition);
      }
    }
    for (const partition of own) counted.add(partition);
  }
  return { locks, matching, partitions: counted.size };
}
