import test from 'ava';
import { isWeakSecret } from '../../src/base/weak-secret.ts';
import fc from '../helpers/fast-check.ts';

const isWeak = (text: string): boolean => isWeakSecret(new TextEncoder().encode(text));

for (const [why, text] of [
  ['short', 'Tr0ub4dor&3'],
  ['short, in UTF-16', Buffer.from('\ufeffTr0ub4dor&3\r\n', 'utf16le').toString()],
  ['few distinct characters', 'xyxxyyxyxyyyxxxyxyxyyx'],
  ['a repeated pattern', 'k7k7k7k7k7k7k7k7k7k7k7k7'],
  ['ascending digits', '12345678901234567890'],
  ['the alphabet', 'abcdefghijklmnopqrstuvwxyz'],
  ['common words', 'KeyvalSecretPassword'],
  ['a placeholder from examples', 'change-me-change-me'],
] as const) {
  test(`a secret is reported as weak: ${why}`, (t) => {
    t.true(isWeak(text));
  });
}

test('a passphrase of several unrelated words is not reported as weak', (t) => {
  t.false(isWeak('correct horse battery staple'));
});

test('a random secret is not reported as weak in binary, base64 or hex form', async (t) => {
  const bytes = fc.uint8Array({ minLength: 24, maxLength: 24, max: 255 }).filter((drawn) => new Set(drawn).size > 16);
  await fc.assert(
    fc.property(bytes, (drawn) => {
      t.false(isWeakSecret(drawn));
      t.false(isWeak(Buffer.from(drawn).toString('base64')));
      t.false(isWeak(Buffer.from(drawn).toString('hex')));
    }),
    { seed: 7 },
  );
});
