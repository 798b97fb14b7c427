/**
 * Batches output per event-loop turn. An object with data to send registers itself with `mark` and is flushed at the
 * end of the turn, so all frames of one turn are sent with one write per socket. Hooks run before the flush and may
 * mark more objects, for example by closing a batch of log entries for a backup.
 *
 * A turn with little work is flushed right after the current event, so that a single request is not delayed. A busy
 * turn lingers: it postpones the flush a limited number of times, so that requests that arrived in the meantime join
 * the batch. Under load, this produces fewer and larger writes.
 */
export interface Flushable {
  flush(): void;
}

/**
 * The maximum number of flush rounds per turn. A flush can mark more objects, as in-memory pipes do, but a longer chain
 * indicates a bug.
 */
const ROUNDS_MAX = 10_000;

/** After this many consecutive immediate flushes, the next flush waits for pending I/O events. */
const SOON_IN_A_ROW_MAX = 64;

/** After this many consecutive holds during which no other work arrived, turns are rarely held. */
export const FUTILE_HOLDS_MAX = 8;
/** While holding is futile, one in this many requested holds is tried, to notice when the load has changed. */
export const HOLD_RETRY_PERIOD = 16;

export interface TurnOptions {
  /** Schedules a callback to run after the current event and before the next I/O event. Defaults to `schedule`. */
  readonly soon?: (run: () => void) => void;
  /** The amount of `work` at which a turn counts as busy and postpones its flush. By default no turn is busy. */
  readonly busyAt?: number;
  /** The maximum number of times that a busy turn postpones its flush. Defaults to 1. */
  readonly lingers?: number;
}

export class Turn {
  readonly #schedule: (run: () => void) => void;
  readonly #soon: (run: () => void) => void;
  readonly #busyAt: number;
  readonly #lingers: number;
  readonly #run: () => void;
  readonly #hooks: (() => void)[] = [];
  /** The first `#markedCount` elements wait for a flush. The arrays are never shortened, which would reallocate them. */
  #marked: (Flushable | null)[] = [];
  #markedCount = 0;
  #flushing: (Flushable | null)[] = [];
  #scheduled = false;
  #lingersLeft = 0;
  #held = false;
  #soonInARow = 0;
  /** The number of holds that were requested since work last arrived during a postponement. */
  #futileHolds = 0;
  /** The value of `work` when this turn last postponed its flush, or −1 if it has not. */
  #workWhenPostponed = -1;
  /** The number of frames and log entries written in this turn. The code that writes them increments it. */
  work = 0;

  /** @param schedule Runs a callback after all ready I/O events have been handled, like `setImmediate`. */
  constructor(schedule: (run: () => void) => void, options: TurnOptions = {}) {
    this.#schedule = schedule;
    this.#soon = options.soon ?? schedule;
    this.#busyAt = options.busyAt ?? Number.POSITIVE_INFINITY;
    this.#lingers = options.lingers ?? 1;
    this.#run = (): void => this.#onFlushDue();
  }

  /**
   * Schedules the flush. It periodically waits for I/O, so that an endless chain of promises cannot starve the event
   * loop.
   */
  #scheduleFlush(): void {
    this.#lingersLeft = this.#lingers;
    this.#soonInARow += 1;
    if (this.#soonInARow < SOON_IN_A_ROW_MAX) return this.#soon(this.#run);
    this.#soonInARow = 0;
    this.#schedule(this.#run);
  }

  #onFlushDue(): void {
    if (this.#workWhenPostponed >= 0 && this.work > this.#workWhenPostponed) this.#futileHolds = 0;
    const busy = this.work >= this.#busyAt || (this.#held && this.#tryHold());
    if (!busy || this.#lingersLeft === 0) return this.end();
    this.#held = false;
    this.#workWhenPostponed = this.work;
    this.#lingersLeft -= 1;
    this.#schedule(this.#run);
  }

  /** Counts a requested hold and returns true if it is worth an iteration of the event loop. */
  #tryHold(): boolean {
    this.#futileHolds += 1;
    if (this.#futileHolds < FUTILE_HOLDS_MAX + HOLD_RETRY_PERIOD) return this.#futileHolds <= FUTILE_HOLDS_MAX;
    this.#futileHolds = FUTILE_HOLDS_MAX;
    return true;
  }

  /**
   * Postpones this turn's flush once even if it has little work, because more output is likely to join the batch. Most
   * holds are ignored while none does, as with a single writer.
   */
  hold(): void {
    this.#held = true;
  }

  /** Stops this turn from postponing its flush any further, because the work that is waiting would delay it too long. */
  hurry(): void {
    this.#lingersLeft = 0;
  }

  /** Runs `hook` at the end of every turn in which anything was marked or `wake` was called, before flushing. */
  onEnd(hook: () => void): void {
    this.#hooks.push(hook);
  }

  removeHook(hook: () => void): void {
    const at = this.#hooks.indexOf(hook);
    if (at >= 0) this.#hooks.splice(at, 1);
  }

  /** Schedules the end-of-turn hooks and flush, unless they are already scheduled. */
  wake(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#scheduleFlush();
  }

  /**
   * Schedules `flushable.flush()` for the end of this turn. The caller must not mark it again before it has been
   * flushed.
   */
  mark(flushable: Flushable): void {
    this.#marked[this.#markedCount] = flushable;
    this.#markedCount += 1;
    this.wake();
  }

  end(): void {
    for (let round = 0; round < ROUNDS_MAX; round += 1) {
      for (let i = 0; i < this.#hooks.length; i += 1) (this.#hooks[i] as () => void)();
      const flushing = this.#marked;
      const count = this.#markedCount;
      if (count === 0) break;
      this.#marked = this.#flushing;
      this.#markedCount = 0;
      this.#flushing = flushing;
      for (let i = 0; i < count; i += 1) {
        const flushable = flushing[i] as Flushable;
        flushing[i] = null;
        flushable.flush();
      }
    }
    this.#scheduled = false;
    this.#held = false;
    this.#workWhenPostponed = -1;
    this.work = 0;
    if (this.#markedCount > 0) this.wake();
  }
}
