import test from 'ava';
import { bytesToText } from '../../src/base/raw-text.ts';
import { oneLine } from '../../src/cli/shared/output.ts';
import { LockSearch } from '../../src/protocol/lock-search.ts';
import { escapeText } from '../../src/ui/shared/escape.ts';
import fc from '../helpers/fast-check.ts';

const finds = (text: string, key: string | Uint8Array): boolean => new LockSearch(text).isInKey(Buffer.from(key));

test('searching the list of locks matches keys and client names by their escaped form, such as \\xff', (t) => {
  t.true(finds('x\\ny', 'x\ny'));
  t.true(finds('\\xFF\\x01', Uint8Array.of(0xff, 1)));
  t.true(finds('é\\xed\\xa0\\x80', Uint8Array.of(0xc3, 0xa9, 0xed, 0xa0, 0x80)));
  t.true(finds('a\\\\b', 'a\\b'));
  t.true(new LockSearch('b\\u202e').isInText('Bob\u202e'));
  t.false(finds('\\xfe', Uint8Array.of(0xff, 1)));
});

test('searching the list of locks finds a key by the text that the CLI or the dashboard shows for it', async (t) => {
  const texts = ['a', 'n', 'é', '\\', '\n', '\u0085', '\u200b', '\u{e0041}', '👩\u200d💻'].map((text) =>
    Buffer.from(text),
  );
  const chunk = fc.constantFrom(...texts, Buffer.of(0xff), Buffer.of(0x85));
  const keys = fc.array(chunk, { maxLength: 6 }).map((chunks) => Buffer.concat(chunks));
  await fc.assert(
    fc.property(keys, (key) => finds(oneLine(key), key) && finds(escapeText(bytesToText(key)), key)),
    { numRuns: 500 },
  );
  t.false(finds('\\u200b', 'a\u200c'));
  t.false(finds('\\xff', '\u{1f4ff}'));
});

test("searching the list of locks for 'xff' does not match a key that is displayed as \\xff", (t) => {
  t.true(finds('a\\b', 'a\\b'));
  t.true(finds('x\ny', 'x\ny'));
  t.false(finds('xff', Uint8Array.of(0xff)));
});
