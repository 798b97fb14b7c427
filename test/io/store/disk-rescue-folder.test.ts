import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { StoreError } from '../../../src/durable/store-port.ts';
import { DiskRescueFolder } from '../../../src/io/store/disk-rescue-folder.ts';

function folderOf(t: ExecutionContext): string {
  const path = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  return path;
}

test('DiskRescueFolder writes, reads, lists and removes the files in which a node saves writes that its database could not store', async (t) => {
  const folder = new DiskRescueFolder(folderOf(t));
  await folder.write('a.rescue', [Uint8Array.of(1, 2), Uint8Array.of(3)]);
  await folder.write('a.backup', [Uint8Array.of(4)]);
  t.deepEqual(await folder.list(), ['a.rescue']);
  t.deepEqual(await folder.read('a.rescue', 1, 10), Uint8Array.of(2, 3));
  await folder.remove('a.rescue');
  await folder.remove('a.rescue');
  t.deepEqual(await folder.list(), []);
});

test('DiskRescueFolder leaves no partial file behind if the disk fills up during a write', async (t) => {
  const path = folderOf(t);
  function* chunks(): Generator<Uint8Array> {
    yield new Uint8Array(1000);
    throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC', syscall: 'write' });
  }
  const expected = { instanceOf: StoreError, message: /a\.rescue .* full/ };
  await t.throwsAsync(new DiskRescueFolder(path).write('a.rescue', chunks()), expected);
  t.deepEqual(readdirSync(path), []);
});

test('the error of DiskRescueFolder.read() names the file that could not be read', async (t) => {
  const path = folderOf(t);
  mkdirSync(join(path, 'a.rescue'));
  await t.throwsAsync(new DiskRescueFolder(path).read('a.rescue', 0, 1), {
    instanceOf: StoreError,
    message: /a\.rescue/,
  });
});
