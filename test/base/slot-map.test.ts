/** The map for the large values and long keys of a partition. */
import test from 'ava';
import { SlotMap } from '../../src/base/slot-map.ts';

test('a slot map sets, deletes and clears entries on both sides of the boundaries between its ranges', (t) => {
  const slots = [0, 2 ** 22 - 1, 2 ** 22, 2 ** 24, 2 ** 30];
  const map = new SlotMap<number>();
  const found = (): unknown[] => slots.map((slot) => map.get(slot));
  for (const slot of slots) map.set(slot, slot);
  t.deepEqual(found(), slots);
  t.is(map.get(2 ** 23), undefined);
  map.delete(2 ** 22);
  map.delete(2 ** 23);
  t.deepEqual(found(), [0, 2 ** 22 - 1, undefined, 2 ** 24, 2 ** 30]);
  map.clear();
  t.true(found().every((value) => value === undefined));
});
