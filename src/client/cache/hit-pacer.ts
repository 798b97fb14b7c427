/**
 * A loop that awaits hits of the near cache would never leave the queue of promises: no timer would run, no socket be read, no
 * lock be renewed. So after a millisecond of hits, or many of them, the next ones are settled in the next turn of the event loop.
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
      this.#timers.atTurnEnd(this.#turned);
    }
    this.#hits += 1;
    if (this.#hits <= TURN_HITS_MAX && nowMs - this.#firstHitMs <= TURN_MS_MAX) resolve(result);
    else this.#waiting.push([resolve, result]);
  }

  readonly #turned = (): void => {
    this.#hits = 0;
    for (const [resolve, result] of this.#waiting.splice(0)) resolve(result);
  };
}
