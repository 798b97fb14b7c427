/** The assignment of items to the members of `distribute`. */
import test from 'ava';
import { encodeHashes, hashOf } from '../../../src/client/input/member-values.ts';
import { planShares } from '../../../src/client/recipes/distribution-plan.ts';
import { range } from './support/fleet.ts';

function write(keys: Map<string, Buffer>, key: string, hashes: number[]): void {
  keys.set(key, encodeHashes(key, hashes));
}

test('for any IDs, shares differ by at most one, and only the items of a member that joins or leaves move', (t) => {
  for (const seed of range(0, 10)) {
    const items = range(0, seed % 2 ? 1000 : seed).map((item) => hashOf(`${seed}/${item}`));
    const [keys, owners] = [new Map<string, Buffer>(), new Map<number, string>()];
    for (const step of range(0, 19)) {
      const changed = String(hashOf(`${seed}:${step % 10}`));
      if (!keys.delete(`items/${changed}`)) write(keys, `items/${changed}`, items);
      const plan = planShares(keys);
      t.is([...plan.values()].flat().length, items.length);
      for (const [id, share] of plan) {
        t.true(Math.abs(share.length - items.length / plan.size) < 1);
        t.true(id === changed || share.every((item) => [id, changed].includes(owners.get(item) ?? '')));
        for (const item of share) owners.set(item, id);
        write(keys, `share/${id}`, share);
      }
    }
  }
});

test('with arbitrary lists and conflicting shares, each item has one member that lists it, in any order of the keys', (t) => {
  for (const seed of range(0, 100)) {
    const subset = (id: number): number[] => range(0, 30).filter((item) => hashOf(`${seed}/${id}/${item}`) % 3 === 0);
    const keys = new Map<string, Buffer>();
    for (const id of range(0, 5)) {
      write(keys, `items/${id}`, subset(id));
      write(keys, `share/${id}`, subset(id + 5));
    }
    const plan = planShares(keys);
    t.is(String([...plan]), String([...planShares(new Map([...keys].reverse()))]));
    t.is(String([...plan.values()].flat().sort()), String([...new Set(range(0, 5).flatMap(subset))].sort()));
    for (const [id, share] of plan) t.true(share.every((item) => subset(Number(id)).includes(item)));
  }
});

test('the values and the plan are fixed, because members of different releases must agree', (t) => {
  const keys = new Map<string, Buffer>();
  for (const id of 'abc') write(keys, `items/${id}`, range(0, 7));
  write(keys, 'share/b', range(0, 5));
  t.is(encodeHashes('items/a', [hashOf('acme')]).toString('hex'), 'a17d94308d4b3ac46874c6c8');
  t.deepEqual(Object.fromEntries(planShares(keys)), { a: [5, 4], b: [0, 1, 2], c: [6, 3] });
});
