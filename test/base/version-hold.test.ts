/** The encoding of a hold in an incarnation (H36). */
import test from 'ava';
import { hexOf } from '../../src/base/bytes.ts';
import { holdAdvice, holdOf, markHold } from '../../src/base/version-hold.ts';
import fc from '../helpers/fast-check.ts';

function marked(bytes: Uint8Array, version: number | undefined): string {
  const incarnation = bytes.slice();
  markHold(incarnation, version);
  return hexOf(incarnation);
}

test('an incarnation retains every hold, and its first five random bytes', async (t) => {
  const incarnations = fc.uint8Array({ minLength: 8, maxLength: 8 });
  await fc.assert(
    fc.property(incarnations, fc.integer({ min: 1, max: 16 }), (bytes, version) => {
      t.is(holdOf(marked(bytes, version)), version);
      t.is(marked(bytes, version).slice(0, 10), hexOf(bytes, 0, 5));
    }),
  );
});

test('the encoding of a hold is frozen, because state directories contain it', (t) => {
  t.is(marked(Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8), 8), '0102030405401d08');
});

test('a node without a hold has none even if its random bytes look like one', (t) => {
  t.is(holdOf(marked(Uint8Array.of(1, 2, 3, 4, 5, 0x40, 0x1d, 8), undefined)), Number.POSITIVE_INFINITY);
  t.is(marked(Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8), undefined), '0102030405060708');
});

test('the advice names only the members whose hold is below the needed version', (t) => {
  const holds = [6, 7, 8].map((version) => ({ address: `n${version}:1`, version }));
  t.regex(holdAdvice(holds, 8), /--hold-version on n6:1, n7:1 holds /);
  t.is(holdAdvice(holds, 6), '');
});
