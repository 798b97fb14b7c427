/**
 * Keeps the release or conversion of a lock behind the unfinished writes that the lock fences (R29). Sending it after them
 * is not enough, because a node that has to evict keys first rejects a write, and the client then repeats it.
 */
import { lowU32 } from '../../base/bytes.ts';
import { hasReason } from '../../errors.ts';
import type { Fence } from '../input/fence.ts';
import type { Operation } from '../requests/operation.ts';
import { type BlockedRequests, IDLE_CHECKS_MAX, IDLE_MS_MAX } from './blocked-requests.ts';
import { hashOfKey, type KeyUse } from './key-lists.ts';

/** The rate at which a primary is expected to copy a large value to its backups on a slow link. */
const REPLICATED_BYTES_PER_MS = 1000;

interface Wait {
  writes: Operation[];
  /** The number of deadline checks since the writes made progress or the release was last sent. */
  idleChecks: number;
  /** The write that the release names, so that the primary appends it only after that write. */
  predecessor: Operation | null;
}

export class FencedWrites {
  /** The releases and conversions that were called while their lock had unfinished writes. */
  readonly waits: Map<Operation, Wait> = new Map();
  /** The unfinished fenced writes, by the hash of their lock's key. */
  readonly byLock: Map<number, Set<Operation>> = new Map();
  readonly #writes: Map<Operation, { readonly lock: number; release: Operation | null }> = new Map();
  readonly #blocked: BlockedRequests;

  constructor(blocked: BlockedRequests) {
    this.#blocked = blocked;
  }

  addWrite(write: Operation, fence: Fence): void {
    const lock = hashOfKey(fence.key);
    this.#writes.set(write, { lock, release: null });
    this.byLock.set(lock, (this.byLock.get(lock) ?? new Set<Operation>()).add(write));
  }

  removeWrite(write: Operation): void {
    const lock = this.#writes.get(write)?.lock;
    if (lock === undefined) return;
    this.wakeReleaseOf(write);
    this.#writes.delete(write);
    const writes = this.byLock.get(lock) as Set<Operation>;
    if (writes.delete(write) && writes.size === 0) this.byLock.delete(lock);
  }

  wakeReleaseOf(write: Operation): void {
    this.#blocked.wake(this.#writes.get(write)?.release ?? null);
  }

  addRelease(release: Operation): void {
    const ofLock = [...(this.byLock.get(hashOfKey(release.key)) ?? [])];
    const writes = ofLock.filter(({ fence }) => lowU32((fence as Fence).token) === release.operation);
    if (writes.length > 0) this.waits.set(release, { writes, idleChecks: 0, predecessor: null });
    for (const write of writes) (this.#writes.get(write) as { release: Operation | null }).release = release;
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
      keyUse?.sibling === null && keyUse.hash === last.keyUse?.hash;
    return !last.isLarge && canName(last) && (writes.length === 1 || writes.every(precedesLast));
  }

  /** Counts a deadline check of a blocked request. A release stops waiting for writes that may be held by the store. */
  checkProgress(release: Operation): void {
    const wait = this.waits.get(release);
    if (wait === undefined) return;
    const writes = wait.writes.filter(({ released }) => !released);
    let first: KeyUse | null = writes[0]?.keyUse ?? null;
    while (first?.previous) first = first.previous;
    if (
      writes.length < wait.writes.length ||
      [first?.operation, ...writes].some((one) => one && this.#isAdvancing(one))
    ) {
      wait.idleChecks = 0;
      this.#blocked.onProgress(release);
    } else wait.idleChecks += 1;
    wait.writes = writes;
    this.#blocked.wake(release);
  }

  /** Returns true if a request is uploading, waits for its session, or is retried for another reason than the store. */
  #isAdvancing(request: Operation): boolean {
    if (this.#blocked.has(request)) return false;
    return request.lastError === null ? request.attempts === 0 : !hasReason(request.lastError, 'store-stall');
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
