/**
 * The clock and the event loop of a test cluster. Events that are due run by themselves, between the turns of the real
 * event loop. Time passes only in `advance`, which jumps from one deadline to the next. Periodic timers are no
 * deadlines: they run once after each jump.
 */
import { scheduler } from 'node:timers/promises';
import type { TimerHandle, Timers } from '../../base/ports.ts';
import { runWithoutContext } from '../../client/connection/async-context.ts';
import { EventHeap, SimEvent } from '../world/event-heap.ts';

// These work while a test framework has replaced the global timers.
const yieldToEventLoop = scheduler.yield.bind(scheduler);
const waitInRealTime = scheduler.wait.bind(scheduler);
const CLOSE_STEP_MS = 100;

/** Moves `TestClock.nowMs` forward, to at most `limitMs`. The current call of `advance` ends at `targetMs`. */
type Jump = (limitMs: number, targetMs: number) => void;

export class TestClock {
  nowMs = 0;
  /** The pending periodic timers, each with the owner that it has named. */
  readonly periodic: Map<SimEvent, object | undefined> = new Map();
  /** Called when nothing is due and the clock cannot move. It returns true if it has started more work. */
  onIdle: (() => boolean) | null = null;
  readonly #events: EventHeap = new EventHeap();
  /** The timers of `Timers.ranks`, which have a clock of their own. */
  readonly #ranks: EventHeap = new EventHeap();
  #rankMs = 0;
  readonly #advances: Map<() => void, number> = new Map();
  /** The running callbacks that `advance` waits for before it moves the clock. */
  readonly #holds: Set<Promise<unknown>> = new Set();
  readonly #callbackWaitMs: number;
  readonly #jump: Jump;
  #lastId = 0;
  #isRunning = false;

  constructor(callbackWaitMs: number, jump: Jump) {
    this.#callbackWaitMs = callbackWaitMs;
    this.#jump = jump;
  }

  /** Returns the timers of one process. They stop for good when `crash` aborts. */
  createTimers(crash?: AbortSignal): Timers {
    const after = (ms: number, run: () => void): TimerHandle => this.#after(ms, () => crash?.aborted || run());
    return {
      after,
      soon: (run) => void after(0, run),
      atTurnEnd: (run) => void after(0, () => after(0, run)),
      pauses: { after: (_ms, run) => after(0, run) },
      ranks: { after: (ms, run) => this.#rank(ms, () => crash?.aborted || run()) },
      holdDuring: (work) => void this.#hold(work),
    };
  }

  /** Returns `nowMs`. Every request reads the clock but need not start a timer, so this also schedules `onIdle`. */
  read(): number {
    if (this.onIdle !== null) this.#wake();
    return this.nowMs;
  }

  advance(ms: number): Promise<void> {
    // The caller may be the callback for which the other call is waiting.
    if (this.#advances.size > 0) void Promise.resolve().then(() => this.#holds.clear());
    this.#wake();
    return new Promise((resolve) => this.#advances.set(resolve, this.nowMs + ms));
  }

  #after(ms: number, run: () => void): TimerHandle {
    const event = new SimEvent(this.nowMs + Math.max(0, Math.ceil(ms)), ++this.#lastId, null, run);
    const runEarly = (): void => {
      if (event.cancelled || event.atMs <= this.nowMs) return;
      event.cancel();
      run();
    };
    this.#events.push(event);
    if (event.atMs === this.nowMs) this.#wake();
    let active = event;
    return {
      cancel: () => void (this.periodic.delete(active) || event.cancel()),
      markPeriodic: (owner) => {
        if (event.cancelled) return;
        // A jump changes the times of periodic timers, which would break the order of the heap.
        active = new SimEvent(event.atMs, event.id, null, run);
        this.periodic.set(active, owner);
        event.cancel();
      },
      markWatchdog: () => void waitInRealTime(ms).then(() => this.#after(0, runEarly)),
    };
  }

  #rank(ms: number, run: () => void): TimerHandle {
    const event = new SimEvent(this.#rankMs + ms, ++this.#lastId, null, () => {
      this.#rankMs = event.atMs;
      run();
    });
    this.#ranks.push(event);
    this.#wake();
    return event;
  }

  /** Waits for `work`, but for at most `callbackWaitMs` of real time. */
  async #awaitInRealTime(work: Promise<unknown>): Promise<void> {
    const settled = Promise.allSettled([work]);
    // Cancelling the timer creates two errors, which is slow.
    if (await Promise.race([settled, yieldToEventLoop()])) return;
    const timeout = new AbortController();
    await Promise.race([settled, waitInRealTime(this.#callbackWaitMs, { signal: timeout.signal })]);
    timeout.abort();
  }

  async #hold(work: Promise<unknown>): Promise<void> {
    if (this.#callbackWaitMs === 0) return;
    this.#holds.add(work);
    await this.#awaitInRealTime(work);
    this.#holds.delete(work);
    this.#wake();
  }

  /** Advances to the timeout of a closing client whose callbacks do not end. */
  async timeOut(closed: Promise<unknown>, crash: AbortSignal): Promise<void> {
    let isClosed = false;
    await this.#awaitInRealTime(closed.finally(() => (isClosed = true)));
    for (let ms = 0; !isClosed && !crash.aborted; ms = CLOSE_STEP_MS) await this.advance(ms);
  }

  #wake(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    runWithoutContext(() => void this.#run());
  }

  async #run(): Promise<void> {
    do await yieldToEventLoop();
    while (this.#step());
    this.#isRunning = false;
  }

  /** Runs one event, ends one call of `advance` or jumps. Returns false if there is nothing to do. */
  #step(): boolean {
    while (this.#events.peek()?.cancelled) this.#events.pop();
    while (this.#ranks.peek()?.cancelled) this.#ranks.pop();
    const nextMs = this.#events.peek()?.atMs ?? Number.POSITIVE_INFINITY;
    const event = nextMs <= this.nowMs ? this.#events.pop() : (this.#takePeriodic() ?? this.#ranks.pop());
    if (event !== undefined) {
      // An exception in an application's listener is reported as unhandled, and does not stop the loop.
      void (async (): Promise<void> => event.run())();
      return true;
    }
    const [first] = [...this.#advances].sort((a, b) => a[1] - b[1]);
    if (first === undefined || this.#holds.size > 0) return this.onIdle?.() ?? false;
    const [resolve, targetMs] = first;
    if (targetMs > this.nowMs) this.#jump(Math.min(nextMs, targetMs), targetMs);
    else if (this.#advances.delete(resolve)) resolve();
    return true;
  }

  #takePeriodic(): SimEvent | undefined {
    const [first] = [...this.periodic.keys()].sort((a, b) => a.atMs - b.atMs);
    return first !== undefined && first.atMs <= this.nowMs && this.periodic.delete(first) ? first : undefined;
  }
}
