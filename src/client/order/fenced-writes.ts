/**
 * Keeps the release or conversion of a lock behind the unfinished writes that the lock fences (R29). Sending it after
 * them is not enough, because a node that has to evict keys first rejects a write, and the client then repeats it.
 */
import { lowU32 } from '../../base/bytes.ts';
import { hasReason } from '../../errors.ts';
import { locksOf } from '../input/fence.ts';
import type { Operation } from '../requests/operation.ts';
import { type BlockedRequests, IDLE_CHECKS_MAX, IDLE_MS_MAX } from './blocked-requests.ts';
import { hashOfKey, type KeyUse } from './key-lists.ts';

/** The rate at which a primary is expected to copy a large value to its backups on a slow link. */
const REPLICATED_BYTES_PER_MS = 1000;

interface Wait {
  writes: Operation[];
  /** The total number of attempts of the awaited writes at the last deadline check. */
  attempts: number;
  /** The number of deadline checks since the writes made progress or the release was last sent. */
  idleChecks: number;
  /** The write that the release names, so that the primary appends it only after that write. */
  predecessor: Operation | null;
}

export class FencedWrites {
  /** The releases and conversions that wait for writes, and the try-locks that wait for those releases. */
  readonly waits: Map<Operation, Wait> = new Map();
  /** The unfinished fenced writes and the releases behind them, by the hash of their lock's key. */
  readonly byLock: Map<number, Set<Operation>> = new Map();
  readonly #members: Map<Operation, { readonly locks: number[]; readonly waiters: Operation[] }> = new Map();
  readonly #blocked: BlockedRequests;

  constructor(blocked: BlockedRequests) {
    this.#blocked = blocked;
  }

  /** Adds a fenced write or a release. */
  add(request: Operation): void {
    const locks = (request.fence === null ? [request] : locksOf(request.fence)).map(({ key }) => hashOfKey(key));
    this.#members.set(request, { locks, waiters: [] });
    for (const lock of locks) this.byLock.set(lock, (this.byLock.get(lock) ?? new Set<Operation>()).add(request));
  }

  remove(request: Operation): void {
    this.waits.delete(request);
    const locks = this.#members.get(request)?.locks;
    if (locks === undefined) return;
    this.wakeWaitersOf(request);
    this.#members.delete(request);
    for (const lock of locks) {
      const requests = this.byLock.get(lock);
      if (requests?.delete(request) && requests.size === 0) this.byLock.delete(lock);
    }
  }

  wakeWaitersOf(request: Operation): void {
    for (const waiter of this.#members.get(request)?.waiters ?? []) this.#blocked.wake(waiter);
  }

  /** Records what a release or lock request must wait for. A request that can wait in the lock's queue waits there. */
  addLockRequest(request: Operation): void {
    const isNewLock = request.operation === 0;
    if (isNewLock && request.span > 0) return;
    const writes = [...(this.byLock.get(hashOfKey(request.key)) ?? [])].filter(({ fence }) => {
      if (fence === null) return isNewLock;
      // Searching a group for the token would make its release quadratic.
      return fence.locks === undefined ? lowU32(fence.token) === request.operation : !isNewLock;
    });
    if (writes.length === 0) return;
    this.waits.set(request, { writes, attempts: 0, idleChecks: 0, predecessor: null });
    for (const write of writes) this.#members.get(write)?.waiters.push(request);
    if (request.row.callOrder === 'release') this.add(request);
  }

  /** Returns true if a release may be sent, and chooses its predecessor among the writes that it `canName`. */
  admits(wait: Wait, roundTripMs: number, canName: (write: Operation) => boolean): boolean {
    const writes = wait.writes.filter(({ released }) => !released);
    const last = writes.at(-1);
    // Only the primary knows whether it is still replicating a large value, or is waiting for the store.
    if (last === undefined || wait.idleChecks >= idleChecksFor(writes, roundTripMs)) {
      wait.idleChecks = 0;
      wait.predecessor = writes.findLast((write) => write.isLarge && canName(write)) ?? null;
      return true;
    }
    wait.predecessor = last;
    const precedesLast = ({ keyUse }: Operation): boolean =>
      keyUse?.sibling === null && keyUse.hash === last.keyUse?.hash && !last.keyUse.isIndependent;
    return !last.isLarge && canName(last) && (writes.length === 1 || writes.every(precedesLast));
  }

  /** Counts a deadline check of a blocked request. A release stops waiting for writes that may be held by the store. */
  checkProgress(release: Operation): void {
    const wait = this.waits.get(release);
    if (wait === undefined) return;
    const writes = wait.writes.filter(({ released }) => !released);
    let first: KeyUse | null = writes[0]?.keyUse ?? null;
    while (first?.previous) first = first.previous;
    const live = [first?.operation ?? [], writes]
      .flat()
      .filter(({ lastError }) => !hasReason(lastError, 'store-stall'));
    const attempts = live.reduce((sum, request) => sum + request.attempts, 0);
    const isAdvancing = attempts !== wait.attempts || live.some((request) => this.#isPreparing(request));
    wait.idleChecks = isAdvancing || writes.length < wait.writes.length ? 0 : wait.idleChecks + 1;
    wait.writes = writes;
    wait.attempts = attempts;
    this.#blocked.wake(release);
  }

  /** Returns true if a request is uploading, or waits for its session, a retry or, as a release, for its writes. */
  #isPreparing(request: Operation): boolean {
    if (this.#blocked.has(request)) return request.keyUse === null && this.waits.has(request);
    return request.attempts === 0 || request.retry !== null || request.link !== null;
  }
}

/** Returns after how many deadline checks without progress the writes count as held by the store. */
function idleChecksFor(writes: readonly Operation[], roundTripMs: number): number {
  let extraMs = 2 * roundTripMs;
  for (const { isLarge, attempts, source, payload } of writes)
    if (isLarge && attempts > 0)
      extraMs += roundTripMs + (source?.length ?? payload?.length ?? 0) / REPLICATED_BYTES_PER_MS;
  return Math.floor(IDLE_CHECKS_MAX * (1 + extraMs / IDLE_MS_MAX));
}
