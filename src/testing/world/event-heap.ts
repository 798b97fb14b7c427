/**
 * The simulator's event queue, a binary min-heap. Events are ordered by virtual time. Ties are broken by scheduling
 * order, which keeps runs deterministic.
 */
import type { SimProcess } from './sim-process.ts';

export class SimEvent {
  atMs: number;
  id: number;
  /**
   * The process that runs the event, or null for an event of the simulator itself. The event is deferred while the
   * process is paused and dropped if the process is dead.
   */
  readonly process: SimProcess | null;
  readonly run: () => void;
  cancelled = false;
  isTimer = false;

  constructor(atMs: number, id: number, process: SimProcess | null, run: () => void) {
    this.atMs = atMs;
    this.id = id;
    this.process = process;
    this.run = run;
  }

  cancel(): void {
    this.cancelled = true;
  }
}

export class EventHeap {
  readonly #events: SimEvent[] = [];

  /** Returns the earliest event without removing it, or undefined if the queue is empty. */
  peek(): SimEvent | undefined {
    return this.#events[0];
  }

  push(event: SimEvent): void {
    const events = this.#events;
    let empty = events.length;
    events.push(event);
    while (empty > 0) {
      const parent = (empty - 1) >> 1;
      const above = events[parent] as SimEvent;
      if (isBefore(above, event)) break;
      events[empty] = above;
      empty = parent;
    }
    events[empty] = event;
  }

  pop(): SimEvent | undefined {
    const events = this.#events;
    const top = events[0];
    const last = events.pop();
    if (last === undefined || events.length === 0) return top;
    let empty = 0;
    for (let child = 1; child < events.length; child = 2 * empty + 1) {
      const right = child + 1;
      if (right < events.length && isBefore(events[right] as SimEvent, events[child] as SimEvent)) child = right;
      const below = events[child] as SimEvent;
      if (isBefore(last, below)) break;
      events[empty] = below;
      empty = child;
    }
    events[empty] = last;
    return top;
  }
}

function isBefore(a: SimEvent, b: SimEvent): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.id < b.id);
}
