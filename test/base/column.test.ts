import test from 'ava';
import { FloatColumn, IntColumn } from '../../src/base/column.ts';
import fc from '../helpers/fast-check.ts';

const PAGE = 65_536;
const nearPageStart = fc.tuple(fc.nat(3), fc.nat(4)).map(([page, offset]) => Math.abs(page * PAGE + offset - 2));
const writes = fc.array(fc.tuple(fc.oneof(nearPageStart, fc.nat(10_000_000)), fc.integer()), { maxLength: 30 });

for (const [name, create] of [
  ['an integer column', () => new IntColumn()],
  ['a column without spare capacity', () => new IntColumn((index) => index + 1)],
  ['a float column', () => new FloatColumn()],
] as const) {
  test(`${name} agrees with a Map, and a write allocates at most one page`, async (t) => {
    const run = fc.property(writes, (pairs) => {
      const column = create();
      const model = new Map<number, number>();
      for (const [index, value] of pairs) {
        const { bytes } = column;
        t.is(column.get(index), model.get(index) ?? 0);
        column.set(index, value);
        model.set(index, value);
        t.true(column.bytes - bytes <= 8 * PAGE);
      }
      for (const [index, value] of model) t.is(column.get(index), value);
    });
    await fc.assert(run, { numRuns: 30 });
  });
}
