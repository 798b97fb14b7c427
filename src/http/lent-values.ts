/**
 * Large values that are sent straight from this node's copies. That takes no memory until the key changes: from then on only the
 * readers keep the value, and those for which there is no room are cut off.
 */
import type { Timers } from '../base/ports.ts';

const REPLACED_BYTES_MAX: number = 256 * 1024 * 1024;
const LOOK_MS = 250;

export interface Loan {
  readonly value: Uint8Array;
  isStored(): boolean;
  cutOff(): void;
}

export class LentValues {
  readonly #timers: Timers;
  readonly #bytesMax: number;
  readonly #loans: Set<Loan> = new Set();
  #isWatching = false;

  constructor(timers: Timers, bytesMax: number = REPLACED_BYTES_MAX) {
    this.#timers = timers;
    this.#bytesMax = bytesMax;
  }

  lend(loan: Loan, sending: Promise<void>): Promise<void> {
    this.#loans.add(loan);
    if (!this.#isWatching) this.#watch();
    return sending.finally(() => this.#loans.delete(loan));
  }

  #watch(): void {
    this.#isWatching = this.#loans.size > 0;
    if (this.#isWatching) this.#timers.after(LOOK_MS, () => this.#look()).keepProcess?.(false);
  }

  /** Those who have been reading for longest give way. */
  #look(): void {
    const kept = new Set<Uint8Array>();
    let bytes = 0;
    for (const loan of [...this.#loans].reverse()) {
      if (kept.has(loan.value) || loan.isStored()) continue;
      bytes += loan.value.length;
      if (bytes > this.#bytesMax) loan.cutOff();
      else kept.add(loan.value);
    }
    this.#watch();
  }
}
