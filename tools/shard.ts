/** Implements `--shard I/N`, which divides test files or mutants among N jobs. */
import { valueOption } from '../src/cli/shared/command-line.ts';
import { type Option, usage } from './options.ts';

export interface Shard {
  /** The number of this shard, from 1 to `count`. */
  readonly index: number;
  readonly count: number;
}

export const shardOption: Option<Shard> = {
  shown: valueOption('run only part I of N parts of similar duration, written as I/N', '1/1'),
  read(values, name) {
    const given = values.text(name) ?? '1/1';
    const [index = 0, count = 0] = /^(\d{1,3})\/(\d{1,3})$/.exec(given)?.slice(1).map(Number) ?? [];
    if (index >= 1 && index <= count) return { index, count };
    throw usage(`--${name} must be I/N with 1 <= I <= N <= 999, such as 2/4, got '${given}'`);
  },
};

/**
 * Returns the items of one shard, in their original order. Starting with the longest, each item is assigned to the
 * shard that has the least work so far.
 * @throws KeyvalError KV_USAGE if a shard would be empty
 */
export function selectShard<T>(items: readonly T[], { index, count }: Shard, secondsOf: (item: T) => number): T[] {
  if (count > items.length) throw usage(`--shard: this selection allows at most ${items.length} shards, got ${count}`);
  const totals = new Array<number>(count).fill(0);
  const selected = new Set<T>();
  for (const item of items.toSorted((one, other) => secondsOf(other) - secondsOf(one))) {
    const least = Math.min(...totals);
    const shard = totals.indexOf(least);
    totals[shard] = least + secondsOf(item);
    if (shard === index - 1) selected.add(item);
  }
  return items.filter((item) => selected.has(item));
}
