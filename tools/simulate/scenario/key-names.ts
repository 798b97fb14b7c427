/**
 * Names the keys of the simulated workload, such as `{k3}.0` or `{k3}.0/more`. The number after the dot is the
 * partition's era. When a partition loses its data in a way that the design permits (R9), a new era starts with fresh
 * keys, and the checks ignore the old ones. The hash tag keeps a key in the same partition in every era.
 */
import { hashSlot, partitionOfSlot } from '../../../src/base/hash-slot.ts';

const encoder = new TextEncoder();
const NAME = /\{([^}]*)\}\.(\d+)(?:\/\w+)?$/;

export class KeyNames {
  /** The era of each partition: a counter in its key names that increases whenever the partition loses its data. */
  readonly #eras: number[];

  /** The keys that were evicted, which the checks would otherwise regard as having expired early. */
  readonly evicted: Set<string> = new Set();

  constructor(partitions: number) {
    this.#eras = Array<number>(partitions).fill(0);
  }

  /** Returns the key name for `base`, with a suffix that changes whenever its partition loses its data. */
  of(base: string): string {
    return `{${base}}.${this.#eras[this.partitionOf(base)]}`;
  }

  /** Returns false if the key was evicted, or its partition has lost its data. The checks ignore such keys. */
  isCurrent(key: string): boolean {
    const [, base = '', era = ''] = NAME.exec(key) ?? [];
    return this.#eras[this.partitionOf(base)] === Number(era) && !this.evicted.has(key);
  }

  /**
   * Switches one or all partitions to new key names. Call it after a data loss that the design permits, such as the
   * crash of all replicas, so that the checks ignore the lost keys.
   */
  begin(partition: number | 'all'): void {
    for (const one of partition === 'all' ? this.#eras.keys() : [partition])
      this.#eras[one] = (this.#eras[one] as number) + 1;
  }

  /** Returns for each partition a hash tag that starts with `prefix` and places a key in that partition. */
  tagsByPartition(prefix: string): string[] {
    const tags: string[] = [];
    for (let at = 0; Object.keys(tags).length < this.#eras.length; at += 1)
      tags[this.partitionOf(`${prefix}${at}`)] ??= `${prefix}${at}`;
    return tags;
  }

  /** Returns the partition of a key or hash tag. */
  partitionOf(base: string): number {
    const bytes = encoder.encode(base);
    return partitionOfSlot(hashSlot(bytes, 0, bytes.length), this.#eras.length);
  }
}
