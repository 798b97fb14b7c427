/** The mapping between a library's keys and the keys under an adapter's prefix. */
import test from 'ava';
import { KeySpace } from '../../src/adapters/key-space.ts';
import { KEEP_SUFFIX } from '../../src/protocol/limits.ts';
import fc from '../helpers/fast-check.ts';

const parts = ['a', ':', '/', '%', '%2F', '%uD800', '{', '}', '.', '.keep', '\ud83d', '\ude00', '\ufffd', 'é'];
const names = fc.array(fc.constantFrom(...parts), { maxLength: 6 }).map((list) => list.join(''));

test('KeySpace encodes any key from a third-party library as a valid keyval key and decodes it again', async (t) => {
  const space = new KeySpace('app/');
  await fc.assert(
    fc.property(names, (name) => {
      const key = space.keyOf(name);
      t.is(space.nameOf(key), name);
      t.true(key.isWellFormed());
      t.notRegex(key, /[{}]/);
      t.false(key.endsWith(KEEP_SUFFIX));
    }),
  );
});

test("two storage adapters for third-party libraries never use the same keyval key, even if one's key prefix starts with the other's", async (t) => {
  const spaces = ['app/', 'app/a/', 'app2/'].flatMap((prefix) => [
    new KeySpace(prefix),
    new KeySpace(prefix, KEEP_SUFFIX),
  ]);
  await fc.assert(
    fc.property(names, fc.constantFrom(...spaces), (name, space) => {
      const owners = spaces.filter((other) => other.nameOf(space.keyOf(name)) !== null);
      t.true(owners.length === 1 && owners[0] === space);
    }),
  );
});
