/** Tests that the base64 encoder matches Node.js and that the decoder is strict. */
import test from 'ava';
import { base64Bytes, base64Length, readBase64, writeBase64 } from '../../src/bulk/base64.ts';
import fc from '../helpers/fast-check.ts';

function decode(text: string): Uint8Array | null {
  const source = Buffer.from(`..${text}..`, 'latin1');
  const bytes = base64Bytes(source, 2, source.length - 2);
  if (bytes < 0) return null;
  const target = new Uint8Array(bytes + 2).fill(0xee);
  if (!readBase64(source, 2, source.length - 2, target, 1)) return null;
  if (target[0] !== 0xee || target[bytes + 1] !== 0xee) throw new Error('the decoder wrote outside the target range');
  return target.slice(1, bytes + 1);
}

test('base64 encoding matches Buffer, and decoding returns the original bytes', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      const target = new Uint8Array(base64Length(bytes.length));
      writeBase64(bytes, 0, bytes.length, target, 0);
      const text = Buffer.from(target).toString('latin1');
      t.is(text, Buffer.from(bytes).toString('base64'));
      t.deepEqual(decode(text), bytes);
    }),
  );
});

for (const text of [
  'A',
  'AA',
  'AAA',
  'AAAAA',
  'A===',
  'AA=A',
  '====',
  'AB==',
  'AAB=',
  'AA-_',
  'AA A',
  'AAAA\n',
  'é===',
]) {
  test(`the decoder rejects invalid base64: ${JSON.stringify(text)}`, (t) => {
    t.is(decode(text), null);
  });
}

test('the decoder accepts a string only if it is the canonical base64 encoding of its bytes', async (t) => {
  const characters = fc.constantFrom(...'ABCDwxyz0189+/=-\n ');
  await fc.assert(
    fc.property(fc.string({ unit: characters, maxLength: 12 }), (text) => {
      const bytes = decode(text);
      if (bytes !== null) t.is(Buffer.from(bytes).toString('base64'), text);
      else t.not(Buffer.from(text, 'base64').toString('base64'), text);
    }),
    { numRuns: 2000 },
  );
});
