/**
 * Measures how long the main thread's event loop has been blocked, using memory shared with the renewal thread (L4).
 * Only the renewal thread advances the time. A pause of the whole process, such as SIGSTOP or system sleep, is
 * therefore not mistaken for a hang.
 */

/**
 * The index of the cell that counts the renewal thread's running time in milliseconds. The counter wraps around at 32
 * bits.
 */
const RUN = 0;
/** The index of the cell that holds the running-time counter as of the main thread's last heartbeat. */
const TICK = 1;

export type PulseCells = Int32Array<SharedArrayBuffer>;

export class Pulse {
  readonly cells: PulseCells;

  constructor(cells: PulseCells = new Int32Array(new SharedArrayBuffer(2 * Int32Array.BYTES_PER_ELEMENT))) {
    this.cells = cells;
  }

  /** Adds `ms` to the renewal thread's running time. */
  ran(ms: number): void {
    Atomics.add(this.cells, RUN, Math.round(ms));
  }

  /** Records a heartbeat of the main thread. */
  tick(): void {
    Atomics.store(this.cells, TICK, Atomics.load(this.cells, RUN));
  }

  get stalledMs(): number {
    const tick = Atomics.load(this.cells, TICK);
    return (Atomics.load(this.cells, RUN) - tick) | 0;
  }
}
