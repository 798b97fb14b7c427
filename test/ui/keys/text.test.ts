/** The dashboard's conversions of keys and values to text must not alter a byte. */
import test from 'ava';
import { resolveEscapes } from '../../../src/base/raw-text.ts';
import { describeEscapes, folderNamesOf, folderOf } from '../../../src/ui/keys/key-text.ts';
import {
  draftToBytes,
  findBrokenJson,
  formatJson,
  hexDraft,
  hexDump,
  textDraft,
} from '../../../src/ui/keys/value-text.ts';
import { bytesToText } from '../../../src/ui/shared/bytes.ts';
import { escapeText } from '../../../src/ui/shared/escape.ts';
import fc from '../../helpers/fast-check.ts';

const chunk = fc.constantFrom('\r', '\n', '\r\n', '\\', 'n', 'x41', '\0', '\x85', '\xc2\x85', '\xef\xbb\xbf', '\xff');
const bytes = fc.array(chunk, { maxLength: 6 }).map((chunks) => new Uint8Array(Buffer.from(chunks.join(''), 'latin1')));

test('any key is unchanged after it is escaped for an input field and read back', async (t) => {
  await fc.assert(
    fc.property(bytes.map(bytesToText), (key) => {
      t.notRegex(escapeText(key), /[\p{Cc}\p{Cs}]/u);
      t.is(resolveEscapes(escapeText(key)), key);
    }),
  );
  t.is(resolveEscapes(String.raw`C:\dir\xc3\xa9`), String.raw`C:\diré`);
});

test('invisible characters are escaped unless they are part of an emoji', (t) => {
  for (const [key, escaped] of [
    ['a\u200b\ufeff\u00ad\u3164\ufe0f', String.raw`a\u200b\ufeff\u00ad\u3164\ufe0f`],
    ['\u{e0041}\\\n', String.raw`\u{e0041}\\\n`],
    ['\u0085\udc85', String.raw`\u0085\x85`],
    ['👩\u200d💻❤\ufe0f', '👩\u200d💻❤\ufe0f'],
    ['👩\u200da', String.raw`👩\u200da`],
  ] as const) {
    t.is(escapeText(key), escaped);
    t.is(resolveEscapes(escaped), key);
  }
  t.is(resolveEscapes(String.raw`\u{110000}`), String.raw`\u{110000}`);
});

test('describeEscapes() explains each distinct escape sequence in an input field once', (t) => {
  t.deepEqual(describeEscapes(String.raw`C:\dir`), []);
  t.deepEqual(describeEscapes(String.raw`\new\new\\t\xff\u{e0041}`), [
    String.raw`\n stands for a line feed`,
    String.raw`\\ stands for one backslash`,
    String.raw`\xff stands for the byte 0xFF`,
    String.raw`\u{e0041} stands for the character U+E0041`,
  ]);
});

test('any value is unchanged after a round trip through a textarea, which cannot hold carriage returns', async (t) => {
  await fc.assert(
    fc.property(bytes, (value) => {
      const draft = textDraft(value) ?? hexDraft(value);
      t.false(draft.text.includes('\r'));
      t.deepEqual(draftToBytes(draft), value);
    }),
  );
  t.deepEqual(textDraft(Buffer.from('a\r\nb')), { format: 'crlf', text: 'a\nb' });
  for (const text of ['a', 'a b', 'abc', '0x', 'a 00 b']) t.is(draftToBytes({ format: 'hex', text }), null, text);
});

test('pretty-printing JSON leaves its numbers, escapes and duplicate property names unchanged', async (t) => {
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => t.is(formatJson(JSON.stringify(value)), JSON.stringify(value, null, 2))),
  );
  t.is(
    formatJson('{"a":12345678901234567890, "a":1.0E+2,"\\u0041":[]}'),
    '{\n  "a": 12345678901234567890,\n  "a": 1.0E+2,\n  "\\u0041": []\n}',
  );
  t.is(formatJson('{"a":'), null);
  t.is(formatJson('['.repeat(3000) + ']'.repeat(3000)), null);
});

test('a hex dump has offsets, bytes and ASCII characters', (t) => {
  t.regex(hexDump(Buffer.from(`${'a'.repeat(16)}\0b`)), /^00000000 {2}(61 ){16} a{16}\n00000010 {2}00 62 +\.b$/);
});

test('the key browser treats both a slash and a colon as folder separators', (t) => {
  t.deepEqual(['a/b:c', 'a:b/c', 'a:', 'a'].map(folderOf), ['a/b:', 'a:b/', 'a:', '']);
  t.deepEqual(['a/b::c', '/a:', 'a', ''].map(folderNamesOf), [['a/', 'b:', ':'], ['/', 'a:'], [], []]);
});

test('findBrokenJson() reports only a draft that replaces a JSON object, array or string with invalid JSON', (t) => {
  const check = (stored: string, text: string, format: 'text' | 'hex' = 'text'): string | null =>
    findBrokenJson(Buffer.from(stored), { format, text });
  for (const stored of ['{"a":1}', ' [1]', '"a"']) t.regex(check(stored, '{"a":2,}') ?? '', /JSON/);
  t.regex(check('{}', '7b', 'hex') ?? '', /JSON/);
  t.regex(check('{}', 'ff', 'hex') ?? '', /UTF-8/);
  t.is(check('{}', '[2]'), null);
  t.is(check('{}', 'no hex', 'hex'), null);
  for (const stored of ['42', 'true', '{tag}/1', '']) t.is(check(stored, 'text'), null);
});
