/**
 * The requests on one connection that are awaiting a reply, stored in a ring buffer indexed by message ID. IDs are
 * assigned in order, skipping any ID whose slot is still occupied by a long-running request.
 */

import { origins } from '../../base/origins.ts';
import { STGE } from '../../protocol/opcode.ts';
import type { Operation } from '../requests/operation.ts';

/** The ring grows on demand. A small one stays in the CPU cache when a process has many clients. */
const SIZE_MIN = 8;
/** The message ID of frames that a node pushes without a request. It is never assigned to a request. */
export const PUSH_MESSAGE_ID = 0;

export class Pending {
  #ring: (Operation | null)[] = new Array(SIZE_MIN).fill(null);
  #mask: number = SIZE_MIN - 1;
  #lastId: number = origins.messageId;
  #count = 0;
  /** No request needs a deadline check before this time. */
  #dueMs: number = Number.POSITIVE_INFINITY;

  get size(): number {
    return this.#count;
  }

  /** Assigns a message ID to `operation` and stores it as pending. */
  add(operation: Operation): void {
    if (this.#count * 2 > this.#mask) this.#grow();
    do {
      this.#lastId = (this.#lastId + 1) >>> 0;
    } while (this.#lastId === PUSH_MESSAGE_ID || this.#ring[this.#lastId & this.#mask] !== null);
    operation.messageId = this.#lastId;
    this.#ring[this.#lastId & this.#mask] = operation;
    this.#dueMs = this.#count === 0 ? dueMsOf(operation) : Math.min(this.#dueMs, dueMsOf(operation));
    this.#count += 1;
  }

  /** Returns false if no request can have timed out by `nowMs`. */
  mayBeDue(nowMs: number): boolean {
    return this.#count > 0 && nowMs >= this.#dueMs;
  }

  /**
   * Returns the requests whose deadline must be checked now. The ring is scanned only when at least one request is due,
   * so long lock waits cost no CPU time.
   */
  due(nowMs: number): Operation[] {
    const due: Operation[] = [];
    if (nowMs < this.#dueMs) return due;
    this.#dueMs = Number.POSITIVE_INFINITY;
    for (const operation of this) {
      const dueMs = dueMsOf(operation);
      if (dueMs <= nowMs) due.push(operation);
      this.#dueMs = Math.min(this.#dueMs, dueMs);
    }
    return due;
  }

  get(messageId: number): Operation | null {
    const found = this.#ring[messageId & this.#mask] as Operation | null;
    return found !== null && found.messageId === messageId ? found : null;
  }

  remove(operation: Operation): void {
    const at = operation.messageId & this.#mask;
    if (this.#ring[at] !== operation) return;
    this.#ring[at] = null;
    this.#count -= 1;
  }

  #grow(): void {
    // IDs that had different slots in the old ring cannot collide in the larger ring.
    const old = this.#ring;
    const size = (this.#mask + 1) * 2;
    this.#ring = new Array(size).fill(null);
    this.#mask = size - 1;
    for (const operation of old) if (operation !== null) this.#ring[operation.messageId & this.#mask] = operation;
  }

  /** Removes and returns all pending requests, in the order in which they were sent. */
  drain(): Operation[] {
    return this.take(() => true);
  }

  /** Removes and returns the pending requests that match the predicate, in the order in which they were sent. */
  take(predicate: (operation: Operation) => boolean): Operation[] {
    const taken = [...this].filter(predicate);
    for (const operation of taken) this.remove(operation);
    return taken.sort((one, other) => (one.messageId - other.messageId) | 0);
  }

  *[Symbol.iterator](): Iterator<Operation> {
    if (this.#count === 0) return;
    for (const operation of this.#ring) if (operation !== null) yield operation;
  }
}

/**
 * Returns the earliest time at which a request can time out. A lock request gets `queuedUntilMs` as its deadline when
 * the node queues it. Streams change their deadlines at any time and replica reads have an additional timeout, so both
 * are always due for a check.
 */
function dueMsOf({ opcode, chosenReplica, sink, source, deadlineMs, queuedUntilMs }: Operation): number {
  if (opcode === STGE || chosenReplica !== null || sink !== null || source !== null) return Number.NEGATIVE_INFINITY;
  return Math.min(deadlineMs, queuedUntilMs);
}
