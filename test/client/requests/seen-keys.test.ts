import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { SeenKeys } from '../../../src/client/requests/unordered-scan.ts';
import fc from '../../helpers/fast-check.ts';

function keyOf(index: number): Uint8Array {
  return Uint8Array.from(Buffer.from(`key-${index}`));
}

test('the set that deduplicates scan results contains exactly the keys that were added', (t) => {
  const anyKeys = fc.array(fc.integer({ min: 0, max: 20_000 }), { maxLength: 4000 });
  fc.assert(
    fc.property(fc.nat(), anyKeys, (seed, added) => {
      const seen = new SeenKeys(new Prng(seed));
      for (const index of added) seen.add(keyOf(index));
      const model = new Set(added);
      for (let index = 0; index < 20_000; index += 7) if (seen.has(keyOf(index)) !== model.has(index)) return false;
      return added.every((index) => seen.has(keyOf(index))) && !seen.overflowed;
    }),
    { numRuns: 30 },
  );
  t.pass();
});

test('the set that deduplicates scan results stops growing at its capacity and reports the overflow', (t) => {
  const seen = new SeenKeys(new Prng(1), 4096);
  const most = (1024 + 2048 + 4096) * 0.75;
  for (let index = 0; index < most; index += 1) seen.add(keyOf(index));
  t.deepEqual([seen.size, seen.overflowed], [most, false]);
  seen.add(keyOf(most));
  t.deepEqual([seen.size, seen.overflowed, seen.has(keyOf(most)), seen.has(keyOf(0))], [most, true, false, true]);
});
