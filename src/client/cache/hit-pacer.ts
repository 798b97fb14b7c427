/**
 * Keeps near cache hits from starving the event loop. A loop that awaits only cache hits would never leave the
 * microtask queue, so timers, socket reads and lock renewals would not run. After 1 ms or 1000 hits, further hits are
 * deferred to the next event-loop turn.
 */
import type { Timers } from '../../base/ports.ts';
import type { Settle } from '../requests/operation.ts';

const TURN_MS_MAX = 1;
const TURN_HITS_MAX = 1000;

export class HitPacer {
  readonly #timers: Timers;
  readonly #waiting: [Settle, unknown][] = [];
  #hits = 0;
  #firstHitMs = 0;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  settle(resolve: Settle, result: unknown, nowMs: number): void {
    if (this.#hits === 0) {
      this.#firstHitMs = nowMs;
      this.#timers.atTurnEnd(this.#onTurnEnd);
    }
    this.#hits += 1;
    if (this.#hits <= TURN_HITS_MAX && nowMs - this.#firstHitMs <= TURN_MS_MAX) resolve(result);
    else this.#waiting.push([resolve, result]);
  }

  readonly #onTurnEnd = (): void => {
    this.#hits = 0;
    for (const [resolve, result] of this.#waiting.splice(0)) resolve(result);
  };
}
