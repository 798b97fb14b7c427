import test from 'ava';
import { isSpacedSecret, passwordHint } from '../../src/base/white-space.ts';

test('a secret counts as spaced if it has white space around it, in UTF-8 or UTF-16', (t) => {
  for (const text of ['s ', 's \n', 's\t\r\n', ' s', '\ufeff s', 's\u00a0', 's\n\n', 's\r'])
    t.true(isSpacedSecret(Buffer.from(text)), JSON.stringify(text));
  t.true(isSpacedSecret(Buffer.from('\ufeffs \r\n', 'utf16le')));
});

test('one final line break, a byte order mark, inner spaces and binary secrets do not count as spaced', (t) => {
  for (const text of ['s', 's\n', 's\r\n', '\ufeffs', 'two words'])
    t.false(isSpacedSecret(Buffer.from(text)), JSON.stringify(text));
  t.false(isSpacedSecret(Buffer.from('\ufeffs\r\n', 'utf16le')));
  t.false(isSpacedSecret(Uint8Array.of(0x80, 0x20)));
});

test('a password gets a hint only for white space around it', (t) => {
  for (const password of ['p ', '\tp', 'p\r']) t.regex(passwordHint(password), /white space/);
  t.is(passwordHint('two words'), '');
});
