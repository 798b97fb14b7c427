/**
 * Limits scripts, MULTI blocks and commands on large values to half of a node's time (X14, Y6). Each is short, but many
 * of them in a row would still keep the node from serving anything else.
 */
import type { Clock, Timers } from '../../base/ports.ts';
import { delay } from '../../waiting.ts';

const SHARE = 0.5;
/** How far the units may be ahead of their share before they pause. */
const BURST_MS = 10;
/** No unit may run this long, so any further time is a pause of the node, for which later units must not wait. */
const CHARGE_MS_MAX = 500;

export class Pacer {
  readonly #ports: { readonly clock: Clock; readonly timers: Timers };
  /** The monotonic time at which the units will have used no more than their share. */
  #evenAtMs = 0;
  #pause: Promise<void> | null = null;

  constructor(ports: { readonly clock: Clock; readonly timers: Timers }) {
    this.#ports = ports;
  }

  /** Returns null if units may run now. Otherwise the caller awaits the result and asks again, which preserves its position. */
  pause(nowMs: number): Promise<void> | null {
    const aheadMs = this.#evenAtMs - nowMs;
    if (this.#pause !== null || aheadMs <= BURST_MS) return this.#pause;
    this.#pause = delay(this.#ports.timers, aheadMs).then(() => {
      this.#pause = null;
    });
    return this.#pause;
  }

  /** Calls `work`, and counts the time until it returns. */
  charge<T>(work: () => T): T {
    const { clock } = this.#ports;
    const startMs = clock.monotonicMs();
    try {
      return work();
    } finally {
      const nowMs = clock.monotonicMs();
      const usedMs = Math.min(nowMs - startMs, CHARGE_MS_MAX);
      this.#evenAtMs = Math.max(this.#evenAtMs, nowMs - usedMs) + usedMs / SHARE;
    }
  }
}
