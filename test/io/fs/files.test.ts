/** Reading secret files and configuration files, and rejecting invalid ones. */
import { join } from 'node:path';
import test from 'ava';
import { readConfigText, readSecretFile } from '../../../src/io/fs/files.ts';
import { readNamedFile } from '../../../src/io/fs/watched-file.ts';
import { secretFile } from '../../helpers/secret-file.ts';

for (const [content, secret] of [
  ['swordfish', 'swordfish'],
  ['swordfish\n', 'swordfish'],
  ['swordfish\r\n', 'swordfish'],
  ['two\nlines\n\n', 'two\nlines\n'],
  [' blanks ', ' blanks '],
] as const) {
  test(`a secret file with the content ${JSON.stringify(content)} yields the secret ${JSON.stringify(secret)}`, async (t) => {
    t.is(Buffer.from(await readSecretFile(secretFile(t, content))).toString(), secret);
  });
}

test('a secret file may contain up to 4096 arbitrary bytes', async (t) => {
  const bytes = new Uint8Array(4096).fill(0xff);
  t.deepEqual(await readSecretFile(secretFile(t, bytes)), bytes);
  const tooLong = secretFile(t, new Uint8Array(4097));
  await t.throwsAsync(readSecretFile(tooLong), { code: 'KV_USAGE', message: /has more than 4096 bytes/ });
});

for (const content of ['', '\n', '\r\n']) {
  test(`a secret file with the content ${JSON.stringify(content)} is rejected as empty`, async (t) => {
    await t.throwsAsync(readSecretFile(secretFile(t, content)), {
      code: 'KV_USAGE',
      message: /^--secret-file: .* is empty$/,
    });
  });
}

test('a secret file that is missing or is a directory causes a usage error', async (t) => {
  const path = secretFile(t, 'x');
  await t.throwsAsync(readSecretFile(`${path}-not`), {
    code: 'KV_USAGE',
    message: /^--secret-file: .*secret-not does not exist/,
  });
  await t.throwsAsync(readSecretFile(join(path, '..')), {
    code: 'KV_USAGE',
    message: /^--secret-file: .* is a folder, not a file/,
  });
});

test('a configuration file is read correctly in UTF-8 or UTF-16, but rejected in Latin-1', async (t) => {
  const text = '{\n  "cluster": "grün"\n}\n';
  const windows = `\ufeff${text.replaceAll('\n', '\r\n')}`;
  for (const content of [
    text,
    windows,
    text.replaceAll('\n', '\r'),
    Buffer.from(windows, 'utf16le'),
    Buffer.from(windows, 'utf16le').swap16(),
  ])
    t.is(await readConfigText(secretFile(t, content), '--config'), text);
  await t.throwsAsync(readConfigText(secretFile(t, Buffer.from(text, 'latin1')), '--config'), {
    code: 'KV_USAGE',
    message: /^--config: .* is not valid UTF-8; save it as UTF-8$/,
  });
});

test('a users, policy or PEM file that is not valid text is rejected with the cause, and never misread', (t) => {
  const cases = [
    [Buffer.from('"grün"', 'latin1'), /is not valid UTF-8; save it as UTF-8$/],
    [Buffer.from('{}', 'utf16le'), /UTF-16 without a byte order mark, or UTF-32; save it as UTF-8$/],
    [Buffer.from('{}', 'utf16le').swap16(), /UTF-16 without a byte order mark/],
    [Buffer.from('\ufeff{}', 'utf16le').subarray(0, -1), /is not valid UTF-16LE/],
  ] as const;
  for (const [content, message] of cases)
    t.throws(() => readNamedFile({ option: '--users', path: secretFile(t, content) }), { code: 'KV_USAGE', message });
});
