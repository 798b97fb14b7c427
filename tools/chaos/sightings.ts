/**
 * Records when each partition last replied successfully, in memory shared by the workload thread and the main thread.
 * The main thread sets a time mark when it injects a fault. It can then read, for each partition, the first success of
 * a request sent after the mark, and the longest gap between successes.
 *
 * Each cell has one writer at a time, except while the mark is being set. A reply that arrives at that moment may be
 * counted on either side of the mark.
 */

/** The shared buffer starts with `HEAD` numbers for the whole run, followed by `CELLS` numbers per partition. */
const HEAD = 4;
const CELLS = 4;
const At = { mark: 0, succeeded: 1, refused: 2, unknown: 3 } as const;
const Of = { last: 0, first: 1, longest: 2, longestEnd: 3 } as const;

export interface Totals {
  /** Requests that received a reply, including a failed condition or a busy lock. */
  readonly succeeded: number;
  /** Requests that failed and certainly had no effect. */
  readonly refused: number;
  /** Requests that failed with an unknown outcome. */
  readonly unknown: number;
}

export class Sightings {
  readonly buffer: SharedArrayBuffer;
  readonly partitions: number;
  readonly #cells: Float64Array;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#cells = new Float64Array(buffer);
    this.partitions = (this.#cells.length - HEAD) / CELLS;
  }

  static forPartitions(partitions: number): Sightings {
    return new Sightings(new SharedArrayBuffer((HEAD + partitions * CELLS) * 8));
  }

  // Only the workload thread calls the next two methods, which record the outcome of a request.

  succeeded(partition: number, calledNs: number, nowNs: number): void {
    const cells = this.#cells;
    const at = HEAD + partition * CELLS;
    const markNs = cells[At.mark] as number;
    const gap = nowNs - Math.max(cells[at + Of.last] as number, markNs);
    if (gap > (cells[at + Of.longest] as number)) {
      cells[at + Of.longest] = gap;
      cells[at + Of.longestEnd] = nowNs;
    }
    if (calledNs >= markNs && cells[at + Of.first] === 0) cells[at + Of.first] = nowNs;
    cells[at + Of.last] = nowNs;
    cells[At.succeeded] = (cells[At.succeeded] as number) + 1;
  }

  failed(isUnknown: boolean): void {
    const at = isUnknown ? At.unknown : At.refused;
    this.#cells[at] = (this.#cells[at] as number) + 1;
  }

  // Only the main thread calls the remaining methods, which start a measurement and read its results.

  mark(nowNs: number): void {
    const cells = this.#cells;
    cells[At.mark] = nowNs;
    for (let at = HEAD; at < cells.length; at += CELLS) {
      cells[at + Of.first] = 0;
      cells[at + Of.longest] = 0;
    }
  }

  /** Returns the time from the latest `mark` call until a request sent after it succeeded, or null if none has yet. */
  firstSuccessNs(partition: number): number | null {
    const first = this.#cells[HEAD + partition * CELLS + Of.first] as number;
    return first === 0 ? null : first - (this.#cells[At.mark] as number);
  }

  /** Returns the partition's longest period without a success since the latest `mark` call, and when it ended. */
  longestGap(partition: number, nowNs: number): { readonly ns: number; readonly endNs: number } {
    const cells = this.#cells;
    const at = HEAD + partition * CELLS;
    const markNs = cells[At.mark] as number;
    const open = nowNs - Math.max(cells[at + Of.last] as number, markNs);
    const ns = cells[at + Of.longest] as number;
    if (open > ns) return { ns: open, endNs: nowNs - markNs };
    return { ns, endNs: (cells[at + Of.longestEnd] as number) - markNs };
  }

  /** The partitions that have ever replied, which are those in which the workload has keys. */
  get seen(): number[] {
    const partitions = Array.from({ length: this.partitions }, (_, partition) => partition);
    return partitions.filter((partition) => this.#cells[HEAD + partition * CELLS + Of.last] !== 0);
  }

  get totals(): Totals {
    const [, succeeded = 0, refused = 0, unknown = 0] = this.#cells;
    return { succeeded, refused, unknown };
  }
}
