/**
 * Stores, for each key, the list of a client's unfinished uses of that key in the order of the calls. Keys are identified
 * by a 30-bit hash, because a collision only causes a needless wait.
 */
import { hashBytes } from '../../base/bytes.ts';
import { type Key, scratchKey } from '../input/key-buffer.ts';
import type { Operation } from '../requests/operation.ts';

export const Access = {
  /** Reads the key, and must not return an older value than an earlier `read`. */
  read: 0,
  /** Reads the key, and is ordered only relative to writes. Cached reads and the checks of a write are of this kind. */
  check: 1,
  write: 2,
} as const;

/**
 * How far a read may be pipelined with the writes of its key (R30). A positive number marks a *trial*, behind which
 * nothing is sent, and is its distance in reads from the previous trial or declined read.
 */
export const Pipelining = { full: 0, declined: -1 } as const;

/** One request's use of one key. */
export class KeyUse {
  declare readonly hash: number;
  declare readonly access: number;
  /** The request, or null if this use reserves a position for requests that are submitted later. */
  declare readonly operation: Operation | null;
  /** The same request's use of its next key. */
  declare readonly sibling: KeyUse | null;
  previous: KeyUse | null = null;
  next: KeyUse | null = null;
  /** For the last use of a key, the last use of the next key in the same bucket. */
  nextInBucket: KeyUse | null = null;
  /** True if neither this use nor an earlier one is a write. */
  declare isReadable: boolean;
  /** True for a write that does not wait for earlier writes (C42). */
  overtakes = false;
  /** In a request's first use, true if a request that it follows was sent again after it. */
  isAhead = false;
  /** True for a read that a write has followed, and for a write that a read has followed. */
  isAwaited = false;
  /** True once a later write of the key has been sent. */
  hasSentWrite = false;
  /** True for a transaction's check that had no write before it, and therefore names no predecessor. */
  isIndependent = false;
  pipelining: number = Pipelining.full;

  constructor(hash: number, access: number, operation: Operation | null, sibling: KeyUse | null) {
    this.hash = hash;
    this.access = access;
    this.operation = operation;
    this.sibling = sibling;
    this.isReadable = access !== Access.write;
  }

  /** True if the request has no other key, and the key has no other use. Most requests take shortcuts for this case. */
  get isAlone(): boolean {
    return this.previous === null && this.next === null && this.sibling === null;
  }

  /** Returns the nearest earlier use with `read` access, unless a write is nearer. */
  previousRead(): KeyUse | null {
    let use = this.previous;
    while (use !== null && use.access === Access.check) use = use.previous;
    return use !== null && use.access === Access.read ? use : null;
  }

  /** Returns the nearest later use with `read` access, unless a write is nearer. */
  nextRead(): KeyUse | null {
    let use = this.next;
    while (use !== null && use.access === Access.check) use = use.next;
    return use !== null && use.access === Access.read ? use : null;
  }

  /** Recomputes `isReadable` from the previous use, and returns it. */
  updateReadable(): boolean {
    this.isReadable = this.access !== Access.write && (this.previous === null || this.previous.isReadable);
    return this.isReadable;
  }
}

const BUCKETS_MIN = 16;
/** An empty table with more buckets than this is replaced by a small one. */
const BUCKETS_RETAINED = 4096;

export class KeyLists {
  #buckets: (KeyUse | null)[] = emptyBuckets(BUCKETS_MIN);
  /** The number of keys that have a use. */
  size = 0;

  /** Returns the latest use of a key, or null if it has none. */
  lastOf(hash: number): KeyUse | null {
    let last = this.#buckets[hash & (this.#buckets.length - 1)] as KeyUse | null;
    while (last !== null && last.hash !== hash) last = last.nextInBucket;
    return last;
  }

  append(use: KeyUse): void {
    const last = this.lastOf(use.hash);
    if (last !== null) this.#appendAfter(use, last);
    else if (this.size * 2 >= this.#buckets.length) this.#grow();
    this.#addToBucket(use);
  }

  #appendAfter(use: KeyUse, last: KeyUse): void {
    this.#removeFromBucket(last);
    use.previous = last;
    last.next = use;
    use.updateReadable();
  }

  insertBefore(use: KeyUse, next: KeyUse): void {
    use.previous = next.previous;
    use.next = next;
    use.isAwaited = next.isAwaited && use.access === next.access;
    if (next.previous !== null) next.previous.next = use;
    next.previous = use;
    use.updateReadable();
  }

  /** Unlinks a use. The caller must update `isReadable` of the later uses. */
  remove(use: KeyUse): void {
    const { previous, next } = use;
    if (previous !== null) previous.next = next;
    if (next !== null) next.previous = previous;
    else {
      this.#removeFromBucket(use);
      if (previous !== null) this.#addToBucket(previous);
      else if (this.size === 0 && this.#buckets.length > BUCKETS_RETAINED) this.#buckets = emptyBuckets(BUCKETS_MIN);
    }
  }

  /** Returns the latest use of every key. */
  lasts(): KeyUse[] {
    const lasts: KeyUse[] = [];
    for (const first of this.#buckets) for (let last = first; last !== null; last = last.nextInBucket) lasts.push(last);
    return lasts;
  }

  #addToBucket(last: KeyUse): void {
    const index = last.hash & (this.#buckets.length - 1);
    last.nextInBucket = this.#buckets[index] as KeyUse | null;
    this.#buckets[index] = last;
    this.size += 1;
  }

  #removeFromBucket(last: KeyUse): void {
    const index = last.hash & (this.#buckets.length - 1);
    let before = this.#buckets[index] as KeyUse;
    if (before === last) this.#buckets[index] = last.nextInBucket;
    else {
      while (before.nextInBucket !== last) before = before.nextInBucket as KeyUse;
      before.nextInBucket = last.nextInBucket;
    }
    last.nextInBucket = null;
    this.size -= 1;
  }

  #grow(): void {
    const lasts = this.lasts();
    this.#buckets = emptyBuckets(this.#buckets.length * 4);
    this.size = 0;
    for (const last of lasts) this.#addToBucket(last);
  }
}

function emptyBuckets(count: number): (KeyUse | null)[] {
  return new Array<KeyUse | null>(count).fill(null);
}

/** Returns the hash of the key in `bytes[start, end)`. It has 30 bits, so that V8 stores it without an allocation. */
export function hashOfBytes(bytes: Uint8Array, start: number, end: number): number {
  return hashBytes(bytes, start, end) >>> 2;
}

/** Returns the hash of a key that is not encoded yet. It returns 0 for an invalid key, whose request is rejected later. */
export function hashOfKey(key: Key): number {
  try {
    scratchKey.set(key);
  } catch {
    return 0;
  }
  return hashOfBytes(scratchKey.bytes, 0, scratchKey.length);
}
