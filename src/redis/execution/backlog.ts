/**
 * Estimates whether a connection that has paused has since read all that its client had pipelined. Until then, the
 * commands that follow a failed one must fail too (X9). A backlog arrives without gaps, so only the time spent waiting
 * for input counts.
 */
import type { Clock } from '../../base/ports.ts';

const WAIT_MS = 50;
/** Each chunk counts at least this much, so that the backlog of a client that never rests also ends. */
const CHUNK_MS_MIN = 0.2;

export class Backlog {
  readonly #clock: Clock;
  #leftMs = 0;
  #waitingSinceMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isRead(): boolean {
    return this.#leftMs <= 0;
  }

  /** Records that an unknown amount of input may be waiting. */
  restart(): void {
    this.#leftMs = WAIT_MS;
  }

  onWaiting(): void {
    if (!this.isRead) this.#waitingSinceMs = this.#clock.monotonicMs();
  }

  onReceived(): void {
    if (!this.isRead) this.#leftMs -= Math.max(CHUNK_MS_MIN, this.#clock.monotonicMs() - this.#waitingSinceMs);
  }
}
