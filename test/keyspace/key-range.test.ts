import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { KeyRange, RangeMerge } from '../../src/keyspace/key-range.ts';
import { KeyTable } from '../../src/keyspace/key-table.ts';
import fc from '../helpers/fast-check.ts';

/** Latin-1 strings compare in byte order. The few letters make keys and bounds prefixes of each other. */
const text = (minLength: number): fc.Arbitrary<string> =>
  fc.string({ unit: fc.constantFrom('\0', 'a', 'b', '\xff'), minLength, maxLength: 4 });
const query = fc.record({
  prefix: text(0).map((one) => one.slice(2)),
  from: text(0),
  to: text(0),
  reverse: fc.boolean(),
});

function spanOf(key: string): [Uint8Array, number, number] {
  return [Buffer.from(`x${key}x`, 'latin1'), 1, 1 + key.length];
}

function keyIn(keys: KeyTable, slot: number): string {
  const key = Buffer.alloc(keys.keyLength(slot));
  keys.copyKey(slot, key, 0);
  return key.toString('latin1');
}

test('a range scan over several tables returns the matching keys in sorted order', async (t) => {
  const range = new KeyRange();
  const merge = new RangeMerge();
  const allKeys = fc.uniqueArray(text(1), { maxLength: 200, size: 'max' });
  const property = fc.property(allKeys, fc.integer({ min: 1, max: 9 }), query, (all, count, asked) => {
    const arena = new Arena();
    const tables = Array.from({ length: count }, () => new KeyTable(arena));
    for (const [at, key] of all.entries()) tables[at % count]?.put(...spanOf(key), ...spanOf(''), 1, 1, 0);
    const { prefix, from, to, reverse } = asked;
    const isInRange = (key: string): boolean => key.startsWith(prefix) && key >= from && (to === '' || key < to);
    range.setPrefix(...spanOf(prefix));
    range.limitFrom(...spanOf(from));
    range.limitTo(...spanOf(to));

    const listed: string[] = [];
    merge.begin(range, reverse);
    for (const [source, keys] of tables.entries()) merge.add(keys, source);
    for (; !merge.isDone; merge.advance()) listed.push(keyIn(tables[merge.source] as KeyTable, merge.slot));
    const sorted = all.filter(isInRange).sort();
    t.deepEqual(listed, reverse ? sorted.reverse() : sorted);

    // The first table received every `count`-th key, in slots 0, 1, 2 and so on.
    const own = all.filter((_, at) => at % count === 0);
    for (const [slot, key] of own.entries()) t.is(range.includes(tables[0] as KeyTable, slot), isInRange(key));
    const { length } = own.filter(isInRange);
    t.is(range.count(tables[0] as KeyTable, length), length);
    if (length > 0) t.is(range.count(tables[0] as KeyTable, length - 1), -1);
  });
  await fc.assert(property, { seed: 1, numRuns: 400 });
});
