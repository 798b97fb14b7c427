/**
 * Tracks large values that are sent to clients directly from the keyspace, without being copied. This costs no extra
 * memory until the key is overwritten. From then on, only the readers keep the old value alive, so slow readers are
 * disconnected if old values take too much memory.
 */
import type { Timers } from '../../base/ports.ts';

const REPLACED_BYTES_MAX: number = 256 * 1024 * 1024;
const CHECK_INTERVAL_MS = 250;
/** A reader that finishes within this time is disconnected only if the process would otherwise exceed its size. */
const GRACE_MS = 2000;

export interface StoredValue {
  readonly value: Uint8Array;
  readonly isStored: () => boolean;
}

export interface Loan extends StoredValue {
  cutOff(): void;
}

/** The part of `NodeMemory` that lowers the limit while the process is near its size. */
interface BufferLimit {
  readonly bufferBytesMax: number;
  readonly budget: { readonly isCrowded: boolean } | null;
}

export class LentValues {
  readonly #timers: Timers;
  readonly #memory: BufferLimit;
  /**
   * The transfers in progress, with their ages in milliseconds. An age grows by a fixed amount per check, so a pause of
   * the node does not count against its readers.
   */
  readonly #loans: Map<Loan, number> = new Map();
  #isWatching = false;

  constructor(timers: Timers, memory: BufferLimit) {
    this.#timers = timers;
    this.#memory = memory;
  }

  lend(loan: Loan, sending: Promise<void>): Promise<void> {
    this.#loans.set(loan, 0);
    if (!this.#isWatching) this.#watch();
    return sending.finally(() => this.#loans.delete(loan));
  }

  #watch(): void {
    this.#isWatching = this.#loans.size > 0;
    if (this.#isWatching) this.#timers.after(CHECK_INTERVAL_MS, () => this.#enforceLimit()).keepProcess?.(false);
  }

  /** Disconnects the oldest readers of overwritten values while those values exceed the memory limit. */
  #enforceLimit(): void {
    const bytesMax = Math.min(REPLACED_BYTES_MAX, this.#memory.bufferBytesMax);
    const graceMs = this.#memory.budget?.isCrowded ? CHECK_INTERVAL_MS : GRACE_MS;
    const retained = new Set<Uint8Array>();
    let bytes = 0;
    for (const [loan, ageMs] of [...this.#loans].reverse()) {
      this.#loans.set(loan, ageMs + CHECK_INTERVAL_MS);
      if (retained.has(loan.value) || loan.isStored()) continue;
      bytes += loan.value.length;
      if (bytes > bytesMax && ageMs >= graceMs) loan.cutOff();
      else retained.add(loan.value);
    }
    this.#watch();
  }
}
