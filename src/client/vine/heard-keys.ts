/** The stamps of what a listener has heard, so that a node that lags behind the former one tells it nothing older (V19). */
import { compareWireStamps, type WireChange, type WireStamp } from '../../protocol/vine-codec.ts';

const DELETIONS_KEPT = 100_000;

export interface Doubt {
  readonly key: string;
  readonly since: WireStamp;
}

export class HeardKeys {
  readonly #values: Map<string, WireStamp> = new Map();
  /** The oldest first. */
  readonly #deletions: Map<string, WireStamp> = new Map();
  /** Keys of which the present node has not shown that it is as far as the listener. */
  #doubtedValues: Set<string> = new Set();
  #doubtedDeletions: Set<string> = new Set();

  get hasDoubts(): boolean {
    return this.#doubtedValues.size > 0;
  }

  doubtAll(): void {
    this.#doubtedValues = new Set(this.#values.keys());
    this.#doubtedDeletions = new Set(this.#deletions.keys());
  }

  /** Values that may have been deleted unheard; others each time. */
  nextDoubts(count: number): Doubt[] {
    const keys = firstOf(this.#doubtedValues, count);
    for (const key of keys) {
      this.#doubtedValues.delete(key);
      this.#doubtedValues.add(key);
    }
    return keys.map((key) => ({ key, since: this.#values.get(key) as WireStamp }));
  }

  forget(key: string): void {
    this.#doubtedValues.delete(key);
    this.#values.delete(key);
  }

  /** Whether the listener is to hear of it. */
  take(change: WireChange): boolean {
    const { key, value, stamp } = change;
    if (this.#isOlder(change)) return false;
    this.#doubtedValues.delete(key);
    this.#doubtedDeletions.delete(key);
    this.#deletions.delete(key);
    const hadValue = this.#values.delete(key);
    (value === null ? this.#deletions : this.#values).set(key, stamp);
    if (this.#deletions.size > DELETIONS_KEPT) this.#forgetDeletions();
    return value !== null || hadValue;
  }

  /** A deletion that is no longer kept has the stamp of the value that it ended. */
  #isOlder({ key, stamp }: WireChange): boolean {
    if (this.#doubtedValues.has(key)) return compareWireStamps(stamp, this.#values.get(key) as WireStamp) < 0;
    return this.#doubtedDeletions.has(key) && compareWireStamps(stamp, this.#deletions.get(key) as WireStamp) <= 0;
  }

  #forgetDeletions(): void {
    for (const key of firstOf(this.#deletions.keys(), DELETIONS_KEPT / 10)) {
      this.#deletions.delete(key);
      this.#doubtedDeletions.delete(key);
    }
  }
}

function firstOf(keys: Iterable<string>, count: number): string[] {
  const first: string[] = [];
  for (const key of keys) {
    if (first.length === count) break;
    first.push(key);
  }
  return first;
}
