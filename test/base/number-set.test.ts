import test from 'ava';
import { NumberSet } from '../../src/base/number-set.ts';
import fc from '../helpers/fast-check.ts';

test('NumberSet agrees with a Set after random adds and deletes', async (t) => {
  const step = fc.record({ number: fc.oneof(fc.nat(20), fc.nat(2000)), adds: fc.boolean() });
  const run = fc.property(fc.array(step), (steps) => {
    const numbers = new NumberSet();
    const model = new Set<number>();
    for (const { number, adds } of steps) {
      t.is(numbers.has(number), model.has(number));
      if (adds) {
        numbers.add(number);
        model.add(number);
      } else t.is(numbers.delete(number), model.delete(number));
      t.is(numbers.size, model.size);
    }
    t.deepEqual(numbers.toArray(), Int32Array.from(model).sort());
  });
  await fc.assert(run);
});
