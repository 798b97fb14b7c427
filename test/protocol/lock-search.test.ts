import test from 'ava';
import { LockSearch } from '../../src/protocol/lock-search.ts';

const finds = (text: string, key: string | Uint8Array): boolean => new LockSearch(text).isInKey(Buffer.from(key));

test('a search finds keys and names in the escaped form in which they are displayed', (t) => {
  t.true(finds('x\\ny', 'x\ny'));
  t.true(finds('\\xFF\\x01', Uint8Array.of(0xff, 1)));
  t.true(finds('é\\xed\\xa0\\x80', Uint8Array.of(0xc3, 0xa9, 0xed, 0xa0, 0x80)));
  t.true(finds('a\\\\b', 'a\\b'));
  t.true(new LockSearch('b\\u202e').isInText('Bob\u202e'));
  t.false(finds('\\xfe', Uint8Array.of(0xff, 1)));
});

test('a search finds the literal text, and ignores escapes unless it contains a backslash', (t) => {
  t.true(finds('a\\b', 'a\\b'));
  t.true(finds('x\ny', 'x\ny'));
  t.false(finds('xff', Uint8Array.of(0xff)));
});
