import { readFile } from 'node:fs/promises';
import test from 'ava';
import { describeFileError } from '../../../src/io/fs/file-errors.ts';

async function troubleOf(path: string): Promise<string> {
  return await readFile(path).then(
    () => 'none',
    (cause: unknown) => describeFileError(path, cause),
  );
}

test('describeFileError explains common file system errors in plain words', async (t) => {
  t.is(await troubleOf('/no/such'), '/no/such does not exist');
  t.is(await troubleOf('/'), '/ is a folder, not a file');
  t.is(await troubleOf('/etc/passwd/x'), '/etc/passwd/x has a parent that is not a folder');
});

test('describeFileError uses the original message for an unknown error', (t) => {
  t.is(describeFileError('/x', new Error('the disk is on fire')), '/x: the disk is on fire');
  t.is(describeFileError('/x', 'odd'), '/x: odd');
});
