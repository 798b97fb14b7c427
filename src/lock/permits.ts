/**
 * Counts the permits of the locks that are used as semaphores (C24). A request for permits is a lock request in the
 * concurrent-write mode that also needs some of the semaphore's numbered *slots*. A semaphore exists while it has such a
 * request. Each request has its own limit, and is granted only if that leaves the total of held permits within it.
 */
import { assert } from '../base/assert.ts';
import type { Requests } from './requests.ts';

const NONE = -1;
/** The memory of a semaphore, apart from its slots. */
const SEMAPHORE_BYTES = 512;

interface Semaphore {
  /** The request that holds each slot, or -1. The length is the highest limit that the semaphore has had. */
  holders: Int32Array;
  /** The number of slots that are held. */
  held: number;
  /** The number of granted and waiting requests with each limit. */
  readonly limits: Map<number, number>;
  lowestLimit: number;
  highestLimit: number;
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

  /** Returns the highest limit among a lock's requests for permits, or 0 if it has none. */
  limitOf(lock: number): number {
    return this.#semaphores.get(lock)?.highestLimit ?? 0;
  }

  /** Returns a limit other than `limit` that one of a lock's requests for permits has, or 0 if there is none. */
  otherLimitOf(lock: number, limit: number): number {
    const semaphore = this.#semaphores.get(lock);
    if (semaphore === undefined) return 0;
    if (semaphore.highestLimit !== limit) return semaphore.highestLimit;
    return semaphore.lowestLimit === limit ? 0 : semaphore.lowestLimit;
  }

  /** Returns the number of permits that a lock's holders have together. */
  heldOf(lock: number): number {
    return this.#semaphores.get(lock)?.held ?? 0;
  }

  /** Counts a new request for permits, whose lock has been set. */
  join(request: number): void {
    const lock = this.#requests.lock(request);
    const limit = this.#requests.permitLimit(request);
    const semaphore = this.#semaphores.get(lock) ?? this.#create(lock, limit);
    if (limit > semaphore.holders.length) this.#addSlots(semaphore, limit);
    semaphore.limits.set(limit, (semaphore.limits.get(limit) ?? 0) + 1);
    includeLimit(semaphore, limit);
  }

  #create(lock: number, limit: number): Semaphore {
    const spare = this.#spare;
    const semaphore =
      spare?.holders.length === limit && spare.highestLimit === limit
        ? spare
        : { holders: emptySlots(limit), held: 0, limits: new Map(), lowestLimit: limit, highestLimit: limit };
    this.#spare = null;
    this.#semaphores.set(lock, semaphore);
    this.bytes += SEMAPHORE_BYTES + 4 * limit;
    return semaphore;
  }

  #addSlots(semaphore: Semaphore, limit: number): void {
    const { holders } = semaphore;
    semaphore.holders = emptySlots(limit);
    semaphore.holders.set(holders);
    this.bytes += 4 * (limit - holders.length);
  }

  /**
   * Assigns the lowest free slots to a request that has just been granted. They are below the request's limit, because
   * the total of held permits stays within that limit.
   */
  take(request: number): void {
    const semaphore = this.#semaphoreOf(request);
    const { holders } = semaphore;
    const count = this.#requests.permits(request);
    assert(semaphore.held + count <= this.#requests.permitLimit(request), 'a grant must not exceed its limit');
    for (let taken = 0, slot = NONE; taken < count; taken += 1) {
      slot = holders.indexOf(NONE, slot + 1);
      holders[slot] = request;
    }
    semaphore.held += count;
  }

  /** Assigns a slot from a snapshot to a request that has joined. Returns false if the slot is invalid or taken. */
  restore(request: number, slot: number): boolean {
    const semaphore = this.#semaphoreOf(request);
    if (slot >= this.#requests.permitLimit(request)) return false;
    if (semaphore.holders[slot] !== NONE) return false;
    semaphore.holders[slot] = request;
    semaphore.held += 1;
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
    semaphore.held -= count;
    removeLimit(semaphore, this.#requests.permitLimit(request));
    if (semaphore.limits.size > 0) return;
    this.#semaphores.delete(this.#requests.lock(request));
    this.bytes -= SEMAPHORE_BYTES + 4 * holders.length;
    this.#spare = semaphore;
  }

  #semaphoreOf(request: number): Semaphore {
    return this.#semaphores.get(this.#requests.lock(request)) as Semaphore;
  }
}

function emptySlots(count: number): Int32Array {
  return new Int32Array(count).fill(NONE);
}

/** Stops counting one request with `limit`. A semaphore without requests retains its last limit, for reuse. */
function removeLimit(semaphore: Semaphore, limit: number): void {
  const { limits } = semaphore;
  const left = (limits.get(limit) as number) - 1;
  if (left > 0) return void limits.set(limit, left);
  limits.delete(limit);
  if (limits.size === 0) return;
  semaphore.lowestLimit = Number.POSITIVE_INFINITY;
  semaphore.highestLimit = 0;
  for (const other of limits.keys()) includeLimit(semaphore, other);
}

function includeLimit(semaphore: Semaphore, limit: number): void {
  semaphore.lowestLimit = Math.min(semaphore.lowestLimit, limit);
  semaphore.highestLimit = Math.max(semaphore.highestLimit, limit);
}
