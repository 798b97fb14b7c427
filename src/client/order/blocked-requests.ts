/**
 * Tracks the requests that wait for an earlier request of the same client, and resumes them.
 *
 * A lock request, a release or a message stays behind the blocked writes with its hash tag, as it stays behind writes
 * that have been sent. Otherwise a release could overtake a write that its lock fences, and a message the write that it
 * announces. A write that was sent behind a logged read still counts, because it must be repeated if the primary
 * declines that read. So does a write behind several requests, which must be repeated if one of them is forbidden.
 *
 * If the cluster has one partition, a release or a message stays behind the blocked writes to any key.
 */
import { hashSlot } from '../../base/hash-slot.ts';
import type { Timers } from '../../base/ports.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { Operation } from '../requests/operation.ts';
import type { Waiting } from '../requests/waiting.ts';

/**
 * The number of deadline checks without progress after which a delay ends, because locks must work while writes are
 * stalled. Unlike a time, this count does not advance while the process is paused.
 */
export const IDLE_CHECKS_MAX = 5;
/** The time that those checks take. */
export const IDLE_MS_MAX = 250;

/** The blocked writes and lock requests of one hash slot, linked in the order in which they were blocked. */
interface Slot {
  readonly id: number;
  last: Blocked | null;
  /** The number of writes in the slot that have succeeded. */
  progress: number;
}

interface Blocked {
  readonly operation: Operation;
  /** The place where the request is parked. The sessions of a client have one each. */
  readonly waiting: Waiting;
  /** Null for a read. */
  readonly slot: Slot | null;
  previous: Blocked | null;
  next: Blocked | null;
  /** The neighbours among the writes, releases and messages of all slots. */
  earlier: Blocked | null;
  later: Blocked | null;
  /** True if the request's delay also covers the writes of the other slots. */
  readonly followsAll: boolean;
  /**
   * The writes whose progress prolongs the delay. Behind a request that follows all slots, they are those of all slots.
   */
  readonly awaited: Pick<Slot, 'progress'>;
  /** The number of further deadline checks for which the request stays behind the earlier ones in its slot. */
  checksLeft: number;
  /** The `progress` of `awaited` at the last deadline check. */
  progress: number;
  /**
   * The request whose failure would make the client repeat this write in flight, or null while the request is parked.
   */
  sentBehind: Operation | null;
  /** Called when the request is no longer blocked. */
  onUnblocked: (() => void) | null;
}

export class BlockedRequests {
  /** The number of blocked requests. */
  size = 0;
  readonly #timers: Timers;
  readonly #requests: Map<Operation, Blocked> = new Map();
  readonly #slots: Map<number, Slot> = new Map();
  readonly #allSlots: Omit<Slot, 'id'> = { last: null, progress: 0 };
  readonly #woken: Set<Operation> = new Set();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  has(operation: Operation): boolean {
    return this.#requests.get(operation)?.sentBehind === null;
  }

  /** Records that a request may be sent behind `predecessors`. */
  onAdmitted(operation: Operation, predecessors: readonly Operation[], waiting: Waiting): void {
    const first = predecessors[0];
    const inherited = first === undefined || first.isLogged ? first : this.#requests.get(first)?.sentBehind;
    const uncertain = predecessors.length > 1 ? operation : inherited;
    if (!uncertain || uncertain.done || !operation.row.mutates) return this.delete(operation);
    this.add(operation, waiting);
    (this.#requests.get(operation) as Blocked).sentBehind = uncertain;
  }

  /** Records that a request is blocked. The caller must park it in `waiting`. */
  add(operation: Operation, waiting: Waiting, checksLeft = 0, followsAll = false): void {
    const known = this.#requests.get(operation);
    if (known !== undefined) {
      known.sentBehind = null;
      return;
    }
    operation.copyInput();
    const slot = operation.row.mutates ? this.#slotWith(slotIdOf(operation)) : null;
    const previous = slot?.last ?? null;
    const all = this.#allSlots;
    const awaited = followsAll || slot === null ? all : (previous?.awaited ?? slot);
    const blocked: Blocked = {
      operation,
      waiting,
      slot,
      previous,
      next: null,
      earlier: null,
      later: null,
      followsAll,
      awaited,
      checksLeft,
      progress: awaited.progress,
      sentBehind: null,
      onUnblocked: null,
    };
    if (previous !== null) previous.next = blocked;
    if (slot !== null) slot.last = blocked;
    if (slot !== null && operation.row.callOrder !== 'lock') {
      blocked.earlier = all.last;
      if (all.last !== null) all.last.later = blocked;
      all.last = blocked;
    }
    this.#requests.set(operation, blocked);
    this.size += 1;
  }

  #slotWith(id: number): Slot {
    const slot = this.#slots.get(id) ?? { id, last: null, progress: 0 };
    this.#slots.set(id, slot);
    return slot;
  }

  /** Delays a new request if a write with its hash tag is blocked, or with `followsAll` any write. */
  delay(operation: Operation, waiting: Waiting, followsAll: boolean): void {
    if (this.#slots.size === 0) return;
    if (followsAll || this.#slots.has(slotIdOf(operation))) this.add(operation, waiting, IDLE_CHECKS_MAX, followsAll);
  }

  /** Returns true for a request that still waits for the writes that have delayed it. */
  isDelayed(operation: Operation): boolean {
    const blocked = this.#requests.get(operation);
    if (blocked === undefined || blocked.checksLeft === 0) return false;
    return blocked.previous !== null || (blocked.followsAll && blocked.earlier !== null);
  }

  /** Counts a deadline check, and resumes a delayed request if the writes before it have stopped making progress. */
  checkDelay(operation: Operation): void {
    const blocked = this.#requests.get(operation);
    if (blocked === undefined || blocked.checksLeft === 0) return;
    const { progress } = blocked.awaited;
    blocked.checksLeft = progress === blocked.progress ? blocked.checksLeft - 1 : IDLE_CHECKS_MAX;
    blocked.progress = progress;
    if (blocked.checksLeft === 0) this.wake(operation);
  }

  /** Records that a write has succeeded, so that the delays behind the remaining writes with its hash tag continue. */
  onProgress(write: Operation): void {
    const slot = this.#slots.size === 0 ? undefined : this.#slots.get(slotIdOf(write));
    if (slot === undefined) return;
    slot.progress += 1;
    this.#allSlots.progress += 1;
  }

  delete(operation: Operation): void {
    const blocked = this.#requests.get(operation);
    if (blocked === undefined) return;
    this.#requests.delete(operation);
    this.size -= 1;
    blocked.onUnblocked?.();
    const { slot, previous, next } = blocked;
    if (slot === null) return;
    this.#unlinkFromAllSlots(blocked);
    if (previous !== null) previous.next = next;
    if (next !== null) next.previous = previous;
    else slot.last = previous;
    if (slot.last === null) this.#slots.delete(slot.id);
    else if (previous === null && next !== null && next.checksLeft > 0) this.wake(next.operation);
  }

  #unlinkFromAllSlots(blocked: Blocked): void {
    const { earlier, later } = blocked;
    if (earlier !== null) earlier.later = later;
    if (later !== null) later.earlier = earlier;
    if (this.#allSlots.last === blocked) this.#allSlots.last = earlier;
    if (earlier === null && later?.followsAll) this.wake(later.operation);
  }

  /** Attempts a blocked request again after the current event, when no list of requests is being traversed. */
  wake(operation: Operation | null): void {
    if (operation === null || this.size === 0 || !this.has(operation)) return;
    if (this.#woken.size === 0) this.#timers.soon(() => this.#resumeWoken());
    this.#woken.add(operation);
  }

  /** Attempts the woken requests, and those that they wake in turn. */
  #resumeWoken(): void {
    const woken = this.#woken;
    for (const operation of woken) {
      this.#requests.get(operation)?.waiting.wake([operation]);
      woken.delete(operation);
    }
  }

  /** Returns the blocked requests, in the order in which they were blocked. */
  all(): Pick<Blocked, 'operation' | 'waiting'>[] {
    return [...this.#requests.values()];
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

/** Returns the hash slot of a request's key, or of its lock if it is fenced. An invalid key is rejected later. */
function slotIdOf(operation: Operation): number {
  const key = operation.fence?.key ?? operation.key;
  if ((typeof key !== 'string' && !(key instanceof Uint8Array)) || key.length > KEY_BYTES_MAX) return -1;
  const bytes = typeof key === 'string' ? Buffer.from(key) : key;
  return hashSlot(bytes, 0, bytes.length);
}
