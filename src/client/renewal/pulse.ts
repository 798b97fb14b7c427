/**
 * Measures how long the main thread's event loop has been blocked, using memory shared with the renewal thread (L4).
 *
 * With each heartbeat, the main thread announces when the next one is due. Only the time after that counts, because the
 * thread may have been idle until then, so the result never exceeds the real length of a stall. Only the renewal thread
 * adds time. A pause of the whole process, such as SIGSTOP or system sleep, is therefore not mistaken for a hang.
 */

/** The cell with the time at which the next heartbeat is due, on the process-wide clock. It wraps around at 32 bits. */
const DUE = 0;
/** The cell with the value of `DUE` to which `OVERDUE` refers. A heartbeat thus cancels a concurrent measurement. */
const MEASURED = 1;
/** The cell with the renewal thread's running time, in milliseconds, since the heartbeat was due. */
const OVERDUE = 2;
/** The cell with the second on the process-wide clock at which the first lock reaches `maxHoldMs`, or 0. */
const LIMIT = 3;
const CELLS = 4;

export type PulseCells = Int32Array<SharedArrayBuffer>;

export class Pulse {
  readonly cells: PulseCells;
  readonly #originMs: number;

  /** `originMs` is the offset from the calling thread's monotonic clock to the process-wide clock. */
  constructor(cells: PulseCells, originMs: number) {
    this.cells = cells;
    this.#originMs = originMs;
  }

  static create(originMs: number): Pulse {
    return new Pulse(new Int32Array(new SharedArrayBuffer(CELLS * Int32Array.BYTES_PER_ELEMENT)), originMs);
  }

  /** Records a heartbeat of the main thread, whose next heartbeat is due at `dueMs`. */
  tick(dueMs: number): void {
    Atomics.store(this.cells, DUE, Math.ceil(dueMs + this.#originMs));
  }

  /** Records that the renewal thread has run for the `ms` before `nowMs`. Only the renewal thread may call this. */
  ran(ms: number, nowMs: number): void {
    const due = Atomics.load(this.cells, DUE);
    const sinceDueMs = (Math.floor(nowMs + this.#originMs) - due) | 0;
    const previousMs = this.#overdueMs(due);
    const overdueMs = Math.min(previousMs + Math.round(ms), sinceDueMs);
    Atomics.store(this.cells, OVERDUE, Math.max(previousMs, overdueMs));
    Atomics.store(this.cells, MEASURED, due);
  }

  /** A lower bound on how long the main thread has been blocked, in milliseconds. */
  get stalledMs(): number {
    // Every grant and release reads this, and one load usually suffices.
    return Atomics.load(this.cells, OVERDUE) === 0 ? 0 : this.#overdueMs(Atomics.load(this.cells, DUE));
  }

  setLimit(atMs: number): void {
    const seconds = Math.ceil((atMs + this.#originMs) / 1000);
    Atomics.store(this.cells, LIMIT, seconds < 2 ** 31 ? seconds : 0);
  }

  isPastLimit(nowMs: number): boolean {
    const seconds = Atomics.load(this.cells, LIMIT);
    return seconds !== 0 && nowMs + this.#originMs >= seconds * 1000;
  }

  #overdueMs(due: number): number {
    return Atomics.load(this.cells, MEASURED) === due ? Atomics.load(this.cells, OVERDUE) : 0;
  }
}
