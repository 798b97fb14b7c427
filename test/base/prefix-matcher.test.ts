import test from 'ava';
import { PrefixMatcher } from '../../src/base/prefix-matcher.ts';
import fc from '../helpers/fast-check.ts';

const name = fc.string({ unit: fc.constantFrom('a', 'b', '/', '\uffee', '😀'), maxLength: 4 });

test('match() returns the longest prefix, as a linear search does', async (t) => {
  await fc.assert(
    fc.property(fc.uniqueArray(name, { maxLength: 30 }), name, (prefixes, key) => {
      const sorted = prefixes.toSorted((one, other) => Buffer.compare(Buffer.from(one), Buffer.from(other)));
      const bytes = Buffer.from(`x${key}a`);
      const [longest] = prefixes.filter((prefix) => key.startsWith(prefix)).sort((a, b) => b.length - a.length);
      t.is(sorted[new PrefixMatcher(sorted).match(bytes, 1, bytes.length - 1)], longest);
    }),
    { numRuns: 1000 },
  );
});
