/**
 * Counts the permits of the locks that are used as semaphores (C24). A request for permits is a lock request in the
 * concurrent-write mode that also needs some of the semaphore's numbered *slots*. A semaphore exists while it has such a
 * request, and all its requests have the same limit.
 */
import { assert } from '../base/assert.ts';
import type { Requests } from './requests.ts';

const NONE = -1;
/** The memory of a semaphore, apart from its slots. */
const SEMAPHORE_BYTES = 320;

interface Semaphore {
  /** The request that holds each slot, or -1. The length is the limit. */
  readonly holders: Int32Array;
  free: number;
  /** The number of granted and waiting requests. */
  requests: number;
}

export class Permits {
  bytes = 0;
  readonly #requests: Requests;
  /** The semaphores by the slot of their lock. */
  readonly #semaphores: Map<number, Semaphore> = new Map();
  /** The semaphore that ended last. It is reused, so that acquiring an idle semaphore allocates nothing. */
  #spare: Semaphore | null = null;

  constructor(requests: Requests) {
    this.#requests = requests;
  }

  /** The slots of the locks that are used as semaphores. */
  get locks(): Iterable<number> {
    return this.#semaphores.keys();
  }

  /** Returns the limit of a lock's semaphore, or 0 if the lock has no request for permits. */
  limitOf(lock: number): number {
    return this.#semaphores.get(lock)?.holders.length ?? 0;
  }

  /** Returns whether a lock has `count` free permits. A lock without a semaphore has any number. */
  areFree(lock: number, count: number): boolean {
    return (this.#semaphores.get(lock)?.free ?? count) >= count;
  }

  /** Counts a new request for permits, whose lock has been set. */
  join(request: number): void {
    const lock = this.#requests.lock(request);
    const limit = this.#requests.permitLimit(request);
    const semaphore = this.#semaphores.get(lock) ?? this.#create(lock, limit);
    assert(semaphore.holders.length === limit, 'all requests for a semaphore must have the same limit');
    semaphore.requests += 1;
  }

  #create(lock: number, limit: number): Semaphore {
    const semaphore =
      this.#spare?.holders.length === limit
        ? this.#spare
        : { holders: new Int32Array(limit).fill(NONE), free: limit, requests: 0 };
    this.#spare = null;
    this.#semaphores.set(lock, semaphore);
    this.bytes += SEMAPHORE_BYTES + 4 * limit;
    return semaphore;
  }

  /** Assigns the lowest free slots to a request that has just been granted. */
  take(request: number): void {
    const semaphore = this.#semaphoreOf(request);
    const { holders } = semaphore;
    const count = this.#requests.permits(request);
    assert(semaphore.free >= count, 'a semaphore must not grant more permits than its limit');
    for (let taken = 0, slot = NONE; taken < count; taken += 1) {
      slot = holders.indexOf(NONE, slot + 1);
      holders[slot] = request;
    }
    semaphore.free -= count;
  }

  /** Assigns a slot from a snapshot to a request that has joined. Returns false if the slot is invalid or taken. */
  restore(request: number, slot: number): boolean {
    const semaphore = this.#semaphoreOf(request);
    if (semaphore.holders[slot] !== NONE) return false;
    semaphore.holders[slot] = request;
    semaphore.free -= 1;
    return true;
  }

  /** Returns the first slot from `from` on that a request holds, or -1 if there is none. */
  nextSlot(request: number, from: number): number {
    return this.#semaphoreOf(request).holders.indexOf(request, from);
  }

  /** Frees the slots of a request that is about to be freed. */
  leave(request: number): void {
    const semaphore = this.#semaphoreOf(request);
    const { holders } = semaphore;
    const count = this.#requests.isWaiting(request) ? 0 : this.#requests.permits(request);
    for (let freed = 0, slot = NONE; freed < count; freed += 1) {
      slot = holders.indexOf(request, slot + 1);
      holders[slot] = NONE;
    }
    semaphore.free += count;
    semaphore.requests -= 1;
    if (semaphore.requests > 0) return;
    this.#semaphores.delete(this.#requests.lock(request));
    this.bytes -= SEMAPHORE_BYTES + 4 * holders.length;
    this.#spare = semaphore;
  }

  #semaphoreOf(request: number): Semaphore {
    return this.#semaphores.get(this.#requests.lock(request)) as Semaphore;
  }
}
