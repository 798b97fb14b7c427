/**
 * Records the timestamp of the last change delivered to a listener for each key. After a failover to a node that lags
 * behind, these timestamps are used to filter out older values (V19).
 */
import { compareWireStamps, type WireChange, type WireStamp } from '../../protocol/vine-codec.ts';

const DELETIONS_RETAINED = 100_000;

export interface UnverifiedKey {
  readonly key: string;
  readonly since: WireStamp;
}

export class DeliveredKeys {
  /** The timestamps of the values delivered to the listener. A value from a map that was lost has none. */
  readonly #values: Map<string, WireStamp | null> = new Map();
  /** The timestamps of the deletions delivered to the listener, oldest first. */
  readonly #deletions: Map<string, WireStamp> = new Map();
  /** The keys for which the current node has not yet shown a state at least as new as the one the listener received. */
  #unverifiedValues: Set<string> = new Set();
  #unverifiedDeletions: Set<string> = new Set();

  get hasUnverified(): boolean {
    return this.#unverifiedValues.size > 0;
  }

  markAllUnverified(): void {
    this.#unverifiedValues = new Set([...this.#values.keys()].filter((key) => this.#values.get(key) !== null));
    this.#unverifiedDeletions = new Set(this.#deletions.keys());
  }

  /** Forgets the timestamps of the unverified keys, because the map that held those writes no longer exists. */
  onMapLost(): void {
    for (const key of this.#unverifiedValues) this.#values.set(key, null);
    for (const key of this.#unverifiedDeletions) this.#deletions.delete(key);
    this.#unverifiedValues.clear();
    this.#unverifiedDeletions.clear();
  }

  /** True if a change of some key would be withheld from the listener unless it is newer than an earlier one. */
  get isFiltering(): boolean {
    return this.hasUnverified || this.#unverifiedDeletions.size > 0;
  }

  /**
   * Returns up to `count` keys to recheck with the node, because their deletion may have been missed. Successive calls
   * rotate through all such keys.
   */
  nextUnverified(count: number): UnverifiedKey[] {
    const keys = firstOf(this.#unverifiedValues, count);
    for (const key of keys) {
      this.#unverifiedValues.delete(key);
      this.#unverifiedValues.add(key);
    }
    return keys.map((key) => ({ key, since: this.#values.get(key) as WireStamp }));
  }

  forget(key: string): void {
    this.#unverifiedValues.delete(key);
    this.#values.delete(key);
  }

  /** Records a change. Returns true if it should be delivered, and false if it is stale or deletes an unknown key. */
  take(change: WireChange): boolean {
    const { key, value, stamp } = change;
    if (this.#isOlder(change)) return false;
    this.#unverifiedValues.delete(key);
    this.#unverifiedDeletions.delete(key);
    this.#deletions.delete(key);
    const hadValue = this.#values.delete(key);
    (value === null ? this.#deletions : this.#values).set(key, stamp);
    if (this.#deletions.size > DELETIONS_RETAINED) this.#forgetDeletions();
    return value !== null || hadValue;
  }

  /**
   * Returns true if the change predates what the listener has received. A deletion whose tombstone has expired carries
   * the timestamp of the value that it removed, so on a tie the deletion wins.
   */
  #isOlder({ key, stamp }: WireChange): boolean {
    if (this.#unverifiedValues.has(key)) return compareWireStamps(stamp, this.#values.get(key) as WireStamp) < 0;
    return this.#unverifiedDeletions.has(key) && compareWireStamps(stamp, this.#deletions.get(key) as WireStamp) <= 0;
  }

  #forgetDeletions(): void {
    for (const key of firstOf(this.#deletions.keys(), DELETIONS_RETAINED / 10)) {
      this.#deletions.delete(key);
      this.#unverifiedDeletions.delete(key);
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
