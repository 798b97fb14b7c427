/** Applies a search to the listing of a node that is too old to search its own locks (L14). */
import type { LockFacts, LocksAnswer } from '../../protocol/lock-facts.ts';
import { LockSearch } from '../../protocol/lock-search.ts';
import { isTruncated } from './lock-pages.ts';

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
