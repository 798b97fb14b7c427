import test from 'ava';
import { RowReader, RowWriter } from '../../src/durable/stored-rows.ts';
import fc from '../helpers/fast-check.ts';

test('interleaved row writers that reuse one spare buffer never change the pages of each other', async (t) => {
  const steps = fc.array(fc.tuple(fc.nat(2), fc.nat(3000), fc.boolean()), { minLength: 40, maxLength: 80 });
  const property = fc.property(steps, (all) => {
    const sides = [0, 1, 2].map(() => ({ writer: new RowWriter(), values: [] as string[] }));
    const pages: [Uint8Array, string[]][] = [];
    for (const [index, [side, length, takes]] of all.entries()) {
      const { writer, values } = sides[side] as (typeof sides)[number];
      const value = Buffer.alloc(length, index);
      writer.entry(value, 0, 0, value, 0, length, 1, 1, 0);
      values.push(value.toString());
      if (takes) pages.push([writer.take(), values.splice(0)]);
    }
    return pages.every(([page, values]) => {
      const row = new RowReader(page);
      const read = () => row.next() && Buffer.from(page.subarray(row.keyEnd, row.end)).toString();
      return values.every((value) => read() === value) && !row.next();
    });
  });
  await t.notThrowsAsync(() => fc.assert(property, { numRuns: 50 }));
});
