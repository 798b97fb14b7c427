/**
 * Schedules the polls that may be ready for a reply. Connections are served round-robin, so that one with thousands of
 * polls does not delay the others, and a connection that is not reading costs nothing until it reads again (C12).
 */
import { FixedQueue } from '../../base/fixed-queue.ts';
import type { Poll, Watcher } from './poll.ts';

/** The work units that a connection may spend before the next one is served. */
const QUANTUM_UNITS = 128;

export class PollQueue {
  readonly #ready: FixedQueue<Watcher> = new FixedQueue();
  /** The connections that have queued polls and too many unsent replies. */
  readonly #stalled: Set<Watcher> = new Set();
  readonly #serve: (poll: Poll) => number;

  /** `serve` handles a poll that has left the queue, and returns the work units that it spent. */
  constructor(serve: (poll: Poll) => number) {
    this.#serve = serve;
  }

  get hasWork(): boolean {
    return this.#ready.size > 0;
  }

  /** Adds a poll, unless it is queued already. */
  push(poll: Poll): void {
    if (poll.isQueued) return;
    const { watcher } = poll;
    poll.isQueued = true;
    watcher.queue.push(poll);
    if (watcher.isScheduled) return;
    watcher.isScheduled = true;
    this.#ready.push(watcher);
  }

  /** Serves some polls of the next connection, and returns the work units spent. `hasWork` must be true. */
  serveNext(): number {
    const watcher = this.#ready.shift() as Watcher;
    const { queue, to } = watcher;
    let spent = 0;
    while (spent < QUANTUM_UNITS && queue.size > 0 && !to.full) spent += this.#serveFirst(watcher);
    if (queue.size === 0) watcher.isScheduled = false;
    else if (to.full) this.#stalled.add(watcher);
    else this.#ready.push(watcher);
    return Math.max(1, spent);
  }

  #serveFirst({ queue }: Watcher): number {
    const poll = queue.shift() as Poll;
    poll.isQueued = false;
    return this.#serve(poll);
  }

  /** Schedules the stalled connections that have read their replies. */
  resumeReaders(): void {
    for (const watcher of this.#stalled) {
      if (watcher.to.full) continue;
      this.#stalled.delete(watcher);
      this.#ready.push(watcher);
    }
  }

  /** Empties the queue of a closed connection, whose polls must all be done. */
  onClosed(watcher: Watcher): void {
    this.#stalled.delete(watcher);
    while (watcher.queue.size > 0) this.#serveFirst(watcher);
  }
}
