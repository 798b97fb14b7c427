/**
 * The heuristic that decides which write the linearizability search tries first. A bad guess only costs time and never
 * changes the verdict.
 *
 * The search tries the write with the earliest deadline, which is the earliest response among the write and the reads
 * of its value. If that time falls within the zone of another value (the interval in which the key must hold that
 * value, see zones.ts), the deadline moves to the start of the zone:
 *
 *     zone of "a"         ├────────────┤
 *     get → absent    ├──────────┤          the delete must precede "a"
 *
 * For reads and writes of unique values, this finds a valid order if one exists (Gibbons and Korach 1997). In addition,
 * an operation that needs the key to be absent passes its deadline on to deletes, and one that needs a missing key to
 * exist passes it on to writes.
 */

import { order, PrefixBest } from '../prefix-best.ts';
import type { RegisterHistory } from './register-history.ts';
import { NONE, type RegisterOperation } from './register-operation.ts';
import { ABSENT } from './value-table.ts';

interface Zone {
  readonly from: number;
  readonly until: number;
}

/** The earliest deadlines of the operations that may be linearized next, grouped by the state that they require. */
interface Needs {
  /** For each value, the earliest deadline among the operations that require that value. */
  readonly ofValue: ReadonlyMap<number, number>;
  /** The earliest deadline among the operations that require the key to exist with any value. */
  readonly ofPresence: number;
}

export class ValueOrder {
  readonly #history: RegisterHistory;
  /** For each value, the number of pending operations that definitely read it. */
  readonly #observers: Int32Array;
  /** For each value, the number of pending operations that can write it. */
  readonly #writers: Int32Array;
  /**
   * For each value, the earliest response time among the operations that read or wrote it. `#greatestCall` holds their
   * latest invocation time.
   */
  readonly #leastRet: Float64Array;
  readonly #greatestCall: Float64Array;
  /** For each operation, 1 if it is the only write of its value, and 0 otherwise. */
  readonly #once: Uint8Array;
  /** For each operation, the estimated latest time at which it can be linearized. */
  readonly #deadlines: Float64Array;
  /** For each operation, the priority computed by the last call of `rate`. Lower numbers are tried first. */
  readonly #priorities: Float64Array;
  /** The priority of expiring the current value, as computed by the last call of `rate`. */
  expiryPriority = 0;

  constructor(history: RegisterHistory) {
    this.#history = history;
    const { size } = history.values;
    this.#observers = new Int32Array(size);
    this.#writers = new Int32Array(size);
    for (const operation of history.operations) this.#count(operation, 1);
    this.#leastRet = new Float64Array(size).fill(Number.POSITIVE_INFINITY);
    this.#greatestCall = new Float64Array(size).fill(Number.NEGATIVE_INFINITY);
    for (const operation of history.operations) this.#measure(operation);
    this.#once = Uint8Array.from(history.operations, ({ changes, makes }) =>
      changes && makes !== NONE && makes !== ABSENT && this.#writers[makes] === 1 ? 1 : 0,
    );
    this.#deadlines = this.#findDeadlines();
    this.#priorities = new Float64Array(history.operations.length);
  }

  take(operation: RegisterOperation): void {
    this.#count(operation, -1);
  }

  putBack(operation: RegisterOperation): void {
    this.#count(operation, 1);
  }

  /** Returns true if a pending operation must still read this value and no pending operation can write it again. */
  isNeededLast(value: number): boolean {
    if (this.#history.dynamic || (value === ABSENT && this.#history.expires)) return false;
    return (this.#observers[value] as number) > 0 && this.#writers[value] === 0;
  }

  /**
   * Computes the priorities that `compare` uses for the operations that may be linearized next.
   * @param value The ID of the key's current value.
   */
  rate(enabled: readonly RegisterOperation[], value: number, barrier: number): void {
    const needs = this.#findNeeds(enabled);
    for (const operation of enabled) {
      this.#priorities[operation.index] = this.#rateOne(operation, needs, value, barrier);
    }
    this.expiryPriority = needs.ofValue.get(ABSENT) ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Compares two possible next steps so that the more promising one sorts first. Null represents the expiry of the
   * current value.
   */
  compare(a: RegisterOperation | null, b: RegisterOperation | null): number {
    return (
      order(this.#priorityOf(a), this.#priorityOf(b)) ||
      Number(this.#hasZone(a)) - Number(this.#hasZone(b)) ||
      order(this.#deadlineOf(a), this.#deadlineOf(b))
    );
  }

  #priorityOf(operation: RegisterOperation | null): number {
    return operation === null ? this.expiryPriority : (this.#priorities[operation.index] as number);
  }

  #deadlineOf(operation: RegisterOperation | null): number {
    return operation === null ? Number.POSITIVE_INFINITY : (this.#deadlines[operation.index] as number);
  }

  /** Returns true if the operation writes a unique value that the key must then hold for a non-empty interval. */
  #hasZone(operation: RegisterOperation | null): boolean {
    if (operation === null || this.#once[operation.index] === 0) return false;
    return (this.#leastRet[operation.makes] as number) < (this.#greatestCall[operation.makes] as number);
  }

  #findNeeds(enabled: readonly RegisterOperation[]): Needs {
    const ofValue = new Map<number, number>();
    let ofPresence = Number.POSITIVE_INFINITY;
    for (const { index, certain, needs, needsPresence } of enabled) {
      if (!certain) continue;
      const deadline = this.#deadlines[index] as number;
      if (needsPresence) ofPresence = Math.min(ofPresence, deadline);
      if (needs !== NONE) ofValue.set(needs, Math.min(ofValue.get(needs) ?? Number.POSITIVE_INFINITY, deadline));
    }
    return { ofValue, ofPresence };
  }

  #rateOne(
    { index, changes, makes, needs: found }: RegisterOperation,
    needs: Needs,
    value: number,
    barrier: number,
  ): number {
    if (!changes) return Number.NEGATIVE_INFINITY;
    const deadline = this.#deadlines[index] as number;
    const once = this.#once[index] === 1;
    const wanted = once ? deadline : Math.min(deadline, needs.ofValue.get(makes) ?? Number.POSITIVE_INFINITY);
    if (value !== ABSENT || makes === ABSENT) return wanted;
    // Do not promote a write whose value must persist for readers that cannot be linearized yet.
    const ready = !once || (this.#greatestCall[makes] as number) <= barrier;
    if (!ready) return wanted;
    // The key is about to be created, so prefer a write that requires the key to be absent.
    return found === ABSENT ? Number.NEGATIVE_INFINITY : Math.min(wanted, needs.ofPresence);
  }

  #count({ certain, needs, makes }: RegisterOperation, by: number): void {
    if (certain && needs !== NONE) this.#observers[needs] = (this.#observers[needs] as number) + by;
    if (makes !== NONE) this.#writers[makes] = (this.#writers[makes] as number) + by;
  }

  #measure({ certain, call, ret, needs, makes }: RegisterOperation): void {
    for (const value of certain ? [needs, makes] : [makes]) {
      if (value === NONE) continue;
      this.#leastRet[value] = Math.min(this.#leastRet[value] as number, ret);
      this.#greatestCall[value] = Math.max(this.#greatestCall[value] as number, call);
    }
  }

  #findDeadlines(): Float64Array {
    const zones = new PrefixBest(
      this.#zones(),
      ({ from }) => from,
      (a, b) => order(a.until, b.until),
    );
    return Float64Array.from(this.#history.operations, ({ ret, makes, index }) => {
      const end = this.#once[index] === 1 ? Math.min(ret, this.#leastRet[makes] as number) : ret;
      const zone = zones.before(end);
      return zone !== undefined && zone.until > end ? zone.from : end;
    });
  }

  /** Returns the non-empty intervals in which the key must hold a value that was written only once. */
  #zones(): Zone[] {
    return this.#history.operations
      .filter((operation) => this.#hasZone(operation))
      .map(({ makes }) => ({ from: this.#leastRet[makes] as number, until: this.#greatestCall[makes] as number }));
  }
}
