/**
 * Reads the elements of a JSON array in order and validates the type and range of each. An invalid element sets `isBad`
 * and yields a placeholder of the expected type, so the caller checks for errors only once, after reading the entire
 * record.
 */
export class JsonFields {
  readonly #items: readonly unknown[];
  #at = 0;
  /** True if an element was missing or invalid. */
  isBad: boolean;

  constructor(value: unknown) {
    this.isBad = !Array.isArray(value);
    this.#items = Array.isArray(value) ? value : [];
  }

  /** True if all elements have been read and all were valid. */
  get isComplete(): boolean {
    return !this.isBad && this.#at === this.#items.length;
  }

  /** True if no elements remain. Used to detect that optional fields from later versions are absent. */
  get isAtEnd(): boolean {
    return this.#at === this.#items.length;
  }

  /** Reads an integer from `min` to `max`, inclusive. */
  integer(max: number = Number.MAX_SAFE_INTEGER, min = 0): number {
    const value = this.any();
    return this.#check(isIntegerInRange(value, min, max), value, min);
  }

  integers(max: number, lengthMax: number): number[] {
    return this.list(lengthMax, (item) => (isIntegerInRange(item, 0, max) ? item : null));
  }

  text(pattern: RegExp): string {
    const value = this.any();
    return this.#check(typeof value === 'string' && pattern.test(value), value, '');
  }

  choice<T extends string>(choices: readonly [T, ...T[]]): T {
    const value = this.any();
    return this.#check(choices.includes(value as T), value, choices[0]);
  }

  /** Reads a nested array, converting each item with `read`, which returns null for an invalid item. */
  list<T>(lengthMax: number, read: (item: unknown, at: number) => T | null): T[] {
    const value = this.any();
    const items = this.#check<readonly unknown[]>(Array.isArray(value) && value.length <= lengthMax, value, []);
    const good: T[] = [];
    for (const [at, item] of items.entries()) {
      const one = read(item, at);
      if (one === null) this.isBad = true;
      else good.push(one);
    }
    return good;
  }

  /** Reads a boolean that is encoded as 0 or 1. */
  flag(): boolean {
    return this.integer(1) === 1;
  }

  /** Reads a list of nested arrays. `read` must consume every element of each array. */
  records<T>(lengthMax: number, read: (fields: JsonFields) => T): T[] {
    return this.list(lengthMax, (item) => {
      const fields = new JsonFields(item);
      const record = read(fields);
      return fields.isComplete ? record : null;
    });
  }

  /**
   * Returns null if the next element is an empty string, which encodes a missing value. Otherwise returns the result of
   * `read`.
   */
  optional<T>(read: () => T): T | null {
    if (this.#items[this.#at] !== '') return read();
    this.#at += 1;
    return null;
  }

  any(): unknown {
    if (this.#at === this.#items.length) this.isBad = true;
    return this.#items[this.#at++];
  }

  #check<T>(isGood: boolean, value: unknown, fallback: T): T {
    if (isGood) return value as T;
    this.isBad = true;
    return fallback;
  }
}

function isIntegerInRange(value: unknown, min: number, max: number): value is number {
  return Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export function bytesOfJson(value: unknown): Uint8Array {
  return encoder.encode(JSON.stringify(value));
}

/** Parses UTF-8 JSON. Returns undefined if the input is invalid. */
export function jsonOfBytes(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(bytes));
  } catch {
    return undefined;
  }
}
