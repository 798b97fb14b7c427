/**
 * Tracks the requests that wait for an earlier request of the same client, and resumes them.
 *
 * A lock request or release stays behind the blocked writes with its hash tag, as it stays behind writes that have been
 * sent. Otherwise a release could overtake a write that its lock fences.
 */
import { hashSlot } from '../../base/hash-slot.ts';
import type { Timers } from '../../base/ports.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { Operation } from '../requests/operation.ts';
import type { Waiting } from '../requests/waiting.ts';

/** A lock request waits for blocked writes for at most this time, because locks must work while writes are stalled. */
const LOCK_DELAY_MS_MAX = 250;
const NO_SLOT = -1;

interface Blocked {
  /** The place where the request is parked. The sessions of a client have one each. */
  readonly waiting: Waiting;
  /** The hash slot of a write or lock request, and NO_SLOT for a read. */
  readonly slot: number;
  /** The monotonic time until which a lock request waits for the earlier writes in its slot, or null if it does not. */
  delayedUntilMs: number | null;
  /** Called when the request is no longer blocked. */
  onUnblocked: (() => void) | null;
}

export class BlockedRequests {
  /** The number of blocked requests. */
  size = 0;
  readonly #timers: Timers;
  readonly #requests: Map<Operation, Blocked> = new Map();
  /** The blocked writes and lock requests of each hash slot, in the order in which they were blocked. */
  readonly #slots: Map<number, Set<Operation>> = new Map();
  readonly #woken: Set<Operation> = new Set();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  has(operation: Operation): boolean {
    return this.#requests.has(operation);
  }

  /** Records that a request is blocked. The caller must park it in `waiting`. */
  add(operation: Operation, waiting: Waiting, delayedUntilMs: number | null = null): void {
    if (this.#requests.has(operation)) return;
    const slot = operation.row.mutates ? slotOf(operation) : NO_SLOT;
    this.#requests.set(operation, { waiting, slot, delayedUntilMs, onUnblocked: null });
    this.size += 1;
    if (slot !== NO_SLOT) this.#slots.set(slot, (this.#slots.get(slot) ?? new Set<Operation>()).add(operation));
  }

  /** Delays a new lock request or release if a write with its hash tag is blocked. */
  delayLockRequest(operation: Operation, waiting: Waiting, nowMs: number): void {
    if (this.#slots.has(slotOf(operation))) this.add(operation, waiting, nowMs + LOCK_DELAY_MS_MAX);
  }

  /** Returns true for a lock request or release that still waits for the earlier writes with its hash tag. */
  isDelayed(operation: Operation): boolean {
    const blocked = this.#requests.get(operation);
    if (blocked === undefined || blocked.delayedUntilMs === null) return false;
    return firstOf(this.#slots.get(blocked.slot) as Set<Operation>) !== operation;
  }

  /** Resumes a lock request or release that has waited for long enough. */
  endOverdueDelay(operation: Operation, nowMs: number): void {
    const blocked = this.#requests.get(operation);
    if (blocked === undefined || blocked.delayedUntilMs === null || nowMs < blocked.delayedUntilMs) return;
    blocked.delayedUntilMs = null;
    this.wake(operation);
  }

  delete(operation: Operation): void {
    const blocked = this.#requests.get(operation);
    if (blocked === undefined) return;
    this.#requests.delete(operation);
    this.size -= 1;
    blocked.onUnblocked?.();
    const others = this.#slots.get(blocked.slot);
    if (others === undefined) return;
    others.delete(operation);
    if (others.size === 0) return void this.#slots.delete(blocked.slot);
    const first = firstOf(others);
    if (this.#requests.get(first)?.delayedUntilMs !== null) this.wake(first);
  }

  /** Attempts a blocked request again after the current event, when no list of requests is being traversed. */
  wake(operation: Operation | null): void {
    if (operation === null || this.size === 0 || !this.#requests.has(operation)) return;
    if (this.#woken.size === 0) this.#timers.soon(() => this.resumeWoken());
    this.#woken.add(operation);
  }

  /** Attempts the woken requests, and those that they wake in turn. */
  resumeWoken(): void {
    const woken = this.#woken;
    for (const operation of woken) {
      this.#requests.get(operation)?.waiting.wake([operation]);
      woken.delete(operation);
    }
  }

  /** Resolves when each request that is blocked now has been sent or has ended. */
  async allUnblocked(): Promise<void> {
    const waits = [...this.#requests.values()].map(
      (blocked) =>
        new Promise<void>((resolve) => {
          blocked.onUnblocked = resolve;
        }),
    );
    await Promise.all(waits);
  }
}

function firstOf(operations: Set<Operation>): Operation {
  return operations.values().next().value as Operation;
}

/** Returns the hash slot of a request's key, or of its lock if it is fenced. */
function slotOf(operation: Operation): number {
  const key = operation.fence?.key ?? operation.key;
  if ((typeof key !== 'string' && !(key instanceof Uint8Array)) || key.length > KEY_BYTES_MAX) return NO_SLOT;
  const bytes = typeof key === 'string' ? Buffer.from(key) : key;
  return hashSlot(bytes, 0, bytes.length);
}
