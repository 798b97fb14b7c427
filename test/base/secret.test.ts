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
  test(`a secret file matches the same secret in any other encoding or line ending: ${own.name}`, (t) => {
    t.is(Buffer.from(normalizeSecret(own.bytes)).toString(), SECRET);
    for (const other of readings(SECRET)) t.true(spells(own.bytes, other.bytes), other.name);
    t.false(spells(own.bytes, Buffer.from('correct horse')));
    t.false(spells(own.bytes, Buffer.alloc(0)));
  });
}

test('secretVariants() lists the unmodified secret before its other encodings', (t) => {
  for (const { bytes } of readings(SECRET)) t.is(secretVariants(bytes).next().value, bytes);
});

test('non-ASCII characters, spaces and inner line breaks are part of the secret', (t) => {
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

test('a secret file that ends in a blank line or is UTF-16BE still matches if its last byte is stripped', (t) => {
  for (const file of [Buffer.from(`${SECRET}\n\n`), Buffer.from(`\ufeff${SECRET}\n`, 'utf16le').swap16()]) {
    const option = file.subarray(0, -1);
    t.true(spells(option, file));
    t.true(spells(file, file));
  }
});

test('converting a secret to other encodings never replaces its bytes with the guessable U+FFFD', (t) => {
  for (const secret of [Buffer.from('пароль из слов'), Buffer.alloc(20, 0xe0)]) {
    for (const one of secretVariants(secret)) t.false(Buffer.from(one).toString('latin1').includes('\xef\xbf\xbd'));
  }
});
