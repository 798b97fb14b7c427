import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { PrefixMatcher } from '../../src/base/prefix-matcher.ts';
import { EPHEMERAL, KeyTable } from '../../src/keyspace/key-table.ts';
import { PrefixUsage } from '../../src/keyspace/prefix-usage.ts';
import fc from '../helpers/fast-check.ts';

const PREFIXES = ['a', 'ab'];
const step = fc.record({
  action: fc.constantFrom('put', 'put', 'put', 'remove', 'expire', 'build'),
  key: fc.tuple(fc.constantFrom('a', 'ab', 'c', '.schedules/a'), fc.nat(5), fc.constantFrom('', '/.keep')),
  length: fc.constantFrom(0, 10, 40_000),
  deadlineMs: fc.constantFrom(0, 5, EPHEMERAL),
});

test('counts that are built while the keys change equal a recount, and clear() takes them out of the totals', async (t) => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 120, size: 'max' }), fc.nat(60), (steps, attachAt) => {
      const keys = new KeyTable(new Arena());
      const totals = { used: new Float64Array(2), evictable: new Float64Array(2) };
      const attach = (): PrefixUsage => keys.usage ?? new PrefixUsage(keys, new PrefixMatcher(PREFIXES), totals);
      const model = new Map<string, { length: number; deadlineMs: number }>();
      for (const [at, { action, key: parts, length, deadlineMs }] of steps.entries()) {
        if (at === attachAt) attach();
        const [name, key] = [parts.join(''), Buffer.from(parts.join(''))];
        const slot = keys.find(key, 0, key.length);
        if (action === 'build') keys.usage?.build(3);
        else if (action === 'put') {
          keys.put(key, 0, key.length, new Uint8Array(length), 0, length, 1, 1, deadlineMs);
          model.set(name, { length, deadlineMs });
        } else if (slot >= 0 && action === 'remove') {
          keys.remove(slot);
          model.delete(name);
        } else if (slot >= 0 && deadlineMs !== EPHEMERAL && !keys.isEphemeral(slot)) {
          keys.setDeadline(slot, deadlineMs);
          model.set(name, { length: keys.valueLength(slot), deadlineMs });
        }
      }
      const usage = attach();
      while (!usage.isComplete) usage.build(3);
      for (const [quota, pattern] of [/^(\.schedules\/)?a\d/, /^ab/].entries()) {
        const own = [...model].filter(([name]) => pattern.test(name));
        const evictable = own.filter(([name, { deadlineMs }]) => deadlineMs === 5 && !name.endsWith('/.keep'));
        const costOf = (entries: typeof own): number =>
          entries.reduce((sum, [name, { length }]) => sum + name.length + length + 64, 0);
        t.deepEqual([totals.used[quota], totals.evictable[quota]], [costOf(own), costOf(evictable)]);
        t.deepEqual(
          Array.from({ length: usage.evictableCounts[quota] as number }, (_, at) =>
            usage.evictableSlot(quota, at),
          ).sort(),
          evictable.map(([name]) => keys.find(Buffer.from(name), 0, name.length)).sort(),
        );
      }
      keys.clear();
      t.deepEqual([keys.usage, ...totals.used, ...totals.evictable], [null, 0, 0, 0, 0]);
    }),
  );
});
