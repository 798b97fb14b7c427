/**
 * Lists all holders or all waiters of one lock, page by page (L14). The node stores nothing between pages: the cursor
 * identifies the request with which the next page starts. If that request has left the list, the listing restarts from
 * the head.
 */
import type { LockTable } from '../../lock/lock-table.ts';
import type { LockPage, LockPageRequest, OwnerFacts } from '../../protocol/lock-facts.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { holderFacts, waiterFacts } from './lock-facts.ts';

const NONE = -1;
/**
 * The maximum size of a page. An entry's size is estimated as ENTRY_BYTES of JSON plus the worst-case escaped length of
 * its name and label.
 */
const PAGE_BYTES_MAX: number = 512 * 1024;
const ENTRY_BYTES = 300;
const CHARACTER_BYTES_MAX = 6;

interface List {
  first(locks: LockTable, slot: number): number;
  after(locks: LockTable, request: number): number;
  contains(locks: LockTable, request: number): boolean;
  info(partition: PartitionPrimary, request: number): OwnerFacts;
}

const lists: Readonly<Record<LockPageRequest['list'], List>> = {
  holders: {
    first: (locks, slot) => locks.firstGranted(slot),
    after: (locks, request) => locks.grantedAfter(request),
    contains: ({ requests }, request) => requests.isGranted(request) || requests.isAbandoned(request),
    info: holderFacts,
  },
  waiters: {
    first: (locks, slot) =>
      locks.firstConverting(slot) === NONE ? locks.firstWaiter(slot) : locks.firstConverting(slot),
    after(locks, request) {
      if (!locks.isAheadOfQueue(request)) return locks.waiterAfter(request);
      const next = locks.convertingAfter(request);
      return next === NONE ? locks.firstWaiter(locks.requests.lock(request)) : next;
    },
    contains: (locks, request) => locks.isWaiting(request),
    info: waiterFacts,
  },
};

/** Returns one page of the holders or waiters of the lock on `key`. The page is empty if the lock is free. */
export function lockPage(
  partition: PartitionPrimary,
  key: Uint8Array,
  { list: name, from }: LockPageRequest,
): LockPage {
  const { locks } = partition.state;
  const list = lists[name];
  const slot = locks.find(key, 0, key.length);
  if (slot < 0) return { entries: [], isFirst: true, next: null };
  let request = Number.parseInt(from ?? '', 10);
  const isFirst =
    locks.requests.lock(request) !== slot || !list.contains(locks, request) || cursorOf(partition, request) !== from;
  if (isFirst) request = list.first(locks, slot);
  const entries: OwnerFacts[] = [];
  for (let bytes = 0; request !== NONE && bytes < PAGE_BYTES_MAX; request = list.after(locks, request)) {
    const info = list.info(partition, request);
    entries.push(info);
    bytes += ENTRY_BYTES + (info.name.length + info.label.length) * CHARACTER_BYTES_MAX;
  }
  return { entries, isFirst, next: request === NONE ? null : cursorOf(partition, request) };
}

/**
 * Returns the pagination cursor for a lock request. Request numbers are reused and a conversion can move a request, so
 * the cursor also includes the request's session, sequence, start time and mode.
 */
function cursorOf({ state: { locks } }: PartitionPrimary, request: number): string {
  const { requests } = locks;
  const identity = [requests.attachment(request), locks.waitSequence(request), requests.sinceMs(request)];
  return [request, ...identity, requests.mode(request)].join(' ');
}
