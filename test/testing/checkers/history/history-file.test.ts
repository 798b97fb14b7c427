import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { KeyvalError } from '../../../../src/errors.ts';
import { linesOfFile } from '../../../../src/testing/checkers/history/history-file.ts';

const folder = mkdtempSync(join(tmpdir(), 'keyval-history-'));
test.after.always(() => rmSync(folder, { recursive: true, force: true }));

function fileOf(name: string, content: string): string {
  const path = join(folder, name);
  writeFileSync(path, content);
  return path;
}

test('linesOfFile yields every line, with or without a final newline', (t) => {
  t.deepEqual([...linesOfFile(fileOf('a', 'one\ntwo\n'))], ['one', 'two']);
  t.deepEqual([...linesOfFile(fileOf('b', 'one\n\ntwo'))], ['one', '', 'two']);
  t.deepEqual([...linesOfFile(fileOf('c', ''))], []);
});

test('linesOfFile reassembles lines and multi-byte characters that span read chunks', (t) => {
  // The file has 3 MB in lines of uneven length, so chunk boundaries fall inside lines and inside characters.
  const lines = Array.from({ length: 30_000 }, (_, i) => `${i} ${'äß€😀'.repeat(i % 17)}`);
  t.deepEqual([...linesOfFile(fileOf('d', lines.join('\n')))], lines);
});

test('linesOfFile yields a line that is longer than a read chunk intact', (t) => {
  const long = 'x'.repeat(5_000_000);
  t.deepEqual([...linesOfFile(fileOf('e', `a\n${long}\nb`))], ['a', long, 'b']);
});

test('linesOfFile throws KV_USAGE for a missing file or a directory', (t) => {
  const missing = join(folder, 'missing');
  t.throws(() => [...linesOfFile(missing)], { instanceOf: KeyvalError, code: 'KV_USAGE', message: /missing: ENOENT/ });
  t.throws(() => [...linesOfFile(folder)], { instanceOf: KeyvalError, code: 'KV_USAGE', message: /EISDIR/ });
});
