/**
 * Sends holders the new values of their keys (P2). It is an extra that no write waits for (P1): it runs from a timer, sends the
 * latest value only, leaves out who does not read, and pauses by how much it has sent.
 */
import { FixedQueue } from '../../base/fixed-queue.ts';
import type { NodeContext } from '../context.ts';
import { isBackedUp, type Loan, UNSETTLED } from './loan.ts';

/** Work is counted in frames, and one more for each KiB. A round ends after this much, also amid the holders of a key. */
const ROUND_UNITS_MAX = 2048;
const UNITS_PER_MS = 10;
const PAUSE_MS_MIN = 10;

export class NewValues {
  /** Frames so far. */
  sent = 0;
  readonly #context: NodeContext;
  readonly #changed: FixedQueue<Loan> = new FixedQueue();
  #isScheduled = false;
  #pausedUntilMs = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  add(loan: Loan): void {
    if (loan.isChanged) return;
    loan.isChanged = true;
    this.#changed.push(loan);
    if (!this.#isScheduled) this.#schedule();
  }

  #schedule(): void {
    this.#isScheduled = true;
    this.#context.ports.timers.after(this.#pausedUntilMs - this.#context.nowMs, () => this.#round());
  }

  #round(): void {
    const nowMs = this.#context.touch();
    let units = 0;
    for (let left = this.#changed.size; left > 0 && units < ROUND_UNITS_MAX; left -= 1)
      units += this.#send(this.#changed.shift() as Loan);
    this.#pausedUntilMs = nowMs + Math.max(PAUSE_MS_MIN, units / UNITS_PER_MS);
    this.#isScheduled = false;
    if (this.#changed.size > 0) this.#schedule();
  }

  /** Gives the work done. */
  #send(loan: Loan): number {
    const { settings, stopping } = this.#context;
    loan.isChanged = false;
    if (stopping || !loan.primary.serving || loan.holders.size === 0) return 0;
    const slot = loan.find();
    if (slot === UNSETTLED) {
      this.add(loan);
      return 1;
    }
    let units = 0;
    for (const to of loan.holders.keys()) {
      if (units >= ROUND_UNITS_MAX) break;
      if (isBackedUp(to)) continue;
      loan.send(to.frames, 0, slot, settings.hotCopyMs);
      units += 1 + (to.frames.frameBytes >>> 10);
      this.sent += 1;
    }
    return units;
  }
}
