/** Interns the values of one key as small integer IDs, so that the linearizability search can compare them cheaply. */

import type { Value } from '../history/operation.ts';

/** The value ID that means that the key does not exist. */
export const ABSENT = 0;

/** The value ID shared by all values that no operation reads or compares against. */
export const UNOBSERVED_VALUE = 1;

/** The value ID for an unknown initial value. The first operation that reads the key determines the value. */
export const UNKNOWN_VALUE = -2;

const INTEGER = /^-?[0-9]{1,20}$/;

export class ValueTable {
  readonly #ids = new Map<Value, number>([[null, ABSENT]]);
  readonly #values: Value[] = [null, null];

  /** Returns the ID of a value, and assigns a new ID if the value has none yet. */
  intern(value: Value): number {
    const known = this.#ids.get(value);
    if (known !== undefined) return known;
    const id = this.#values.push(value) - 1;
    this.#ids.set(value, id);
    return id;
  }

  valueOf(id: number): Value {
    return this.#values[id] ?? null;
  }

  /**
   * Returns the value with this ID as an integer. Returns 0 for an absent key, and null if the value is not an integer.
   */
  integerOf(id: number): bigint | null {
    const value = this.valueOf(id);
    if (value === null) return 0n;
    return INTEGER.test(value) ? BigInt(value) : null;
  }

  get size(): number {
    return this.#values.length;
  }
}
