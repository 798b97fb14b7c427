/** Tests that a secret is accepted regardless of the encoding and line ending of its file, and of how it is read. */
import test from 'ava';
import { normalizeSecret, secretVariants } from '../../src/base/secret.ts';

const SECRET = 'correct horse battery';

interface Reading {
  readonly name: string;
  readonly bytes: Buffer;
}

/** Returns the bytes that a program gets from a file containing `secret`, for each encoding and line ending. */
function readings(secret: string): Reading[] {
  return ['', '\n', '\r\n'].flatMap((end) => {
    const text = `${secret}${end}`;
    const utf16 = Buffer.from(`\ufeff${text}`, 'utf16le');
    return [
      { name: `UTF-8 ${JSON.stringify(end)}`, bytes: Buffer.from(text) },
      { name: `UTF-8 with a mark ${JSON.stringify(end)}`, bytes: Buffer.from(`\ufeff${text}`) },
      { name: `UTF-16 ${JSON.stringify(end)}`, bytes: utf16 },
      { name: `UTF-16 read as UTF-8 ${JSON.stringify(end)}`, bytes: Buffer.from(utf16.toString()) },
    ];
  });
}

function spells(own: Uint8Array, other: Uint8Array): boolean {
  return [...secretVariants(own)].some((one) => Buffer.from(one).equals(other));
}

for (const own of readings(SECRET)) {
  test(`a node accepts its shared secret in any common text encoding and line ending, when its own secret file is ${own.name}`, (t) => {
    t.is(Buffer.from(normalizeSecret(own.bytes)).toString(), SECRET);
    for (const other of readings(SECRET)) t.true(spells(own.bytes, other.bytes), other.name);
    t.false(spells(own.bytes, Buffer.from('correct horse')));
    t.false(spells(own.bytes, Buffer.alloc(0)));
  });
}

test('secretVariants(), which lists the accepted encodings of a secret, returns the unmodified bytes first', (t) => {
  for (const { bytes } of readings(SECRET)) t.is(secretVariants(bytes).next().value, bytes);
});

test('a secret with non-ASCII characters or inner line breaks matches across UTF-8 and UTF-16, but not if its spaces are removed', (t) => {
  for (const secret of ['zwölf Boxkämpfer 🥊', ' two\n lines ']) {
    const [utf8, , utf16] = readings(secret) as [Reading, Reading, Reading];
    t.true(spells(utf8.bytes, utf16.bytes));
    t.true(spells(utf16.bytes, utf8.bytes));
    t.false(spells(utf8.bytes, Buffer.from(secret.replaceAll(' ', ''))));
  }
});

test('a binary secret is left unchanged, and matches with or without a trailing newline', (t) => {
  const drawn = Buffer.from(Array.from({ length: 32 }, (_, at) => 255 - 7 * at));
  t.deepEqual(Buffer.from(normalizeSecret(drawn)), drawn);
  t.true(spells(drawn, Buffer.concat([drawn, Buffer.from('\n')])));
});

test('a secret that was read from a file without the last byte still matches that file, even if the file is UTF-16BE or ends in a blank line', (t) => {
  for (const file of [Buffer.from(`${SECRET}\n\n`), Buffer.from(`\ufeff${SECRET}\n`, 'utf16le').swap16()]) {
    const option = file.subarray(0, -1);
    t.true(spells(option, file));
    t.true(spells(file, file));
  }
});

test('the accepted encodings of a non-ASCII secret never contain the replacement character U+FFFD, which would make it easier to guess', (t) => {
  for (const secret of [Buffer.from('пароль из слов'), Buffer.alloc(20, 0xe0)]) {
    for (const one of secretVariants(secret)) t.false(Buffer.from(one).toString('latin1').includes('\xef\xbf\xbd'));
  }
});
