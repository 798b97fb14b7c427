/**
 * Pushes the new values of hot keys to the nodes and clients that cache them (P2). This is best effort, and no write
 * waits for it (P1). It runs on a timer, sends only the latest value, skips congested connections, and pauses in
 * proportion to how much it has sent.
 */
import { FixedQueue } from '../../base/fixed-queue.ts';
import type { NodeContext } from '../context.ts';
import { isBackedUp, type Loan, UNSETTLED } from './loan.ts';

/**
 * The work budget of one round of updates. Each frame costs one unit, plus one per KiB. A key with very many holders is
 * sent only to as many as fit in this budget.
 */
const ROUND_UNITS_MAX = 2048;
const UNITS_PER_MS = 10;
const PAUSE_MS_MIN = 10;

export class NewValues {
  /** The number of update frames sent so far. */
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

  /** Sends the key's current value to the holders of copies. Returns the work units spent. */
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
