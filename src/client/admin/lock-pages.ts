/**
 * Completes the lock listings of the nodes (L14): merges them, fetches the holders and waiters that they left out, and
 * searches them on behalf of old nodes.
 */
import type {
  HolderFacts,
  LockFacts,
  LockPage,
  LockPageRequest,
  LocksAnswer,
  OwnerFacts,
  WaiterFacts,
} from '../../protocol/lock-facts.ts';
import { LockSearch } from '../../protocol/lock-search.ts';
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
  for (let read = 0; read < LENGTHS_READ_MAX * count; ) {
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
  let partitions = 0;
  for (const pages of replies) {
    const own = new Set<number>();
    for (const { locks: listed, walked, ...page } of pages) {
      const shown = listed.filter(({ partition }) => !counted.has(partition));
      for (const lock of shown) locks.push(lock);
      if (walked === undefined) {
        // Older nodes do not list the partitions that they covered, so infer those from the locks that they returned.
        for (const { partition } of shown) own.add(partition);
        matching += page.matching - (listed.length - shown.length);
        partitions += page.partitions;
        continue;
      }
      for (const [partition, count] of walked) {
        if (counted.has(partition)) continue;
        matching += count;
        if (!own.has(partition)) partitions += 1;
        own.add(partition);
      }
    }
    for (const partition of own) counted.add(partition);
  }
  return { locks, matching, partitions };
}

// Applies a search to the listing of a node that is too old to search its own locks (L14).

export interface SearchedPage extends LocksAnswer {
  /** The number of locks that may match, but whose key, holders or waiters the node did not list completely. */
  readonly unsearched?: number;
}

/** Returns `page` with only the locks that match `text`. A page that its node has searched is returned unchanged. */
export function searchPage(page: LocksAnswer, text: string): SearchedPage {
  if (page.searched === true) return page;
  const search = new LockSearch(text);
  const locks: LockFacts[] = [];
  const counts: Map<number, number> = new Map();
  let unsearched = page.matching - page.locks.length;
  for (const lock of page.locks) {
    const key = 'key' in lock ? Buffer.from(lock.key) : Buffer.from(lock.key64, 'base64');
    const owners = [...lock.holders, ...lock.waiters];
    if (search.isInKey(key) || owners.some(({ name, label }) => search.isInText(name) || search.isInText(label))) {
      locks.push(lock);
      counts.set(lock.partition, (counts.get(lock.partition) ?? 0) + 1);
    } else if (isTruncated(lock) || key.length < lock.keyBytes) unsearched += 1;
  }
  const walked = page.walked?.map(([partition]) => [partition, counts.get(partition) ?? 0] as const);
  return { ...page, locks, matching: locks.length, unsearched, ...(walked && { walked }) };
}
