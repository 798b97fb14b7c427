import test from 'ava';
import { Access, hashOfKey, KeyLists, KeyUse } from '../../../src/client/order/key-lists.ts';
import fc from '../../helpers/fast-check.ts';

test('the per-key linked lists of pending calls match an array model after random insertions and removals', async (t) => {
  const step = fc.tuple(fc.constantFrom('append', 'append', 'insert', 'remove'), fc.nat(200), fc.nat());
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 600, size: 'max' }), (steps) => {
      const lists = new KeyLists();
      const model = new Map<number, KeyUse[]>();
      for (const [kind, key, choice] of steps) {
        const hash = key * 8; // This makes keys share buckets.
        const uses = model.get(hash) ?? [];
        const use = new KeyUse(hash, Access.write, null, null);
        const at = choice % uses.length;
        if (kind === 'append' || uses.length === 0) {
          lists.append(use);
          uses.push(use);
        } else if (kind === 'insert') {
          lists.insertBefore(use, uses[at] as KeyUse);
          uses.splice(at, 0, use);
        } else lists.remove(uses.splice(at, 1)[0] as KeyUse);
        model.set(hash, uses);
      }
      const isEqual = ([hash, uses]: [number, KeyUse[]]): boolean =>
        lists.lastOf(hash) === (uses.at(-1) ?? null) &&
        uses.every((use, at) => use.previous === (uses[at - 1] ?? null) && use.next === (uses[at + 1] ?? null));
      return [...model].every(isEqual) && lists.size === [...model.values()].filter(({ length }) => length > 0).length;
    }),
    { numRuns: 50 },
  );
  t.pass();
});

test('a string key and its UTF-8 bytes have the same hash', async (t) => {
  for (const key of await fc.sample(fc.string({ unit: 'grapheme' }), { numRuns: 200 }))
    t.is(hashOfKey(key), hashOfKey(Buffer.from(key)));
  t.is(hashOfKey('user:1'), hashOfKey(Buffer.from('user:1')));
  t.not(hashOfKey('{tag}a'), hashOfKey('{tag}b'));
});
