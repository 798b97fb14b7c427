/** Files that are read again, however they change. */
import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { WatchedFiles } from '../../src/io/watched-file.ts';

test('a write, a rename and a swapped link are taken; a mistake is told once and changes nothing', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-watched-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const [path, other, link] = [join(folder, 'file'), join(folder, 'other'), join(folder, 'link')];
  const told: unknown[] = [];
  writeFileSync(path, '1');
  const watched = new WatchedFiles({
    files: [{ option: '--number', path }],
    parse: ([text = '']) => BigInt(text),
    changed: (value) => told.push(value),
    refused: (message) => told.push(message),
    everyMs: 3_600_000,
  });
  const after = async (change: () => void): Promise<unknown[]> => {
    change();
    await watched.look();
    await watched.look();
    return told.splice(0);
  };
  t.deepEqual(await after(() => writeFileSync(other, '3')), []);
  t.deepEqual(await after(() => writeFileSync(path, '2')), [2n]);
  t.deepEqual(await after(() => renameSync(other, path)), [3n]);
  t.deepEqual(await after(() => writeFileSync(path, 'x')), ['Cannot convert x to a BigInt']);
  t.is(watched.current, 3n);
  writeFileSync(other, '4');
  symlinkSync(other, link);
  t.deepEqual(await after(() => renameSync(link, path)), [4n]);
  t.deepEqual(await after(() => rmSync(other)), [`--number: ${path} does not exist`]);
  t.deepEqual(await after(() => mkdirSync(other)), [`--number: ${path}: it is not a regular file`]);
  watched.close();
  t.deepEqual(await after(() => rmSync(path)), []);
  t.is(watched.current, 4n);
});
