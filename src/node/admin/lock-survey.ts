/**
 * Lists the locks in the partitions of which this node is primary (L14). The listing is paginated so that it never
 * blocks the node. It is not a snapshot, so changes between two pages may or may not appear.
 */

import { startsWith } from '../../base/bytes.ts';
import { KeyvalError } from '../../errors.ts';
import type { LockFacts, LocksAnswer, LocksCursor } from '../../protocol/lock-facts.ts';
import type { LockSearch } from '../../protocol/lock-search.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import { FULL_DETAIL, LISTED, lockFacts } from './lock-facts.ts';

/** The maximum number of locks and waiters that are visited for one page. */
export const PAGE_VISITS_MAX = 10_000;
/** The cost of visiting a partition, counted against the page's budget even if the partition has no locks. */
const PARTITION_COST = 1;
/** The approximate size limit of a page that lists locks with all their waiters. */
const BYTES_MAX: number = 512 * 1024;
/** Searching this many bytes of text counts as one visit. */
const SEARCHED_BYTES_PER_VISIT = 64;
const OWNER_BYTES = 300;
const NONE = -1;

export interface Survey {
  readonly from: LocksCursor;
  readonly limit: number;
  readonly prefix: Uint8Array;
  readonly search?: LockSearch | undefined;
  readonly waited: boolean;
  /** True to return every selected lock with its holders and waiters, instead of a summary of the busiest locks. */
  readonly detailed?: boolean;
}

/**
 * Returns whether the primary's lock state is authoritative: it is serving and holds its lease, so no other node can be
 * primary (R12).
 */
export function hasAuthoritativeLocks(partition: PartitionPrimary): boolean {
  return partition.serving && partition.lease.holds;
}

interface Seen {
  readonly partition: PartitionPrimary;
  readonly slot: number;
  readonly waiters: number;
  readonly sinceMs: number;
}

/**
 * Returns one page of the lock listing, starting at the cursor `survey.from`.
 * @throws KeyvalError KV_NOT_FOUND if the cursor is invalid because the partition's primary or epoch has changed.
 */
export function surveyLocks(primaries: readonly (PartitionPrimary | null)[], survey: Survey): LocksAnswer {
  const walk = new Walk(survey);
  let { slot } = survey.from;
  if (slot > 0 && !isOfEpoch(survey.from, primaries[survey.from.partition] ?? null)) {
    const text = `partition ${survey.from.partition} changed its primary or was restarted during the lock listing`;
    throw new KeyvalError('KV_NOT_FOUND', `${text}; start the listing again`);
  }
  for (let index = survey.from.partition; index < primaries.length; index += 1) {
    const partition = primaries[index] ?? null;
    if (partition !== null && hasAuthoritativeLocks(partition)) {
      const next = walk.over(partition, slot);
      if (next !== NONE) return walk.toReply({ partition: index, slot: next, epoch: partition.epoch });
    }
    slot = 0;
  }
  return walk.toReply(null);
}

function isOfEpoch({ epoch }: LocksCursor, partition: PartitionPrimary | null): boolean {
  return partition !== null && hasAuthoritativeLocks(partition) && partition.epoch === epoch;
}

class Walk {
  readonly #survey: Survey;
  readonly #seen: Seen[] = [];
  readonly #detailed: LockFacts[] = [];
  readonly #walked: [number, number][] = [];
  #left = PAGE_VISITS_MAX;
  #bytesLeft = BYTES_MAX;
  #matching = 0;
  #partitions = 0;
  #key: Uint8Array = new Uint8Array(256);

  constructor(survey: Survey) {
    this.#survey = survey;
  }

  /**
   * Visits the partition's locks from the slot `from`. Returns the slot at which the next page resumes, or −1 if the
   * partition is complete.
   */
  over(partition: PartitionPrimary, from: number): number {
    const before = this.#matching;
    const next = this.#walkOver(partition, from);
    this.#walked.push([partition.id, this.#matching - before]);
    return next;
  }

  #walkOver(partition: PartitionPrimary, from: number): number {
    const { locks } = partition.state;
    this.#left -= PARTITION_COST;
    for (let slot = locks.next(from); slot !== NONE; slot = locks.next(slot + 1)) {
      if (this.#left <= 0 || this.#bytesLeft <= 0) return slot;
      this.#left -= 1;
      if (this.#isWanted(partition, slot)) this.#take(partition, slot);
    }
    this.#partitions += 1;
    return NONE;
  }

  #isWanted(partition: PartitionPrimary, slot: number): boolean {
    const { locks } = partition.state;
    const { prefix, search, waited } = this.#survey;
    if (waited && locks.firstWaiter(slot) === NONE && locks.firstConverting(slot) === NONE) return false;
    if (prefix.length === 0 && search === undefined) return true;
    const length = locks.keyLength(slot);
    if (length < prefix.length) return false;
    if (length > this.#key.length) this.#key = new Uint8Array(length * 2);
    locks.copyKey(slot, this.#key, 0);
    if (!startsWith(this.#key, prefix)) return false;
    if (search === undefined) return true;
    this.#left -= (length * search.costPerByte) / SEARCHED_BYTES_PER_VISIT;
    return search.isInKey(this.#key.subarray(0, length)) || this.#isInOwners(search, partition, slot);
  }

  /** Searches the names and labels of the holders, which include those that are converting, and of the waiters. */
  #isInOwners(search: LockSearch, { state: { locks, attachments } }: PartitionPrimary, slot: number): boolean {
    const isInRequest = (request: number): boolean => {
      const name = attachments.atSlot(locks.requests.attachment(request))?.name ?? '';
      const label = locks.requests.label(request);
      this.#left -= 1 + ((name.length + label.length) * search.costPerByte) / SEARCHED_BYTES_PER_VISIT;
      return search.isInText(name) || search.isInText(label);
    };
    for (let one = locks.firstGranted(slot); one !== NONE; one = locks.grantedAfter(one))
      if (isInRequest(one)) return true;
    for (let one = locks.firstWaiter(slot); one !== NONE; one = locks.waiterAfter(one))
      if (isInRequest(one)) return true;
    return false;
  }

  #take(partition: PartitionPrimary, slot: number): void {
    const { locks } = partition.state;
    this.#matching += 1;
    if (this.#survey.waited || this.#survey.detailed) {
      const facts = lockFacts(partition, slot, FULL_DETAIL);
      this.#detailed.push(facts);
      this.#left -= facts.waiterCount;
      this.#bytesLeft -= (facts.holders.length + facts.waiters.length) * OWNER_BYTES + facts.keyBytes * 2;
      return;
    }
    let waiters = 0;
    for (let one = locks.firstConverting(slot); one !== NONE; one = locks.convertingAfter(one)) waiters += 1;
    for (let one = locks.firstWaiter(slot); one !== NONE; one = locks.waiterAfter(one)) waiters += 1;
    this.#left -= waiters;
    this.#seen.push({ partition, slot, waiters, sinceMs: locks.requests.sinceMs(locks.firstGranted(slot)) });
  }

  toReply(next: LocksCursor | null): LocksAnswer {
    const { limit, search, waited, detailed } = this.#survey;
    const first = this.#seen
      .sort((one, other) => other.waiters - one.waiters || one.sinceMs - other.sinceMs)
      .slice(0, limit);
    const locks =
      waited || detailed ? this.#detailed : first.map(({ partition, slot }) => lockFacts(partition, slot, LISTED));
    const page = { locks, matching: this.#matching, partitions: this.#partitions, walked: this.#walked, next };
    return search === undefined ? page : { ...page, searched: true };
  }
}
