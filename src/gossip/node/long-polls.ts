/**
 * Tracks the long-poll requests of clients that wait for a change to the gossiped map. A wake-up reply carries no
 * values, and only a few are sent per event-loop turn. The client then requests the changes, so the normal reply
 * backpressure applies however many clients are listening.
 */

import type { TimerHandle, Timers } from '../../base/ports.ts';
import { Shares } from '../../base/shares.ts';
import type { Connection } from '../../node/connection/connection.ts';
import { maySee } from './change-feed.ts';

const POLLS_MAX = 100_000;
const POLLS_PER_CONNECTION_MAX = 10_000;
const REPLIES_PER_TURN = 64;
/** The key under which a poll waits for a change to any key. */
export const EVERY_KEY = '';

interface Poll {
  readonly from: Connection;
  readonly key: string;
  readonly timer: TimerHandle;
  readonly reply: () => void;
}

export class LongPolls {
  readonly #timers: Timers;
  readonly #byKey: Map<string, Set<Poll>> = new Map();
  readonly #counts: WeakMap<Connection, number> = new WeakMap();
  readonly #woken: Poll[] = [];
  readonly #shares: Shares;

  constructor(timers: Timers, users?: { readonly isShared: boolean }) {
    this.#shares = new Shares(users);
    this.#timers = timers;
  }

  /**
   * Registers a poll. `reply` is called when the key changes or `waitMs` elapses. Returns false if the node or the
   * connection already has too many polls.
   */
  add(from: Connection, key: string, waitMs: number, reply: () => void): boolean {
    if (!this.#shares.admits(from.userId, 1, POLLS_MAX) || (this.#counts.get(from) ?? 0) >= POLLS_PER_CONNECTION_MAX)
      return false;
    const poll: Poll = { from, key, reply, timer: this.#timers.after(waitMs, () => this.#wake(poll)) };
    this.#byKey.set(key, (this.#byKey.get(key) ?? new Set<Poll>()).add(poll));
    this.#count(from, 1);
    return true;
  }

  changed(key: string): void {
    for (const poll of this.#byKey.get(key) ?? []) this.#wake(poll);
    for (const poll of this.#byKey.get(EVERY_KEY) ?? []) if (maySee(poll.from, key)) this.#wake(poll);
  }

  wakeAll(): void {
    for (const polls of this.#byKey.values()) for (const poll of polls) this.#wake(poll);
  }

  #wake(poll: Poll): void {
    poll.timer.cancel();
    const polls = this.#byKey.get(poll.key) as Set<Poll>;
    polls.delete(poll);
    if (polls.size === 0) this.#byKey.delete(poll.key);
    if (this.#woken.push(poll) === 1) this.#timers.atTurnEnd(() => this.#sendReplies());
  }

  #sendReplies(): void {
    for (const { from, reply } of this.#woken.splice(0, REPLIES_PER_TURN)) {
      this.#count(from, -1);
      reply();
    }
    if (this.#woken.length > 0) this.#timers.atTurnEnd(() => this.#sendReplies());
  }

  #count(from: Connection, by: number): void {
    this.#shares.add(from.userId, by);
    this.#counts.set(from, (this.#counts.get(from) ?? 0) + by);
  }
}
