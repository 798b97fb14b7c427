import test from 'ava';
import { LinkedLists } from '../../src/lock/linked-lists.ts';
import fc from '../helpers/fast-check.ts';

const NONE = -1;

function itemsOf(chains: LinkedLists, list: number): number[] {
  const items: number[] = [];
  for (let item = chains.first(list); item !== NONE; item = chains.after(item)) items.push(item);
  return items;
}

test('a list that was never appended to is empty', (t) => {
  const chains = new LinkedLists();
  t.is(chains.first(0), NONE);
  t.is(chains.first(1_000_000), NONE);
});

test('a list keeps its items in insertion order as items are removed', (t) => {
  const chains = new LinkedLists();
  for (const item of [3, 100, 0, 7]) chains.append(50, item);
  t.deepEqual(itemsOf(chains, 50), [3, 100, 0, 7]);
  chains.remove(50, 100);
  t.deepEqual(itemsOf(chains, 50), [3, 0, 7]);
  chains.remove(50, 3);
  chains.remove(50, 7);
  t.deepEqual(itemsOf(chains, 50), [0]);
  chains.remove(50, 0);
  t.is(chains.first(50), NONE);
});

test('a removed item can be appended to another list', (t) => {
  const chains = new LinkedLists();
  for (const item of [1, 2, 3]) chains.append(0, item);
  chains.remove(0, 2);
  chains.append(1, 2);
  t.deepEqual([itemsOf(chains, 0), itemsOf(chains, 1)], [[1, 3], [2]]);
});

test('insert places an item before a given item, or at the end', (t) => {
  const chains = new LinkedLists();
  chains.insert(2, 1, NONE);
  chains.insert(2, 100, 1);
  chains.insert(2, 7, 1);
  chains.insert(2, 3, NONE);
  t.deepEqual(itemsOf(chains, 2), [100, 7, 1, 3]);
  for (const item of [7, 100, 3]) chains.remove(2, item);
  chains.append(2, 7);
  t.deepEqual(itemsOf(chains, 2), [1, 7]);
});

test('LinkedLists agrees with arrays after random appends and removals', async (t) => {
  const move = fc.record({ item: fc.nat(40), list: fc.nat(20) });
  const run = fc.property(fc.array(move, { maxLength: 200 }), (moves) => {
    const chains = new LinkedLists();
    const model = new Map<number, number[]>();
    const place = new Map<number, number>();
    for (const { item, list } of moves) {
      const former = place.get(item);
      if (former === undefined) {
        chains.append(list, item);
        place.set(item, list);
        model.set(list, [...(model.get(list) ?? []), item]);
      } else {
        chains.remove(former, item);
        place.delete(item);
        model.set(
          former,
          (model.get(former) ?? []).filter((other) => other !== item),
        );
      }
    }
    for (const [list, items] of model) t.deepEqual(itemsOf(chains, list), items);
  });
  await fc.assert(run);
});
